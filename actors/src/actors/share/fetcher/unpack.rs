//! Finds the acquired records in a partition's batches.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::records::{
    DecodeOptions, RawRecord, RecordBatch, RecordBatches, RecordsError,
};

use crate::actors::share::now;
use crate::actors::share::runs::RecordRun;
use crate::data::record::locked::{Lock, Locked, Memory, SPAN};

/// The bytes of keys and values after which a run ends. A call keeps the memory of its whole run.
const RUN_BYTES: u64 = 64 << 10;

/// The end of a range that covers all remaining offsets.
const ALL_REMAINING: i64 = i64::MAX;

/// Acquired offsets, and their lock.
pub(super) struct LockedRange {
    pub(super) offsets: Range<i64>,
    pub(super) lock: Arc<Lock>,
}

/// Acquired offsets that yield no record.
pub(super) struct AbsentRange {
    pub(super) lock: Arc<Lock>,
    pub(super) offsets: Range<i64>,
    pub(super) why: Absence,
}

/// Why acquired offsets yield no record.
///
/// Only a gap is acknowledged as empty. If a response ends within the batch of the offsets 2 and 3, calling
/// those a gap would finish two records that no handler has had.
#[derive(Clone)]
pub(super) enum Absence {
    /// The log has a transaction marker there, or compaction has removed the record.
    Gap,
    Unreadable(RecordsError),
    /// The response ends too early to tell.
    Truncated,
}

/// Accounts for each acquired offset exactly once.
#[derive(Default)]
pub(super) struct Unpacked {
    pub(super) runs: Vec<RecordRun>,
    pub(super) absent: Vec<AbsentRange>,
    /// The first offset after the acquired ones that has a record, or else the end of their last batch.
    pub(super) next_record: i64,
    /// The offsets that are not accounted for yet, the last first.
    open: Vec<LockedRange>,
    /// Whether the runs copy their records, or refer to the response.
    memory: Memory,
    /// The consecutive records of the next run. All belong to the lock of the last entry of `open`.
    run: Vec<RawRecord>,
    run_bytes: u64,
}

/// Divides the acquired offsets into runs of records and absent ranges. `acquired` must be in ascending
/// order.
pub(super) fn unpack(
    records: &Bytes,
    mut acquired: Vec<LockedRange>,
    memory: Memory,
    options: DecodeOptions,
    decompressor: &mut Decompressor,
) -> Unpacked {
    acquired.reverse();
    let mut unpacked = Unpacked { open: acquired, memory, ..Unpacked::default() };

    while let Some(from) = unpacked.next_open() {
        let mut batches = RecordBatches::new(records.clone(), from, options);
        match unpacked.read(&mut batches, decompressor) {
            Ok(()) if records.is_empty() || batches.partial().is_some() => {
                unpacked.skip_to(ALL_REMAINING, &Absence::Truncated);
            }
            Ok(()) => unpacked.skip_to(ALL_REMAINING, &Absence::Gap),
            // A damaged header hides all later batches.
            Err(error) if error.resume_at <= from => {
                unpacked.skip_to(ALL_REMAINING, &Absence::Unreadable(error));
            }
            Err(error) => unpacked.skip_to(error.resume_at, &Absence::Unreadable(error)),
        }
    }

    unpacked
}

impl Unpacked {
    /// The first offset that is not accounted for.
    fn next_open(&self) -> Option<i64> {
        self.open.last().map(|open| open.offsets.start)
    }

    fn read(
        &mut self,
        batches: &mut RecordBatches,
        decompressor: &mut Decompressor,
    ) -> Result<(), RecordsError> {
        while !self.open.is_empty() {
            let Some(batch) = batches.next_batch(decompressor) else { break };
            let batch = batch?;

            // The records before an unreadable one are still delivered.
            let read = self.read_batch(&batch);
            self.end_run(&batch);
            read?;

            self.skip_to(batch.next_offset, &Absence::Gap);
        }

        Ok(())
    }

    fn read_batch(&mut self, batch: &RecordBatch) -> Result<(), RecordsError> {
        let mut cursor = batch.records();
        self.next_record = batch.next_offset;

        while let Some(open) = self.open.last() {
            // `next_usual` is the fast path. `next` reads the records that it declines, and reports errors.
            let raw = match cursor.next_usual() {
                Some(raw) => raw,
                None => match cursor.next() {
                    Some(raw) => raw?,
                    None => break,
                },
            };

            let continues_run = raw.offset == open.offsets.start
                && !open.offsets.is_empty()
                && self.run.len() != SPAN
                && self.run_bytes < RUN_BYTES;
            if !continues_run {
                self.end_run(batch);
                self.skip_to(raw.offset, &Absence::Gap);
                if self.open.is_empty() {
                    self.next_record = raw.offset;
                }
            }

            // A batch can also have records that this member has not acquired.
            if let Some(open) = self.open.last_mut()
                && open.offsets.start == raw.offset
            {
                open.offsets.start += 1;
                self.run_bytes += raw.size();
                self.run.push(raw);
            }
        }

        Ok(())
    }

