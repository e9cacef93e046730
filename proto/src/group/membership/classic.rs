//! The classic group protocol, as leader and as follower.
//!
//! ```text
//!             JoinGroup              Metadata (leader)            SyncGroup
//!  Joining ──────────────▶ Assigning ───────────────▶ Syncing ──────────────▶ Stable
//!   ▲ ▲                                                  │ failed               │ must rejoin, and has revoked
//!   │ └──────────────────────────────────────────────────┘                      │
//!   └───────────────────────────────────────────────────────────────────────────┘
//! ```

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use super::common::{AT_ONCE, Common};
use super::{Effect, Partitions, Request, Response, Round, TopicInfo, Topics, Track, URGENT};
use crate::TopicPartition;
use crate::collections::CollectTree;
use crate::config::Assignor;
use crate::group::broker_assignor::{Subscriber, assign_spreading};
use crate::kafka::consumer_protocol::NO_GENERATION;
use crate::kafka::error_code::ErrorCode;

/// How much longer than the rebalance timeout a member waits for JoinGroup and SyncGroup.
const JOIN_MARGIN: u64 = 5000;

/// Where the member is in a rebalance. The module's documentation has the transitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    Joining,
    /// Reading the watched topics, to assign them to these members.
    Assigning(Vec<Subscriber>),
    Syncing,
    Stable,
}

/// The topics whose changes this member must turn into a rebalance.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Watch {
    topics: Topics,
    /// The partition counts on which the assignment is based.
    counts: BTreeMap<Arc<str>, i32>,
    /// Whether the assignment may predate this process, and must be checked for unassigned partitions.
    is_inherited: bool,
}

/// The last SyncGroup response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct LastSync {
    generation: i32,
    /// When the response arrived.
    at: u64,
}

/// The state of a member in the classic protocol.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Classic {
    phase: Phase,
    /// The generation of the last JoinGroup response.
    generation: i32,
    synced: Option<LastSync>,
    /// The assignor that the group has selected.
    pub assignor: Option<Assignor>,
    pub is_leader: bool,
    /// The partitions that a bridge holds; `None` for any other member.
    pub holding: Option<Partitions>,
    /// The topics that the last JoinGroup reported.
    subscribed: Topics,
    /// The partitions that the last JoinGroup reported as owned.
    owned: Partitions,
    must_rejoin: bool,
    /// `None` unless the member leads, or is a static member that may have inherited an assignment.
    watch: Option<Watch>,
    /// Whether the member has been stable since it sent its last heartbeat. If not, the response may concern
    /// a rebalance that the member has joined already.
    heartbeat_is_current: bool,
    /// When the last heartbeat or successful SyncGroup was sent.
    last_heartbeat: u64,
}

/// Whether the member lists an eager assignor, and so must revoke everything before it rejoins.
fn is_eager(common: &Common) -> bool {
    common.settings.assignors.iter().any(|assignor| assignor.is_eager())
}

impl Classic {
    /// Forgets the session. A bridge drops its partitions with it.
    pub fn reset(&mut self, had_session: bool) {
        let mut holding = self.holding.take();
        if had_session && let Some(held) = &mut holding {
            held.clear();
        }

        *self = Self { holding, ..Self::default() };
    }

    pub fn is_stable(&self) -> bool {
        self.phase == Phase::Stable && !self.must_rejoin
    }

    /// Whether the pending rebalance can still show that the member missed no generation. Until then the
    /// rebalance timeout only pauses delivery: one slow member must not make all the others lose their
    /// partitions.
    pub fn awaits_next_generation(&self, common: &Common) -> bool {
        match self.phase {
            Phase::Joining => common.tracks[Track::Main as usize].in_flight,
            Phase::Assigning(_) | Phase::Syncing => {
                self.synced.is_some_and(|synced| synced.generation.checked_add(1) == Some(self.generation))
            }
            Phase::Stable => false,
        }
    }

    /// Sends the requests that are due.
    pub fn advance(&mut self, common: &mut Common) {
        self.must_rejoin |= self.subscribed != common.topics;

        match &self.phase {
            Phase::Joining => self.join(common),
            Phase::Stable if self.must_rejoin => self.join(common),
            Phase::Stable => {
                let due = common.track(Track::Main).sent + common.settings.metadata_max_age;
                self.read_watched(common, due);
            }
            Phase::Assigning(_) => self.read_watched(common, AT_ONCE),
            Phase::Syncing => {}
        }

        self.heartbeat(common);
    }

    /// Reads the metadata of the watched topics at the time `due`, or the group's assignment if that is
    /// inherited.
    fn read_watched(&self, common: &mut Common, due: u64) {
        let Some(watch) = &self.watch else { return };
        if !common.may_send(Track::Main, due) {
            return;
        }

        let checks_assignment = watch.is_inherited && self.phase == Phase::Stable;
        let request =
            if checks_assignment { Request::Describe } else { Request::Metadata(watch.topics.clone()) };
        common.send(Track::Main, request);
    }

