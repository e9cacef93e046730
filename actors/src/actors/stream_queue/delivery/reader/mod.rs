//! Parses a chunk on the consumer's thread, and delivers its records singly or in batches.
//!
//! A *producer batch* is the unit in which the log stores records. A plain *batch* is what one pull
//! receives. A record or batch is *held* from its delivery until it is acknowledged, skipped or rewound. An
//! *omitted* record has been given up earlier, and is acknowledged without a delivery.
//!
//! `chunk.partition` is the claim under which the chunk was fetched.

mod batch_contents;

use std::ops::Range;
use std::sync::Arc;

use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::records::{
    RawRecord, RecordBatch, RecordBatches, RecordCursor, RecordsError, TransactionFilter,
};

use crate::actors::stream_queue::turns::gate_guard::GateGuard;
use crate::actors::stream_queue::turns::turn::Turn;
use crate::actors::stream_queue::{FetchedChunk, ReadOptions};
use crate::base::clock::Tick;
use crate::data::record::{ConsumeError, Record, SharedBatch, why_unreadable};
use crate::data::registry::{Gate, NO_OFFSET, OwnedPartition};
use batch_contents::HeldBatch;

/// A cursor over one chunk, for one turn.
pub(crate) struct ChunkReader {
    chunk: FetchedChunk,
    options: ReadOptions,
    gate_guard: GateGuard,
    turn: Turn,
    /// The producer batches that are not decoded yet.
    batches: RecordBatches,
    /// Set under `read_committed`.
    filter: Option<TransactionFilter>,
    /// The first offset to deliver.
    from: i64,
    open_batch: Option<OpenBatch>,
    held_record: Option<HeldRecord>,
    held_batch: Option<HeldBatch>,
    /// The offset of a record whose earlier failures the policy must see before it is delivered, or
    /// [`NO_OFFSET`].
    stop_before: i64,
    /// The next offset whose record may be given up, and so is not to be delivered.
    next_omitted: i64,
    /// The chunk may have a record that is given up or has failed before, so the fast path does not apply.
    has_omitted_or_failed: bool,
}

/// The decoded producer batch that is being read.
struct OpenBatch {
    batch: Arc<SharedBatch>,
    cursor: RecordCursor,
    /// The record that the cursor has passed, but that was [not admitted](ChunkReader::step_if).
    held_back: Option<RawRecord>,
}

/// Decides by its timestamp whether a record may be delivered now.
pub(crate) type Admit<'a> = &'a mut dyn FnMut(i64) -> bool;

/// A record that is delivered but not yet acknowledged.
#[derive(Clone, Copy)]
struct HeldRecord {
    offset: i64,
    /// The bytes of the key and the value.
    size: u64,
}

/// The result of one step through a chunk.
pub(crate) enum ReadStep<T> {
    /// A record or batch was delivered, with this result. The caller must acknowledge, retry or skip it.
    Delivered(T),
    /// The next record has [failed before](ChunkReader::stop_before). The reader's state is as if it had
    /// just been delivered and failed again.
    FailedBefore,
    /// The next record was [not admitted](ChunkReader::step_if), and stays the next one.
    HeldBack,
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
        // Not the delivered position: if record 5 has failed in an earlier turn, that is 6, but 5 must come
        // again.
        let from = chunk.fetch_offset.max(chunk.partition.positions.acked());

        // `batches` includes the control batches before `from`. If the filter missed an abort marker at
        // offset 2, it would also drop the records that the same producer has committed at 3 and 4.
        let filter = transaction_filter(&chunk, options);
        let batches = RecordBatches::new(chunk.records.clone(), from, options.decode);

        let gate_guard = GateGuard::new(Arc::clone(&chunk.partition), chunk.round());
        let next_omitted = chunk.partition.next_omitted(from);

