//! OffsetFetch 1 and 2: reads offsets committed to Kafka.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

/// Requests a group's committed offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetFetchRequest {
    /// Kafka property `group.id`.
    pub group: Arc<str>,
    /// Topics and partition indexes. `None` requests all offsets in version 2, and none in version 1.
    pub topics: Option<Vec<(Arc<str>, Vec<i32>)>>,
}

/// A group's committed offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetFetchResponse {
    /// One entry per topic.
    pub topics: Vec<FetchedOffsets>,
    /// From version 2: the top-level error code. On error, `topics` is empty even if offsets exist.
    pub error: ErrorCode,
}

/// The committed offsets of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchedOffsets {
    /// The topic name.
    pub topic: Arc<str>,
    /// One entry per partition.
    pub partitions: Vec<FetchedOffset>,
}

/// The committed offset of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchedOffset {
    /// The partition index.
    pub partition: i32,
    /// The next offset to consume; `None` if it is missing or negative (the old consumer stores -1). Valid only if
    /// there is no error.
    pub offset: Option<i64>,
    /// The metadata committed with the offset.
    pub metadata: Option<Arc<str>>,
    /// The partition's error code. Version 1 also reports request-level errors (14, 15, 16) here.
    pub error: ErrorCode,
}

impl Request for OffsetFetchRequest {
    const API: ApiKey = ApiKey::OffsetFetch;
    const NAME: &'static str = "OffsetFetchRequest";
    const VERSIONS: VersionRange = VersionRange::new(1, 2);
    type Response = OffsetFetchResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        out.string("OffsetFetchRequest.group_id", &self.group);
        let all = if version < 2 { Some(&[][..]) } else { None };
        let topics = self.topics.as_deref().or(all);
        out.nullable_array("OffsetFetchRequest.topics", topics, |out, (topic, partitions)| {
            out.string("OffsetFetchRequest.topics.name", topic);
            out.array("OffsetFetchRequest.topics.partition_indexes", partitions, |out, partition| {
                out.i32(*partition);
            });
        });
    }
}

impl Response for OffsetFetchResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        OffsetFetchRequest::VERSIONS.check("OffsetFetchResponse", version)?;
        let mut r = Reader::new(body);
        let topics = r.array("OffsetFetchResponse.topics", 6, |r| {
            Ok(FetchedOffsets {
                topic: r.string("OffsetFetchResponse.topics.name")?,
                partitions: r.array("OffsetFetchResponse.topics.partitions", 16, fetched)?,
            })
        })?;
        let error = if version >= 2 { r.i16("OffsetFetchResponse.error_code")? } else { 0 };
        r.finish("OffsetFetchResponse")?;
        Ok(Self { topics, error: error.into() })
    }
}

fn fetched(r: &mut Reader) -> Result<FetchedOffset, WireError> {
    Ok(FetchedOffset {
        partition: r.i32("OffsetFetchResponse.topics.partitions.partition_index")?,
        offset: Some(r.i64("OffsetFetchResponse.topics.partitions.committed_offset")?)
            .filter(|offset| *offset >= 0),
        metadata: r.nullable_string("OffsetFetchResponse.topics.partitions.metadata")?,
        error: r.i16("OffsetFetchResponse.topics.partitions.error_code")?.into(),
    })
}
