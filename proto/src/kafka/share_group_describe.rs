//! ShareGroupDescribe 1: the state and members of share groups, from their group coordinator. Requires Kafka 4.1.

use std::sync::Arc;

use bytes::Bytes;

use super::consumer_group_describe::{DescribedConsumer, DescribedConsumerGroup, assignment};
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};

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
    pub throttle_ms: i32,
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
        let mut r = Reader::new(body).flexible(true);
        r.tagged_fields("ShareGroupDescribeResponse.header")?;
        let throttle_ms = r.i32("ShareGroupDescribeResponse.throttle_time_ms")?;
        let groups = r.array("ShareGroupDescribeResponse.groups", 20, group)?;
        r.tagged_fields("ShareGroupDescribeResponse")?;
        Ok(Self { throttle_ms, groups })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn group(r: &mut Reader) -> Result<DescribedConsumerGroup, WireError> {
    let error = r.i16("ShareGroupDescribeResponse.groups.error_code")?.into();
    let message = r.nullable_string("ShareGroupDescribeResponse.groups.error_message")?;
    let group = r.string("ShareGroupDescribeResponse.groups.group_id")?;
    let state = r.string("ShareGroupDescribeResponse.groups.group_state")?;
    r.i32("ShareGroupDescribeResponse.groups.group_epoch")?;
    r.i32("ShareGroupDescribeResponse.groups.assignment_epoch")?;
    let assignor = r.string("ShareGroupDescribeResponse.groups.assignor_name")?;
    let members = r.array("ShareGroupDescribeResponse.groups.members", 12, member)?;
    r.i32("ShareGroupDescribeResponse.groups.authorized_operations")?;
    r.tagged_fields("ShareGroupDescribeResponse.groups")?;
    Ok(DescribedConsumerGroup { error, message, group, state, assignor, members })
}

fn member(r: &mut Reader) -> Result<DescribedConsumer, WireError> {
    let member = r.string("ShareGroupDescribeResponse.groups.members.member_id")?;
    r.nullable_string("ShareGroupDescribeResponse.groups.members.rack_id")?;
    r.i32("ShareGroupDescribeResponse.groups.members.member_epoch")?;
    let client_id = r.string("ShareGroupDescribeResponse.groups.members.client_id")?;
    let client_host = r.string("ShareGroupDescribeResponse.groups.members.client_host")?;
    let what = "ShareGroupDescribeResponse.groups.members.subscribed_topic_names";
    let topics = r.array(what, 1, |r| r.string(what))?;
    let partitions = assignment(r, "ShareGroupDescribeResponse.groups.members.assignment")?;
    r.tagged_fields("ShareGroupDescribeResponse.groups.members")?;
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
