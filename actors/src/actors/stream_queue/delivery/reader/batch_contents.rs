//! Collects the unparsed records of one `RecordBatch`, called a portion to distinguish it from a producer batch. If a
//! portion ends at an unreadable record, the next pull returns that error, even a pull of a single record.

use std::sync::Arc;

use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::records::RecordCursor;

use super::{ChunkReader, Step, next_unusual};
use crate::data::record::SharedBatch;
use crate::data::record::batch::{BatchContents, Segment};
use crate::data::record::decoder::DecodeError;
use crate::data::record::findings::{End, Findings};
use crate::data::registry::{Gate, NO_OFFSET};

/// A portion ends early once it holds this many decompressed bytes.
const MOST_BYTES: usize = 4 << 20;

/// A portion that is delivered but not yet acknowledged.
pub(super) struct PortionInHand {
    pub(super) first: i64,
    /// The end as it was gathered.
    whole: End,
    /// Includes the records' framing.
    bytes: u64,
    findings: Arc<Findings>,
}

impl PortionInHand {
    /// Where the portion ends. Must not be called while the handler has it.
    pub(super) fn end(&self) -> End {
        self.findings.settle().unwrap_or(self.whole)
    }
}

/// A portion under construction.
struct Gathered {
    segments: Vec<Segment>,
    next: i64,
    records: u32,
    bytes: usize,
}

impl ChunkReader {
    /// Delivers up to `most` records together; otherwise like [`step`](Self::step).
    pub(crate) fn step_portion<T>(
        &mut self,
        decompressor: &mut Decompressor,
        most: u32,
        deliver: impl FnOnce(BatchContents) -> T,
    ) -> Step<T> {
        if let Some(error) = self.unread.take() {
            return self.failed(&error);
        }
        match self.hold.open() {
            Gate::Open if self.is_turn_over() => return Step::TurnOver,
            Gate::Open => {}
            Gate::Fenced => return Step::Fenced,
            Gate::Closed | Gate::Halted => return Step::Closed,
        }
        // single records may have been pulled since the last portion
        self.from = self.from.max(self.chunk.partition.positions.acked());
        let most = self.chunk.partition.credit.unit_limit.records().min(most as usize) as u32;
        let Some(Gathered { segments, next, records, bytes }) = self.gather_wanted(decompressor, most) else {
            return Step::TurnOver;
        };
        let first = self.from;
        if records == 0 {
            self.pass(next);
            return self.unread.take().map_or(Step::End, |error| self.failed(&error));
        }
        self.turn.start();
        self.chunk.partition.positions.advance_delivered(next);
        let (whole, bytes, findings) = (End { next, records }, bytes as u64, Arc::default());
        self.held_portion = Some(PortionInHand { first, whole, bytes, findings: Arc::clone(&findings) });
        if first == self.known {
            self.known = NO_OFFSET;
            return Step::FailedBefore;
        }
        Step::Delivered(deliver(BatchContents {
            segments,
            first,
            next,
            records,
            findings,
            is_undecoded: false,
        }))
    }

    /// Gathers a portion that begins after, or ends before, any record that is given up. Returns `None` if the partition
    /// must first wait for such a record's letter.
    fn gather_wanted(&mut self, decompressor: &mut Decompressor, mut most: u32) -> Option<Gathered> {
        loop {
            let limit = if self.from == self.known_batch.0 { most.min(self.known_batch.1) } else { most };
            let (gathered, omitted) = (self.gather(decompressor, limit), self.omitted);
            if gathered.next <= omitted {
                return Some(gathered);
            }
            let (before, readable) = self.records_between(decompressor, self.from, omitted);
            // no iterator reaches a record behind an unreadable one
            if before.len() >= gathered.records as usize || readable < omitted {
                return Some(gathered);
            }
            if !before.is_empty() {
                most = before.len() as u32;
            } else if self.chunk.omits(omitted, &mut self.omitted) {
                self.from = self.from.max(omitted + 1);
                self.pass(self.from);
            }
            self.restart_at(self.from);

            if self.chunk.partition.positions.is_full() {
                return None;
            }
        }
    }

    /// Takes whole producer batches while they fit. Splits a batch only if it exceeds the limit by itself.
    fn gather(&mut self, decompressor: &mut Decompressor, most: u32) -> Gathered {
        let mut gathered = Gathered { segments: Vec::new(), next: self.from, records: 0, bytes: 0 };
        while gathered.records < most && gathered.bytes < MOST_BYTES {
            let Some((batch, cursor)) = self.current.take() else {
                if self.decode_next(decompressor, &mut gathered.next) {
                    continue;
                } else {
                    break;
                };
            };
            let records = wanted(&cursor, &batch, self.from);
            let left = most - gathered.records;
            if records <= left {
                gathered.next = batch.batch.next_offset;
                gathered.add(batch, cursor, records);
            } else if gathered.records == 0 {
                self.cut(batch, cursor, left, &mut gathered);
                break;
            } else {
                self.current = Some((batch, cursor));
                break;
            }
        }
        gathered
    }

