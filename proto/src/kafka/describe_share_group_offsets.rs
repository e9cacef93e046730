//! DescribeShareGroupOffsets 0 and 1: the progress of a share group, from its group coordinator. Requires Kafka 4.1.
//! Version 1, of Kafka 4.2, adds the lag (KIP-1226).

use std::sync::Arc;

use bytes::Bytes;

use super::frame::{ApiKey, Request, Response, VersionRange};
use super::share_fetch::Refusal;
use super::wire::{Reader, WireError, Writer};
use crate::TopicPartition;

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
    pub throttle_ms: i32,
    /// The result for the whole group.
    pub result: Result<(), Refusal>,
    /// The partitions for which the group has a state.
    pub partitions: Vec<(TopicPartition, Result<ShareProgress, Refusal>)>,
}

/// A share group's progress in one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShareProgress {
    /// The group has finished every record before this offset; `None` until the partition's leader has stored one.
    pub start_offset: Option<i64>,
    /// The number of offsets from the start offset on that the group has not finished; `None` if it is not reported.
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
            out.nullable_array("DescribeShareGroupOffsetsRequest.groups.topics", None, |_, (): &()| ());
            out.no_tagged_fields();
        });
        out.no_tagged_fields();
    }
}

impl Response for DescribeShareGroupOffsetsResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        DescribeShareGroupOffsetsRequest::VERSIONS.check("DescribeShareGroupOffsetsResponse", version)?;
        let mut r = Reader::new(body).flexible(true);
        r.tagged_fields("DescribeShareGroupOffsetsResponse.header")?;
        let throttle_ms = r.i32("DescribeShareGroupOffsetsResponse.throttle_time_ms")?;
        let mut response = Self { throttle_ms, result: Ok(()), partitions: Vec::new() };
        let what = "DescribeShareGroupOffsetsResponse.groups";
        r.array(what, 6, |r| {
            r.string("DescribeShareGroupOffsetsResponse.groups.group_id")?;
            r.array("DescribeShareGroupOffsetsResponse.groups.topics", 19, |r| {
                response.add_topic(version, r)
            })?;
            response.result = Refusal::decode(r, what)?;
            r.tagged_fields(what)
        })?;
        r.tagged_fields("DescribeShareGroupOffsetsResponse")?;
        Ok(response)
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

impl DescribeShareGroupOffsetsResponse {
    fn add_topic(&mut self, version: i16, r: &mut Reader) -> Result<(), WireError> {
        let topic = r.string("DescribeShareGroupOffsetsResponse.groups.topics.topic_name")?;
        r.uuid("DescribeShareGroupOffsetsResponse.groups.topics.topic_id")?;
        let what = "DescribeShareGroupOffsetsResponse.groups.topics.partitions";
        let known = |value: i64| (value >= 0).then_some(value);
        r.array(what, 20, |r| {
            let key = TopicPartition::new(Arc::clone(&topic), r.i32(what)?);
            let start_offset = known(r.i64(what)?);
            r.i32(what)?; // leader_epoch
            let lag = if version >= 1 { known(r.i64(what)?) } else { None };
            let progress = Refusal::decode(r, what)?.map(|()| ShareProgress { start_offset, lag });
            self.partitions.push((key, progress));
            r.tagged_fields(what)
        })?;
        r.tagged_fields("DescribeShareGroupOffsetsResponse.groups.topics")
    }
}
