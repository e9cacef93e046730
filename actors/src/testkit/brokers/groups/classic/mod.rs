//! The state machine of a classic group, with the rules of Kafka's `GroupCoordinator`.

mod roster;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use bytes::Bytes;
use kafka_protocol::messages as wire;
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{BrokerGroup, BrokerGroupMember, Error, Sender, millis, require};
use roster::{Member, Roster};

/// The first version of JoinGroup in which a new member must ask for its member id (KIP-394).
const JOIN_WITH_REQUIRED_ID: i16 = 4;
/// The first version of JoinGroup whose response can tell the leader to skip the assignment (KIP-814).
const JOIN_WITH_SKIP_ASSIGNMENT: i16 = 9;

/// A response that may have to wait for other members. Its sender is dropped when the coordinator moves.
pub(super) type Delayed<T> = oneshot::Receiver<Result<T, Error>>;

/// The requests that wait for their responses, by member id.
type Waiting<T> = BTreeMap<StrBytes, oneshot::Sender<Result<T, Error>>>;

/// Kafka's `ClassicGroupState`, without `Dead`. Responses report the names of the variants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Empty,
    /// The coordinator waits for every member's JoinGroup.
    PreparingRebalance,
    /// The coordinator waits for the leader's SyncGroup, which has the assignment.
    CompletingRebalance,
    Stable,
}

/// A classic group.
///
/// A rebalance has two steps. First, every JoinGroup waits at the *join barrier* until all members have sent
/// one, or until the rebalance timeout. That starts a new generation. Then every SyncGroup waits until the
/// leader has sent the assignment.
///
/// Unlike a broker, the group has no size limit, and writing it to the offsets topic takes no time.
#[derive(Default)]
pub(super) struct Classic {
    pub(super) phase: Phase,
    pub(super) roster: Roster,
    /// The roster of the last completed rebalance, which a new coordinator loads.
    stored: Roster,
    /// Member ids that were issued but not used yet, with their expiry. The join barrier waits for them.
    pending: BTreeMap<StrBytes, Instant>,
    /// The members at the join barrier. All of them are in the roster.
    joining: Waiting<wire::JoinGroupResponse>,
    /// The members that wait for the leader's assignment.
    syncing: Waiting<Bytes>,
    /// Members that have sent no SyncGroup in this generation.
    unsynced: BTreeSet<StrBytes>,
    /// The rebalance timeout for the outstanding JoinGroup or SyncGroup requests.
    deadline: Option<Instant>,
}

/// How the sender of a JoinGroup compares with what the roster knew of it.
enum Joiner {
    /// A static member that has restarted, and so has a new member id (KIP-345).
    Restarted,
    /// A member that sends the same protocols and subscriptions as before.
    Unchanged,
    NewOrChanged,
}

struct Timeout {
    at: Instant,
    /// The member whose session or unused id expires, or `None` for the rebalance timeout.
    member: Option<StrBytes>,
}

fn wait<T>(waiting: &mut Waiting<T>, id: &StrBytes) -> Delayed<T> {
    let (sender, receiver) = oneshot::channel();
    waiting.insert(id.clone(), sender);
    receiver
}

fn respond<T>(waiting: &mut Waiting<T>, id: &StrBytes, response: Result<T, Error>) {
    if let Some(sender) = waiting.remove(id) {
        // The client may have disconnected.
        let _ = sender.send(response);
    }
}

