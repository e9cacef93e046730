//! ShareGroupHeartbeat 1: joins, stays in and leaves a share group (KIP-932).

use std::sync::Arc;

use super::consumer_group_heartbeat::ConsumerGroupHeartbeatResponse;
use super::frame::{ApiKey, Request, VersionRange};
use super::wire::Writer;

/// Reports a member's subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupHeartbeatRequest {
    /// Kafka property `group.id`.
    pub group: Arc<str>,
    /// The member id, which the member generates. It has at most 36 characters.
    pub member: Arc<str>,
    /// The member epoch, or [`Self::JOIN`] or [`Self::LEAVE`].
    pub epoch: i32,
    /// Kafka property `client.rack`.
    pub rack: Option<Arc<str>>,
    /// The subscribed topics; `None` if they are unchanged. A request that names them gets the whole
    /// assignment.
    pub topics: Option<Vec<Arc<str>>>,
}

impl ShareGroupHeartbeatRequest {
    /// The epoch with which a member joins.
    pub const JOIN: i32 = 0;
    /// The epoch with which a member leaves.
    pub const LEAVE: i32 = -1;
}

impl Request for ShareGroupHeartbeatRequest {
    const API: ApiKey = ApiKey::ShareGroupHeartbeat;
    const NAME: &'static str = "ShareGroupHeartbeatRequest";
    const VERSIONS: VersionRange = VersionRange::new(1, 1);
    const FLEXIBLE_FROM: i16 = 0;
    // Version 1 of both heartbeats has the same response.
    type Response = ConsumerGroupHeartbeatResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        out.string("ShareGroupHeartbeatRequest.group_id", &self.group);
        out.string("ShareGroupHeartbeatRequest.member_id", &self.member);
        out.i32(self.epoch);
        out.nullable_string("ShareGroupHeartbeatRequest.rack_id", self.rack.as_deref());

        let what = "ShareGroupHeartbeatRequest.subscribed_topic_names";
        out.nullable_array(what, self.topics.as_deref(), |out, topic| out.string(what, topic));
        out.no_tagged_fields();
    }
}
