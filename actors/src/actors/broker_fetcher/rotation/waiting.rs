//! Tells a partition that waits behind other partitions' records from one that the broker passes over.
//!
//! On a slow link, one rotation can take longer than the time after which a partition is reported as stalled.

use std::time::Duration;

use tokio::time::Instant;

use super::Rotation;
use super::entry::RequestState;

/// The shortest interval between two visits of all partitions.
const VISIT_INTERVAL: Duration = Duration::from_secs(1);

/// A response that arrives faster than this has delayed nobody.
const SLOW_RESPONSE: Duration = Duration::from_millis(250);

impl Rotation {
    /// Called when records have arrived. If the response is slow, counts them as progress for the partitions
    /// with lag that wait behind them, so that those are not reported as stalled.
    ///
    /// With 10 partitions with lag, that lasts for 20 record sets, or two rotations. A partition that has got
    /// nothing by then is being passed over.
    pub(super) fn note_waiting(&mut self) {
        let now = Instant::now();
        let is_slow = self.response_began.is_some_and(|at| now >= at + SLOW_RESPONSE);
        if !is_slow || self.waiting_noted.is_some_and(|at| now < at + VISIT_INTERVAL) {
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