    /// Decodes one batch, and advances `next` past it if it is filtered out. Returns `false` at the end or on an error.
    fn decode_next(&mut self, decompressor: &mut Decompressor, next: &mut i64) -> bool {
        match self.batches.next_batch(decompressor) {
            Some(Ok(batch)) if self.is_wanted(&batch) => {
                let (cursor, partition) = (batch.records(), Arc::clone(&self.chunk.partition));
                self.current = Some((Arc::new(SharedBatch { batch, from: partition.into() }), cursor));
                true
            }
            Some(Ok(batch)) => {
                *next = batch.next_offset.max(*next);
                true
            }
            Some(Err(error)) => {
                self.unread = Some(error);
                false
            }
            None => {
                *next = self.chunk.next_offset;
                false
            }
        }
    }

    /// Takes the first `left` records of a batch.
    fn cut(&mut self, batch: Arc<SharedBatch>, mut cursor: RecordCursor, left: u32, gathered: &mut Gathered) {
        let start = cursor.clone();
        let mut records = 0;
        while records < left {
            match cursor.next_usual() {
                Some(_) => {}
                None => match next_unusual(&mut cursor) {
                    Ok(Some(_)) => {}
                    Ok(None) => break,
                    Err(error) => {
                        self.unread = Some(error);
                        break;
                    }
                },
            }
            records += 1;
        }
        gathered.next = self.unread.as_ref().map_or_else(|| cursor.position(), |error| error.offset);
        gathered.add(Arc::clone(&batch), start, records);
        // read nothing past an error
        self.current = self.unread.is_none().then_some((batch, cursor));
    }

    /// Acknowledges the delivered portion up to any unreadable or undecodable record, and returns its number of records.
    pub(crate) fn portion_handled(&mut self) -> u32 {
        let Some(portion) = self.held_portion.take() else { return 0 };
        let End { next, records } = portion.end();
        let bytes = portion.bytes * u64::from(records) / u64::from(portion.whole.records);
        match portion.findings.fault.get() {
            _ if next < portion.whole.next => self.resume_at(next),
            None => {
                self.chunk.partition.positions.ack(next);
                self.from = self.from.max(next);
            }
            Some(error) => {
                self.restart_at(error.offset);
                self.pass(error.offset);
                (self.unread, self.current) = (Some(error.clone()), None);
            }
        }
        self.chunk.partition.positions.count_all(records.into(), bytes);
        records
    }

    /// Returns the half-open offset range that failed: the whole portion, or only the record at `place`, in which case
    /// the records before it are acknowledged.
    pub(crate) fn portion_failed(&mut self, place: Option<i64>) -> Option<(i64, i64)> {
        let (first, next) = self.held_portion.as_ref().map(|portion| (portion.first, portion.end().next))?;
        let Some(place) = place.filter(|place| (first..next).contains(place)) else {
            return Some((first, next));
        };
        self.pass(place);
        Some((place, place + 1))
    }

    /// The decode error at which the handler stopped iterating over the delivered portion.
    pub(crate) fn stopped_at(&self) -> Option<DecodeError> {
        self.held_portion.as_ref()?.findings.stopped_at()
    }

    /// The error of a decoder that was not ready, if the handler has met one in the delivered portion.
    pub(crate) fn not_ready(&self) -> Option<DecodeError> {
        self.held_portion.as_ref()?.findings.not_ready.get().cloned()
    }

    /// Acknowledges the records before `offset`, and redelivers from there.
    pub(crate) fn resume_at(&mut self, offset: i64) {
        self.held_portion = None;
        self.pass(offset);
        self.restart_at(offset);
    }
}

impl Gathered {
    fn add(&mut self, batch: Arc<SharedBatch>, cursor: RecordCursor, records: u32) {
        if records > 0 {
            let all = batch.batch.record_count.max(1);
            self.bytes += cursor.payload().len() * records as usize / all as usize;
            self.records += records;
            self.segments.push(Segment { batch, cursor, records });
        }
    }
}

/// How many records the cursor will yield. The header's count also includes records before `from`.
fn wanted(cursor: &RecordCursor, batch: &SharedBatch, from: i64) -> u32 {
    if batch.batch.base_offset >= from {
        return cursor.remaining();
    }
    let mut ahead = cursor.clone();
    // count an unreadable record too, so that an iterator reaches and reports it
    ahead.next().map_or(0, |_| ahead.remaining() + 1)
}
