//! [`Record`], a zero-copy view into a fetch response, and the error for unreadable records.

pub mod batch;
pub mod decoder;
mod gathered;
mod handler_result;
mod id;
mod key;
pub(crate) mod locked;
mod marks;
mod read_options;
mod releasing;

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
pub use kafka_troupe_proto::kafka::records::{Header, TimestampType};
use kafka_troupe_proto::kafka::records::{RawRecord, RecordBatch};
use kafka_troupe_proto::progress::Attempt;
use kafka_troupe_proto::{Origin, TopicPartition, letters};

use crate::data::record::decoder::{DecodeError, Decoder, Protobuf};
use crate::data::registry::{Hold, OwnedPartition};
use crate::data::traces::Consumed;
pub use gathered::Gathered;
pub(crate) use handler_result::Detached;
pub use handler_result::{HandlerError, HandlerResult};
pub use id::RecordId;
pub(crate) use marks::ErrorKind;
pub use marks::{MarkError, MarkedError};
pub use read_options::ReadOptions;
pub(crate) use read_options::why_unreadable;

/// A Kafka record. It shares memory with the other records of its batch, so cloning copies no record bytes,
/// but every clone can keep the whole fetch response in memory. A [pulled](crate::KafkaStream) record or its
/// clone also holds back automatic commits.
///
/// `T` is the output of the subscription's [`Decoder`](decoder::Decoder); see [`decoded`](Self::decoded). The
/// raw bytes remain available.
#[derive(Clone)]
pub struct Record<T = ()> {
    batch: Arc<SharedBatch>,
    raw: RawRecord,
    decoded: T,
}

/// What the records of one batch share.
pub(crate) struct SharedBatch {
    pub(crate) batch: RecordBatch,
    pub(crate) from: ReadFrom,
    /// Set if the program has kept a pulled record of this batch beyond its next pull.
    pub(crate) hold: OnceLock<Arc<Hold>>,
}

impl SharedBatch {
    #[inline]
    pub(crate) fn new(batch: RecordBatch, from: ReadFrom) -> Arc<Self> {
        Arc::new(Self { batch, from, hold: OnceLock::new() })
    }

    /// Copies the bytes of consecutive records for a new attempt, and makes the records refer to the copy.
    pub(crate) fn copied(
        batch: &RecordBatch,
        records: &mut [RawRecord],
        claim: &Arc<OwnedPartition>,
    ) -> Arc<Self> {
        let mut batch = batch.clone();
        let bytes = RawRecord::cut_all(records, &batch.payload);
        batch.payload = Bytes::copy_from_slice(bytes);

        Self::new(batch, ReadFrom::from(Arc::clone(claim)))
    }
}

/// Where records come from.
pub(crate) enum ReadFrom {
    /// A partition that the group's member owned, and the attempt that has received the records.
    Claim(Arc<OwnedPartition>, Attempt),
    /// A partition that is read without a group.
    Partition(Arc<TopicPartition>),
    /// A lock of a share group.
    ///
    /// Without the feature, no record pays for a check of this variant.
    #[cfg(feature = "share")]
    Lock(Box<locked::Locked>),
}

impl From<Arc<OwnedPartition>> for ReadFrom {
    fn from(claim: Arc<OwnedPartition>) -> Self {
        let attempt = claim.positions.attempt();
        Self::Claim(claim, attempt)
    }
}

impl ReadFrom {
    fn topic_partition(&self) -> &TopicPartition {
        match self {
            Self::Claim(claim, _) => &claim.topic_partition,
            Self::Partition(partition) => partition,
            #[cfg(feature = "share")]
            Self::Lock(locked) => &locked.lock.partition,
        }
    }

    #[inline]
    fn source(&self) -> Option<(&Arc<OwnedPartition>, Attempt)> {
        match self {
            Self::Claim(claim, attempt) => Some((claim, *attempt)),
            _ => None,
        }
    }

    #[inline]
    fn locked(&self) -> Option<&locked::Locked> {
        match self {
            #[cfg(feature = "share")]
            Self::Lock(locked) => Some(locked),
            _ => None,
        }
    }
}

impl Record {
    #[inline]
    pub(crate) fn new(batch: Arc<SharedBatch>, raw: RawRecord) -> Self {
        Self { batch, raw, decoded: () }
    }

    /// A copy for a new attempt, which has memory of its own instead of keeping its fetch response alive.
    pub(crate) fn copied(&self, claim: &Arc<OwnedPartition>) -> Self {
        let mut raw = [self.raw];
        let batch = SharedBatch::copied(&self.batch.batch, &mut raw, claim);
        Self::new(batch, raw[0])
    }

