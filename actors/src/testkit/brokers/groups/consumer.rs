//! A KIP-848 group, with the rules of Kafka's `GroupMetadataManager` and `CurrentAssignmentBuilder`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages as wire;
use kafka_protocol::protocol::StrBytes;
use kafka_troupe_proto::kafka::wire::{Reader, WireError};
use tokio::time::Instant;

use super::assignors::{self, RANGE, UNIFORM};
use super::topics::{PartitionId, Partitions, Topics, with_names};
use super::{
    BrokerGroup, BrokerGroupMember, COMMIT_WITH_MEMBER_EPOCH, Error, HeartbeatReply, Sender, millis, require,
    text,
};

/// The member epoch of a heartbeat that joins the group.
pub(super) const JOIN: i32 = 0;
/// The member epoch of a heartbeat that leaves the group.
pub(super) const LEAVE: i32 = -1;
/// The member epoch with which a static member leaves, and keeps its assignment until its session expires.
const STATIC_LEAVE: i32 = -2;

/// The rebalance timeout of a heartbeat that does not change it.
const UNCHANGED_TIMEOUT: i32 = -1;

/// A ConsumerGroupHeartbeat request. `None` means that a field is unchanged.
pub(super) struct Heartbeat {
    pub(super) group: Arc<str>,
    pub(super) member: StrBytes,
    pub(super) epoch: i32,
    instance: Option<Arc<str>>,
    rebalance_timeout: Option<Duration>,
    pub(super) topics: Option<BTreeSet<Arc<str>>>,
    assignor: Option<Arc<str>>,
    /// The partitions that the member reports as its own.
    owned: Option<Partitions>,
}

impl Heartbeat {
    /// Decodes version 1, which `kafka-protocol` 0.15 lacks.
    pub(super) fn decode(body: Bytes) -> Result<Self, WireError> {
        let mut body = Reader::new(body).flexible(true);
        let group = body.string("group id")?;
        let member = text(&body.string("member id")?);
        let epoch = body.i32("member epoch")?;
        let instance = body.nullable_string("instance id")?;
        body.nullable_string("rack id")?;
        let rebalance_timeout = match body.i32("rebalance timeout")? {
            UNCHANGED_TIMEOUT => None,
            timeout_ms => Some(millis(timeout_ms)),
        };
        let topics = body.nullable_array("topics", 1, |topic| topic.string("topic"))?;
        body.nullable_string("topic regex")?;
        let assignor = body.nullable_string("assignor")?;
        let owned = body.nullable_array("owned topics", 18, Self::decode_owned_topic)?;
        body.tagged_fields("heartbeat")?;
        body.finish("heartbeat")?;

        let topics = topics.map(BTreeSet::from_iter);
        let owned = owned.map(|by_topic| by_topic.into_iter().flatten().collect());
        Ok(Self { group, member, epoch, instance, rebalance_timeout, topics, assignor, owned })
    }

    fn decode_owned_topic(body: &mut Reader) -> Result<Vec<PartitionId>, WireError> {
        let topic = u128::from_be_bytes(body.uuid("topic id")?);
        let partitions = body.array("partitions", 4, |partition| {
            let number = partition.i32("partition")?;
            Ok(PartitionId { topic, number })
        })?;
        body.tagged_fields("owned topic")?;
        Ok(partitions)
    }

    /// Whether the request has all the fields that a member sends when it joins, or after an error.
    fn is_full(&self) -> bool {
        self.rebalance_timeout.is_some() && self.topics.is_some() && self.owned.is_some()
    }

    /// Whether the member may still own one of these partitions. A request that does not list its partitions
    /// gives up none (`CurrentAssignmentBuilder.ownsRevokedPartitions`).
    fn owns_any(&self, partitions: &Partitions) -> bool {
        !partitions.is_empty() && self.owned.as_ref().is_none_or(|owned| !owned.is_disjoint(partitions))
    }