    fn heartbeat(&mut self, common: &mut Common) {
        let Some(synced) = self.synced else { return };

        // In a cooperative group, a rebalance that revokes partitions is followed by one that assigns them.
        let changed = (self.is_stable() && !is_eager(common)).then_some(synced.at);
        let due = common.next_heartbeat(self.last_heartbeat, common.settings.heartbeat_interval, changed);
        if !common.may_send(Track::Heartbeat, due) {
            return;
        }

        self.heartbeat_is_current = self.phase == Phase::Stable;
        self.last_heartbeat = common.now;

        let member_id = Arc::clone(&common.member_id);
        common.send(Track::Heartbeat, Request::Heartbeat { member_id, generation: self.generation });
    }

    /// Revokes what the JoinGroup will not report as owned, and sends it only when that is complete. The
    /// leader may give an unreported partition to another member in this very rebalance (rule 13).
    fn join(&mut self, common: &mut Common) {
        if self.phase == Phase::Joining && common.track(Track::Main).in_flight {
            return;
        }

        let granted = common.granted().cloned().unwrap_or_default();
        let mut kept = if is_eager(common) { Partitions::new() } else { granted.clone() };
        kept.retain(|tp| {
            let is_held = self.holding.as_ref().is_none_or(|held| held.contains(tp));
            common.topics.contains(&tp.topic) && is_held
        });

        if kept != granted {
            return common.grant(kept);
        }
        if !common.is_revoked() || !common.may_send(Track::Main, AT_ONCE) {
            return;
        }

        self.phase = Phase::Joining;
        self.must_rejoin = false;
        self.heartbeat_is_current = false;
        self.owned = match &self.holding {
            // A bridge holds partitions before its first grant.
            Some(held) if common.session.is_none() => held.clone(),
            _ => kept,
        };
        self.subscribed.clone_from(&common.topics);

        let member = Subscriber {
            id: Arc::clone(&common.member_id),
            instance_id: common.settings.instance_id.clone(),
            topics: self.subscribed.clone(),
            owned: self.owned.clone(),
            generation: self.synced.map_or(NO_GENERATION, |synced| synced.generation),
        };
        let timeouts = common.timeouts();
        let request = Request::Join {
            member,
            assignors: common.settings.assignors.clone(),
            session_timeout: timeouts.session,
            rebalance_timeout: timeouts.rebalance,
        };
        common.send_within(timeouts.rebalance + JOIN_MARGIN, Track::Main, request);
    }

    pub fn answered(&mut self, common: &mut Common, coordinator: &Arc<str>, response: Response) {
        match response {
            Response::MemberIdRequired(member_id) => common.member_id = member_id,
            Response::Joined(round) => self.joined(common, round),
            Response::Metadata { existing, denied } => self.metadata_read(common, &existing, denied),
            Response::Described(assigned) => self.described(common, assigned),
            Response::Synced(assigned) => self.assigned(common, coordinator, assigned),
            Response::Accepted => {
                common.renew_lease(Track::Heartbeat, coordinator, self.heartbeat_is_current);
            }
            Response::Capabilities(_) | Response::ConsumerHeartbeat { .. } | Response::Error { .. } => {}
        }
    }

    /// Handles a JoinGroup response. A member that must watch topics reads them before it sends its
    /// SyncGroup.
    fn joined(&mut self, common: &mut Common, round: Round) {
        // A restarted static member causes no rebalance, although its subscription or its topics may have
        // grown, or its predecessor may have owed one. Before Kafka 3.2, it does not even learn that it
        // leads.
        let assigns = round.is_leader && !round.skip_assignment;
        let is_inherited = common.settings.instance_id.is_some() && common.session.is_none() && !assigns;

        common.member_id = round.member_id;
        self.generation = round.generation;
        self.is_leader = round.is_leader;

        let mut offered = common.settings.assignors.iter().copied();
        self.assignor = offered.find(|assignor| assignor.protocol_name() == &*round.assignor);
        if self.assignor.is_none() {
            let why =
                format!("the group selected {:?}, which partition.assignment.strategy lacks", round.assignor);
            return common.back_off(Track::Main, why, URGENT);
        }

        if !round.is_leader && !is_inherited {
            self.watch = None;
            return self.sync(common, BTreeMap::new());
        }

        let of_members = round.members.iter().flat_map(|member| &member.topics);
        let topics = of_members.chain(&self.subscribed).cloned().collect_tree();
        self.watch = Some(Watch { topics, counts: BTreeMap::new(), is_inherited });

        let members = if round.skip_assignment { Vec::new() } else { round.members };
        self.phase = Phase::Assigning(members);
    }

