//! Records of one partition, delivered together and parsed lazily.

use std::any::Any;
use std::fmt;
use std::iter::Cloned;
use std::slice;
use std::sync::{Arc, OnceLock};
use std::vec;

use kafka_troupe_proto::kafka::records::{RawRecord, RecordCursor, RecordsError};
use kafka_troupe_proto::progress::Attempt;

use crate::data::record::decoder::{DecodeError, Decoder};
use crate::data::record::findings::{BatchEnd, BatchFindings};
use crate::data::record::{HandlerResult, Record, SharedBatch};
use crate::data::registry::OwnedPartition;

/// Consecutive records of one partition, up to the subscription's limit. A batch holds records that are
/// already fetched, without waiting for more, and may span several producer batches. Records are parsed and
/// decoded only as you iterate.
///
/// Returning `Ok` acknowledges the whole batch, even records that were not visited. To fail at one record and
/// acknowledge those before it, use [`HandlerError::at`](crate::HandlerError::at) or
/// [`try_for_each`](Self::try_for_each). An error that names no record applies the failure policy to the
/// whole batch.
///
/// A batch ends before its first undecodable record, and the next batch begins with that record. If the
/// handler fails there, the failure policy applies to that record alone. A decode error never acknowledges
/// other records.
///
/// If the handler decodes records itself, as with `decode_with` or `as_value`, keep the decode error as your
/// error's cause or in its message. If record 7 is undecodable, the handler then gets 0 to 6 again as a
/// shorter batch, and the policy applies only to 7. Without the decode error, it applies to the whole batch.
///
/// ```
/// use actix::prelude::*;
/// use kafka_troupe::{HandlerResult, RecordBatch};
///
/// #[derive(Default)]
/// struct Sums {
///     bytes: usize,
/// }
///
/// impl Actor for Sums {
///     type Context = Context<Self>;
/// }
///
/// impl Handler<RecordBatch<String>> for Sums {
///     type Result = HandlerResult;
///
///     fn handle(&mut self, batch: RecordBatch<String>, _: &mut Context<Self>) -> HandlerResult {
///         for record in &batch {
///             self.bytes += record?.decoded().len(); // a decode error fails only its own record
///         }
///         println!("{}-{} up to {}", batch.topic(), batch.partition(), batch.next_offset());
///         Ok(())
///     }
/// }
/// ```
pub struct RecordBatch<T = ()> {
    claim: Arc<OwnedPartition>,
    contents: BatchContents,
    decoder: Arc<dyn Decoder<Output = T>>,
}

/// The contents of a [`RecordBatch`], without the decoder.
pub(crate) struct BatchContents {
    pub(crate) segments: Vec<Segment>,
    /// The offset at which the batch starts.
    pub(crate) first: i64,
    /// The offset after the batch, unless `findings` ends it earlier.
    pub(crate) next: i64,
    /// The number of records, unless `findings` ends the batch earlier.
    pub(crate) records: u32,
    pub(crate) findings: Arc<BatchFindings>,
    /// The subscription has no decoder.
    pub(crate) is_undecoded: bool,
}

impl BatchContents {
    /// Marks the batch as one without a decoder, which keeps all its records.
    pub(crate) fn undecoded(self) -> Self {
        self.findings.settle();
        Self { is_undecoded: true, ..self }
    }
}

/// Consecutive records of one producer batch.
#[derive(Clone)]
pub(crate) struct Segment {
    pub(crate) batch: Arc<SharedBatch>,
    /// Points at the segment's first record.
    pub(crate) cursor: RecordCursor,
    /// How many records to read from `cursor`.
    pub(crate) records: u32,
}

