//! What has happened in a run that neither the store nor the topics show.

use std::collections::BTreeSet;

use super::input::Input;
use crate::findings::Counts;

#[derive(Default)]
pub struct Journal {
    pub counts: Counts,
    /// The first violation that was noticed during the run.
    pub violation: Option<String>,
    /// The story has had a fault, after which the simulation lets a process exit with an error.
    pub has_had_fault: bool,
    /// The processes that were killed, asked to shut down, or have lost their listener. No other may end.
    pub departing: BTreeSet<String>,
    /// The inputs that the operator has skipped.
    pub skipped: BTreeSet<Input>,
    /// The inputs that were alone in a window whose total was their own output, to which the policy applies.
    pub sole_inputs: BTreeSet<Input>,
    /// The first input of each window whose rejected total the operator has discarded.
    pub discarded_windows: BTreeSet<Input>,
    /// The inputs whose call has failed after a receipt or has panicked, which happens only once to each.
    pub failed_after_receipt: BTreeSet<Input>,
    /// The input topic has yet to be recreated, so it gets no records.
    pub awaits_recreation: bool,
    /// The partitions whose actor has restored a snapshot before any commit in the recreated topic. The member may ignore
    /// that offset, as one of the deleted topic.
    pub distrusted: BTreeSet<i32>,
}

impl Journal {
    pub fn count(&mut self, event: &'static str) {
        *self.counts.entry(event).or_default() += 1;
    }
}
