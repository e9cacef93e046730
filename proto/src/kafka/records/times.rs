//! When fetched records were written, so that a lag can be given in time as well as in records.

use std::collections::VecDeque;

use super::entry::{Scanned, int16, int64, scan_entry};
use super::layout::{DELETE_HORIZON, LOG_APPEND, batch_at, message_at};

/// The timestamp of a mark whose records have none.
const NO_TIMESTAMP: i64 = -1;
/// Consecutive batches share a mark while their timestamps differ by at most this, or by at most 2% of their
/// age if that is more.
const RESOLUTION_MS: u64 = 100;
/// The divisor that gives 2% of an age. See [`RESOLUTION_MS`].
const AGE_PER_RESOLUTION: u64 = 50;
/// The most marks of a partition, which take 16 KiB. Beyond that, neighbouring marks are merged.
const MOST_MARKS: usize = 1_024;

/// The timestamps of one partition's unacknowledged batches, from their headers. All times are epoch
/// milliseconds.
///
/// A *mark* gives a run of offsets the timestamp of its first batch. The marks `(10, t)` and `(25, u)` say
/// that the offsets before 10 were written at about `t`, and 10 to 24 at about `u`.
#[derive(Clone, Debug, Default)]
pub struct RecordTimes {
    /// Runs of offsets in ascending order, each as its end and its timestamp, which is negative if there is
    /// none.
    marks: VecDeque<(i64, i64)>,
    /// An offset that is known to exist but is not fetched, and its estimated timestamp.
    unfetched: Option<(i64, i64)>,
}

impl RecordTimes {
    /// Learns the timestamps of `records`, which were fetched at `from` while the log ended at `end`, and
    /// forgets those before `acked`, the first unacknowledged offset.
    ///
    /// The older a record is at `now`, the less precisely its timestamp is kept.
    pub fn fetched(&mut self, mut records: &[u8], from: i64, end: i64, acked: i64, now: i64) {
        self.forget_from(from);

        let acked_marks = self.marks.partition_point(|(mark_end, _)| *mark_end <= acked);
        self.marks.drain(..acked_marks);

        while let Ok(Scanned::Entry(entry)) = scan_entry(records) {
            if entry.next_offset > from {
                let has_passed_first = entry.base_offset < from;
                let time_of = if has_passed_first { highest_timestamp } else { header_timestamp };
                self.mark(entry.next_offset, time_of(records, entry.magic).unwrap_or(NO_TIMESTAMP), now);
            }
            records = &records[entry.size..];
        }

        // A backlog is estimated to continue from the time of its last fetched record. At the end of the log
        // there is no estimate, because the next record may follow an idle period.
        self.unfetched = self.marks.back().copied().filter(|(mark_end, _)| *mark_end < end);
    }

    /// Forgets the offsets from `from` on, which are fetched again and may hold other records now.
    fn forget_from(&mut self, from: i64) {
        let earlier_marks = self.marks.partition_point(|(mark_end, _)| *mark_end < from);

        // The next mark may begin before `from`, so it is kept and shortened.
        self.marks.truncate(earlier_marks + 1);
        if let Some((mark_end, _)) = self.marks.get_mut(earlier_marks) {
            *mark_end = from;
        }
    }

    /// Adds a batch that ends before `next_offset`, by extending the last mark if its time is close.
    fn mark(&mut self, next_offset: i64, time: i64, now: i64) {
        if self.marks.len() >= MOST_MARKS {
            self.thin_out(now);
        }

        match self.marks.back_mut() {
            Some((mark_end, mark_time)) if are_close(*mark_time, time, now, 1) => *mark_end = next_offset,
            _ => self.marks.push_back((next_offset, time)),
        }
    }

    /// Merges marks at the resolution of their present age, or at a coarser one, until a quarter of them are
    /// gone.
    fn thin_out(&mut self, now: i64) {
        let mut marks = Vec::from(std::mem::take(&mut self.marks));
        let mut coarseness = 1_u64;

        while marks.len() > MOST_MARKS * 3 / 4 {
            marks.dedup_by(|(later_end, later_time), (earlier_end, earlier_time)| {
                // In the last round, even a mark without a timestamp joins its neighbour.
                let is_merged =
                    coarseness == u64::MAX || are_close(*earlier_time, *later_time, now, coarseness);
                if is_merged {
                    *earlier_end = *later_end;
                }
                is_merged
            });
            coarseness = coarseness.saturating_mul(2);
        }

        self.marks = marks.into();
    }

