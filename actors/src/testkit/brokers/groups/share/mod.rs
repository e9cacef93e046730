//! The membership of a share group (KIP-932). An assignment takes effect at once, because members revoke
//! nothing.

mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::consumer::{JOIN, LEAVE};
use super::topics::{Partitions, Topics, with_names};
use super::{
    BrokerGroup, BrokerGroupMember, Error, Group, Groups, HeartbeatReply, MemoryBrokers, Sender, require,
};

/// The name of Kafka's `SimpleAssignor`, the only one for share groups.
const ASSIGNOR: &str = "simple";
/// `group.share.max.size`.
const MAX_SIZE: usize = 200;

/// A ShareGroupHeartbeat request.
struct Heartbeat {
    group: Arc<str>,
    member: Arc<str>,
    epoch: i32,
    /// The subscribed topics, or `None` if they are unchanged.
    topics: Option<Vec<Arc<str>>>,
}

/// A share group.
///
/// Unlike a broker, it stores no target assignment. Each heartbeat computes the assignment of its sender.
#[derive(Default)]
pub(super) struct Share {
    /// The group epoch, which every member gets with its next heartbeat.
    epoch: i32,
    members: BTreeMap<Arc<str>, Member>,
    /// The partitions that have an entry in the state topic, `__share_group_state`. Only those are assigned.
    initialized: Partitions,
    session_timeout: Duration,
}

struct Member {
    sender: Sender,
    /// The group epoch when the member joined. The assignment orders members by it, as their ids are random.
    joined: i32,
    epoch: i32,
    previous_epoch: i32,
    topics: Vec<Arc<str>>,
    assigned: Partitions,
    last_heard: Instant,
}

impl MemoryBrokers {
    /// Whether a member has ever joined a share group of this name.
    #[doc(hidden)]
    pub fn is_share_group(&self, group: &str) -> bool {
        self.state().coordinator.groups().share(group).is_ok()
    }
}

impl Groups {
    fn share(&mut self, id: &str) -> Result<&mut Share, Error> {
        match self.by_id.get_mut(id) {
            Some(Group::Share(group)) => Ok(group),
            _ => Err(Error::GroupIdNotFound),
        }
    }

    /// The share group for a new member, which is created if necessary. Not even an empty group of another
    /// type becomes a share group (`GroupMetadataManager.getOrMaybeCreatePersistedShareGroup`).
    fn share_to_join(&mut self, id: &str) -> Result<&mut Share, Error> {
        self.by_id.entry(id.to_owned()).or_insert_with(|| Group::Share(Share::default()));
        self.share(id)
    }
}

impl Share {
    /// Handles ShareGroupHeartbeat (`GroupMetadataManager.shareGroupHeartbeat`). The reply has the assignment
    /// if that has changed or the request lists its topics.
    fn heartbeat(
        &mut self,
        beat: &Heartbeat,
        sender: &Sender,
        topics: &Topics,
    ) -> Result<HeartbeatReply, Error> {
        if beat.epoch == JOIN && !self.members.contains_key(&beat.member) {
            self.add(&beat.member, sender)?;
        }

        let member = self.members.get_mut(&beat.member).ok_or(Error::UnknownMemberId)?;
        if beat.epoch == LEAVE {
            self.remove(&beat.member);
            return Ok(HeartbeatReply::without_assignment(LEAVE));
        }

        // The previous epoch is valid too, because the response with the current one may have been lost
        // (`GroupMetadataManager.throwIfShareGroupMemberEpochIsInvalid`). A member may also join again.
        let valid_epochs = [JOIN, member.epoch, member.previous_epoch];
        require(valid_epochs.contains(&beat.epoch), Error::FencedMemberEpoch)?;
        member.last_heard = Instant::now();

        if let Some(subscription) = &beat.topics
            && *subscription != member.topics
        {
            member.topics.clone_from(subscription);
            self.epoch += 1;
        }
        if member.epoch != self.epoch {
            member.previous_epoch = member.epoch;
            member.epoch = self.epoch;
        }

        let target = self.target(&self.members[&beat.member], topics);
        let member = self.members.get_mut(&beat.member).ok_or(Error::UnknownMemberId)?;
        let needs_assignment = beat.topics.is_some() || member.assigned != target;
        member.assigned.clone_from(&target);
        Ok(HeartbeatReply { epoch: self.epoch, assignment: needs_assignment.then_some(target) })
    }