    /// The bytes of the key and the value.
    #[inline]
    pub(crate) fn size(&self) -> u64 {
        self.raw.size()
    }

    /// Decodes the record with `decoder`. Use this for the records of a [`KafkaStream`](crate::KafkaStream).
    ///
    /// # Errors
    /// Returns a [`DecodeError`] that names the record if the decoder fails.
    ///
    /// ```
    /// use kafka_troupe::Record;
    /// use kafka_troupe::decoder::Utf8;
    /// use kafka_troupe::error::DecodeError;
    /// fn print(record: Record) -> Result<(), DecodeError> {
    ///     let record = record.decode_with(&Utf8)?;
    ///     println!("{}: {}", record.offset(), record.decoded());
    ///     Ok(())
    /// }
    /// ```
    #[inline]
    pub fn decode_with<D: Decoder + ?Sized>(self, decoder: &D) -> Result<Record<D::Output>, DecodeError> {
        match decoder.decode(&self) {
            Ok(decoded) => Ok(Record { batch: self.batch, raw: self.raw, decoded }),
            Err(error) => Err(DecodeError::new(&self, &*error)),
        }
    }
}

impl<T> Record<T> {
    /// Returns the value that the decoder produced.
    #[inline]
    pub fn decoded(&self) -> &T {
        &self.decoded
    }

    /// Consumes the record and returns its decoded value.
    #[inline]
    pub fn into_decoded(self) -> T {
        self.decoded
    }

    /// Returns a clone of the record without its decoded value.
    pub fn undecoded(&self) -> Record {
        Record::new(Arc::clone(&self.batch), self.raw)
    }

    /// The claim under which the record was read; `None` without a group.
    pub(crate) fn claim(&self) -> Option<&Arc<OwnedPartition>> {
        self.source().map(|(claim, _)| claim)
    }

    /// The claim under which the record was read, and the attempt that has received it.
    #[inline]
    pub(crate) fn source(&self) -> Option<(&Arc<OwnedPartition>, Attempt)> {
        self.batch.from.source()
    }

    /// What this record shares with its clones, and with the other records of its batch.
    pub(crate) fn shared(&self) -> Arc<SharedBatch> {
        Arc::clone(&self.batch)
    }

