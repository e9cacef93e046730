//! The faults that await requests to the brokers.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use kafka_troupe_actors::testkit::{Fate, ScriptedRequest};
use kafka_troupe_proto::kafka::frame::ApiKey;
use tokio::time::Instant;

/// Decides the fate of the requests that a fault has hit.
#[derive(Debug, Default)]
pub struct RequestFaults(Mutex<Pending>);

#[derive(Debug, Default)]
struct Pending {
    /// The processes whose requests are dropped, each until a time or, with `None`, until it is reconnected.
    cut_off: BTreeMap<String, Option<Instant>>,
    spoilt: Vec<Spoilt>,
}

/// The fate of the next request of one kind.
#[derive(Debug)]
struct Spoilt {
    api: ApiKey,
    fate: Fate,
}

impl RequestFaults {
    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Drops the requests of a process until a time or, with `None`, until it is reconnected.
    pub fn cut_off(&self, process: &str, until: Option<Instant>) {
        self.pending().cut_off.insert(process.to_owned(), until);
    }

    pub(super) fn reconnect(&self, process: &str) {
        self.pending().cut_off.remove(process);
    }

    /// Gives the next request of a kind this fate.
    pub fn spoil_next(&self, api: ApiKey, fate: Fate) {
        self.pending().spoilt.push(Spoilt { api, fate });
    }

    /// Ends all faults.
    pub fn clear(&self) {
        *self.pending() = Pending::default();
    }

    /// Returns the fate of a request, or `None` if no fault has hit it.
    pub fn fate(&self, request: &ScriptedRequest) -> Option<Fate> {
        let mut pending = self.pending();

        let cut_off = pending.cut_off.get(&*request.process);
        if cut_off.is_some_and(|until| until.is_none_or(|until| Instant::now() < until)) {
            return Some(Fate::Ignore);
        }

        let index = pending.spoilt.iter().position(|spoilt| spoilt.api.code() == request.api)?;
        Some(pending.spoilt.remove(index).fate)
    }
}