impl Classic {
    /// Handles JoinGroup. `id` is the request's member id, or a new one if that is empty.
    pub(super) fn join(
        &mut self,
        id: &StrBytes,
        join: wire::JoinGroupRequest,
        version: i16,
        sender: Sender,
    ) -> Result<Delayed<wire::JoinGroupResponse>, Error> {
        let now = Instant::now();
        self.admit(id, &join, version, now)?;

        let former_leader = self.roster.leader.clone();
        let joiner = self.enroll(id, join, sender, now);
        let delayed = wait(&mut self.joining, id);

        let response = self.roster.join_response(id);
        match (self.phase, joiner) {
            // A restarted static member causes no rebalance unless the selected protocol would change, even
            // if its subscription has changed (`GroupCoordinator.updateStaticMemberAndRebalance`).
            (Phase::Stable, Joiner::Restarted) if self.roster.vote() == self.roster.protocol => {
                self.stored = self.roster.clone();

                // A stable group would ignore a new assignment, so a restarted leader must not compute one.
                // Older versions cannot say so. They name the leader by its id from before the restart, so a
                // restarted leader takes itself for a follower.
                let response = if version >= JOIN_WITH_SKIP_ASSIGNMENT {
                    response.with_skip_assignment(self.roster.leader == *id)
                } else {
                    response.with_leader(former_leader).with_members(Vec::new())
                };
                respond(&mut self.joining, id, Ok(response));
            }
            // An unchanged member may have lost its response, and gets it again. But the leader of a stable
            // group rejoins in order to reassign (`GroupCoordinator.doCurrentMemberJoinGroup`).
            (Phase::Stable, Joiner::Unchanged) if former_leader != *id => {
                respond(&mut self.joining, id, Ok(response));
            }
            (Phase::CompletingRebalance, Joiner::Unchanged) => respond(&mut self.joining, id, Ok(response)),
            _ => self.rebalance(now),
        }
        Ok(delayed)
    }

    /// Checks that the sender of a JoinGroup may join, and tracks the member ids that are pending.
    ///
    /// From version 4 on, a new member without an instance id is first refused with its member id, and must
    /// join again with it. So a client whose requests keep timing out does not add a member with each of them
    /// (KIP-394, `GroupCoordinator.doDynamicNewMemberJoinGroup`).
    fn admit(
        &mut self,
        id: &StrBytes,
        join: &wire::JoinGroupRequest,
        version: i16,
        now: Instant,
    ) -> Result<(), Error> {
        require(self.roster.supports(join), Error::InconsistentGroupProtocol)?;

        let instance = join.group_instance_id.as_ref();
        if join.member_id.is_empty() {
            if instance.is_none() && version >= JOIN_WITH_REQUIRED_ID {
                self.pending.insert(id.clone(), now + millis(join.session_timeout_ms));
                return Err(Error::MemberIdRequired);
            }
            return Ok(());
        }

        let was_pending = self.pending.remove(id).is_some();
        if was_pending { Ok(()) } else { self.roster.check_member(id, instance) }
    }

    /// Puts a JoinGroup request in the roster. A known member keeps its assignment. The first member of an
    /// empty group becomes its leader.
    fn enroll(
        &mut self,
        id: &StrBytes,
        join: wire::JoinGroupRequest,
        sender: Sender,
        now: Instant,
    ) -> Joiner {
        let replaced = self.roster.holder(join.group_instance_id.as_ref()).filter(|holder| holder != id);
        if let Some(old_id) = &replaced {
            self.replace(old_id, id);
        }

        if self.roster.members.is_empty() {
            self.roster.leader = id.clone();
            self.roster.protocol_type = join.protocol_type.clone();
        }

        let known = self.roster.members.remove(id);
        let joiner = match &known {
            _ if replaced.is_some() => Joiner::Restarted,
            Some(known) if known.join.protocols == join.protocols => Joiner::Unchanged,
            _ => Joiner::NewOrChanged,
        };

        let member = match known {
            Some(known) => Member { sender, join, ..known },
            None => Member { sender, join, last_heard: now, assignment: Bytes::new(), held: BTreeSet::new() },
        };
        self.roster.members.insert(id.clone(), member);
        joiner
    }

    /// Gives a static member a new member id, and fences the old one (`GroupMetadata.replaceStaticMember`).
    fn replace(&mut self, old: &StrBytes, new: &StrBytes) {
        if let Some(member) = self.take_member(old, Error::FencedInstanceId) {
            self.roster.members.insert(new.clone(), Member { last_heard: Instant::now(), ..member });
        }
        if self.roster.leader == *old {
            self.roster.leader = new.clone();
        }
    }

    /// Takes a member out of the roster, and fails its waiting requests with `error`.
    fn take_member(&mut self, id: &StrBytes, error: Error) -> Option<Member> {
        respond(&mut self.joining, id, Err(error));
        respond(&mut self.syncing, id, Err(error));
        self.unsynced.remove(id);
        self.roster.members.remove(id)
    }