    pub(crate) fn for_tracing(&self) -> Consumed<'_> {
        let headers = self.headers().collect();
        Consumed { topic: self.topic(), partition: self.partition(), offset: self.offset(), headers }
    }

    /// The topic's name.
    pub fn topic(&self) -> &str {
        &self.batch.from.topic_partition().topic
    }

    /// The partition's number.
    pub fn partition(&self) -> i32 {
        self.batch.from.topic_partition().partition
    }

    /// The record's offset.
    #[inline]
    pub fn offset(&self) -> i64 {
        self.raw.offset
    }

    /// The timestamp in milliseconds since the Unix epoch; see also [`timestamp_type`](Self::timestamp_type).
    /// Returns `None` in message format 0, or if the producer set no timestamp.
    #[inline]
    pub fn timestamp(&self) -> Option<i64> {
        (self.raw.timestamp >= 0).then_some(self.raw.timestamp)
    }

    /// Whether the producer or the broker set the [`timestamp`](Self::timestamp). This reflects the topic's
    /// `message.timestamp.type` when the record was written.
    pub fn timestamp_type(&self) -> TimestampType {
        self.batch.batch.timestamp_type
    }

    /// The key, or `None` if it is null. An empty key is `Some`.
    #[inline]
    pub fn key(&self) -> Option<&[u8]> {
        self.raw.key(&self.batch.batch.payload)
    }

    /// The value, or `None` for a tombstone. An empty value is `Some`.
    #[inline]
    pub fn value(&self) -> Option<&[u8]> {
        self.raw.value(&self.batch.batch.payload)
    }

    /// The value as [`Bytes`] that can outlive the record, without copying. It can keep the whole fetch
    /// response in memory, so copy a value that you keep for long, as in a table.
    pub fn value_bytes(&self) -> Option<Bytes> {
        self.value().map(|value| self.batch.batch.payload.slice_ref(value))
    }

    /// The value as text, with invalid UTF-8 replaced by U+FFFD. A tombstone gives the empty string.
    pub fn text(&self) -> std::borrow::Cow<'_, str> {
        String::from_utf8_lossy(self.value().unwrap_or_default())
    }

    /// Decodes the value as a Protobuf message.
    ///
    /// # Errors
    /// Returns a [`DecodeError`] that names the record if the value is null or not a valid `M`.
    pub fn decode<M: prost::Message + Default + 'static>(&self) -> Result<M, DecodeError> {
        self.undecoded().decode_with(&Protobuf::<M>::new()).map(Record::into_decoded)
    }

    /// The headers in the order they were written. Keys may repeat, and values may be null.
    pub fn headers(&self) -> impl Iterator<Item = Header<'_>> {
        self.raw.headers(&self.batch.batch.payload)
    }

    /// The value of the last header called `name`, like Java's `lastHeader`. Returns `None` if there is none,
    /// or if its value is null.
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        let last = self.headers().filter(|header| header.key == name.as_bytes()).last()?;
        last.value
    }

    /// The key by which to recognize a repeat of this record: its topic, partition and offset. In one of the
    /// subscription's retry topics, those are the ones of its [origin](Self::origin).
    ///
    /// The record's own offset is no such key, because each partition has it, and it changes in a retry
    /// topic. Nor is the whole `Origin`, which also counts the attempts.
    pub fn id(&self) -> RecordId {
        // Elsewhere the headers prove nothing: a service may have copied them from one input to several
        // outputs.
        if !self.is_in_retry_topic() {
            return RecordId::new(self.topic(), self.partition(), self.offset());
        }

        let origin = self.origin();
        RecordId::new(&origin.topic, origin.partition, origin.offset)
    }

    fn is_in_retry_topic(&self) -> bool {
        let Some((claim, _)) = self.source() else { return false };
        claim.settings.failure_policy.stages().iter().any(|(topic, _)| **topic == *self.topic())
    }

    /// Where the record was first consumed, if it has come through a retry topic or has the headers of a
    /// Spring dead letter. Any other record is its own origin. To recognize a repeated record, use its
    /// [`id`](Self::id).
    pub fn origin(&self) -> Origin {
        let headers: Vec<_> = self.headers().collect();
        letters::origin(&headers, self.topic(), self.partition(), self.offset(), self.timestamp())
    }

    /// The number of this attempt at the record, from 1. Ask during the record's call.
    ///
    /// Each failure that the [policy](kafka_troupe_proto::group::FailurePolicy) has retried in place adds
    /// one, also a transient error or a panic. The count begins anew with each owner of the partition and in
    /// each retry topic, for which see [`origin`](Self::origin). A batch's failure counts only if the record
    /// was alone or named, or, for a transient error, the first of its partition.
    pub fn attempt(&self) -> u32 {
        let failures = match &self.batch.from {
            ReadFrom::Claim(claim, _) => claim.problems.failed_attempts(self.offset()),
            other => other.locked().map_or(0, |locked| locked.failures),
        };
        failures.saturating_add(1)
    }

    /// How often a share group has delivered the record to its members, from 1. Retries of the failure policy
    /// do not count. It can be 2 at the record's first call, because a member returns records that it cannot
    /// begin in time. Returns `None` outside a share group.
    pub fn delivery_count(&self) -> Option<u16> {
        self.locked().map(|locked| locked.lock.delivery)
    }

    /// Whether another member may be handling this record, because the claim on its partition has ended or
    /// the lease has expired. Checking this makes a repeated side effect rarer, but cannot prevent it,
    /// because the partition may move just after the check. Always `false` for a record read without a group.
    ///
    /// In a share group it is `true` once the record's lock has ended, unless that was its last delivery.
    pub fn is_fenced(&self) -> bool {
        if let Some(locked) = self.locked() {
            return !locked.lock.is_open();
        }

        self.claim().is_some_and(|claim| claim.gate.is_fenced())
    }
}

impl<T> fmt::Debug for Record<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Record({}-{}@{})", self.topic(), self.partition(), self.offset())
    }
}

impl<T: 'static> actix::Message for Record<T> {
    type Result = HandlerResult;
}

/// A record or batch is unreadable: it is corrupt, has an unknown format, or uses a codec that is not
/// compiled in. Earlier records have been delivered. The partition skips nothing: it refetches the data, with
/// a backoff of up to 30 s, until the data is readable or the position changes.
///
/// To skip the data, [`seek`](crate::ConsumerHandle::seek) to [`resume_at`](Self::resume_at).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot read {topic}-{partition} at offset {offset}: {why}; to skip it, seek({topic:?}, {partition}, \
     {resume_at})"
)]
#[non_exhaustive]
pub struct ConsumeError {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The first offset that cannot be read.
    pub offset: i64,
    /// The offset after the unreadable record or batch, as far as its header can be trusted.
    pub resume_at: i64,
    /// Why the data is unreadable.
    pub why: String,
}

impl ConsumeError {
    pub(crate) fn new(partition: &TopicPartition, offset: i64, resume_at: i64, why: String) -> Self {
        let TopicPartition { topic, partition, .. } = partition;
        Self { topic: topic.to_string(), partition: *partition, offset, resume_at, why }
    }
}