    /// Checks the request by itself (`GroupMetadataManager.throwIfConsumerGroupHeartbeatRequestIsInvalid`).
    ///
    /// In version 1, the client chooses its member id (KIP-1082). Unlike a broker, this accepts an empty
    /// group id, instance id or rack id.
    pub(super) fn validate(&self) -> Result<(), Error> {
        let suits_epoch = match self.epoch {
            JOIN => self.is_full() && self.owned.as_ref().is_some_and(BTreeSet::is_empty),
            STATIC_LEAVE => self.instance.is_some(),
            epoch => epoch >= LEAVE,
        };
        require(suits_epoch && !self.member.is_empty(), Error::InvalidRequest)?;

        let has_known_assignor = matches!(self.assignor.as_deref(), None | Some(UNIFORM | RANGE));
        require(has_known_assignor, Error::UnsupportedAssignor)
    }
}

/// A KIP-848 group.
///
/// A change of the subscriptions or their topics, or the removal of a member, raises the group epoch. The
/// first heartbeat after the assignment interval computes every member's *target* for that epoch. Each member
/// then approaches its target in its own heartbeats: it first revokes what it must give up, and gets a
/// partition only when no other member has it.
///
/// Unlike a broker, the group has no size limit, and ignores racks and regular expressions.
#[derive(Default)]
pub(super) struct Consumer {
    /// The group epoch.
    pub(super) epoch: i32,
    /// The group epoch for which the members' targets were computed.
    pub(super) target_epoch: i32,
    /// When they were computed.
    targets_at: Option<Instant>,
    pub(super) members: BTreeMap<StrBytes, Member>,
    /// The subscribed topics at the last heartbeat.
    topics: Topics,
}

#[derive(Default)]
pub(super) struct Member {
    pub(super) sender: Sender,
    pub(super) instance: Option<Arc<str>>,
    pub(super) epoch: i32,
    /// The member's epoch before its last step towards the target.
    previous_epoch: i32,
    pub(super) topics: BTreeSet<Arc<str>>,
    assignor: Option<Arc<str>>,
    rebalance_timeout: Duration,
    /// What the assignor wants the member to have.
    pub(super) target: Partitions,
    /// What the member may consume now. No other member has these partitions as assigned or revoking.
    pub(super) assigned: Partitions,
    /// What the member must give up, and has not yet reported as given up.
    pub(super) revoking: Partitions,
    /// When the session expires. `None` until a heartbeat of the member is accepted.
    session_end: Option<Instant>,
    /// When the pending revocation exceeds the rebalance timeout.
    revoke_by: Option<Instant>,
}

impl Member {
    fn is_reconciled(&self, target_epoch: i32) -> bool {
        self.epoch == target_epoch && self.revoking.is_empty() && self.assigned == self.target
    }

    /// Whether a heartbeat has a valid epoch
    /// (`GroupMetadataManager.throwIfConsumerGroupMemberEpochIsInvalid`).
    ///
    /// The response with the current epoch may have been lost. So the previous epoch is accepted too, if the
    /// member owns only partitions that are still assigned to it.
    fn accepts(&self, beat: &Heartbeat) -> bool {
        let has_previous_epoch = beat.epoch < self.epoch && beat.epoch == self.previous_epoch;
        let owns_no_more = beat.owned.as_ref().is_some_and(|owned| owned.is_subset(&self.assigned));
        beat.epoch == self.epoch || (has_previous_epoch && owns_no_more)
    }

    /// Takes over the settings that a heartbeat has, and returns whether the subscription has changed.
    fn update(&mut self, beat: &Heartbeat) -> bool {
        if let Some(timeout) = beat.rebalance_timeout {
            self.rebalance_timeout = timeout;
        }
        if let Some(assignor) = &beat.assignor {
            self.assignor = Some(Arc::clone(assignor));
        }

        let new_subscription = beat.topics.as_ref().filter(|topics| **topics != self.topics);
        if let Some(topics) = new_subscription {
            self.topics.clone_from(topics);
        }
        new_subscription.is_some()
    }

    /// Takes one step towards the target (`CurrentAssignmentBuilder.build` and `computeNextAssignment`).
    ///
    /// A revocation comes first, and the member reaches the target epoch only after it. Partitions that are
    /// `taken` wait until their owners have revoked them.
    fn reconcile(&mut self, beat: &Heartbeat, target_epoch: i32, taken: &Partitions) {
        if self.is_reconciled(target_epoch) || beat.owns_any(&self.revoking) {
            return;
        }

        let surplus = &self.assigned - &self.target;
        let kept = &self.assigned & &self.target;
        self.previous_epoch = self.epoch;

        if beat.owns_any(&surplus) {
            // A member that has finished one revocation and must start another advances by one epoch.
            if !self.revoking.is_empty() {
                self.epoch += 1;
            }
            self.assigned = kept;
            self.revoking = surplus;
            self.revoke_by = Some(Instant::now() + self.rebalance_timeout);
        } else {
            let free = &self.target - taken;
            self.assigned = &kept | &free;
            self.epoch = target_epoch;
            self.end_revocation();
        }
    }

