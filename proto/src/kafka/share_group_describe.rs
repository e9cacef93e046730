//! ShareGroupDescribe 1: the state and members of share groups, from their group coordinator. Requires Kafka
//! 4.1.

use std::sync::Arc;

use bytes::Bytes;

use super::consumer_group_describe::{DescribedConsumer, DescribedConsumerGroup, read_assignment};
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};

// The fewest bytes of an element of each array.
const MIN_GROUP_BYTES: usize = 20;
const MIN_MEMBER_BYTES: usize = 12;

/// Requests the descriptions of share groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupDescribeRequest {
    /// The group ids.
    pub groups: Vec<Arc<str>>,
}

/// The descriptions of the requested groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupDescribeResponse {
    /// How long to wait before the next request, in ms.
    pub(crate) throttle_ms: i32,
    /// One entry per name. The members have neither an instance id nor a target assignment.
    pub groups: Vec<DescribedConsumerGroup>,
}

impl Request for ShareGroupDescribeRequest {
    const API: ApiKey = ApiKey::ShareGroupDescribe;
    const NAME: &'static str = "ShareGroupDescribeRequest";
    const VERSIONS: VersionRange = VersionRange::new(1, 1);
    const FLEXIBLE_FROM: i16 = 0;
    type Response = ShareGroupDescribeResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        let what = "ShareGroupDescribeRequest.group_ids";
        out.array(what, &self.groups, |out, group| out.string(what, group));
        out.bool(false); // include_authorized_operations
        out.no_tagged_fields();
    }
}

impl Response for ShareGroupDescribeResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        ShareGroupDescribeRequest::VERSIONS.check("ShareGroupDescribeResponse", version)?;
        let mut reader = Reader::new(body).flexible(true);
        reader.tagged_fields("ShareGroupDescribeResponse.header")?;

        let throttle_ms = reader.i32("ShareGroupDescribeResponse.throttle_time_ms")?;
        let groups = reader.array("ShareGroupDescribeResponse.groups", MIN_GROUP_BYTES, read_group)?;
        reader.tagged_fields("ShareGroupDescribeResponse")?;

        Ok(Self { throttle_ms, groups })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn read_group(reader: &mut Reader) -> Result<DescribedConsumerGroup, WireError> {
    let error = reader.i16("ShareGroupDescribeResponse.groups.error_code")?.into();
    let message = reader.nullable_string("ShareGroupDescribeResponse.groups.error_message")?;
    let group = reader.string("ShareGroupDescribeResponse.groups.group_id")?;
    let state = reader.string("ShareGroupDescribeResponse.groups.group_state")?;
    let epoch = reader.i32("ShareGroupDescribeResponse.groups.group_epoch")?;
    reader.i32("ShareGroupDescribeResponse.groups.assignment_epoch")?;
    let assignor = reader.string("ShareGroupDescribeResponse.groups.assignor_name")?;
    let members = reader.array("ShareGroupDescribeResponse.groups.members", MIN_MEMBER_BYTES, read_member)?;
    reader.i32("ShareGroupDescribeResponse.groups.authorized_operations")?;
    reader.tagged_fields("ShareGroupDescribeResponse.groups")?;

    Ok(DescribedConsumerGroup { error, message, group, state, epoch, assignor, members })
}

fn read_member(reader: &mut Reader) -> Result<DescribedConsumer, WireError> {
    let member = reader.string("ShareGroupDescribeResponse.groups.members.member_id")?;
    reader.nullable_string("ShareGroupDescribeResponse.groups.members.rack_id")?;
    reader.i32("ShareGroupDescribeResponse.groups.members.member_epoch")?;
    let client_id = reader.string("ShareGroupDescribeResponse.groups.members.client_id")?;
    let client_host = reader.string("ShareGroupDescribeResponse.groups.members.client_host")?;
    let topics = reader.string_array("ShareGroupDescribeResponse.groups.members.subscribed_topic_names")?;
    let partitions = read_assignment(reader, "ShareGroupDescribeResponse.groups.members.assignment")?;
    reader.tagged_fields("ShareGroupDescribeResponse.groups.members")?;

    Ok(DescribedConsumer {
        member,
        instance: None,
        client_id,
        client_host,
        partitions,
        target: Vec::new(),
        topics,
    })
}
