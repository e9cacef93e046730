//! Finds the first batch of a delayed topic that is not due.
//!
//! A batch is *undated* if its timestamp is missing or in the future. An owner lets it wait one delay from
//! when it first sees it. If each new owner began that wait again, frequent restarts would block the
//! partition for ever. So the batch takes its time from one of these:
//!
//! | Offsets | Time of an undated batch |
//! |---|---|
//! | With stamps | The [`Sighting`] that an earlier owner has committed |
//! | Without | The timestamp of the next dated batch, which was appended later |

use kafka_troupe_proto::group::start::Sighting;
use kafka_troupe_proto::kafka::records::DatedBatch;

/// What decides whether a batch is due. All times are Unix milliseconds.
pub(super) struct DueTimes {
    /// A batch with this time or an earlier one is due.
    pub(super) latest_due: i64,
    /// A batch with a later timestamp is undated.
    pub(super) latest_usable: i64,
    pub(super) sighting: Option<Sighting>,
    pub(super) has_stamps: bool,
}

/// The first batch that is not due.
pub(super) struct NotDue {
    pub(super) batch: DatedBatch,
    /// The time from which its delay counts.
    pub(super) time: i64,
    /// The batch is undated, and no sighting covers it.
    pub(super) needs_sighting: bool,
}

impl DueTimes {
    pub(super) fn first_not_due(&self, batches: impl Iterator<Item = DatedBatch>) -> Option<NotDue> {
        // The first of the undated batches that wait for a dated one.
        let mut undated: Option<NotDue> = None;

        for batch in batches {
            let is_dated = batch.timestamp <= self.latest_usable;
            let sighting = self.sighting.filter(|sighting| !is_dated && batch.next_offset <= sighting.end);
            let time = sighting.map_or(batch.timestamp, |sighting| sighting.at);

            if time <= self.latest_due {
                undated = None;
                continue;
            }

            let own = NotDue { batch, time, needs_sighting: !is_dated && sighting.is_none() };
            if is_dated || self.has_stamps {
                return Some(undated.map_or(own, |first| NotDue { time: time.min(first.time), ..first }));
            }
            undated.get_or_insert(own);
        }
        undated
    }
}
