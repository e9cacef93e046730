//! The part of a classic group that the coordinator writes to the offsets topic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Buf, Bytes};
use kafka_protocol::messages as wire;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::protocol::{Decodable, StrBytes};
use kafka_troupe_proto::TopicPartition;
use tokio::time::Instant;

use super::super::{Error, Sender, millis, require};

#[derive(Clone, Default)]
pub struct Roster {
    pub generation: i32,
    pub protocol_type: StrBytes,
    pub protocol: StrBytes,
    pub leader: StrBytes,
    pub members: BTreeMap<StrBytes, Member>,
}

#[derive(Clone)]
pub struct Member {
    pub sender: Sender,
    /// The member's latest JoinGroup request.
    pub join: wire::JoinGroupRequest,
    /// The start of its session timeout.
    pub heard: Instant,
    pub assignment: Bytes,
    /// The partitions for which it is the latest assignee. Only tests use this; a broker does not track it.
    pub held: BTreeSet<TopicPartition>,
}

impl Member {
    pub fn offer(&self, protocol: &StrBytes) -> Option<&JoinGroupRequestProtocol> {
        self.join.protocols.iter().find(|it| it.name == *protocol)
    }

    pub fn metadata(&self, protocol: &StrBytes) -> Bytes {
        self.offer(protocol).map(|it| it.metadata.clone()).unwrap_or_default()
    }

    pub fn assigned(&self) -> BTreeSet<TopicPartition> {
        let mut bytes = self.assignment.clone();
        let version = bytes.try_get_i16().unwrap_or_default();
        let assignment = wire::ConsumerProtocolAssignment::decode(&mut bytes, version).unwrap_or_default();
        let topics = assignment.assigned_partitions.iter();
        topics
            .flat_map(|it| it.partitions.iter().map(|index| TopicPartition::new(it.topic.as_str(), *index)))
            .collect()
    }
}

impl Roster {
    fn is_common(&self, protocol: &StrBytes) -> bool {
        self.members.values().all(|member| member.offer(protocol).is_some())
    }

    pub fn supports(&self, join: &wire::JoinGroupRequest) -> bool {
        (self.members.is_empty() || self.protocol_type == join.protocol_type)
            && join.protocols.iter().any(|it| self.is_common(&it.name))
    }

    /// Each member votes for the first of its protocols that all members support.
    pub fn vote(&self) -> StrBytes {
        let choices = self.members.values().map(|it| it.join.protocols.iter().map(|it| &it.name));
        let votes: Vec<_> = choices.filter_map(|mut names| names.find(|name| self.is_common(name))).collect();
        let winner = votes.iter().max_by_key(|name| votes.iter().filter(|it| it == name).count());
        winner.copied().cloned().unwrap_or_default()
    }

    pub fn rebalance_timeout(&self) -> Duration {
        millis(self.members.values().map(|it| it.join.rebalance_timeout_ms).max().unwrap_or(0))
    }

    /// The member id that holds an instance id.
    pub fn holder(&self, instance: Option<&StrBytes>) -> Option<StrBytes> {
        let instance = instance?;
        let holder = self.members.iter().find(|(_, it)| it.join.group_instance_id.as_ref() == Some(instance));
        holder.map(|(id, _)| id.clone())
    }

    pub fn check_member(&self, id: &StrBytes, instance: Option<&StrBytes>) -> Result<(), Error> {
        match self.holder(instance) {
            Some(holder) => require(holder == *id, Error::FencedInstanceId),
            None => require(instance.is_none() && self.members.contains_key(id), Error::UnknownMemberId),
        }
    }

    pub fn check(&self, id: &StrBytes, instance: Option<&StrBytes>, generation: i32) -> Result<(), Error> {
        self.check_member(id, instance)?;
        require(generation == self.generation, Error::IllegalGeneration)
    }

    /// Restarts a member's session timeout.
    pub fn hear(&mut self, id: &StrBytes, now: Instant) {
        if let Some(member) = self.members.get_mut(id) {
            member.heard = now;
        }
    }

    /// Stores the leader's assignments. A member that the leader omits gets no bytes.
    pub fn assign(&mut self, sync: &wire::SyncGroupRequest) {
        for (id, member) in &mut self.members {
            let its = sync.assignments.iter().find(|it| it.member_id == *id);
            member.assignment = its.map(|it| it.assignment.clone()).unwrap_or_default();
        }
        let all: BTreeSet<_> = self.members.values().flat_map(Member::assigned).collect();
        for member in self.members.values_mut() {
            member.held = &(&member.held - &all) | &member.assigned();
        }
    }

    /// The response to a member's successful JoinGroup.
    pub fn joined(&self, id: &StrBytes) -> wire::JoinGroupResponse {
        let members = self.members.iter().filter(|_| self.leader == *id).map(|(id, member)| {
            JoinGroupResponseMember::default()
                .with_member_id(id.clone())
                .with_group_instance_id(member.join.group_instance_id.clone())
                .with_metadata(member.metadata(&self.protocol))
        });
        wire::JoinGroupResponse::default()
            .with_generation_id(self.generation)
            .with_protocol_type(Some(self.protocol_type.clone()))
            .with_protocol_name(Some(self.protocol.clone()))
            .with_leader(self.leader.clone())
            .with_member_id(id.clone())
            .with_members(members.collect())
    }
}
