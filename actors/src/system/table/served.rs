//! What lookups, waiters and the status see of a table.

use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use super::rows::Map;
use super::{TableError, TableProblem};
use crate::data::lease::BootInstant;
use crate::system::consumer_system::{Status, TableStatus};
use kafka_troupe_proto::health::{Fault, FaultKind};

/// The staleness up to which a table is merely between two checks.
const USUAL_STALENESS: Duration = Duration::from_secs(5);
/// What a load may use by default beyond `max_bytes`, however small that is.
const LEAST_LOAD_RESERVE: usize = 64 << 20;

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

pub(super) struct Served<K, V> {
    pub(super) settings: Settings,
    /// The last map that has loaded, and the time up to which it has every record.
    pub(super) loaded: Option<(Arc<Map<K, V>>, BootInstant)>,
    /// Why the table cannot follow its topic.
    pub(super) failure: Option<TableError>,
    /// The table has failed since it last caught up.
    pub(super) is_recovering: bool,
    pub(super) waiting_for: Option<String>,
    /// Whether that is a transaction which has been open for long.
    pub(super) is_held_up: bool,
    pub(super) bytes: usize,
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
            is_held_up: false,
            bytes: 0,
            loads: 0,
        }
    }

    pub(super) fn staleness(&self) -> Option<Duration> {
        self.loaded.as_ref().map(|(_, as_of)| BootInstant::now().since(*as_of))
    }

    /// The map, if its answers can be trusted.
    pub(super) fn map(&self) -> Result<&Arc<Map<K, V>>, TableError> {
        let behind = |problem, state: &str| {
            let cause = self.waiting_for.as_deref().unwrap_or("the brokers have not responded yet");
            Err(self.settings.error(problem, format!("{state}: {cause}")))
        };
        match (&self.failure, &self.loaded, self.settings.max_staleness) {
            (Some(failure), ..) => Err(failure.clone()),
            (_, None, _) => behind(TableProblem::Loading, "still loading"),
            _ if self.is_recovering => behind(TableProblem::Loading, "catching up after a failure"),
            (.., Some(limit)) if self.staleness() > Some(limit) => {
                behind(TableProblem::Stale, &format!("further behind than its max_staleness of {limit:?}"))
            }
            (_, Some((map, _)), _) => Ok(map),
        }
    }

    pub(super) fn status(&self) -> TableStatus {
        let staleness = self.staleness();
        TableStatus {
            topic: self.settings.topic.to_string(),
            keys: self.loaded.as_ref().map_or(0, |(map, _)| map.len()),
            bytes: self.bytes,
            max_bytes: self.settings.max_bytes,
            staleness,
            loads: self.loads,
            waiting_for: self.waiting_for.clone().filter(|_| staleness.is_none_or(|it| it > USUAL_STALENESS)),
        }
    }

    /// Makes the table's member ready only while lookups succeed.
    pub(super) fn add_to(&self, status: &mut Status) {
        status.table = Some(self.status());
        match self.map() {
            Err(error) if error.problem() != TableProblem::Loading || self.is_held_up => {
                status.faults.push(Fault::of_member(FaultKind::TableUnavailable, error.to_string()));
            }
            Err(_) if status.phase != "leaving" => status.snapshot.phase = "loading".to_owned(),
            _ => {}
        }
    }
}
