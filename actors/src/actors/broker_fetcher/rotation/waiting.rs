//! Tells a partition that waits behind other partitions' records from one that the broker passes over.
//!
//! On a slow link or under a quota, one rotation can take longer than the time after which a partition is
//! reported as stalled.

use std::time::Duration;

use tokio::time::Instant;

use super::Rotation;
use super::entry::RequestState;

/// The shortest interval between two visits of all partitions.
const VISIT_INTERVAL: Duration = Duration::from_secs(1);

/// A response that arrives faster than this has delayed nobody.
const SLOW_RESPONSE: Duration = Duration::from_millis(250);

/// Throttled responses count as progress for so long after the last records. A longer throttling means that
/// other clients use up a shared quota, which is reported as a stall.
const LONGEST_THROTTLING: Duration = Duration::from_secs(60);

impl Rotation {
    /// Called when records have arrived. They have delayed other partitions if the response is slow, or if
    /// they are part of a backlog. Records that have just been produced take nobody's place.
    pub(super) fn note_records(&mut self, has_backlog: bool) {
        let now = Instant::now();
        self.records_arrived = Some(now);

        let is_slow = self.response_began.is_some_and(|at| now >= at + SLOW_RESPONSE);
        if is_slow || has_backlog {
            self.note_waiting(now);
        }
    }

    /// Called for a throttled response. One response can use up the quota of 10 s, and the next two are then
    /// throttled for as long.
    pub(super) fn note_throttling(&mut self) {
        // A large batch needs the front of a response, while small ones fill the rest again and again. So all
        // record sets between two throttled responses count as one.
        self.record_sets = self.record_sets.min(self.record_sets_at_throttling + 1);
        self.record_sets_at_throttling = self.record_sets;

        if self.records_arrived.is_some_and(|at| at.elapsed() < LONGEST_THROTTLING) {
            self.note_waiting(Instant::now());
        }
    }

    /// Counts a delay as progress for the partitions with lag that wait, so that those are not reported as
    /// stalled.
    ///
    /// With 10 partitions with lag, that lasts for 20 record sets, or two rotations. A partition that has got
    /// nothing by then is being passed over.
    fn note_waiting(&mut self, now: Instant) {
        if self.waiting_noted.is_some_and(|at| now < at + VISIT_INTERVAL) {
            return;
        }
        self.waiting_noted = Some(now);

        let behind = self.entries.values().filter(|entry| entry.is_behind()).count() as u64;
        for entry in self.entries.values_mut() {
            let queue = &entry.assigned.partition.queue;
            let is_waiting = entry.is_behind() && (entry.request != RequestState::None || queue.is_idle());
            if !is_waiting {
                entry.due_by = None;
            } else if entry.due_by.is_none() {
                entry.due_by = Some(self.record_sets + 2 * behind);
            }

            // A new entry gets no progress yet. Otherwise a partition that keeps failing and being added
            // again would get a new deadline each time, and would never be reported as stalled.
            let is_new = std::mem::take(&mut entry.is_new);
            if !is_new && entry.due_by.is_some_and(|due_by| self.record_sets <= due_by) {
                // This counts as progress: records that were ahead of this partition's have arrived.
                queue.move_up();
            }
        }
    }
}