impl<T: 'static> RecordBatch<T> {
    pub(crate) fn new(
        claim: Arc<OwnedPartition>,
        contents: BatchContents,
        decoder: Arc<dyn Decoder<Output = T>>,
    ) -> Self {
        Self { claim, contents, decoder }
    }

    /// Decodes the first record in advance, and fails if the decoder is not ready for it.
    ///
    /// If that record is invalid, the batch is cut down to it. Without that, a batch that begins with an
    /// error keeps all its records, and the handler could reach a later one for which the decoder is not
    /// ready.
    pub(crate) fn when_ready(mut self) -> Result<Self, DecodeError> {
        let Some(first) = self.reader().next() else { return Ok(self) };
        let Err(error) = first.decode_with(&*self.decoder) else { return Ok(self) };
        if error.not_ready().is_some() {
            return Err(error);
        }

        self.contents.segments.truncate(1);
        if let Some(segment) = self.contents.segments.first_mut() {
            segment.records = 1;
        }
        self.contents.findings.keep_one(error.offset);
        Ok(self)
    }

    /// The producer batches to which the records refer.
    pub(crate) fn shared_batches(&self) -> impl Iterator<Item = &Arc<SharedBatch>> {
        self.contents.segments.iter().map(|segment| &segment.batch)
    }

    /// The claim under which the batch was read.
    pub(crate) fn claim(&self) -> &Arc<OwnedPartition> {
        &self.claim
    }

    /// The claim under which the batch was read, and the attempt that has received it.
    pub(crate) fn source(&self) -> Option<(&Arc<OwnedPartition>, Attempt)> {
        self.contents.segments.first()?.batch.from.source()
    }

    /// The topic's name.
    pub fn topic(&self) -> &str {
        &self.claim.topic_partition.topic
    }

    /// The partition's number.
    pub fn partition(&self) -> i32 {
        self.claim.topic_partition.partition
    }

    /// The number of records in the batch, which is never 0.
    ///
    /// The decoder determines where a batch ends. Before the batch has been iterated to its end, the first
    /// call of this method or of [`next_offset`](Self::next_offset) therefore decodes the records.
    #[expect(clippy::len_without_is_empty, reason = "a batch is never empty")]
    pub fn len(&self) -> usize {
        self.end().records as usize
    }

    /// An upper bound of [`len`](Self::len) that decodes nothing. An undecodable record can end the batch
    /// earlier.
    pub(crate) fn max_len(&self) -> u32 {
        self.contents.records
    }

    /// Where the batch ends. If nobody has decided that yet, this decodes the records up to the first error.
    fn end(&self) -> BatchEnd {
        let BatchContents { next, records, findings, .. } = &self.contents;

        if !findings.is_end_decided() {
            for (record, decoded_before) in self.reader().zip(0..) {
                if let Err(error) = record.decode_with(&*self.decoder) {
                    findings.ends_before(&error, decoded_before);
                    break;
                }
            }
        }

        let early_end = findings.settle();
        early_end.unwrap_or(BatchEnd { next: *next, records: *records })
    }

    fn reader(&self) -> SegmentReader<Cloned<slice::Iter<'_, Segment>>> {
        SegmentReader::new(self.contents.segments.iter().cloned(), &self.contents.findings)
    }

    /// Iterates over the undecoded records without affecting the batch: an unreadable record ends only this
    /// iteration. An undecodable one does not, so this may yield records that turn out to belong to the next
    /// batch.
    pub(crate) fn peek(&self) -> impl Iterator<Item = Record> + use<'_, T> {
        SegmentReader::new(self.contents.segments.iter().cloned(), &Arc::default())
    }

    /// What this batch shares with its iterators, and with no other batch.
    pub(crate) fn shared(&self) -> Arc<BatchFindings> {
        Arc::clone(&self.contents.findings)
    }

    /// The offset at which the batch starts. The first record's offset is higher if the log has a gap there.
    pub fn first_offset(&self) -> i64 {
        self.contents.first
    }

    /// The offset after the batch, which becomes the position to commit once the batch is acknowledged. Like
    /// [`len`](Self::len), it may decode the records.
    pub fn next_offset(&self) -> i64 {
        self.end().next
    }

    /// Whether another member may be handling these records; see [`Record::is_fenced`].
    pub fn is_fenced(&self) -> bool {
        self.claim.gate.is_fenced()
    }

    /// Iterates over the records in order and decodes each. Only a batch that begins with an undecodable
    /// record yields errors, one for each such record. Every call decodes the records again.
    pub fn iter(&self) -> Iter<'_, T> {
        Iter { reader: self.reader(), decoder: &*self.decoder }
    }

    /// Calls `each` for every record in order, and stops at the first error from `each` or the decoder. If
    /// `each` only collects records, or writes them in a transaction that an error rolls back, use
    /// [`iter`](Self::iter) instead.
    ///
    /// The error names its record, so returning it from the handler acknowledges the earlier records, whether
    /// they are stored or not. This is the fastest way to iterate, because records are passed by reference.
    ///
    /// ```
    /// use kafka_troupe::{HandlerResult, RecordBatch};
    /// # fn parse(_: &str) -> Result<u64, std::num::ParseIntError> { Ok(0) }
    /// fn sum(batch: RecordBatch<String>, sum: &mut u64) -> HandlerResult {
    ///     batch.try_for_each(|record| {
    ///         *sum += record.decoded().parse::<u64>()?;
    ///         Ok(())
    ///     })
    /// }
    /// ```
    ///
    /// # Errors
    /// Returns the first error from `each` or the decoder, with the location of its record.
    pub fn try_for_each(&self, mut each: impl FnMut(&Record<T>) -> HandlerResult) -> HandlerResult {
        let findings = &*self.contents.findings;
        let mut decoded = 0;

        for segment in &self.contents.segments {
            // Each record hands this one reference on to the next, which saves two atomic operations per
            // record.
            let mut batch = Arc::clone(&segment.batch);
            let mut cursor = segment.cursor.clone();

            for _ in 0..segment.records {
                let raw = match cursor.next_usual() {
                    Some(raw) => raw,
                    None => match next_by_slow_path(&mut cursor, &findings.fault) {
                        Ok(Some(raw)) => raw,
                        Ok(None) => break,
                        Err(Unreadable) => return Ok(()),
                    },
                };

                // Without a decoder, `T` is `()`. The downcast then yields that value without a dynamic call.
                let mut unit = self.contents.is_undecoded.then_some(());
                let unit_as_output = (&mut unit as &mut dyn Any).downcast_mut::<Option<T>>();
                let value = match unit_as_output.and_then(Option::take) {
                    Some(unit) => unit,
                    None => {
                        let plain = Record::new(batch, raw);
                        let value =
                            self.decoder.decode(&plain).map_err(|why| DecodeError::new(&plain, &*why));
                        batch = plain.batch;

                        match value {
                            Ok(value) => value,
                            Err(error) => {
                                let belongs_to_next_batch = findings.ends_before(&error, decoded);
                                if belongs_to_next_batch {
                                    return Ok(());
                                }

                                findings.set_stopped_at(Some(error.clone()));
                                return Err(error.into());
                            }
                        }
                    }
                };

                // This is built from its fields, because a copy of freshly written memory stalls the
                // processor.
                let record = Record { batch, raw, decoded: value };
                each(&record).map_err(|error| error.at_record(&record))?;

                batch = record.batch;
                decoded += 1;
            }
        }

        findings.settle();
        Ok(())
    }
}