    fn end_run(&mut self, batch: &RecordBatch) {
        let Some(LockedRange { lock, .. }) = self.open.last() else { return };
        if self.run.is_empty() {
            return;
        }

        let failures = 0;
        let batch = Locked::batch(batch, &mut self.run, lock, self.memory, failures);
        let records = self.run.clone().into();
        self.runs.push(RecordRun { lock: Arc::clone(lock), batch, records, waiting_since: now() });

        self.run.clear();
        self.run_bytes = 0;
    }

    /// Accounts for the open offsets before `end` as absent.
    fn skip_to(&mut self, end: i64, why: &Absence) {
        while let Some(LockedRange { offsets, lock }) = self.open.last_mut() {
            let skipped = offsets.start..end.min(offsets.end);
            if !skipped.is_empty() {
                offsets.start = skipped.end;
                self.absent.push(AbsentRange { lock: Arc::clone(lock), offsets: skipped, why: why.clone() });
            }

            if !Range::is_empty(offsets) {
                return;
            }
            self.open.pop();
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_troupe_proto::kafka::records::{NewRecord, RecordBatchWriter};
    use kafka_troupe_proto::share::{Locks, Risk};
    use kafka_troupe_proto::{TopicId, TopicPartition};

    use super::*;

    fn batch(offsets: Range<i64>) -> Vec<u8> {
        let mut writer = RecordBatchWriter::new(offsets.start);
        offsets.for_each(|_| writer.push(&NewRecord { value: Some(b"v"), ..NewRecord::default() }));
        writer.finish().unwrap().to_vec()
    }

    /// One character for each offset.
    fn fates(batches: &[Vec<u8>], acquired: &[(i64, i64)]) -> String {
        let lock = Arc::new(Lock {
            id: Locks::default().acquired((TopicId([0; 16]), 0), 0..1, &mut Vec::new()).0,
            partition: TopicPartition::new("t", 0),
            delivery: 1,
            is_last: false,
            risk: Risk::Low,
            until: 1.into(),
            returned: Default::default(),
            fetcher: Arc::new(drop),
            shutdown: Default::default(),
        });
        let mut fates = vec!['.'; acquired.last().unwrap().1 as usize];
        let acquired = acquired
            .iter()
            .map(|&(start, end)| LockedRange { offsets: start..end, lock: Arc::clone(&lock) })
            .collect();
        let found = unpack(
            &batches.concat().into(),
            acquired,
            Memory::Copied,
            DecodeOptions::default(),
            &mut Decompressor::default(),
        );
        let mut set =
            |offset: i64, fate| assert_eq!(std::mem::replace(&mut fates[offset as usize], fate), '.');
        assert!(found.runs.iter().all(|run| run.records.len() <= SPAN));
        found.runs.iter().flat_map(|run| &run.records).for_each(|raw| set(raw.offset, 'r'));
        for AbsentRange { offsets, why, .. } in found.absent {
            let fate = match why {
                Absence::Gap => 'g',
                Absence::Unreadable(_) => 'u',
                Absence::Truncated => 't',
            };
            offsets.for_each(|offset| set(offset, fate));
        }
        fates.into_iter().collect()
    }

    #[test]
    fn only_acquired_records_are_delivered_and_missing_ones_are_gaps() {
        assert_eq!(fates(&[batch(0..5), batch(7..9)], &[(1, 2), (2, 3), (4, 10)]), ".rr.rggrrg");
        assert_eq!(fates(&[batch(0..600)], &[(0, 600)]), "r".repeat(600));
    }

    #[test]
    fn a_damaged_or_truncated_batch_is_never_a_gap() {
        let with = |change: fn(&mut Vec<u8>)| {
            let mut batches = [batch(0..2), batch(2..4), batch(4..6)];
            change(&mut batches[1]);
            fates(&batches, &[(0, 6)])
        };
        assert_eq!(with(|batch| batch[65] ^= 1), "rruurr");
        assert_eq!(with(|batch| batch[8..12].fill(0)), "rruuuu");
        assert_eq!(fates(&[batch(0..2), batch(2..4)[..64].to_vec()], &[(0, 4)]), "rrtt");
        assert_eq!(fates(&[], &[(0, 2)]), "tt");
    }
}
