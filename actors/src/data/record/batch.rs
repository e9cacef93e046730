//! Decoded records of one partition, delivered together.

use std::sync::{Arc, Mutex};
use std::{fmt, vec};

use kafka_troupe_proto::kafka::records::RawRecord;
use kafka_troupe_proto::progress::Attempt;

use crate::base::sync::lock;
use crate::data::lease::BootInstant;
use crate::data::record::decoder::{DecodeError, Decoder, Undecoded};
use crate::data::record::{HandlerResult, Record, SharedBatch};
use crate::data::registry::OwnedPartition;

/// A batch ends early once its records have this many bytes.
pub(crate) const MAX_BATCH_BYTES: usize = 4 << 20;

/// Records of one partition in order, up to the subscription's limit. A batch holds records that are already
/// fetched, without waiting for more, and may span several producer batches. It has no record that the
/// subscription's decoder has refused.
///
/// `Ok` acknowledges the whole batch, even records that were not visited. An error acknowledges none, even if
/// it [names one](crate::HandlerError::at), so the records before the failed one are delivered again. Undo
/// their effects, as a transaction does, or ignore repeats.
/// [`handle_gathered`](crate::Subscription::handle_gathered) describes what follows an error.
///
/// ```
/// use actix::prelude::*;
/// use kafka_troupe::{HandlerResult, RecordBatch};
///
/// #[derive(Default)]
/// struct Sums {
///     total: u64,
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
///         let mut of_batch = 0;
///         for record in &batch {
///             of_batch += record?.decoded().parse::<u64>()?;
///         }
///
///         // Nothing can fail from here on, so no retry adds a record twice.
///         self.total += of_batch;
///         println!("{}-{} up to {}", batch.topic(), batch.partition(), batch.next_offset());
///         Ok(())
///     }
/// }
/// ```
pub struct RecordBatch<T = ()> {
    /// Never empty.
    segments: Vec<Segment>,
    /// The decoded value of each record, until the first iteration takes them.
    values: Mutex<Vec<T>>,
    /// Decodes the values of further iterations, because they need not be `Clone`.
    decoder: Arc<dyn Decoder<Output = T>>,
    /// When the stream began to decode the records.
    pub(crate) began: BootInstant,
}

/// One or more records of one producer batch.
#[derive(Clone)]
pub(crate) struct Segment {
    pub(crate) batch: Arc<SharedBatch>,
    pub(crate) records: Vec<RawRecord>,
}

impl Segment {
    pub(crate) fn of(Record { batch, raw, .. }: Record) -> Self {
        Self { batch, records: vec![raw] }
    }

    /// Appends the decoded values of the records, up to the first that cannot be decoded.
    pub(crate) fn decode_into<D: Decoder>(
        &self,
        values: &mut Vec<D::Output>,
        decoder: &D,
    ) -> Result<(), DecodeError> {
        // One `Record` stands for each in turn, which saves two atomic operations per record.
        let mut record = Record::new(Arc::clone(&self.batch), self.records[0]);

        for raw in &self.records {
            record.raw = *raw;
            let value = decoder.decode(&record).map_err(|why| DecodeError::new(&record, &*why))?;
            values.push(value);
        }
        Ok(())
    }
}