impl RecordBatch {
    /// Iterates over the records of a batch that has no decoder, so the items need no `Result`.
    pub fn records(&self) -> impl Iterator<Item = Record> + use<'_> {
        let early_end = self.contents.findings.settle();
        let limit = early_end.map_or(usize::MAX, |end| end.records as usize);
        self.reader().take(limit)
    }
}

impl<T: 'static> actix::Message for RecordBatch<T> {
    type Result = HandlerResult;
}

impl<T: 'static> fmt::Debug for RecordBatch<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = self.first_offset();
        let next = self.next_offset();
        write!(f, "RecordBatch({}-{}@{first}..{next})", self.topic(), self.partition())
    }
}

impl<T: 'static> IntoIterator for RecordBatch<T> {
    type Item = Result<Record<T>, DecodeError>;
    type IntoIter = IntoIter<T>;

    fn into_iter(self) -> IntoIter<T> {
        let Self { contents: BatchContents { segments, findings, .. }, decoder, .. } = self;
        IntoIter { reader: SegmentReader::new(segments.into_iter(), &findings), decoder }
    }
}

impl<'a, T: 'static> IntoIterator for &'a RecordBatch<T> {
    type Item = Result<Record<T>, DecodeError>;
    type IntoIter = Iter<'a, T>;

    fn into_iter(self) -> Iter<'a, T> {
        self.iter()
    }
}

/// A borrowing iterator over decoded records. Created by [`RecordBatch::iter`].
pub struct Iter<'a, T> {
    reader: SegmentReader<Cloned<slice::Iter<'a, Segment>>>,
    decoder: &'a dyn Decoder<Output = T>,
}