    /// Adds a member, unless the group is full (`GroupMetadataManager.throwIfShareGroupIsFull`).
    fn add(&mut self, id: &Arc<str>, sender: &Sender) -> Result<(), Error> {
        require(self.members.len() < MAX_SIZE, Error::GroupMaxSizeReached)?;

        let member = Member {
            sender: sender.clone(),
            joined: self.epoch,
            epoch: JOIN,
            previous_epoch: JOIN,
            topics: Vec::new(),
            assigned: Partitions::new(),
            last_heard: Instant::now(),
        };
        self.members.insert(Arc::clone(id), member);
        Ok(())
    }

    /// Adds the subscribed partitions to the state topic (InitializeShareGroupState in KIP-932).
    ///
    /// A coordinator does this after it has responded, so a group's first heartbeat gets an empty assignment.
    fn initialize(&mut self, topics: &Topics) {
        let names = self.members.values().flat_map(|member| &member.topics);
        let subscribed = names.filter_map(|name| topics.get(name));

        let count_before = self.initialized.len();
        self.initialized.extend(subscribed.flat_map(|topic| topic.partitions()));
        if self.initialized.len() > count_before {
            self.epoch += 1;
        }
    }

    /// Computes a member's assignment. A partition goes to several members only if its topic has more
    /// subscribers than partitions, so that no subscriber is idle.
    ///
    /// Every partition has the same number of places, and the subscribers take turns at them in the order of
    /// their joins. With 2 partitions and 3 subscribers, the places are 0, 0, 1, 1: the first subscriber gets
    /// both partitions, the second gets 0, and the third gets 1. Unlike Kafka's `SimpleAssignor`, this treats
    /// each topic separately and ignores the previous assignment.
    fn target(&self, member: &Member, topics: &Topics) -> Partitions {
        let mut target = Partitions::new();
        for (name, topic) in topics.iter().filter(|(name, _)| member.topics.contains(name)) {
            let partitions = self.initialized.iter().filter(|partition| partition.topic == topic.id);
            let subscribers =
                Vec::from_iter(self.members.values().filter(|other| other.topics.contains(name)));
            let rank = subscribers.iter().filter(|other| other.joined < member.joined).count();

            let places_per_partition = subscribers.len().div_ceil(partitions.clone().count().max(1));
            let places =
                partitions.flat_map(|partition| std::iter::repeat_n(*partition, places_per_partition));
            target.extend(places.skip(rank).step_by(subscribers.len()));
        }
        target
    }

    /// Removes a member, which raises the group epoch (`GroupMetadataManager.shareGroupFenceMember`).
    pub(super) fn remove(&mut self, member: &str) {
        self.members.remove(member);
        self.epoch += 1;
    }

    /// Removes the members whose sessions have expired. Each raises the group epoch.
    pub(super) fn expire(&mut self) {
        let count_before = self.members.len();
        self.members.retain(|_, member| Instant::now() < member.last_heard + self.session_timeout);
        self.epoch += (count_before - self.members.len()) as i32;
    }

    /// Restarts the session timeouts, as a new coordinator does.
    pub(super) fn reload(&mut self, loaded: Instant) {
        for member in self.members.values_mut() {
            member.last_heard = loaded;
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The name of the group's state (`ShareGroup.maybeUpdateGroupState`).
    pub(super) fn state(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    pub(super) fn senders(&self) -> impl Iterator<Item = &Sender> {
        self.members.values().map(|member| &member.sender)
    }

    pub(super) fn view(&self, topics: &Topics) -> BrokerGroup {
        let members = self.members.iter().map(|(id, member)| BrokerGroupMember {
            id: id.to_string(),
            process: Arc::clone(&member.sender.process),
            epoch: member.epoch,
            is_leader: false,
            assigned: with_names(&member.assigned, topics),
            revoking: BTreeSet::new(),
        });

        BrokerGroup {
            is_stable: self.members.values().all(|member| member.epoch == self.epoch),
            generation: self.epoch,
            assignor: ASSIGNOR.to_owned(),
            members: members.collect(),
        }
    }
}