    fn end_revocation(&mut self) {
        self.revoking = Partitions::new();
        self.revoke_by = None;
    }

    /// Whether the member has missed its session timeout, or the rebalance timeout of a revocation.
    fn has_expired(&self, now: Instant) -> bool {
        [self.session_end, self.revoke_by].into_iter().flatten().any(|deadline| deadline < now)
    }
}

impl Consumer {
    /// Handles ConsumerGroupHeartbeat (`GroupMetadataManager.consumerGroupHeartbeat`). The reply has the
    /// assignment if that has changed or the request had all fields.
    pub(super) fn heartbeat(
        &mut self,
        beat: &Heartbeat,
        sender: Sender,
        session_timeout: Duration,
        assignment_interval: Duration,
        topics: Topics,
    ) -> Result<HeartbeatReply, Error> {
        let member = self.admit(beat)?;

        // A static member that leaves causes no rebalance
        // (`GroupMetadataManager.consumerGroupStaticMemberGroupLeave`).
        if beat.epoch == STATIC_LEAVE {
            member.epoch = STATIC_LEAVE;
            member.end_revocation();
            return Ok(HeartbeatReply::without_assignment(STATIC_LEAVE));
        }
        if beat.epoch == LEAVE {
            self.remove(&beat.member);
            return Ok(HeartbeatReply::without_assignment(LEAVE));
        }

        require(member.accepts(beat), Error::FencedMemberEpoch)?;
        member.sender = sender;
        member.session_end = Some(Instant::now() + session_timeout);
        let has_new_subscription = member.update(beat);

        self.update_epoch(has_new_subscription, topics);
        // `GroupMetadataManager.canComputeNextTargetAssignment`
        let may_assign = self.targets_at.is_none_or(|last| last.elapsed() >= assignment_interval);
        if self.epoch > self.target_epoch && may_assign {
            self.update_targets();
        }

        let taken = self.taken_partitions();
        let member = self.members.get_mut(&beat.member).ok_or(Error::UnknownMemberId)?;
        let assigned_before = member.assigned.clone();
        member.reconcile(beat, self.target_epoch, &taken);

        let needs_assignment = beat.is_full() || member.assigned != assigned_before;
        Ok(HeartbeatReply {
            epoch: member.epoch,
            assignment: needs_assignment.then(|| member.assigned.clone()),
        })
    }

    /// Finds or creates the sender's member.
    ///
    /// A static member that joins inherits the assignment of its instance id, but only if the previous holder
    /// has left (`GroupMetadataManager.getOrMaybeSubscribeStaticConsumerGroupMember`). In a classic group, it
    /// would fence that holder instead.
    fn admit(&mut self, beat: &Heartbeat) -> Result<&mut Member, Error> {
        match (self.holder(beat.instance.as_deref()), beat.epoch) {
            (Some(holder), JOIN) => {
                require(self.members[&holder].epoch == STATIC_LEAVE, Error::UnreleasedInstanceId)?;

                let predecessor = self.members.remove(&holder).unwrap_or_default();
                let member = Member { epoch: JOIN, previous_epoch: JOIN, ..predecessor };
                self.members.insert(beat.member.clone(), member);
            }
            (Some(holder), _) => require(holder == beat.member, Error::FencedInstanceId)?,
            (None, JOIN) => {
                let member = self.members.entry(beat.member.clone()).or_default();
                member.instance = beat.instance.clone();
            }
            (None, _) => require(beat.instance.is_none(), Error::UnknownMemberId)?,
        }

        self.members.get_mut(&beat.member).ok_or(Error::UnknownMemberId)
    }

