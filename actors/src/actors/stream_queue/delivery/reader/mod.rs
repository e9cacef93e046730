//! Parses a chunk on the consumer's thread, and delivers its records singly or in batches.

mod batch_contents;

use std::ops::Range;
use std::sync::Arc;

use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::records::{
    RawRecord, RecordBatch, RecordBatches, RecordCursor, RecordsError, TransactionFilter,
};

use super::gate_guard::GateGuard;
use crate::actors::stream_queue::queue::turn::Turn;
use crate::actors::stream_queue::{FetchedChunk, ReadOptions};
use crate::base::clock::Tick;
use crate::data::record::{ConsumeError, Record, SharedBatch, why_unreadable};
use crate::data::registry::{Gate, NO_OFFSET, OwnedPartition};
use batch_contents::PortionInHand;

/// A cursor over one chunk, for one turn.
pub(crate) struct ChunkReader {
    chunk: FetchedChunk,
    options: ReadOptions,
    hold: GateGuard,
    turn: Turn,
    batches: RecordBatches,
    /// Set under `read_committed`.
    filter: Option<TransactionFilter>,
    /// The first offset to deliver.
    from: i64,
    current: Option<(Arc<SharedBatch>, RecordCursor)>,
    held: Option<InHand>,
    held_portion: Option<PortionInHand>,
    /// A read error after the last delivered portion, which the next step reports.
    unread: Option<RecordsError>,
    /// The offset of a record whose earlier failures the policy must see before it is delivered.
    known: i64,
    /// The next offset whose record may be given up.
    omitted: i64,
    /// The chunk may have such a record or a known failure, so the fast path does not apply.
    has_exceptions: bool,
    /// The offset and length of a failed batch. A retry must not grow, or the policy could skip untried records.
    pub(crate) known_batch: (i64, u32),
}

/// A record that is delivered but not yet acknowledged.
#[derive(Clone, Copy)]
struct InHand {
    offset: i64,
    size: u64,
}

/// The result of one step through a chunk.
pub(crate) enum Step<T> {
    /// A record or batch was delivered, with this result. The caller must acknowledge, retry or skip it.
    Delivered(T),
    /// The next record or batch has [failed before](ChunkReader::stop_before). The reader's state is as if it had just
    /// been delivered and failed again.
    FailedBefore,
    /// The lease has expired and may be renewed.
    Fenced,
    /// The claim is closed or halted. The rest is refetched by the next owner, or after the halt.
    Closed,
    /// The rest cannot be read.
    Failed(ConsumeError),
    /// The turn is over: the chunk goes back to its queue.
    TurnOver,
    /// The whole chunk is acknowledged.
    End,
}

impl ChunkReader {
    pub(crate) fn new(chunk: FetchedChunk, options: &ReadOptions) -> Self {
        // not the delivered position: a record that failed in an earlier turn comes again
        let from = chunk.fetch_offset.max(chunk.partition.positions.acked());
        let filter = filter(&chunk, options);
        // includes control batches before `from`: if the filter missed an abort marker, it would drop records that the
        // same producer committed later
        let batches = RecordBatches::new(chunk.records.clone(), from, options.decode);
        let hold = GateGuard::new(Arc::clone(&chunk.partition), chunk.round());
        let omitted = chunk.partition.next_omitted(from);
        Self {
            omitted,
            has_exceptions: omitted < chunk.next_offset,
            chunk,
            options: *options,
            hold,
            turn: Turn::new(),
            batches,
            filter,
            from,
            current: None,
            held: None,
            held_portion: None,
            unread: None,
            known: NO_OFFSET,
            known_batch: (NO_OFFSET, 0),
        }
    }

    pub(crate) fn partition(&self) -> &Arc<OwnedPartition> {
        &self.chunk.partition
    }

    pub(crate) fn chunk(&self) -> &FetchedChunk {
        &self.chunk
    }

    /// The coarse time at which the last delivery began.
    #[inline]
    pub(crate) fn delivered_at(&self) -> Tick {
        self.hold.opened_at()
    }

    /// The partition and offset of the current or next record, for debug output.
    pub(crate) fn place(&self) -> String {
        let partition = &self.chunk.partition;
        let offset = self.first_held().unwrap_or_else(|| partition.positions.delivered());
        format!("{}@{offset}", partition.topic_partition)
    }

    /// Makes the reader return [`Step::FailedBefore`] once, before the record or batch at `offset`.
    pub(crate) fn stop_before(&mut self, offset: i64, records: u32) {
        (self.known, self.known_batch) = (offset, (offset, records));
        self.has_exceptions = true;
    }

    /// The number of records in the unacknowledged delivery.
    pub(crate) fn records_held(&self) -> u32 {
        self.held_portion.as_ref().map_or(1, |portion| portion.end().records)
    }

    /// The offset after the unacknowledged delivery.
    pub(crate) fn next_held(&self) -> Option<i64> {
        let record = self.held.map(|record| record.offset + 1);
        record.or_else(|| self.held_portion.as_ref().map(|portion| portion.end().next))
    }

