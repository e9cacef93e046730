//! What a test has set on its simulation.

use std::collections::BTreeSet;
use std::time::Duration;

use super::fault::Fault;

#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) faults: BTreeSet<Fault>,
    /// A panic does not fail a story if its message contains one of these.
    pub(super) allowed_panics: Vec<String>,
    /// The simulated time without progress after which a story has stalled.
    pub(super) patience: Duration,
    /// How long an application without automatic commits gets for its last commit. It may never make one.
    pub(super) commit_wait: Duration,
    /// The real time that an outside call may take.
    pub(super) real_time_limit: Duration,
    /// Whether panics are also printed, with their backtraces.
    pub(super) prints_panics: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            faults: Fault::ALL.into_iter().filter(|fault| fault.is_default()).collect(),
            allowed_panics: Vec::new(),
            patience: Duration::from_secs(600),
            commit_wait: Duration::from_secs(70),
            real_time_limit: Duration::from_secs(30),
            prints_panics: false,
        }
    }
}