    /// The member id that holds an instance id.
    fn holder(&self, instance: Option<&str>) -> Option<StrBytes> {
        let instance = instance?;
        let holder = self.members.iter().find(|(_, member)| member.instance.as_deref() == Some(instance));
        holder.map(|(id, _)| id.clone())
    }

    /// The partitions that any member has, or is still revoking.
    fn taken_partitions(&self) -> Partitions {
        self.members.values().flat_map(|member| member.assigned.union(&member.revoking)).copied().collect()
    }

    /// Raises the group epoch if a subscription or a subscribed topic has changed.
    fn update_epoch(&mut self, has_new_subscription: bool, mut topics: Topics) {
        topics.retain(|name, _| self.members.values().any(|member| member.topics.contains(name)));

        // A new group has epoch 1 (`ModernGroup`), and leaves it even for an empty subscription.
        if self.epoch == JOIN || has_new_subscription || topics != self.topics {
            self.epoch = self.epoch.max(1) + 1;
            self.topics = topics;
        }
    }

    /// Computes the targets for the group epoch (`GroupMetadataManager.updateTargetAssignment`).
    fn update_targets(&mut self) {
        let assign = if self.assignor() == RANGE { assignors::range } else { assignors::uniform };

        // The map is ordered by member ids, which clients choose at random. Sorting by something else keeps a
        // simulation repeatable.
        let mut members: Vec<_> = self.members.values_mut().collect();
        members.sort_by_key(|member| (member.sender.process.clone(), member.session_end));

        assign(&mut members, &self.topics);
        self.target_epoch = self.epoch;
        self.targets_at = Some(Instant::now());
    }

    /// The assignor that most members ask for (`ConsumerGroup.preferredServerAssignor`), or else `uniform`.
    pub(super) fn assignor(&self) -> &'static str {
        let votes =
            |name| self.members.values().filter(|member| member.assignor.as_deref() == Some(name)).count();
        if votes(RANGE) > votes(UNIFORM) { RANGE } else { UNIFORM }
    }

    /// Checks that a commit has exactly its member's epoch (`ConsumerGroup.validateOffsetCommit`).
    pub(super) fn check_commit(&self, commit: &wire::OffsetCommitRequest, version: i16) -> Result<(), Error> {
        let member = self.members.get(&commit.member_id).ok_or(Error::UnknownMemberId)?;
        require(version >= COMMIT_WITH_MEMBER_EPOCH, Error::UnsupportedVersion)?;
        require(commit.generation_id_or_member_epoch == member.epoch, Error::StaleMemberEpoch)
    }

    /// Removes a member, which raises the group epoch (`GroupMetadataManager.consumerGroupFenceMember`).
    pub(super) fn remove(&mut self, id: &StrBytes) {
        if self.members.remove(id).is_some() {
            self.epoch += 1;
        }
    }

    /// Removes the members that have missed a timeout. Each raises the group epoch.
    pub(super) fn expire(&mut self) {
        let now = Instant::now();
        let count_before = self.members.len();
        self.members.retain(|_, member| !member.has_expired(now));
        self.epoch += (count_before - self.members.len()) as i32;
    }

    /// Restarts the timeouts. A new coordinator loses nothing else, because every change is stored.
    pub(super) fn reload(&mut self, loaded: Instant, session_timeout: Duration) {
        for member in self.members.values_mut() {
            member.session_end = Some(loaded + session_timeout);
            member.revoke_by = member.revoke_by.map(|_| loaded + member.rebalance_timeout);
        }
    }

    pub(super) fn is_stable(&self) -> bool {
        self.members.values().all(|member| member.is_reconciled(self.epoch))
    }

    pub(super) fn senders(&self) -> impl Iterator<Item = &Sender> {
        self.members.values().map(|member| &member.sender)
    }

    pub(super) fn view(&self, topics: &Topics) -> BrokerGroup {
        let members = self.members.iter().map(|(id, member)| BrokerGroupMember {
            id: id.to_string(),
            process: member.sender.process.clone(),
            epoch: member.epoch,
            is_leader: false,
            assigned: with_names(&member.assigned, topics),
            revoking: with_names(&member.revoking, topics),
        });

        BrokerGroup {
            is_stable: self.is_stable(),
            generation: self.epoch,
            assignor: self.assignor().to_owned(),
            members: members.collect(),
        }
    }
}