    /// The age of the record at `acked` in a log that ends at `end`; `None` if the records have no
    /// timestamps. A record that was written after the last fetch has no known timestamp, so its age counts
    /// from the first call for it.
    pub fn age(&mut self, acked: i64, end: i64, now: i64) -> Option<u64> {
        let time = match self.marks.iter().find(|(mark_end, _)| *mark_end > acked) {
            Some((_, time)) => *time,
            None if self.marks.back().is_some_and(|(_, time)| *time < 0) => NO_TIMESTAMP,
            None if acked >= end => now,
            None => self.estimate_unfetched(acked, now),
        };
        (time >= 0).then(|| u64::try_from(now.saturating_sub(time)).unwrap_or(0))
    }

    /// The estimated timestamp of an offset that is not fetched. If there is no estimate yet, `now` is stored
    /// as one.
    fn estimate_unfetched(&mut self, offset: i64, now: i64) -> i64 {
        match self.unfetched {
            Some((estimated_offset, time)) if estimated_offset == offset => time,
            _ => {
                self.unfetched = Some((offset, now));
                now
            }
        }
    }
}

/// Whether two timestamps may share a mark, at `coarseness` times the usual resolution.
pub(super) fn are_close(earlier: i64, time: i64, now: i64, coarseness: u64) -> bool {
    let age = now.saturating_sub(time).max(0).unsigned_abs();
    let resolution = RESOLUTION_MS.max(age / AGE_PER_RESOLUTION).saturating_mul(coarseness);
    (earlier < 0) == (time < 0) && earlier.abs_diff(time) <= resolution
}

/// The timestamp of an entry's first record if the entry's header has it, and otherwise the entry's highest
/// timestamp. Magic 0 has none.
fn header_timestamp(entry: &[u8], magic: i8) -> Option<i64> {
    match magic {
        0 => None,
        1 => int64(entry, message_at::TIMESTAMP),
        _ => {
            let attributes = int16(entry, batch_at::ATTRIBUTES)?;
            let base_is_first_record = attributes & (LOG_APPEND | DELETE_HORIZON) == 0;
            int64(
                entry,
                if base_is_first_record { batch_at::BASE_TIMESTAMP } else { batch_at::MAX_TIMESTAMP },
            )
        }
    }
}

/// The highest timestamp of an entry's records. The broker gives that to a compressed message of Kafka 0.10.
fn highest_timestamp(entry: &[u8], magic: i8) -> Option<i64> {
    if magic == 2 { int64(entry, batch_at::MAX_TIMESTAMP) } else { header_timestamp(entry, magic) }
}

/// The place and the time of a batch, from its header.
#[derive(Clone, Copy, Debug)]
pub struct DatedBatch {
    /// The bytes before the batch.
    pub position: usize,
    /// An offset after those of the earlier batches, and not after the first of this one.
    pub base_offset: i64,
    /// The offset after the batch.
    pub next_offset: i64,
    /// The highest timestamp in the batch, or `i64::MAX` if it has none.
    pub timestamp: i64,
}

/// The batches and messages in `records` that end after the offset `from`.
pub fn dated_batches(records: &[u8], from: i64) -> impl Iterator<Item = DatedBatch> {
    let mut position = 0;
    let mut earlier_end = 0;

    let all = std::iter::from_fn(move || {
        let bytes = &records[position..];
        let Ok(Scanned::Entry(entry)) = scan_entry(bytes) else { return None };

        let batch = DatedBatch {
            position,
            // A compressed message has the offset of its last record, and does not show that of its first.
            base_offset: if entry.magic == 2 { entry.base_offset } else { earlier_end },
            next_offset: entry.next_offset,
            timestamp: highest_timestamp(bytes, entry.magic).filter(|time| *time >= 0).unwrap_or(i64::MAX),
        };

        position += entry.size;
        earlier_end = entry.next_offset;
        Some(batch)
    });
    all.filter(move |batch| batch.next_offset > from)
}

#[cfg(test)]
mod tests {
    use super::super::{NewRecord, RecordBatchWriter, write_messages};
    use super::*;

    const HOUR: i64 = 3_600_000;