    /// Starts or continues a rebalance (`GroupCoordinator.prepareRebalance`). Opens the join barrier once
    /// every member waits at it and no member id is pending (`GroupMetadata.hasAllMembersJoined`).
    fn rebalance(&mut self, now: Instant) {
        if self.phase != Phase::PreparingRebalance {
            self.phase = Phase::PreparingRebalance;
            self.deadline = Some(now + self.roster.rebalance_timeout());
            self.end_syncs(now, |_| Err(Error::RebalanceInProgress));
        }

        let have_all_joined = self.pending.is_empty() && self.joining.len() == self.roster.members.len();
        if have_all_joined {
            self.complete_join(now);
        }
    }

    /// Opens the join barrier, which starts the next generation (`GroupCoordinator.onCompleteJoin`).
    fn complete_join(&mut self, now: Instant) {
        let Self { roster, joining, .. } = self;

        // Only its session timeout removes a static member that has not rejoined.
        let is_static = |member: &Member| member.join.group_instance_id.is_some();
        roster.members.retain(|id, member| joining.contains_key(id) || is_static(member));
        self.deadline = Some(now + roster.rebalance_timeout());

        // If only absent static members remain, none can lead, and the barrier stays closed for another
        // rebalance timeout.
        if joining.is_empty() && !roster.members.is_empty() {
            return;
        }

        // The leader stays if it has rejoined (`GroupMetadata.maybeElectNewJoinedLeader`).
        if !joining.contains_key(&roster.leader) {
            roster.leader = joining.keys().next().cloned().unwrap_or_default();
        }
        roster.generation += 1;
        roster.protocol = roster.vote();

        self.unsynced = roster.members.keys().cloned().collect();
        for id in &self.unsynced {
            roster.hear(id, now);
            respond(joining, id, Ok(roster.join_response(id)));
        }

        if roster.members.is_empty() {
            self.phase = Phase::Empty;
            self.deadline = None;
            self.stored = roster.clone();
        } else {
            self.phase = Phase::CompletingRebalance;
        }
    }

    /// Handles SyncGroup. The leader's request completes the rebalance, and the others wait for it
    /// (`GroupCoordinator.doSyncGroup`). Unlike a broker, this does not check the request's protocol.
    pub(super) fn sync(&mut self, sync: &wire::SyncGroupRequest) -> Result<Delayed<Bytes>, Error> {
        let id = &sync.member_id;
        self.roster.check_generation(id, sync.group_instance_id.as_ref(), sync.generation_id)?;
        require(self.phase != Phase::PreparingRebalance, Error::RebalanceInProgress)?;

        self.unsynced.remove(id);
        let delayed = wait(&mut self.syncing, id);

        if self.phase == Phase::CompletingRebalance && self.roster.leader == *id {
            self.roster.assign(sync);
            self.phase = Phase::Stable;
            self.stored = self.roster.clone();
        }
        if self.phase == Phase::Stable {
            self.end_syncs(Instant::now(), |member| Ok(member.assignment.clone()));
        }
        Ok(delayed)
    }

    /// Responds to every waiting SyncGroup, and restarts the session timeouts of their members
    /// (`GroupCoordinator.propagateAssignment`).
    fn end_syncs(&mut self, now: Instant, response: impl Fn(&Member) -> Result<Bytes, Error>) {
        for (id, member) in &mut self.roster.members {
            if self.syncing.contains_key(id) {
                member.last_heard = now;
                respond(&mut self.syncing, id, response(member));
            }
        }
    }

    /// Handles Heartbeat, whose error tells a member to rejoin (`GroupCoordinator.handleHeartbeat`).
    ///
    /// While the group waits for the leader's assignment, an old broker reports a rebalance and renews no
    /// session, whereas a newer one accepts the heartbeat.
    pub(super) fn heartbeat(
        &mut self,
        beat: &wire::HeartbeatRequest,
        is_old_broker: bool,
    ) -> Result<(), Error> {
        self.roster.check_generation(&beat.member_id, beat.group_instance_id.as_ref(), beat.generation_id)?;
        if is_old_broker && self.phase == Phase::CompletingRebalance {
            return Err(Error::RebalanceInProgress);
        }

        self.roster.hear(&beat.member_id, Instant::now());
        require(self.phase != Phase::PreparingRebalance, Error::RebalanceInProgress)
    }

