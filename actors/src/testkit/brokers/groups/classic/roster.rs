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

/// The members of a classic group, and what its current generation has settled.
#[derive(Clone, Default)]
pub struct Roster {
    pub generation: i32,
    /// The kind of client, such as `consumer`, which the first member sets.
    pub protocol_type: StrBytes,
    /// The selected protocol. For consumers, this is the name of an assignor.
    pub protocol: StrBytes,
    /// The member id of the member that computes the assignment.
    pub leader: StrBytes,
    pub members: BTreeMap<StrBytes, Member>,
}

#[derive(Clone)]
pub struct Member {
    pub sender: Sender,
    /// The member's latest JoinGroup request.
    pub join: wire::JoinGroupRequest,
    /// The start of its session timeout.
    pub last_heard: Instant,
    pub assignment: Bytes,
    /// The partitions that were assigned to the member, and to no other member since. Those outside its
    /// current assignment are reported to tests as `revoking`. A real broker does not track this.
    pub held: BTreeSet<TopicPartition>,
}

impl Member {
    /// The member's entry for a protocol, if it supports that protocol.
    fn offer(&self, protocol: &StrBytes) -> Option<&JoinGroupRequestProtocol> {
        self.join.protocols.iter().find(|offer| offer.name == *protocol)
    }

    /// The member's encoded subscription for a protocol.
    pub fn metadata(&self, protocol: &StrBytes) -> Bytes {
        self.offer(protocol).map(|offer| offer.metadata.clone()).unwrap_or_default()
    }

    /// The partitions in the member's assignment. There are none if it is not in the consumer protocol.
    pub fn assigned(&self) -> BTreeSet<TopicPartition> {
        let mut bytes = self.assignment.clone();
        let version = bytes.try_get_i16().unwrap_or_default();
        let assignment = wire::ConsumerProtocolAssignment::decode(&mut bytes, version).unwrap_or_default();

        let partitions = assignment.assigned_partitions.iter().flat_map(|assigned| {
            assigned.partitions.iter().map(|number| TopicPartition::new(assigned.topic.as_str(), *number))
        });
        partitions.collect()
    }
}

impl Roster {
    /// Whether every member supports a protocol.
    fn is_common(&self, protocol: &StrBytes) -> bool {
        self.members.values().all(|member| member.offer(protocol).is_some())
    }

    /// Whether a request has the group's protocol type, and a protocol that every member supports
    /// (`GroupMetadata.supportsProtocols`).
    pub fn supports(&self, join: &wire::JoinGroupRequest) -> bool {
        let has_same_type = self.members.is_empty() || self.protocol_type == join.protocol_type;
        has_same_type && join.protocols.iter().any(|offer| self.is_common(&offer.name))
    }

    /// The protocol with the most votes. Each member votes for the first of its protocols that all members
    /// support (`GroupMetadata.selectProtocol`).
    pub fn vote(&self) -> StrBytes {
        let mut votes = Vec::new();
        for member in self.members.values() {
            if let Some(offer) = member.join.protocols.iter().find(|offer| self.is_common(&offer.name)) {
                votes.push(&offer.name);
            }
        }

        let winner = votes.iter().max_by_key(|name| votes.iter().filter(|vote| vote == name).count());
        winner.copied().cloned().unwrap_or_default()
    }

    /// The longest rebalance timeout of any member (`GroupMetadata.rebalanceTimeoutMs`).
    pub fn rebalance_timeout(&self) -> Duration {
        let timeouts = self.members.values().map(|member| member.join.rebalance_timeout_ms);
        millis(timeouts.max().unwrap_or(0))
    }

    /// The member id that holds an instance id.
    pub fn holder(&self, instance: Option<&StrBytes>) -> Option<StrBytes> {
        let instance = instance?;
        let holds_instance = |member: &Member| member.join.group_instance_id.as_ref() == Some(instance);
        let holder = self.members.iter().find(|(_, member)| holds_instance(member));
        holder.map(|(id, _)| id.clone())
    }

    /// Checks that the member exists, and that it holds the instance id if it names one
    /// (`GroupCoordinator.validateCurrentMember`).
    pub fn check_member(&self, id: &StrBytes, instance: Option<&StrBytes>) -> Result<(), Error> {
        match self.holder(instance) {
            Some(holder) => require(holder == *id, Error::FencedInstanceId),
            None => require(instance.is_none() && self.members.contains_key(id), Error::UnknownMemberId),
        }
    }

    /// Like [`Self::check_member`], and then checks that the member is in the current generation.
    pub fn check_generation(
        &self,
        id: &StrBytes,
        instance: Option<&StrBytes>,
        generation: i32,
    ) -> Result<(), Error> {
        self.check_member(id, instance)?;
        require(generation == self.generation, Error::IllegalGeneration)
    }

    /// Restarts a member's session timeout.
    pub fn hear(&mut self, id: &StrBytes, now: Instant) {
        if let Some(member) = self.members.get_mut(id) {
            member.last_heard = now;
        }
    }

    /// Stores the leader's assignments. A member that the leader omits gets no bytes
    /// (`GroupCoordinator.doSyncGroup`).
    pub fn assign(&mut self, sync: &wire::SyncGroupRequest) {
        for (id, member) in &mut self.members {
            let entry = sync.assignments.iter().find(|entry| entry.member_id == *id);
            member.assignment = entry.map(|entry| entry.assignment.clone()).unwrap_or_default();
        }

        let assigned_to_any: BTreeSet<_> = self.members.values().flat_map(Member::assigned).collect();
        for member in self.members.values_mut() {
            let not_reassigned = &member.held - &assigned_to_any;
            member.held = &not_reassigned | &member.assigned();
        }
    }

    /// The response to a member's successful JoinGroup. Only the leader gets the list of members.
    pub fn join_response(&self, id: &StrBytes) -> wire::JoinGroupResponse {
        let is_leader = self.leader == *id;
        let members = self.members.iter().filter(|_| is_leader).map(|(id, member)| {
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
