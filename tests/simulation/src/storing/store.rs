//! The application's database, which all its processes share. It can be slow or down.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use kafka_troupe::RecordId;
use tokio::time::Instant;
use troupe_ways::Ledger;

use super::input::Input;

#[derive(Default)]
pub struct Store {
    tables: Mutex<Tables>,
    outage: Mutex<Option<Outage>>,
}

/// The contents of the store. Each recipe uses only some tables.
#[derive(Default)]
pub struct Tables {
    /// Results with a unique key.
    pub rows: BTreeMap<RecordId, Input>,
    /// Results without a key, like the amounts that are added to a balance. A repeat counts twice.
    pub ledger: Ledger,
    /// The state of each partition's actor.
    pub snapshots: BTreeMap<i32, Snapshot>,
}

#[derive(Clone, Default)]
pub struct Snapshot {
    pub counted: Vec<Input>,
    /// The offset after the last counted record.
    pub next: i64,
}

#[derive(Clone, Copy, Debug)]
pub struct Outage {
    pub until: Instant,
    /// Requests hang until the outage ends, instead of failing at once.
    pub hangs: bool,
}

impl Store {
    pub fn tables(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The current outage, if the store is down.
    pub fn outage(&self) -> Option<Outage> {
        let last = *self.outage.lock().unwrap_or_else(PoisonError::into_inner);
        last.filter(|outage| Instant::now() < outage.until)
    }

    pub fn go_down(&self, outage: Outage) {
        *self.outage.lock().unwrap_or_else(PoisonError::into_inner) = Some(outage);
    }
}

impl Tables {
    /// The input of each result in any table.
    pub fn results(&self) -> Vec<Input> {
        let applied = self.ledger.rows.iter().filter_map(|row| Input::parse(row));
        let counted = self.snapshots.values().flat_map(|snapshot| &snapshot.counted);
        self.rows.values().chain(counted).copied().chain(applied).collect()
    }
}
