//! DescribeShareGroupOffsets 0 and 1: the progress of a share group, from its group coordinator. Requires
//! Kafka 4.1. Version 1, of Kafka 4.2, adds the lag (KIP-1226).

use std::sync::Arc;

use bytes::Bytes;

use super::frame::{ApiKey, Request, Response, VersionRange};
use super::share_fetch::Refusal;
use super::wire::{Reader, WireError, Writer, known};
use crate::TopicPartition;

/// The first version with the lag.
const LAG_FROM: i16 = 1;

// The fewest bytes of an element of each array.
const MIN_GROUP_BYTES: usize = 6;
const MIN_TOPIC_BYTES: usize = 19;
const MIN_PARTITION_BYTES: usize = 20;

/// Requests a group's progress in all of its topics that the client may describe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeShareGroupOffsetsRequest {
    /// The group id.
    pub group: Arc<str>,
}

/// The progress of the requested group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeShareGroupOffsetsResponse {
    /// How long to wait before the next request, in ms.
    pub(crate) throttle_ms: i32,
    /// The result for the whole group.
    pub result: Result<(), Refusal>,
    /// The partitions for which the group has a state.
    pub partitions: Vec<(TopicPartition, Result<ShareProgress, Refusal>)>,
}

/// A share group's progress in one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShareProgress {
    /// The group has finished every record before this offset; `None` until the partition's leader has stored
    /// one.
    pub start_offset: Option<i64>,
    /// The number of offsets from the start offset on that the group has not finished; `None` if it is not
    /// reported.
    pub lag: Option<i64>,
}

impl Request for DescribeShareGroupOffsetsRequest {
    const API: ApiKey = ApiKey::DescribeShareGroupOffsets;
    const NAME: &'static str = "DescribeShareGroupOffsetsRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 1);
    const FLEXIBLE_FROM: i16 = 0;
    type Response = DescribeShareGroupOffsetsResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        out.array("DescribeShareGroupOffsetsRequest.groups", &[&self.group], |out, group| {
            out.string("DescribeShareGroupOffsetsRequest.groups.group_id", group);
            // A null array requests all topics.
            out.nullable_array("DescribeShareGroupOffsetsRequest.groups.topics", None, |_, (): &()| ());
            out.no_tagged_fields();
        });
        out.no_tagged_fields();
    }
}

impl Response for DescribeShareGroupOffsetsResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        DescribeShareGroupOffsetsRequest::VERSIONS.check("DescribeShareGroupOffsetsResponse", version)?;
        let mut reader = Reader::new(body).flexible(true);
        reader.tagged_fields("DescribeShareGroupOffsetsResponse.header")?;

        let throttle_ms = reader.i32("DescribeShareGroupOffsetsResponse.throttle_time_ms")?;
        let mut response = Self { throttle_ms, result: Ok(()), partitions: Vec::new() };

        let what = "DescribeShareGroupOffsetsResponse.groups";
        reader.array(what, MIN_GROUP_BYTES, |reader| {
            reader.string("DescribeShareGroupOffsetsResponse.groups.group_id")?;
            reader.array("DescribeShareGroupOffsetsResponse.groups.topics", MIN_TOPIC_BYTES, |reader| {
                response.add_topic(version, reader)
            })?;
            response.result = Refusal::decode(reader, what)?;
            reader.tagged_fields(what)
        })?;
        reader.tagged_fields("DescribeShareGroupOffsetsResponse")?;

        Ok(response)
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

impl DescribeShareGroupOffsetsResponse {
    /// Reads one topic, and appends its partitions.
    fn add_topic(&mut self, version: i16, reader: &mut Reader) -> Result<(), WireError> {
        let topic = reader.string("DescribeShareGroupOffsetsResponse.groups.topics.topic_name")?;
        reader.uuid("DescribeShareGroupOffsetsResponse.groups.topics.topic_id")?;

        let what = "DescribeShareGroupOffsetsResponse.groups.topics.partitions";
        reader.array(what, MIN_PARTITION_BYTES, |reader| {
            let index = reader.i32(what)?;
            let start_offset = known(reader.i64(what)?);
            reader.i32(what)?; // leader_epoch
            let lag = if version >= LAG_FROM { known(reader.i64(what)?) } else { None };
            let result = Refusal::decode(reader, what)?;
            reader.tagged_fields(what)?;

            let key = TopicPartition::new(Arc::clone(&topic), index);
            let progress = result.map(|()| ShareProgress { start_offset, lag });
            self.partitions.push((key, progress));
            Ok(())
        })?;
        reader.tagged_fields("DescribeShareGroupOffsetsResponse.groups.topics")
    }
}
