//! What lookups, waiters and the status see of a table.

use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::health::{Fault, FaultKind};

use super::rows::Map;
use super::{TableError, TableProblem};
use crate::data::lease::BootInstant;
use crate::system::consumer_system::{Status, TableStatus};

/// The staleness up to which a table is merely between two checks.
const USUAL_STALENESS: Duration = Duration::from_secs(5);
/// What a load may use by default beyond `max_bytes`, however small that is.
const LEAST_LOAD_RESERVE: usize = 64 << 20;

/// The topic, and the options of [`TableBuilder`](super::TableBuilder), whose methods have the same names.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) topic: Arc<str>,
    pub(super) max_bytes: usize,
    pub(super) max_load_bytes: Option<usize>,
    pub(super) max_staleness: Option<Duration>,
    pub(super) delete_retention: Option<Duration>,
}

impl Settings {
    /// The most bytes of rows and tombstones that a map may have before it has caught up.
    pub(super) fn load_limit(&self) -> usize {
        let default = self.max_bytes.saturating_add(self.max_bytes.max(LEAST_LOAD_RESERVE));
        self.max_load_bytes.unwrap_or(default).max(self.max_bytes)
    }

    pub(super) fn error(&self, problem: TableProblem, why: impl std::fmt::Display) -> TableError {
        TableError::new(problem, &self.topic, why)
    }
}

/// A map that has caught up at least once.
pub(super) struct LoadedMap<K, V> {
    pub(super) map: Arc<Map<K, V>>,
    /// The map has every record that existed at this time.
    pub(super) complete_as_of: BootInstant,
}

/// The state that a table's follower publishes, and that each lookup reads.
pub(super) struct Served<K, V> {
    pub(super) settings: Settings,
    /// The last map that has loaded.
    pub(super) loaded: Option<LoadedMap<K, V>>,
    /// Why the table cannot follow its topic.
    pub(super) failure: Option<TableError>,
    /// The table has failed since it last caught up.
    pub(super) is_recovering: bool,
    /// What the follower last waited for; `None` once the map has caught up.
    pub(super) waiting_for: Option<String>,
    /// Whether the table waits for a transaction that has been open for long.
    pub(super) is_held_by_transaction: bool,
    /// The size of the rows in the map that records go to.
    pub(super) bytes: usize,
    /// How many maps have loaded.
    pub(super) loads: u64,
}

impl<K: Eq + Hash, V> Served<K, V> {
    pub(super) fn new(settings: Settings) -> Self {
        Self {
            settings,
            loaded: None,
            failure: None,
            is_recovering: false,
            waiting_for: None,
            is_held_by_transaction: false,
            bytes: 0,
            loads: 0,
        }
    }

    pub(super) fn staleness(&self) -> Option<Duration> {
        let loaded = self.loaded.as_ref()?;
        Some(BootInstant::now().since(loaded.complete_as_of))
    }

    /// The map, if its answers can be trusted.
    pub(super) fn map(&self) -> Result<&Arc<Map<K, V>>, TableError> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }

        let Some(loaded) = &self.loaded else {
            return Err(self.behind(TableProblem::Loading, "still loading"));
        };
        if self.is_recovering {
            return Err(self.behind(TableProblem::Loading, "catching up after a failure"));
        }

        if let Some(limit) = self.settings.max_staleness
            && self.staleness() > Some(limit)
        {
            let state = format!("further behind than its max_staleness of {limit:?}");
            return Err(self.behind(TableProblem::Stale, &state));
        }

        Ok(&loaded.map)
    }

    /// The error of a table that is behind its topic, with what the table waits for.
    fn behind(&self, problem: TableProblem, state: &str) -> TableError {
        let cause = self.waiting_for.as_deref().unwrap_or("the brokers have not responded yet");
        self.settings.error(problem, format!("{state}: {cause}"))
    }

    pub(super) fn status(&self) -> TableStatus {
        let staleness = self.staleness();
        let is_behind = staleness.is_none_or(|staleness| staleness > USUAL_STALENESS);

        TableStatus {
            topic: self.settings.topic.to_string(),
            keys: self.loaded.as_ref().map_or(0, |loaded| loaded.map.len()),
            bytes: self.bytes,
            max_bytes: self.settings.max_bytes,
            staleness,
            loads: self.loads,
            waiting_for: if is_behind { self.waiting_for.clone() } else { None },
        }
    }

    /// Makes the table's member ready only while lookups succeed.
    pub(super) fn add_to(&self, status: &mut Status) {
        status.table = Some(self.status());

        match self.map() {
            Err(error) if error.problem() != TableProblem::Loading || self.is_held_by_transaction => {
                status.faults.push(Fault::of_member(FaultKind::TableUnavailable, error.to_string()));
            }
            Err(_) if status.phase != "leaving" => status.snapshot.phase = "loading".to_owned(),
            _ => {}
        }
    }
}