    /// The first offset of the unacknowledged delivery.
    pub(crate) fn first_held(&self) -> Option<i64> {
        let record = self.held.map(|record| record.offset);
        record.or_else(|| self.held_portion.as_ref().map(|portion| portion.first))
    }

    /// Passes the next record to `deliver`. The closure lets the record be built where the handler reads it.
    /// Returning it would copy freshly written memory, which stalls the CPU for as long as parsing takes.
    #[inline(always)]
    pub(crate) fn step<T>(
        &mut self,
        decompressor: &mut Decompressor,
        deliver: impl FnOnce(Record) -> T,
    ) -> Step<T> {
        if self.current.is_none()
            && let Some(end) = self.first_batch(decompressor)
        {
            return end;
        }
        loop {
            match self.hold.open() {
                Gate::Open if self.is_turn_over() => return Step::TurnOver,
                Gate::Open => {}
                Gate::Fenced => return Step::Fenced,
                Gate::Closed | Gate::Halted => return Step::Closed,
            }
            if let Some((batch, cursor)) = &mut self.current {
                let raw = match cursor.next_usual() {
                    Some(raw) => Some(raw),
                    None => match next_unusual(cursor) {
                        Ok(raw) => raw,
                        Err(error) => return self.failed(&error),
                    },
                };
                if let Some(raw) = raw {
                    if raw.offset >= self.omitted && self.chunk.omits(raw.offset, &mut self.omitted) {
                        self.pass(raw.offset + 1);
                        continue;
                    }
                    self.held = Some(InHand { offset: raw.offset, size: raw.size() });
                    self.chunk.partition.positions.advance_delivered(raw.offset + 1);
                    if raw.offset == self.known {
                        self.known = NO_OFFSET;
                        return Step::FailedBefore;
                    }
                    return Step::Delivered(deliver(Record::new(Arc::clone(batch), raw)));
                }
            }
            if let Some(end) = self.next_batch(decompressor) {
                return end;
            }
        }
    }

    /// The fast path of [`step`](Self::step), after a record that has been acknowledged. Returns `None` unless the next
    /// record is a usual one of the same batch, and neither the gate nor the clock has changed; call `step` then.
    #[inline(always)]
    pub(crate) fn next_usual(&mut self) -> Option<Record> {
        let partition = &*self.chunk.partition;
        if !self.hold.is_unchanged() || partition.positions.is_full() || self.has_exceptions {
            return None;
        }
        let (batch, cursor) = self.current.as_mut()?;
        // first, because an atomic operation waits for all earlier writes
        let batch = Arc::clone(batch);
        let raw = cursor.next_usual()?;
        self.held = Some(InHand { offset: raw.offset, size: raw.size() });
        partition.positions.advance_delivered(raw.offset + 1);
        Some(Record::new(batch, raw))
    }

    #[inline(always)]
    fn is_turn_over(&self) -> bool {
        self.turn.is_over_at(self.hold.opened_at()) || self.chunk.partition.positions.is_full()
    }

    #[inline(never)]
    fn first_batch<T>(&mut self, decompressor: &mut Decompressor) -> Option<Step<T>> {
        // take the hold first, because `next_batch` acknowledges the batches that it filters out
        match self.hold.open() {
            Gate::Open => {}
            Gate::Fenced => return Some(Step::Fenced),
            Gate::Closed | Gate::Halted => return Some(Step::Closed),
        }
        // an earlier portion ended at this error
        if let Some(error) = self.unread.take() {
            return Some(self.failed(&error));
        }
        self.next_batch(decompressor)
    }

    /// Acknowledges the current batch and moves to the next. Returns the final step if there is none.
    #[inline(never)]
    fn next_batch<T>(&mut self, decompressor: &mut Decompressor) -> Option<Step<T>> {
        if let Some((batch, _)) = self.current.take() {
            self.pass(batch.batch.next_offset);
        }
        loop {
            match self.batches.next_batch(decompressor) {
                Some(Ok(batch)) if self.is_wanted(&batch) => {
                    // the cursor yields no records for a control batch
                    let cursor = batch.records();
                    let partition = Arc::clone(&self.chunk.partition);
                    self.current = Some((Arc::new(SharedBatch { batch, from: partition.into() }), cursor));
                    self.turn.start();
                    return None;
                }
                Some(Ok(batch)) => self.pass(batch.next_offset),
                Some(Err(error)) => return Some(self.failed(&error)),
                None => {
                    self.pass(self.chunk.next_offset);
                    return Some(Step::End);
                }
            }
        }
    }

    fn is_wanted(&mut self, batch: &RecordBatch) -> bool {
        self.filter.as_mut().is_none_or(|filter| filter.admits(batch)) && batch.next_offset > self.from
    }

