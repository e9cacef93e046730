//! ConsumerGroupHeartbeat 1: joins, renews, acknowledges and leaves in a KIP-848 group. Requires Kafka 4.0.
//!
//! In both directions, a field that is `None` is unchanged since the previous heartbeat.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::metadata::TopicId;
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

/// The fewest bytes of an element of the array in a response.
const MIN_TOPIC_BYTES: usize = 18;

/// Reports a member's state. Joining requires the rebalance timeout, the topics and an empty `owned`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerGroupHeartbeatRequest {
    /// Kafka property `group.id`.
    pub group: Arc<str>,
    /// The member id, which the member generates.
    pub member: Arc<str>,
    /// The member epoch, or [`Self::JOIN`], [`Self::LEAVE`] or [`Self::LEAVE_STATIC`].
    pub epoch: i32,
    /// Kafka property `group.instance.id`.
    pub instance: Option<Arc<str>>,
    /// Kafka property `client.rack`.
    pub rack: Option<Arc<str>>,
    /// How long the coordinator waits for this member to revoke partitions.
    pub rebalance_timeout_ms: Option<i32>,
    /// The subscribed topics.
    pub topics: Option<Vec<Arc<str>>>,
    /// Kafka property `group.remote.assignor`.
    pub assignor: Option<Arc<str>>,
    /// The partitions that the member owns, by topic.
    pub owned: Option<Vec<(TopicId, Vec<i32>)>>,
}

/// The member's epoch and assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerGroupHeartbeatResponse {
    /// How long to wait before the next request, in ms.
    pub(crate) throttle_ms: i32,
    /// The error code.
    pub error: ErrorCode,
    /// The broker's error message.
    pub message: Option<Arc<str>>,
    /// The member id.
    pub(crate) member: Option<Arc<str>>,
    /// The member epoch.
    pub epoch: i32,
    /// How long to wait before the next heartbeat.
    pub heartbeat_interval_ms: i32,
    /// All partitions that the member may own, by topic.
    pub assignment: Option<Vec<(TopicId, Vec<i32>)>>,
}

impl ConsumerGroupHeartbeatRequest {
    /// The epoch with which a member joins.
    pub const JOIN: i32 = 0;
    /// The epoch with which a member leaves.
    pub const LEAVE: i32 = -1;
    /// The epoch with which a static member leaves and keeps its assignment until its session expires.
    pub const LEAVE_STATIC: i32 = -2;
}

impl Request for ConsumerGroupHeartbeatRequest {
    const API: ApiKey = ApiKey::ConsumerGroupHeartbeat;
    const NAME: &'static str = "ConsumerGroupHeartbeatRequest";
    const VERSIONS: VersionRange = VersionRange::new(1, 1);
    const FLEXIBLE_FROM: i16 = 0;
    type Response = ConsumerGroupHeartbeatResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        out.string("ConsumerGroupHeartbeatRequest.group_id", &self.group);
        out.string("ConsumerGroupHeartbeatRequest.member_id", &self.member);
        out.i32(self.epoch);
        out.nullable_string("ConsumerGroupHeartbeatRequest.instance_id", self.instance.as_deref());
        out.nullable_string("ConsumerGroupHeartbeatRequest.rack_id", self.rack.as_deref());
        out.i32(self.rebalance_timeout_ms.unwrap_or(-1));

        let what = "ConsumerGroupHeartbeatRequest.subscribed_topic_names";
        out.nullable_array(what, self.topics.as_deref(), |out, topic| out.string(what, topic));
        out.nullable_string("ConsumerGroupHeartbeatRequest.subscribed_topic_regex", None);
        out.nullable_string("ConsumerGroupHeartbeatRequest.server_assignor", self.assignor.as_deref());

        let what = "ConsumerGroupHeartbeatRequest.topic_partitions";
        out.nullable_array(what, self.owned.as_deref(), |out, (topic, partitions)| {
            out.uuid(topic.0);
            out.array(what, partitions, |out, partition| out.i32(*partition));
            out.no_tagged_fields();
        });
        out.no_tagged_fields();
    }
}

impl Response for ConsumerGroupHeartbeatResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        ConsumerGroupHeartbeatRequest::VERSIONS.check("ConsumerGroupHeartbeatResponse", version)?;
        let mut reader = Reader::new(body).flexible(true);
        reader.tagged_fields("ConsumerGroupHeartbeatResponse.header")?;

        let response = Self {
            throttle_ms: reader.i32("ConsumerGroupHeartbeatResponse.throttle_time_ms")?,
            error: reader.i16("ConsumerGroupHeartbeatResponse.error_code")?.into(),
            message: reader.nullable_string("ConsumerGroupHeartbeatResponse.error_message")?,
            member: reader.nullable_string("ConsumerGroupHeartbeatResponse.member_id")?,
            epoch: reader.i32("ConsumerGroupHeartbeatResponse.member_epoch")?,
            heartbeat_interval_ms: reader.i32("ConsumerGroupHeartbeatResponse.heartbeat_interval_ms")?,
            assignment: read_assignment(&mut reader)?,
        };
        reader.tagged_fields("ConsumerGroupHeartbeatResponse")?;
        Ok(response)
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

/// Partition indexes, by topic.
type Assignment = Vec<(TopicId, Vec<i32>)>;

fn read_assignment(reader: &mut Reader) -> Result<Option<Assignment>, WireError> {
    // A nullable struct begins with a byte that is negative for null.
    let is_null = reader.i8("ConsumerGroupHeartbeatResponse.assignment")? < 0;
    if is_null {
        return Ok(None);
    }

    let what = "ConsumerGroupHeartbeatResponse.assignment.topic_partitions";
    let topics = reader.array(what, MIN_TOPIC_BYTES, |reader| {
        let topic = TopicId(reader.uuid(what)?);
        let partitions = reader.i32_array(what)?;
        reader.tagged_fields(what)?;
        Ok((topic, partitions))
    })?;
    reader.tagged_fields("ConsumerGroupHeartbeatResponse.assignment")?;

    Ok(Some(topics))
}