        Self {
            next_omitted,
            has_omitted_or_failed: next_omitted < chunk.next_offset,
            chunk,
            options: *options,
            gate_guard,
            turn: Turn::new(),
            batches,
            filter,
            from,
            open_batch: None,
            held_record: None,
            held_batch: None,
            stop_before: NO_OFFSET,
        }
    }

    pub(crate) fn claim(&self) -> &Arc<OwnedPartition> {
        &self.chunk.partition
    }

    pub(crate) fn chunk(&self) -> &FetchedChunk {
        &self.chunk
    }

    /// The coarse time at which the last delivery began.
    #[inline]
    pub(crate) fn delivered_at(&self) -> Tick {
        self.gate_guard.opened_at()
    }

    /// The partition and offset of the current or next record, for debug output.
    pub(crate) fn describe_position(&self) -> String {
        let claim = &self.chunk.partition;
        let offset = self.first_held().unwrap_or_else(|| claim.positions.delivered());
        format!("{}@{offset}", claim.topic_partition)
    }

    /// Makes the reader return [`ReadStep::FailedBefore`] once, before the record at `offset`.
    pub(crate) fn stop_before(&mut self, offset: i64) {
        self.stop_before = offset;
        self.has_omitted_or_failed = true;
    }

    /// The first offset of the unacknowledged delivery.
    pub(crate) fn first_held(&self) -> Option<i64> {
        match self.held_record {
            Some(record) => Some(record.offset),
            None => self.held_batch.as_ref().map(|batch| batch.first),
        }
    }

    /// Passes the next record to `deliver`. The closure lets the record be built where the handler reads it.
    /// Returning it would copy freshly written memory, which stalls the CPU for as long as parsing takes.
    #[inline(always)]
    pub(crate) fn step<T>(
        &mut self,
        decompressor: &mut Decompressor,
        deliver: impl FnOnce(Record) -> T,
    ) -> ReadStep<T> {
        self.step_if(decompressor, None, deliver)
    }

    /// Like [`step`](Self::step), but holds back a record that `admit` refuses. A reader that is given
    /// `admit` once needs it at each step, and has no [fast path](Self::next_usual).
    #[inline(always)]
    pub(crate) fn step_if<T>(
        &mut self,
        decompressor: &mut Decompressor,
        mut admit: Option<Admit<'_>>,
        deliver: impl FnOnce(Record) -> T,
    ) -> ReadStep<T> {
        if self.open_batch.is_none()
            && let Some(end) = self.open_first_batch(decompressor)
        {
            return end;
        }

        loop {
            match self.gate_guard.open() {
                Gate::Open if self.is_turn_over() => return ReadStep::TurnOver,
                Gate::Open => {}
                Gate::Fenced => return ReadStep::Fenced,
                Gate::Closed | Gate::Halted => return ReadStep::Closed,
            }

            if let Some(OpenBatch { batch, cursor, held_back }) = &mut self.open_batch {
                let earlier = if admit.is_some() { held_back.take() } else { None };
                let usual = if earlier.is_some() { earlier } else { cursor.next_usual() };
                let raw = match usual {
                    Some(raw) => Some(raw),
                    None => match next_unusual(cursor) {
                        Ok(raw) => raw,
                        Err(error) => return self.unreadable(&error),
                    },
                };

                if let Some(raw) = raw {
                    if raw.offset >= self.next_omitted {
                        let is_given_up = self.chunk.omits(raw.offset, &mut self.next_omitted);
                        if is_given_up {
                            self.advance_to(raw.offset + 1);
                            continue;
                        }
                    }

                    if let Some(admit) = &mut admit
                        && !admit(raw.timestamp)
                    {
                        *held_back = Some(raw);
                        return ReadStep::HeldBack;
                    }

                    self.held_record = Some(HeldRecord { offset: raw.offset, size: raw.size() });
                    self.chunk.partition.positions.advance_delivered(raw.offset + 1);

                    if raw.offset == self.stop_before {
                        self.stop_before = NO_OFFSET;
                        return ReadStep::FailedBefore;
                    }
                    return ReadStep::Delivered(deliver(Record::new(Arc::clone(batch), raw)));
                }
            }

            if let Some(end) = self.open_next_batch(decompressor) {
                return end;
            }
        }
    }

    /// The fast path of [`step`](Self::step), after a record that has been acknowledged. Returns `None`
    /// unless the next record is in the same producer batch, and neither the gate nor the clock has changed;
    /// call `step` then.
    ///
    /// The record must also be *usual*: well-formed, of magic 2, and within the limits of
    /// [`RecordCursor::next_usual`].
    #[inline(always)]
    pub(crate) fn next_usual(&mut self) -> Option<Record> {
        let claim = &*self.chunk.partition;
        // A full claim must deliver nothing until more of its output is stored.
        if !self.gate_guard.is_unchanged() || claim.positions.is_full() || self.has_omitted_or_failed {
            return None;
        }

        let OpenBatch { batch, cursor, .. } = self.open_batch.as_mut()?;
        // Clone before parsing, because an atomic operation waits for all earlier writes.
        let batch = Arc::clone(batch);
        let raw = cursor.next_usual()?;

        self.held_record = Some(HeldRecord { offset: raw.offset, size: raw.size() });
        claim.positions.advance_delivered(raw.offset + 1);
        Some(Record::new(batch, raw))
    }

    /// Whether a record of the open producer batch still exists.
    #[inline(always)]
    pub(crate) fn is_batch_shared(&self) -> bool {
        self.open_batch.as_ref().is_some_and(|open| Arc::strong_count(&open.batch) > 1)
    }

    /// Whether `batch` is the open producer batch.
    pub(crate) fn is_reading(&self, batch: &Arc<SharedBatch>) -> bool {
        self.open_batch.as_ref().is_some_and(|open| Arc::ptr_eq(&open.batch, batch))
    }

    /// If a record of the open producer batch still exists, leaves that batch to it and returns it. Later
    /// records refer to a copy, so the result lives only as long as the earlier ones.
    pub(crate) fn unshare_batch(&mut self) -> Option<Arc<SharedBatch>> {
        if !self.is_batch_shared() {
            return None;
        }

        let open = self.open_batch.as_mut()?;
        let copy = SharedBatch::new(open.batch.batch.clone(), Arc::clone(&self.chunk.partition).into());
        Some(std::mem::replace(&mut open.batch, copy))
    }

    /// Whether the turn's time is over, or the claim must wait until more of its output is stored.
    #[inline(always)]
    fn is_turn_over(&self) -> bool {
        self.turn.is_over_at(self.gate_guard.opened_at()) || self.chunk.partition.positions.is_full()
    }

    /// Opens a producer batch while none is open. Returns the step to report if that is not possible.
    #[inline(never)]
    fn open_first_batch<T>(&mut self, decompressor: &mut Decompressor) -> Option<ReadStep<T>> {
        // Enter the gate first, because `open_next_batch` acknowledges the batches that it filters out.
        match self.gate_guard.open() {
            Gate::Open => {}
            Gate::Fenced => return Some(ReadStep::Fenced),
            Gate::Closed | Gate::Halted => return Some(ReadStep::Closed),
        }

        self.open_next_batch(decompressor)
    }

    /// Acknowledges the open producer batch and opens the next. Returns the final step if there is none.
    #[inline(never)]
    fn open_next_batch<T>(&mut self, decompressor: &mut Decompressor) -> Option<ReadStep<T>> {
        if let Some(OpenBatch { batch, .. }) = self.open_batch.take() {
            self.advance_to(batch.batch.next_offset);
        }

        loop {
            match self.batches.next_batch(decompressor) {
                Some(Ok(batch)) if self.admit(&batch) => {
                    self.open(batch);
                    self.turn.start();
                    return None;
                }
                Some(Ok(batch)) => self.advance_to(batch.next_offset),
                Some(Err(error)) => return Some(self.unreadable(&error)),
                None => {
                    self.advance_to(self.chunk.next_offset);
                    return Some(ReadStep::End);
                }
            }
        }
    }

    fn open(&mut self, batch: RecordBatch) {
        // The cursor yields no records for a control batch.
        let cursor = batch.records();
        let claim = Arc::clone(&self.chunk.partition);
        claim.note_decoded(&batch);

        let batch = SharedBatch::new(batch, claim.into());
        self.open_batch = Some(OpenBatch { batch, cursor, held_back: None });
    }

    /// Shows a producer batch to the transaction filter, which must see each one. Returns whether it is to be
    /// read.
    fn admit(&mut self, batch: &RecordBatch) -> bool {
        let is_visible = self.filter.as_mut().is_none_or(|filter| filter.admits(batch));
        is_visible && batch.next_offset > self.from
    }

    /// Acknowledges everything before `next`, including control records, aborted records and compacted gaps.
    fn advance_to(&self, next: i64) {
        self.chunk.partition.positions.advance_delivered(next);
        self.chunk.partition.positions.ack(next);
    }

    /// Acknowledges the delivered record, and counts it and its bytes as handled. Returns whether there was
    /// one.
    #[inline(always)]
    pub(crate) fn ack_record(&mut self) -> bool {
        let Some(record) = self.held_record.take() else { return false };

        self.chunk.partition.positions.ack(record.offset + 1);
        self.chunk.partition.positions.count(record.size);
        true
    }

    /// Rewinds so that the delivered record is delivered again.
    pub(crate) fn redeliver_record(&mut self) {
        if let Some(record) = self.held_record.take() {
            self.restart_at(record.offset);
        }
    }

    /// Acknowledges the delivered record without counting it as handled.
    pub(crate) fn skip_record(&mut self) {
        if let Some(record) = self.held_record.take() {
            self.advance_to(record.offset + 1);
        }
    }

    /// Reads the delivered record again. The list is empty if the reader holds none.
    #[cold]
    pub(crate) fn reread_record(&self) -> Vec<Record> {
        let mut records = Vec::new();
        if let Some(HeldRecord { offset, .. }) = self.held_record
            && let Some(OpenBatch { batch, .. }) = &self.open_batch
        {
            visit_batch(batch, offset..offset + 1, &mut |record| records.push(record));
        }
        records
    }

    /// Repositions the reader at `offset`.
    fn restart_at(&mut self, offset: i64) {
        self.batches = RecordBatches::new(self.chunk.records.clone(), offset, self.options.decode);
        self.from = offset;
        self.open_batch = None;
        self.filter = transaction_filter(&self.chunk, &self.options);
    }

    /// Releases the partition's gate until the next step.
    pub(crate) fn release(&mut self) {
        self.gate_guard.release();
    }

    /// The step that reports a read error. An error in a chunk of an ended round does not count.
    #[cold]
    fn unreadable<T>(&self, error: &RecordsError) -> ReadStep<T> {
        if !self.chunk.is_current() {
            return ReadStep::Closed;
        }

        let partition = &self.chunk.partition.topic_partition;
        let why = why_unreadable(&error.problem);
        ReadStep::Failed(ConsumeError::new(partition, error.offset, error.resume_at, why))
    }
}