impl<T: 'static> Iterator for Iter<'_, T> {
    type Item = Result<Record<T>, DecodeError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.reader.next_decoded(self.decoder)
    }
}

/// An owning iterator over decoded records. Created by [`RecordBatch::into_iter`].
pub struct IntoIter<T> {
    reader: SegmentReader<vec::IntoIter<Segment>>,
    decoder: Arc<dyn Decoder<Output = T>>,
}

impl<T: 'static> Iterator for IntoIter<T> {
    type Item = Result<Record<T>, DecodeError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.reader.next_decoded(&*self.decoder)
    }
}

/// Iterates over segments. Stops at an unreadable record, and reports it to the stream through `findings`.
struct SegmentReader<I> {
    segments: I,
    current: Option<Segment>,
    findings: Arc<BatchFindings>,
    /// The number of records decoded so far.
    decoded: u32,
    /// Whether the last item was a decode error.
    is_at_error: bool,
}

impl<I: Iterator<Item = Segment>> SegmentReader<I> {
    fn new(mut segments: I, findings: &Arc<BatchFindings>) -> Self {
        let current = segments.next();
        Self { segments, current, findings: Arc::clone(findings), decoded: 0, is_at_error: false }
    }

    #[inline]
    fn next_decoded<T: 'static>(
        &mut self,
        decoder: &dyn Decoder<Output = T>,
    ) -> Option<Result<Record<T>, DecodeError>> {
        // The handler asks for more, so it has not left its loop at the last error.
        if self.is_at_error {
            self.is_at_error = false;
            self.findings.set_stopped_at(None);
        }

        let Some(record) = self.next() else {
            self.findings.settle();
            return None;
        };

        match record.decode_with(decoder) {
            Ok(record) => {
                self.decoded += 1;
                Some(Ok(record))
            }
            Err(error) => self.undecodable(error).map(Err),
        }
    }

    /// Returns the error to yield, or ends the iteration if the record belongs to the next batch.
    #[cold]
    fn undecodable(&mut self, error: DecodeError) -> Option<DecodeError> {
        let belongs_to_next_batch = self.findings.ends_before(&error, self.decoded);
        if belongs_to_next_batch || error.not_ready().is_some() {
            self.drop_later_segments();
            self.current = None;
        }
        if belongs_to_next_batch {
            return None;
        }

        self.is_at_error = true;
        self.findings.set_stopped_at(Some(error.clone()));
        Some(error)
    }

    fn drop_later_segments(&mut self) {
        self.segments.by_ref().for_each(drop);
    }

    /// The next record of the current segment.
    #[inline]
    fn next_raw(&mut self) -> Option<RawRecord> {
        let segment = self.current.as_mut()?;
        segment.records = segment.records.checked_sub(1)?;

        match segment.cursor.next_usual() {
            Some(raw) => Some(raw),
            None => self.next_raw_slowly(),
        }
    }

    /// The next record of the current segment by the slow path. An unreadable record ends the iteration.
    #[inline(never)]
    fn next_raw_slowly(&mut self) -> Option<RawRecord> {
        let segment = self.current.as_mut()?;
        match next_by_slow_path(&mut segment.cursor, &self.findings.fault) {
            Ok(raw) => raw,
            Err(Unreadable) => {
                self.drop_later_segments();
                None
            }
        }
    }
}

/// A record is malformed. Nothing after it may be delivered.
struct Unreadable;

/// The slow path, for legacy formats and malformed records. Reports an unreadable record through `fault`.
#[inline(never)]
fn next_by_slow_path(
    cursor: &mut RecordCursor,
    fault: &OnceLock<RecordsError>,
) -> Result<Option<RawRecord>, Unreadable> {
    match cursor.next().transpose() {
        Ok(raw) => Ok(raw),
        Err(error) => {
            // Only the first error is kept.
            let _ = fault.set(error);
            Err(Unreadable)
        }
    }
}

impl<I: Iterator<Item = Segment>> Iterator for SegmentReader<I> {
    type Item = Record;

    #[inline]
    fn next(&mut self) -> Option<Record> {
        loop {
            if let Some(raw) = self.next_raw()
                && let Some(segment) = &self.current
            {
                return Some(Record::new(Arc::clone(&segment.batch), raw));
            }

            let next_segment = self.segments.next()?;
            self.current = Some(next_segment);
        }
    }
}
