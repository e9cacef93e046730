use super::FetchRequest;
use crate::kafka::error_code::ErrorCode;
use crate::kafka::frame::{Request, Response};
use crate::kafka::wire::{Reader, WireError};
use bytes::Bytes;
use std::sync::Arc;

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
    pub topic: Arc<str>,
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
    pub log_start_offset: Option<i64>,
    /// From version 4, with `read_committed`: the transactions whose batches must be skipped.
    pub aborted: Vec<AbortedTransaction>,
    /// From version 11: the replica to read from instead.
    pub preferred_read_replica: Option<i32>,
    /// A slice of the response with zero or more batches, the last possibly truncated. See [`crate::kafka::records`].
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
        let mut r = Reader::new(body);
        let head = head(version, &mut r)?;
        let topics = r.array("FetchResponse.topics", 6, |r| {
            Ok(FetchedTopic {
                topic: r.string("FetchResponse.topics.topic")?,
                partitions: r.array("FetchResponse.topics.partitions", 18, |r| {
                    let mut partition = partition_head(version, r)?;
                    let records = r.nullable_bytes("FetchResponse.topics.partitions.records")?;
                    partition.records = records.unwrap_or_default();
                    Ok(partition)
                })?,
            })
        })?;
        Ok(Self { head, topics })
    }

    fn throttle_ms(&self) -> i32 {
        self.head.throttle_ms
    }
}

pub(super) fn head<B: AsRef<[u8]>>(version: i16, r: &mut Reader<B>) -> Result<FetchHead, WireError> {
    let sessions = version >= 7;
    Ok(FetchHead {
        throttle_ms: if version >= 1 { r.i32("FetchResponse.throttle_time_ms")? } else { 0 },
        error: if sessions { r.i16("FetchResponse.error_code")? } else { 0 }.into(),
        session_id: if sessions { r.i32("FetchResponse.session_id")? } else { 0 },
    })
}

/// Reads the partition's fields that precede the size of its records.
pub(super) fn partition_head<B: AsRef<[u8]>>(
    version: i16,
    r: &mut Reader<B>,
) -> Result<FetchedPartition, WireError> {
    let mut head = FetchedPartition {
        partition: r.i32("FetchResponse.topics.partitions.partition_index")?,
        error: r.i16("FetchResponse.topics.partitions.error_code")?.into(),
        high_watermark: r.i64("FetchResponse.topics.partitions.high_watermark")?,
        last_stable_offset: None,
        log_start_offset: None,
        aborted: Vec::new(),
        preferred_read_replica: None,
        records: Bytes::new(),
    };
    if version >= 4 {
        head.last_stable_offset = known(r.i64("FetchResponse.topics.partitions.last_stable_offset")?);
    }
    if version >= 5 {
        head.log_start_offset = known(r.i64("FetchResponse.topics.partitions.log_start_offset")?);
    }
    if version >= 4 {
        let aborted =
            r.nullable_array("FetchResponse.topics.partitions.aborted_transactions", 16, aborted)?;
        head.aborted = aborted.unwrap_or_default();
    }
    if version >= 11 {
        let replica = r.i32("FetchResponse.topics.partitions.preferred_read_replica")?;
        head.preferred_read_replica = Some(replica).filter(|id| *id >= 0);
    }
    Ok(head)
}

fn known(offset: i64) -> Option<i64> {
    Some(offset).filter(|offset| *offset >= 0)
}

fn aborted<B: AsRef<[u8]>>(r: &mut Reader<B>) -> Result<AbortedTransaction, WireError> {
    let transaction = AbortedTransaction {
        producer_id: r.i64("FetchResponse.topics.partitions.aborted_transactions.producer_id")?,
        first_offset: r.i64("FetchResponse.topics.partitions.aborted_transactions.first_offset")?,
    };
    r.tagged_fields("FetchResponse.topics.partitions.aborted_transactions")?;
    Ok(transaction)
}