/// Visits a chunk's records at these offsets, without delivering them. Returns their end, or the first
/// unreadable offset.
pub(crate) fn for_each_record(
    chunk: &FetchedChunk,
    options: &ReadOptions,
    decompressor: &mut Decompressor,
    Range { start, mut end }: Range<i64>,
    mut visit: impl FnMut(Record),
) -> i64 {
    let mut batches = RecordBatches::new(chunk.records.clone(), start, options.decode);
    let mut filter = transaction_filter(chunk, options);

    while let Some(batch) = batches.next_batch(decompressor) {
        let batch = match batch {
            Ok(batch) if batch.base_offset < end => batch,
            Ok(_) => break,
            Err(error) => return end.min(error.offset),
        };

        let next = batch.next_offset;
        let is_visible = filter.as_mut().is_none_or(|filter| filter.admits(&batch));
        if is_visible && next > start {
            let batch = SharedBatch::new(batch, Arc::clone(&chunk.partition).into());
            end = visit_batch(&batch, start..end, &mut visit);
        }

        if next >= end {
            break;
        }
    }
    end
}

/// Visits a producer batch's records at these offsets. Returns their end, or the first unreadable offset.
fn visit_batch(batch: &Arc<SharedBatch>, offsets: Range<i64>, visit: &mut dyn FnMut(Record)) -> i64 {
    // The cursor yields no records for a control batch.
    let mut cursor = batch.batch.records();

    loop {
        let next = match cursor.next_usual() {
            Some(raw) => Ok(Some(raw)),
            None => next_unusual(&mut cursor),
        };

        match next {
            Ok(Some(raw)) if raw.offset < offsets.start => {}
            Ok(Some(raw)) if raw.offset < offsets.end => visit(Record::new(Arc::clone(batch), raw)),
            Ok(_) => return offsets.end,
            Err(error) => return offsets.end.min(error.offset),
        }
    }
}

/// Under `read_committed`, the filter that hides the producer batches of the chunk's aborted transactions.
fn transaction_filter(chunk: &FetchedChunk, options: &ReadOptions) -> Option<TransactionFilter> {
    options.read_committed.then(|| TransactionFilter::new(chunk.aborted.clone()))
}

/// The slow path, for legacy formats, records before the start offset, and malformed records.
#[inline(never)]
fn next_unusual(cursor: &mut RecordCursor) -> Result<Option<RawRecord>, RecordsError> {
    cursor.next().transpose()
}

#[cfg(test)]
mod tests;
