//! The records that have had no call yet, in the order of their arrival.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::records::RawRecord;

use crate::data::record::SharedBatch;
use crate::data::record::locked::Lock;

/// Consecutive records of one lock that no handler has had yet.
pub(super) struct RecordRun {
    pub(super) lock: Arc<Lock>,
    pub(super) batch: Arc<SharedBatch>,
    pub(super) records: VecDeque<RawRecord>,
    /// When the records arrived, or when their partition was last seen paused or held back.
    pub(super) waiting_since: Duration,
}

impl RecordRun {
    /// A run of other records of the same batch and lock.
    pub(super) fn with_records(&self, records: VecDeque<RawRecord>) -> Self {
        let waiting_since = self.waiting_since;
        Self { lock: Arc::clone(&self.lock), batch: Arc::clone(&self.batch), records, waiting_since }
    }

    /// The offsets of a run that is not empty.
    pub(super) fn offsets(&self) -> Range<i64> {
        let first = self.records[0].offset;
        first..first + self.records.len() as i64
    }
}

/// A queue of runs, none of which is empty.
#[derive(Default)]
pub(super) struct Runs {
    queue: VecDeque<RecordRun>,
}

impl Runs {
    /// Adds a run that a fetch has brought.
    pub(super) fn add(&mut self, run: RecordRun) {
        self.queue.push_back(run);
    }

    /// Adds the rest of a run that a driver has taken, before the later ones.
    pub(super) fn put_back(&mut self, run: RecordRun) {
        self.queue.push_front(run);
    }

    pub(super) fn records(&self) -> usize {
        self.queue.iter().map(|run| run.records.len()).sum()
    }

    /// The bytes that the runs of the wanted partitions keep alive.
    pub(super) fn bytes(&self, is_wanted: impl Fn(&TopicPartition) -> bool) -> usize {
        let wanted = self.queue.iter().filter(|run| is_wanted(&run.lock.partition));
        wanted.map(|run| run.batch.batch.payload.len()).sum()
    }

    /// Begins the waits of the halted partitions anew, and returns the longest of the others.
    ///
    /// If a partition was stopped for an hour, that says nothing about how quick the handlers are.
    pub(super) fn review_waits(
        &mut self,
        is_halted: impl Fn(&TopicPartition) -> bool,
        now: Duration,
    ) -> Duration {
        let mut longest = Duration::ZERO;

        for run in &mut self.queue {
            if is_halted(&run.lock.partition) {
                run.waiting_since = now;
            }
            longest = longest.max(now.saturating_sub(run.waiting_since));
        }

        longest
    }

    /// The index of the first run whose lock is wanted.
    pub(super) fn find(&self, is_wanted: impl Fn(&Lock) -> bool) -> Option<usize> {
        self.queue.iter().position(|run| is_wanted(&run.lock))
    }

    /// Takes up to `most` records from the start of the run at `index`.
    pub(super) fn take(&mut self, index: usize, most: usize) -> Option<RecordRun> {
        let run = self.queue.get_mut(index)?;
        if run.records.len() <= most {
            return self.queue.remove(index);
        }

        let records = run.records.drain(..most).collect();
        Some(run.with_records(records))
    }
}