impl<T: 'static> RecordBatch<T> {
    /// `values` has what `decoder` has returned for each record.
    pub(crate) fn new(
        segments: Vec<Segment>,
        values: Vec<T>,
        decoder: Arc<dyn Decoder<Output = T>>,
        began: BootInstant,
    ) -> Self {
        Self { segments, values: Mutex::new(values), decoder, began }
    }

    /// The producer batches to which the records refer.
    pub(crate) fn shared_batches(&self) -> impl Iterator<Item = &Arc<SharedBatch>> {
        self.segments.iter().map(|segment| &segment.batch)
    }

    /// The claim under which the batch was read.
    pub(crate) fn claim(&self) -> &Arc<OwnedPartition> {
        let (claim, _) = self.source().expect("a stream reads its batches under a claim");
        claim
    }

    /// The claim under which the batch was read, and the attempt that has received it.
    pub(crate) fn source(&self) -> Option<(&Arc<OwnedPartition>, Attempt)> {
        self.segments[0].batch.from.source()
    }

    /// What the first record shares with the others of its producer batch.
    pub(crate) fn shared(&self) -> Arc<SharedBatch> {
        Arc::clone(&self.segments[0].batch)
    }

    /// The topic's name.
    pub fn topic(&self) -> &str {
        &self.claim().topic_partition.topic
    }

    /// The partition's number.
    pub fn partition(&self) -> i32 {
        self.claim().topic_partition.partition
    }

    /// The number of records in the batch, which is never 0.
    #[expect(clippy::len_without_is_empty, reason = "a batch is never empty")]
    pub fn len(&self) -> usize {
        self.segments.iter().map(|segment| segment.records.len()).sum()
    }

    /// The offset of the first record.
    pub fn first_offset(&self) -> i64 {
        self.segments[0].records[0].offset
    }

    /// The offset after the last record, at which the partition continues once the batch is acknowledged.
    pub fn next_offset(&self) -> i64 {
        let last_segment = &self.segments[self.segments.len() - 1];
        let last_record = &last_segment.records[last_segment.records.len() - 1];
        last_record.offset + 1
    }

    /// Whether another member may be handling these records; see [`Record::is_fenced`].
    pub fn is_fenced(&self) -> bool {
        self.claim().gate.is_fenced()
    }

    /// Iterates over the records without their values.
    pub(crate) fn undecoded(&self) -> impl Iterator<Item = Record> + use<'_, T> {
        let mut position = Position::default();
        std::iter::from_fn(move || position.next_in(&self.segments))
    }

    /// Iterates over the records in order. The first iteration of a batch gets the values that were decoded
    /// before the call, and yields no error. Each further one decodes the records again, which can fail if
    /// the decoder has meanwhile lost a schema.
    pub fn iter(&self) -> Iter<'_, T> {
        Iter {
            segments: &self.segments,
            position: Position::default(),
            values: self.take_values(),
            decoder: &*self.decoder,
        }
    }

    fn take_values(&self) -> vec::IntoIter<T> {
        std::mem::take(&mut *lock(&self.values)).into_iter()
    }

    /// Calls `each` for every record in order, and stops at its first error. This is the fastest way to
    /// [iterate](Self::iter), because records are passed by reference.
    ///
    /// The error names its record, as [`HandlerError::at`](crate::HandlerError::at) does. If the handler
    /// returns it, the failure policy applies to that record, and all others are delivered again.
    ///
    /// ```
    /// use kafka_troupe::{HandlerResult, RecordBatch};
    /// # fn insert_all(_: &[u64]) -> std::io::Result<()> { Ok(()) }
    /// fn store(batch: RecordBatch<String>) -> HandlerResult {
    ///     let mut amounts = Vec::with_capacity(batch.len());
    ///     batch.try_for_each(|record| {
    ///         amounts.push(record.decoded().parse()?);
    ///         Ok(())
    ///     })?;
    ///     Ok(insert_all(&amounts)?)
    /// }
    /// ```
    ///
    /// # Errors
    /// Returns the first error from `each` or the decoder, with the location of its record.
    pub fn try_for_each(&self, mut each: impl FnMut(&Record<T>) -> HandlerResult) -> HandlerResult {
        let mut values = self.take_values();

        for segment in &self.segments {
            // Each record hands this one reference on to the next, which saves two atomic operations per
            // record.
            let mut batch = Arc::clone(&segment.batch);

            for &raw in &segment.records {
                let plain = Record::new(batch, raw);
                let record = with_value(plain, values.next(), &*self.decoder)?;
                each(&record).map_err(|error| error.at_record(&record))?;
                batch = record.batch;
            }
        }
        Ok(())
    }
}

impl RecordBatch {
    /// A batch that has no decoder.
    pub(crate) fn plain(segments: Vec<Segment>) -> Self {
        let length = segments.iter().map(|segment| segment.records.len()).sum();
        Self::new(segments, vec![(); length], Arc::new(Undecoded), BootInstant::now())
    }

    /// Iterates over the records of a batch that has no decoder, so the items need no `Result`.
    pub fn records(&self) -> impl Iterator<Item = Record> + use<'_> {
        self.undecoded()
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
        let values = self.take_values();
        IntoIter { segments: self.segments, position: Position::default(), values, decoder: self.decoder }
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
    segments: &'a [Segment],
    position: Position,
    values: vec::IntoIter<T>,
    decoder: &'a dyn Decoder<Output = T>,
}

impl<T: 'static> Iterator for Iter<'_, T> {
    type Item = Result<Record<T>, DecodeError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let record = self.position.next_in(self.segments)?;
        Some(with_value(record, self.values.next(), self.decoder))
    }
}

/// An owning iterator over decoded records. Created by [`RecordBatch::into_iter`].
pub struct IntoIter<T> {
    segments: Vec<Segment>,
    position: Position,
    values: vec::IntoIter<T>,
    decoder: Arc<dyn Decoder<Output = T>>,
}

impl<T: 'static> Iterator for IntoIter<T> {
    type Item = Result<Record<T>, DecodeError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let record = self.position.next_in(&self.segments)?;
        Some(with_value(record, self.values.next(), &*self.decoder))
    }
}

/// Gives a record its value, or decodes it again if an earlier iteration has taken that.
#[inline(always)]
fn with_value<T: 'static>(
    record: Record,
    value: Option<T>,
    decoder: &dyn Decoder<Output = T>,
) -> Result<Record<T>, DecodeError> {
    match value {
        Some(decoded) => Ok(Record { batch: record.batch, raw: record.raw, decoded }),
        None => record.decode_with(decoder),
    }
}

/// The indexes of an iterator's next record.
#[derive(Default)]
struct Position {
    segment: usize,
    record: usize,
}

impl Position {
    #[inline]
    fn next_in(&mut self, segments: &[Segment]) -> Option<Record> {
        loop {
            let segment = segments.get(self.segment)?;
            if let Some(raw) = segment.records.get(self.record) {
                self.record += 1;
                return Some(Record::new(Arc::clone(&segment.batch), *raw));
            }

            *self = Self { segment: self.segment + 1, record: 0 };
        }
    }
}
