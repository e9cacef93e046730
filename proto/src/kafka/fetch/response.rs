use super::{
    FetchRequest, LOG_START_OFFSET_FROM, RACKS_FROM, SESSIONS_FROM, THROTTLE_TIME_FROM, TRANSACTIONS_FROM,
};
use crate::kafka::error_code::ErrorCode;
use crate::kafka::frame::{Request, Response};
use crate::kafka::wire::{Reader, WireError, known};
use bytes::Bytes;
use std::sync::Arc;

// The fewest bytes of an element of each array.
const MIN_TOPIC_BYTES: usize = 6;
const MIN_PARTITION_BYTES: usize = 18;
const MIN_TRANSACTION_BYTES: usize = 16;

/// The fetched record sets.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchResponse {
    /// The top-level fields.
    pub head: FetchHead,
    /// One entry per topic. Within a session, unchanged partitions are omitted.
    pub topics: Vec<FetchedTopic>,
}

/// The top-level fields of a Fetch response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchHead {
    /// How long to wait before the next request, in ms; 0 below version 1.
    pub throttle_ms: i32,
    /// From version 7: the top-level error code. Codes 70 and 71 require a new session.
    pub error: ErrorCode,
    /// From version 7: the session id for the next request, or 0.
    pub session_id: i32,
}

/// The record sets of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchedTopic {
    /// The topic name.
    pub(crate) topic: Arc<str>,
    /// One entry per partition.
    pub partitions: Vec<FetchedPartition>,
}

/// The record set of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchedPartition {
    /// The partition index.
    pub partition: i32,
    /// The partition's error code.
    pub error: ErrorCode,
    /// The offset after the last record that every in-sync replica has; -1 with an error.
    pub high_watermark: i64,
    /// From version 4: the offset before which every transaction has ended.
    pub last_stable_offset: Option<i64>,
    /// From version 5: the first offset of the log.
    pub(crate) log_start_offset: Option<i64>,
    /// From version 4, with `read_committed`: the transactions whose batches must be skipped.
    pub aborted: Vec<AbortedTransaction>,
    /// From version 11: the replica to read from instead.
    pub preferred_read_replica: Option<i32>,
    /// A slice of the response with zero or more batches, the last possibly truncated. See
    /// [`crate::kafka::records`].
    pub records: Bytes,
}

/// A transaction that was aborted within the record set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct AbortedTransaction {
    /// The producer id.
    pub producer_id: i64,
    /// The transaction's first offset. It ends at the producer's next abort marker.
    pub first_offset: i64,
}

impl AbortedTransaction {
    /// Creates an entry for the producer's transaction that starts at `first_offset`.
    pub const fn new(producer_id: i64, first_offset: i64) -> Self {
        Self { producer_id, first_offset }
    }
}

impl Response for FetchResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        FetchRequest::VERSIONS.check("FetchResponse", version)?;
        let mut reader = Reader::new(body);

        let head = read_head(version, &mut reader)?;
        let topics =
            reader.array("FetchResponse.topics", MIN_TOPIC_BYTES, |reader| read_topic(version, reader))?;

        Ok(Self { head, topics })
    }

    fn throttle_ms(&self) -> i32 {
        self.head.throttle_ms
    }
}

/// Reads the top-level fields, which precede the topics.
pub(super) fn read_head<B: AsRef<[u8]>>(
    version: i16,
    reader: &mut Reader<B>,
) -> Result<FetchHead, WireError> {
    let mut head = FetchHead { throttle_ms: 0, error: ErrorCode::None, session_id: 0 };
    if version >= THROTTLE_TIME_FROM {
        head.throttle_ms = reader.i32("FetchResponse.throttle_time_ms")?;
    }
    if version >= SESSIONS_FROM {
        head.error = reader.i16("FetchResponse.error_code")?.into();
        head.session_id = reader.i32("FetchResponse.session_id")?;
    }
    Ok(head)
}

fn read_topic(version: i16, reader: &mut Reader) -> Result<FetchedTopic, WireError> {
    let topic = reader.string("FetchResponse.topics.topic")?;
    let partitions = reader.array("FetchResponse.topics.partitions", MIN_PARTITION_BYTES, |reader| {
        let mut partition = read_partition_head(version, reader)?;
        let records = reader.nullable_bytes("FetchResponse.topics.partitions.records")?;
        partition.records = records.unwrap_or_default();
        Ok(partition)
    })?;
    Ok(FetchedTopic { topic, partitions })
}

/// Reads the partition's fields that precede the size of its records.
pub(super) fn read_partition_head<B: AsRef<[u8]>>(
    version: i16,
    reader: &mut Reader<B>,
) -> Result<FetchedPartition, WireError> {
    let mut head = FetchedPartition {
        partition: reader.i32("FetchResponse.topics.partitions.partition_index")?,
        error: reader.i16("FetchResponse.topics.partitions.error_code")?.into(),
        high_watermark: reader.i64("FetchResponse.topics.partitions.high_watermark")?,
        last_stable_offset: None,
        log_start_offset: None,
        aborted: Vec::new(),
        preferred_read_replica: None,
        records: Bytes::new(),
    };

    if version >= TRANSACTIONS_FROM {
        let offset = reader.i64("FetchResponse.topics.partitions.last_stable_offset")?;
        head.last_stable_offset = known(offset);
    }
    if version >= LOG_START_OFFSET_FROM {
        let offset = reader.i64("FetchResponse.topics.partitions.log_start_offset")?;
        head.log_start_offset = known(offset);
    }
    if version >= TRANSACTIONS_FROM {
        let what = "FetchResponse.topics.partitions.aborted_transactions";
        let aborted = reader.nullable_array(what, MIN_TRANSACTION_BYTES, read_aborted_transaction)?;
        head.aborted = aborted.unwrap_or_default();
    }
    if version >= RACKS_FROM {
        let replica = reader.i32("FetchResponse.topics.partitions.preferred_read_replica")?;
        head.preferred_read_replica = known(replica);
    }

    Ok(head)
}

fn read_aborted_transaction<B: AsRef<[u8]>>(reader: &mut Reader<B>) -> Result<AbortedTransaction, WireError> {
    let transaction = AbortedTransaction {
        producer_id: reader.i64("FetchResponse.topics.partitions.aborted_transactions.producer_id")?,
        first_offset: reader.i64("FetchResponse.topics.partitions.aborted_transactions.first_offset")?,
    };
    reader.tagged_fields("FetchResponse.topics.partitions.aborted_transactions")?;
    Ok(transaction)
}