    /// Assigns the partitions during a rebalance. At any other time, rejoins if a watched topic has changed.
    fn metadata_read(&mut self, common: &mut Common, topics: &BTreeMap<Arc<str>, TopicInfo>, denied: Topics) {
        let Some(watch) = &mut self.watch else { return };
        let Some(assignor) = self.assignor else { return };

        let counts = topics.iter().map(|(name, topic)| (Arc::clone(name), topic.partitions)).collect_tree();

        let Phase::Assigning(members) = &self.phase else {
            self.must_rejoin |= counts != watch.counts;
            return common.succeeded(Track::Main);
        };

        let mut assignments = BTreeMap::new();
        if !members.is_empty() {
            if !denied.is_empty() {
                common.out.push(Effect::Unassignable(denied));
            }
            assignments = assign_spreading(assignor, members, &counts, &common.spread_topics);
        }

        watch.counts = counts;
        self.sync(common, assignments);
    }

    /// Checks an inherited assignment, and rejoins if it leaves a partition of the watched topics to nobody
    /// (rule 17).
    fn described(&mut self, common: &mut Common, assigned: Option<Partitions>) {
        let Some(watch) = &mut self.watch else { return };
        watch.is_inherited = false;

        if let Some(assigned) = assigned {
            let has_unassigned = watch.counts.iter().any(|(topic, count)| {
                (0..*count).any(|index| !assigned.contains(&TopicPartition::new(Arc::clone(topic), index)))
            });
            self.must_rejoin |= has_unassigned;
        }

        common.succeeded(Track::Main);
        if !self.must_rejoin {
            self.read_watched(common, AT_ONCE);
        }
    }

    fn sync(&mut self, common: &mut Common, assignments: BTreeMap<Arc<str>, Partitions>) {
        self.phase = Phase::Syncing;

        let member_id = Arc::clone(&common.member_id);
        let request = Request::Sync { member_id, generation: self.generation, assignments };
        common.send_within(common.timeouts().rebalance + JOIN_MARGIN, Track::Main, request);
    }

    /// Handles a SyncGroup response, whose assignment becomes the grant.
    fn assigned(&mut self, common: &mut Common, coordinator: &Arc<str>, mut assigned: Partitions) {
        // A restarted static member receives its previous assignment, even if its subscription has changed.
        let is_outdated =
            self.synced.is_none() && assigned.iter().any(|tp| !self.subscribed.contains(&tp.topic));
        if is_outdated {
            self.must_rejoin = true;
        } else {
            // A partition that this member must give up reaches its next owner only in another rebalance.
            let owned = mem::take(&mut self.owned);
            self.must_rejoin = !owned.is_subset(&assigned);
        }
        assigned.retain(|tp| common.topics.contains(&tp.topic));

        self.phase = Phase::Stable;
        self.synced = Some(LastSync { generation: self.generation, at: common.now });
        self.last_heartbeat = common.track(Track::Main).sent;

        let is_quiet = true;
        common.renew_lease(Track::Main, coordinator, is_quiet);
        common.succeeded(Track::Heartbeat);
        common.identify(self.generation);
        common.grant(assigned);
    }

    /// Any failure of a SyncGroup is retried from the JoinGroup.
    pub fn failed(&mut self, common: &mut Common, track: Track) {
        if track == Track::Main && self.phase == Phase::Syncing {
            self.phase = Phase::Joining;
            if common.session.is_some() {
                // The kept partitions need commits during the next rebalance, and the synced generation has
                // ended.
                common.identify(self.generation);
            }
        }
    }

    /// Handles the errors that a normal rebalance produces. Returns `false` for all others.
    pub fn handle_rebalance_error(
        &mut self,
        common: &mut Common,
        track: Track,
        coordinator: &Arc<str>,
        code: ErrorCode,
    ) -> bool {
        match (track, code) {
            (Track::Heartbeat, ErrorCode::RebalanceInProgress) => {
                let is_quiet = false;
                common.renew_lease(track, coordinator, is_quiet);
                self.must_rejoin |= self.heartbeat_is_current;
            }
            // This member's own JoinGroup has ended the heartbeat's generation.
            (Track::Heartbeat, ErrorCode::IllegalGeneration) if !self.heartbeat_is_current => {
                common.succeeded(track);
            }
            (Track::Main, ErrorCode::RebalanceInProgress) if self.phase == Phase::Syncing => {
                self.failed(common, track);
            }
            _ => return false,
        }
        true
    }

    /// Handles a refused commit. Returns whether it shows that the group has moved on without this member.
    pub fn commit_refused(&mut self, generation: i32, sent: u64, code: ErrorCode) -> bool {
        // A rejoin can return the same generation, so the commit must also have been sent after the
        // SyncGroup.
        let is_current = self.phase == Phase::Stable
            && self.synced.is_some_and(|synced| synced.generation == generation && synced.at < sent);

        self.must_rejoin |= is_current && code == ErrorCode::RebalanceInProgress;
        is_current && code == ErrorCode::IllegalGeneration
    }

    /// The request that leaves the group. A static member does not leave, so that its successor can take over
    /// without a rebalance.
    pub fn leave(common: &Common) -> Option<Request> {
        if common.settings.instance_id.is_some() || common.member_id.is_empty() {
            return None;
        }

        Some(Request::Leave { member_id: Arc::clone(&common.member_id) })
    }
}