    /// Checks the sender of a commit, which also counts as a heartbeat (`GroupCoordinator.doCommitOffsets`).
    ///
    /// A member may still commit before it rejoins, but not between its JoinGroup response and the
    /// assignment.
    pub(super) fn check_commit(&mut self, commit: &wire::OffsetCommitRequest) -> Result<(), Error> {
        let id = &commit.member_id;
        self.roster.check_generation(
            id,
            commit.group_instance_id.as_ref(),
            commit.generation_id_or_member_epoch,
        )?;
        require(self.phase != Phase::CompletingRebalance, Error::RebalanceInProgress)?;

        self.roster.hear(id, Instant::now());
        Ok(())
    }

    /// Handles LeaveGroup, which may also give up a pending member id (`GroupCoordinator.handleLeaveGroup`).
    pub(super) fn leave(&mut self, id: &StrBytes) -> Result<(), Error> {
        let is_known = self.pending.contains_key(id) || self.roster.members.contains_key(id);
        require(is_known, Error::UnknownMemberId)?;

        self.remove(id, Instant::now());
        Ok(())
    }

    /// Removes a member, which causes a rebalance (`GroupCoordinator.removeMemberAndUpdateGroup`). Removing a
    /// pending member id causes none, but may open the join barrier (`removePendingMemberAndUpdateGroup`).
    pub(super) fn remove(&mut self, id: &StrBytes, now: Instant) {
        self.pending.remove(id);
        let was_member = self.take_member(id, Error::UnknownMemberId).is_some();

        if was_member || self.phase == Phase::PreparingRebalance {
            self.rebalance(now);
        }
    }

    /// Applies the timeouts that have passed, each as of its own time, because one may start another.
    pub(super) fn expire(&mut self) {
        while let Some(Timeout { at, member }) = self.next_timeout()
            && at < Instant::now()
        {
            match member {
                Some(id) => self.remove(&id, at),
                None if self.phase == Phase::PreparingRebalance => self.complete_join(at),
                None => self.remove_unsynced(at),
            }
        }
    }

    /// Removes the members that have sent no SyncGroup within the rebalance timeout
    /// (`GroupCoordinator.onExpirePendingSync`).
    fn remove_unsynced(&mut self, now: Instant) {
        self.deadline = None;
        for id in take(&mut self.unsynced) {
            self.remove(&id, now);
        }
    }

    /// The earliest timeout. The rebalance timeout comes before others of the same instant.
    ///
    /// A member that awaits a response does not expire (`MemberMetadata.hasSatisfiedHeartbeat`). Unlike on a
    /// broker, not even a new member does, however long it waits.
    fn next_timeout(&self) -> Option<Timeout> {
        let is_waiting = |id: &StrBytes| self.joining.contains_key(id) || self.syncing.contains_key(id);
        let members = self.roster.members.iter().filter(|(id, _)| !is_waiting(id));
        let sessions = members
            .map(|(id, member)| (member.last_heard + millis(member.join.session_timeout_ms), Some(id)));
        let pending = self.pending.iter().map(|(id, at)| (*at, Some(id)));
        let rebalance = self.deadline.map(|at| (at, None));

        let (at, member) = sessions.chain(pending).chain(rebalance).min()?;
        Some(Timeout { at, member: member.cloned() })
    }

    /// Loads the stored roster, as a new coordinator does (`GroupMetadata.loadGroup`).
    ///
    /// This forgets an unfinished rebalance, so the generation can decrease and removed members can return.
    pub(super) fn reload(&mut self, loaded: Instant) {
        let mut roster = take(&mut self.stored);
        for member in roster.members.values_mut() {
            member.last_heard = loaded;
        }

        let phase = if roster.members.is_empty() { Phase::Empty } else { Phase::Stable };
        *self = Self { phase, stored: roster.clone(), roster, ..Self::default() };
    }

    pub(super) fn senders(&self) -> impl Iterator<Item = &Sender> {
        self.roster.members.values().map(|member| &member.sender)
    }

    pub(super) fn view(&self) -> BrokerGroup {
        let Roster { generation, protocol, leader, members, .. } = &self.roster;
        let members = members.iter().map(|(id, member)| {
            let assigned = member.assigned();
            BrokerGroupMember {
                id: id.to_string(),
                process: member.sender.process.clone(),
                epoch: *generation,
                is_leader: id == leader,
                revoking: &member.held - &assigned,
                assigned,
            }
        });
        BrokerGroup {
            is_stable: matches!(self.phase, Phase::Stable | Phase::Empty) && self.unsynced.is_empty(),
            generation: *generation,
            assignor: protocol.to_string(),
            members: members.collect(),
        }
    }
}