    /// One batch for each timestamp.
    fn batches(from: i64, times: impl IntoIterator<Item = i64>) -> Vec<u8> {
        let batch = |(offset, timestamp)| {
            let mut writer = RecordBatchWriter::new(offset);
            writer.push(&NewRecord { timestamp, ..NewRecord::default() });
            writer.finish().unwrap()
        };
        (from..).zip(times).flat_map(batch).collect()
    }

    #[test]
    fn a_backlog_has_the_age_of_each_batch_and_a_refetch_replaces_it() {
        let mut times = RecordTimes::default();
        times.fetched(&batches(0, [0, HOUR, 2 * HOUR]), 0, 9, 0, 4 * HOUR);
        let hours = |times: &mut RecordTimes, acked| times.age(acked, 9, 4 * HOUR).unwrap() / HOUR as u64;
        assert_eq!([0, 1, 2, 3].map(|acked| hours(&mut times, acked)), [4, 3, 2, 2]);
        times.fetched(&batches(1, [3 * HOUR]), 1, 9, 0, 4 * HOUR);
        assert_eq!([0, 1, 2].map(|acked| hours(&mut times, acked)), [4, 1, 1]);
    }

    #[test]
    fn ages_stay_accurate_while_fetching_continues_behind_a_hung_record() {
        let mut times = RecordTimes::default();
        for second in 0..3_600 {
            times.fetched(&batches(second, [second * 1_000]), second, second + 1, 0, second * 1_000);
        }
        assert!(times.marks.len() <= MOST_MARKS);
        for second in [0, 1_500, 3_000, 3_590] {
            let (age, exact) = (times.age(second, 3_600, HOUR).unwrap() as i64, HOUR - second * 1_000);
            assert!((exact..=exact * 105 / 100).contains(&age), "{age} ms instead of {exact}");
        }
    }

    #[test]
    fn a_batch_that_is_fetched_from_its_middle_is_as_young_as_its_youngest_record() {
        let mut writer = RecordBatchWriter::new(0);
        for timestamp in [0, 3 * HOUR] {
            writer.push(&NewRecord { timestamp, ..NewRecord::default() });
        }

        let mut times = RecordTimes::default();
        times.fetched(&writer.finish().unwrap(), 1, 2, 1, 4 * HOUR);
        assert_eq!(times.age(1, 2, 4 * HOUR), Some(HOUR as u64));
    }

    #[test]
    fn messages_have_an_age_from_magic_1() {
        for (magic, age) in [(0, None), (1, Some(7))] {
            let message =
                write_messages(magic, &[NewRecord { timestamp: 3, ..NewRecord::default() }]).unwrap();
            let mut times = RecordTimes::default();
            times.fetched(&message, 0, 1, 0, 10);
            assert_eq!(times.age(0, 1, 10), age);
        }
    }

    #[test]
    fn a_batch_or_a_message_without_a_timestamp_may_be_later_than_any_time() {
        let later = |records: &[u8], from| {
            dated_batches(records, from).find(|it| it.timestamp > 9).map(|it| (it.base_offset, it.timestamp))
        };

        assert_eq!(later(&batches(0, [9, 10]), 0), Some((1, 10)));
        assert_eq!(later(&batches(0, [9, -1]), 0), Some((1, i64::MAX)));
        for (magic, timestamp) in [(0, i64::MAX), (1, 10)] {
            let message =
                write_messages(magic, &[NewRecord { timestamp: 10, ..NewRecord::default() }]).unwrap();
            assert_eq!([later(&message, 0), later(&message, 1)], [Some((0, timestamp)), None]);
        }
    }

    #[test]
    fn any_timestamps_take_bounded_memory() {
        let mut times = RecordTimes::default();
        times.fetched(&batches(0, (0..3_600).map(|second| second * 1_000)), 0, 3_600, 0, HOUR);
        assert!(times.marks.len() < 300, "{}", times.marks.len());
        assert!((600_000..=612_000).contains(&times.age(3_000, 3_600, HOUR).unwrap()));
        times.fetched(&batches(0, (0..5_000).map(|it| it % 2 * i64::MAX)), 0, 5_000, 0, HOUR);
        assert!(times.marks.len() <= MOST_MARKS && times.age(4_999, 5_000, HOUR).is_some());
    }
}