    /// Acknowledges everything before `next`, including control records, aborted records and compacted gaps.
    pub(crate) fn pass(&self, next: i64) {
        self.chunk.partition.positions.advance_delivered(next);
        self.chunk.partition.positions.ack(next);
    }

    /// Acknowledges the delivered record; returns whether there was one.
    #[inline(always)]
    pub(crate) fn handled(&mut self) -> bool {
        let Some(record) = self.held.take() else { return false };
        self.chunk.partition.positions.ack(record.offset + 1);
        self.chunk.partition.positions.count(record.size);
        true
    }

    /// Rewinds so that the delivered record is delivered again.
    pub(crate) fn again(&mut self) {
        if let Some(record) = self.held.take() {
            self.restart_at(record.offset);
        }
    }

    /// Acknowledges the delivered record without counting it as handled.
    pub(crate) fn skip(&mut self) {
        if let Some(record) = self.held.take() {
            self.pass(record.offset + 1);
        }
    }

    /// Rereads the records in `offset..next`. Also returns the offset to continue at, which is before `next` if the
    /// chunk ends or becomes unreadable earlier.
    #[cold]
    pub(crate) fn records_between(
        &self,
        decompressor: &mut Decompressor,
        offset: i64,
        next: i64,
    ) -> (Vec<Record>, i64) {
        // a chunk that was fetched again may end earlier than the one that failed
        let next = next.min(self.chunk.next_offset);
        let mut records = Vec::new();
        let mut keep = |record| records.push(record);
        // decoding the batch again would cost more than all its records
        let current = self.current.as_ref().filter(|(it, _)| {
            self.held.is_some_and(|held| held.offset == offset) && next <= it.batch.next_offset
        });
        let end = match current {
            Some((batch, _)) => visit_batch(batch, offset..next, &mut keep),
            None => for_each_record(&self.chunk, &self.options, decompressor, offset..next, keep),
        };
        (records, end)
    }

    /// Repositions the reader at `offset`.
    fn restart_at(&mut self, offset: i64) {
        let restarted = RecordBatches::new(self.chunk.records.clone(), offset, self.options.decode);
        (self.batches, self.from, self.current, self.unread) = (restarted, offset, None, None);
        self.filter = filter(&self.chunk, &self.options);
    }

    /// Releases the hold on the partition until the next step.
    pub(crate) fn release(&mut self) {
        self.hold.release();
    }

    #[cold]
    fn failed<T>(&self, error: &RecordsError) -> Step<T> {
        let partition = &self.chunk.partition;
        if !self.chunk.is_current() {
            return Step::Closed;
        }
        let why = why_unreadable(&error.problem);
        Step::Failed(ConsumeError::new(&partition.topic_partition, error.offset, error.resume_at, why))
    }
}

/// Visits a chunk's records at these offsets, without delivering them. Returns their end, or the first unreadable offset.
pub(crate) fn for_each_record(
    chunk: &FetchedChunk,
    options: &ReadOptions,
    decompressor: &mut Decompressor,
    Range { start, mut end }: Range<i64>,
    mut visit: impl FnMut(Record),
) -> i64 {
    let mut batches = RecordBatches::new(chunk.records.clone(), start, options.decode);
    let mut filter = filter(chunk, options);
    while let Some(batch) = batches.next_batch(decompressor) {
        let batch = match batch {
            Ok(batch) if batch.base_offset < end => batch,
            Ok(_) => break,
            Err(error) => return end.min(error.offset),
        };
        let next = batch.next_offset;
        if filter.as_mut().is_none_or(|filter| filter.admits(&batch)) && next > start {
            let batch = Arc::new(SharedBatch { batch, from: Arc::clone(&chunk.partition).into() });
            end = visit_batch(&batch, start..end, &mut visit);
        }
        if next >= end {
            break;
        }
    }
    end
}

fn visit_batch(batch: &Arc<SharedBatch>, offsets: Range<i64>, visit: &mut dyn FnMut(Record)) -> i64 {
    // the cursor yields no records for a control batch
    let mut cursor = batch.batch.records();
    loop {
        match cursor.next_usual().map_or_else(|| next_unusual(&mut cursor), |raw| Ok(Some(raw))) {
            Ok(Some(raw)) if raw.offset < offsets.start => {}
            Ok(Some(raw)) if raw.offset < offsets.end => visit(Record::new(Arc::clone(batch), raw)),
            Ok(_) => return offsets.end,
            Err(error) => return offsets.end.min(error.offset),
        }
    }
}

fn filter(chunk: &FetchedChunk, options: &ReadOptions) -> Option<TransactionFilter> {
    options.read_committed.then(|| TransactionFilter::new(chunk.aborted.clone()))
}

/// The slow path, for legacy formats, records before the start offset, and malformed records.
#[inline(never)]
fn next_unusual(cursor: &mut RecordCursor) -> Result<Option<RawRecord>, RecordsError> {
    cursor.next().transpose()
}

#[cfg(test)]
mod tests;
