//! The timestamps of single records, for the batches whose headers do not show them well enough.
//!
//! A batch is *mixed* if one of its records is much later than its first. By the header alone, a record of a
//! second ago would look a day old behind a replayed one. Whoever decodes such a batch notes its timestamps
//! here, so that the fetcher still reads only headers.

use std::collections::VecDeque;
use std::ops::Range;

use super::RecordBatch;
use super::times::are_close;

/// The span of timestamps above which a batch is mixed.
const MIXED_FROM_MS: i64 = 5_000;
/// The most runs of a partition, which take 24 KiB.
const MOST_RUNS: usize = 1_024;

/// The offsets of one partition's decoded mixed batches in ascending runs, each with the timestamp of its
/// first record.
#[derive(Debug, Default)]
pub struct OwnTimes(VecDeque<(Range<i64>, i64)>);

impl OwnTimes {
    /// Whether [`decoded`](Self::decoded) needs this batch.
    #[inline]
    pub fn is_mixed(batch: &RecordBatch) -> bool {
        batch.time_span > MIXED_FROM_MS
    }

    /// Learns the timestamps of a mixed batch, and forgets those before `acked`. The older a record is at
    /// `now`, the less precisely its timestamp is kept.
    pub fn decoded(&mut self, batch: &RecordBatch, acked: i64, now: i64) {
        let runs = &mut self.0;
        runs.drain(..runs.partition_point(|(offsets, _)| offsets.end <= acked));

        // Each turn of a partition decodes its first batch again.
        if runs.back().is_some_and(|(offsets, _)| offsets.end >= batch.next_offset) {
            return;
        }

        // The last run reaches to the end of its batch, also if there is no room for another.
        let mut records = batch.records();
        while let Some(Ok(record)) = records.next()
            && runs.len() < MOST_RUNS
        {
            if let Some((offsets, time)) = runs.back_mut()
                && offsets.contains(&record.offset)
            {
                if are_close(*time, record.timestamp, now, 1) {
                    continue;
                }
                offsets.end = record.offset;
            }
            runs.push_back((record.offset..batch.next_offset, record.timestamp));
        }
    }

    /// The timestamp of the record at `offset`, if its batch is noted and it has one.
    pub fn of(&self, offset: i64) -> Option<i64> {
        let (_, time) = self.0.iter().find(|(offsets, _)| offsets.contains(&offset))?;
        (*time >= 0).then_some(*time)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{NewRecord, RecordBatchWriter, RecordBatches};
    use super::*;

    const HOUR: i64 = 3_600_000;

    fn batch(from: i64, hours: impl IntoIterator<Item = i64>) -> RecordBatch {
        let mut writer = RecordBatchWriter::new(from);
        for hour in hours {
            writer.push(&NewRecord { timestamp: hour * HOUR, ..NewRecord::default() });
        }

        let mut batches = RecordBatches::new(writer.finish().unwrap(), from, Default::default());
        batches.next_batch(&mut Default::default()).unwrap().unwrap()
    }

    #[test]
    fn a_record_of_a_mixed_batch_has_its_own_time_until_it_is_acknowledged() {
        let (first, second) = (batch(0, [0, 3, 3, 1]), batch(9, [1, 2]));
        assert!(OwnTimes::is_mixed(&first) && !OwnTimes::is_mixed(&batch(0, [1, 1])));

        let mut times = OwnTimes::default();
        for (batch, acked) in [(&first, 0), (&first, 0), (&second, 1)] {
            times.decoded(batch, acked, 4 * HOUR);
        }

        let hours = [0, 1, 2, 3, 4, 10].map(|offset| times.of(offset).map(|time| time / HOUR));
        assert_eq!(hours, [None, Some(3), Some(3), Some(1), None, Some(2)]);
    }

    #[test]
    fn any_timestamps_take_bounded_memory() {
        let mut times = OwnTimes::default();
        times.decoded(&batch(0, (0..5_000).map(|offset| offset % 2)), 0, HOUR);
        assert!(times.0.len() <= MOST_RUNS && times.of(4_999).is_some());
    }
}
