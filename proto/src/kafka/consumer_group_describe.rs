//! ConsumerGroupDescribe 0 and 1: the state and members of KIP-848 groups, from their group coordinator.
//! Requires Kafka 4.0, or the preview in 3.7. All versions are flexible.

use super::consumer_protocol::read_topic_partitions;
use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use crate::TopicPartition;
use bytes::Bytes;
use std::sync::Arc;

/// The first version with the type of each member.
const MEMBER_TYPE_FROM: i16 = 1;

// The fewest bytes of an element of each array.
const MIN_GROUP_BYTES: usize = 20;
const MIN_MEMBER_BYTES: usize = 16;
const MIN_TOPIC_BYTES: usize = 19;

/// Requests the descriptions of groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerGroupDescribeRequest {
    /// The group ids.
    pub groups: Vec<Arc<str>>,
}

/// The descriptions of the requested groups.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerGroupDescribeResponse {
    /// How long to wait before the next request, in ms.
    pub(crate) throttle_ms: i32,
    /// One entry per name.
    pub groups: Vec<DescribedConsumerGroup>,
}

/// One group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribedConsumerGroup {
    /// The group's error code: 69 if it does not exist or uses another protocol.
    pub error: ErrorCode,
    /// The broker's error message.
    pub message: Option<Arc<str>>,
    /// The group id.
    pub group: Arc<str>,
    /// `Stable`, `Assigning`, `Reconciling`, `Empty`.
    pub state: Arc<str>,
    /// The group epoch, which rises before the coordinator computes the assignment for it.
    pub epoch: i32,
    /// The server-side assignor that the group uses.
    pub assignor: Arc<str>,
    /// The group's members.
    pub members: Vec<DescribedConsumer>,
}

/// One member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribedConsumer {
    /// The member id, which the member generates.
    pub member: Arc<str>,
    /// Kafka property `group.instance.id`, if set.
    pub instance: Option<Arc<str>>,
    /// Kafka property `client.id`.
    pub client_id: Arc<str>,
    /// The client's address, as `/host`.
    pub client_host: Arc<str>,
    /// The member's current assignment.
    pub partitions: Vec<TopicPartition>,
    /// The member's target assignment, reached when reconciliation completes.
    pub target: Vec<TopicPartition>,
    /// The topics that the member subscribes to by name.
    pub topics: Vec<Arc<str>>,
}

impl Request for ConsumerGroupDescribeRequest {
    const API: ApiKey = ApiKey::ConsumerGroupDescribe;
    const NAME: &'static str = "ConsumerGroupDescribeRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 1);
    const FLEXIBLE_FROM: i16 = 0;
    type Response = ConsumerGroupDescribeResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        out.array("ConsumerGroupDescribeRequest.group_ids", &self.groups, |out, group| {
            out.string("ConsumerGroupDescribeRequest.group_ids", group);
        });
        out.bool(false); // include_authorized_operations
        out.no_tagged_fields();
    }
}

impl Response for ConsumerGroupDescribeResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        ConsumerGroupDescribeRequest::VERSIONS.check("ConsumerGroupDescribeResponse", version)?;
        let mut reader = Reader::new(body).flexible(true);
        reader.tagged_fields("ConsumerGroupDescribeResponse.header")?;

        let response = Self {
            throttle_ms: reader.i32("ConsumerGroupDescribeResponse.throttle_time_ms")?,
            groups: reader.array("ConsumerGroupDescribeResponse.groups", MIN_GROUP_BYTES, |reader| {
                read_group(version, reader)
            })?,
        };
        reader.tagged_fields("ConsumerGroupDescribeResponse")?;
        Ok(response)
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn read_group(version: i16, reader: &mut Reader) -> Result<DescribedConsumerGroup, WireError> {
    let error = reader.i16("ConsumerGroupDescribeResponse.groups.error_code")?.into();
    let message = reader.nullable_string("ConsumerGroupDescribeResponse.groups.error_message")?;
    let group = reader.string("ConsumerGroupDescribeResponse.groups.group_id")?;
    let state = reader.string("ConsumerGroupDescribeResponse.groups.group_state")?;
    let epoch = reader.i32("ConsumerGroupDescribeResponse.groups.group_epoch")?;
    reader.i32("ConsumerGroupDescribeResponse.groups.assignment_epoch")?;
    let assignor = reader.string("ConsumerGroupDescribeResponse.groups.assignor_name")?;
    let members =
        reader.array("ConsumerGroupDescribeResponse.groups.members", MIN_MEMBER_BYTES, |reader| {
            read_member(version, reader)
        })?;
    reader.i32("ConsumerGroupDescribeResponse.groups.authorized_operations")?;
    reader.tagged_fields("ConsumerGroupDescribeResponse.groups")?;

    Ok(DescribedConsumerGroup { error, message, group, state, epoch, assignor, members })
}

fn read_member(version: i16, reader: &mut Reader) -> Result<DescribedConsumer, WireError> {
    let member = reader.string("ConsumerGroupDescribeResponse.groups.members.member_id")?;
    let instance = reader.nullable_string("ConsumerGroupDescribeResponse.groups.members.instance_id")?;
    reader.nullable_string("ConsumerGroupDescribeResponse.groups.members.rack_id")?;
    reader.i32("ConsumerGroupDescribeResponse.groups.members.member_epoch")?;
    let client_id = reader.string("ConsumerGroupDescribeResponse.groups.members.client_id")?;
    let client_host = reader.string("ConsumerGroupDescribeResponse.groups.members.client_host")?;
    let topics =
        reader.string_array("ConsumerGroupDescribeResponse.groups.members.subscribed_topic_names")?;
    reader.nullable_string("ConsumerGroupDescribeResponse.groups.members.subscribed_topic_regex")?;
    let partitions = read_assignment(reader, "ConsumerGroupDescribeResponse.groups.members.assignment")?;
    let target = read_assignment(reader, "ConsumerGroupDescribeResponse.groups.members.target_assignment")?;
    if version >= MEMBER_TYPE_FROM {
        reader.i8("ConsumerGroupDescribeResponse.groups.members.member_type")?;
    }
    reader.tagged_fields("ConsumerGroupDescribeResponse.groups.members")?;

    Ok(DescribedConsumer { member, instance, client_id, client_host, partitions, target, topics })
}

/// Reads a member's current or target assignment.
pub(super) fn read_assignment(
    reader: &mut Reader,
    what: &'static str,
) -> Result<Vec<TopicPartition>, WireError> {
    let mut partitions = Vec::new();
    reader.array(what, MIN_TOPIC_BYTES, |reader| {
        reader.uuid(what)?; // topic_id
        read_topic_partitions(reader, what, &mut partitions)?;
        reader.tagged_fields(what)
    })?;
    reader.tagged_fields(what)?;

    Ok(partitions)
}
