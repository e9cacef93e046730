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

use super::common::Common;
use super::{Effect, Partitions, Request, Response, Round, TopicInfo, Topics, Track};
use crate::TopicPartition;
use crate::collections::CollectTree;
use crate::config::Assignor;
use crate::group::broker_assignor::{Subscriber, assign};
use crate::kafka::consumer_protocol::NO_GENERATION;
use crate::kafka::error_code::ErrorCode;

/// How much longer than the rebalance timeout a member waits for JoinGroup and SyncGroup.
const JOIN_MARGIN: u64 = 5000;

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

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Classic {
    phase: Phase,
    /// The generation of the last JoinGroup response.
    generation: i32,
    /// The generation of the last SyncGroup response, and when that arrived.
    synced: Option<(i32, u64)>,
    pub assignor: Option<Assignor>,
    pub is_leader: bool,
    pub holding: Option<Partitions>,
    /// What the last JoinGroup reported.
    subscribed: Topics,
    owned: Partitions,
    must_rejoin: bool,
    watch: Option<Watch>,
    /// Whether the member has been stable since it sent its last heartbeat.
    heartbeat_is_current: bool,
    /// When the last heartbeat or successful SyncGroup was sent.
    last_heartbeat: u64,
}

fn is_eager(common: &Common) -> bool {
    common.settings.assignors.iter().any(|it| it.is_eager())
}

impl Classic {
    /// Forgets the session. A bridge drops its partitions with it.
    pub fn reset(&mut self, had_session: bool) {
        let holding = self.holding.take().map(|held| if had_session { Partitions::new() } else { held });
        *self = Self { holding, ..Self::default() };
    }

    pub fn is_stable(&self) -> bool {
        self.phase == Phase::Stable && !self.must_rejoin
    }

    /// Whether the pending rebalance can still show that the member missed no generation. Until then the rebalance
    /// timeout only pauses delivery: one slow member must not make all the others lose their partitions.
    pub fn awaits_next_generation(&self, common: &Common) -> bool {
        match self.phase {
            Phase::Joining => common.tracks[Track::Main as usize].in_flight,
            Phase::Assigning(_) | Phase::Syncing => {
                self.synced.is_some_and(|(synced, _)| synced.checked_add(1) == Some(self.generation))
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
            Phase::Assigning(_) => self.read_watched(common, 0),
            Phase::Syncing => {}
        }
        self.heartbeat(common);
    }

    fn read_watched(&self, common: &mut Common, due: u64) {
        if let Some(watch) = &self.watch
            && common.may_send(Track::Main, due)
        {
            let audits = watch.is_inherited && self.phase == Phase::Stable;
            common.send(
                Track::Main,
                if audits { Request::Describe } else { Request::Metadata(watch.topics.clone()) },
            );
        }
    }

    fn heartbeat(&mut self, common: &mut Common) {
        let Some((_, synced_at)) = self.synced else { return };
        let changed = (self.is_stable() && !is_eager(common)).then_some(synced_at);
        let due = common.next_heartbeat(self.last_heartbeat, common.settings.heartbeat_interval, changed);
        if common.may_send(Track::Heartbeat, due) {
            (self.heartbeat_is_current, self.last_heartbeat) = (self.phase == Phase::Stable, common.now);
            let member_id = Arc::clone(&common.member_id);
            common.send(Track::Heartbeat, Request::Heartbeat { member_id, generation: self.generation });
        }
    }

    /// Revokes what the JoinGroup will not report as owned, and then sends it (rule 13).
    fn join(&mut self, common: &mut Common) {
        if self.phase == Phase::Joining && common.track(Track::Main).in_flight {
            return;
        }
        let granted = common.granted().cloned().unwrap_or_default();
        let mut kept = if is_eager(common) { Partitions::new() } else { granted.clone() };
        kept.retain(|tp| {
            common.topics.contains(&tp.topic) && self.holding.as_ref().is_none_or(|it| it.contains(tp))
        });
        if kept != granted {
            return common.grant(kept);
        }
        if !common.is_revoked() || !common.may_send(Track::Main, 0) {
            return;
        }
        (self.phase, self.must_rejoin, self.heartbeat_is_current) = (Phase::Joining, false, false);
        // a bridge holds partitions before its first grant
        self.owned = self.holding.clone().filter(|_| common.session.is_none()).unwrap_or(kept);
        self.subscribed.clone_from(&common.topics);
        let member = Subscriber {
            id: Arc::clone(&common.member_id),
            instance_id: common.settings.instance_id.clone(),
            topics: self.subscribed.clone(),
            owned: self.owned.clone(),
            generation: self.synced.map_or(NO_GENERATION, |(generation, _)| generation),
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
            Response::Accepted => common.prove(Track::Heartbeat, coordinator, self.heartbeat_is_current),
            Response::Capabilities(_) | Response::ConsumerHeartbeat { .. } | Response::Error { .. } => {}
        }
    }

    fn joined(&mut self, common: &mut Common, round: Round) {
        // A restarted static member causes no rebalance, although its subscription or its topics may have grown, or its
        // predecessor may have owed one. Before Kafka 3.2, it does not even learn that it leads.
        let assigns = round.is_leader && !round.skip_assignment;
        let is_inherited = common.settings.instance_id.is_some() && common.session.is_none() && !assigns;
        common.member_id = round.member_id;
        (self.generation, self.is_leader) = (round.generation, round.is_leader);
        self.assignor =
            common.settings.assignors.iter().copied().find(|it| it.protocol_name() == &*round.assignor);
        if self.assignor.is_none() {
            let why =
                format!("the group selected {:?}, which partition.assignment.strategy lacks", round.assignor);
            return common.back_off(Track::Main, why, true);
        }
        self.watch = (round.is_leader || is_inherited).then(|| {
            let topics = round.members.iter().flat_map(|it| &it.topics).chain(&self.subscribed);
            Watch { topics: topics.cloned().collect_tree(), counts: BTreeMap::new(), is_inherited }
        });
        match self.watch {
            Some(_) if round.skip_assignment => self.phase = Phase::Assigning(Vec::new()),
            Some(_) => self.phase = Phase::Assigning(round.members),
            None => self.sync(common, BTreeMap::new()),
        }
    }

    fn metadata_read(&mut self, common: &mut Common, topics: &BTreeMap<Arc<str>, TopicInfo>, denied: Topics) {
        let (Some(watch), Some(assignor)) = (&mut self.watch, self.assignor) else { return };
        let counts = topics.iter().map(|(name, topic)| (Arc::clone(name), topic.partitions)).collect_tree();
        let Phase::Assigning(members) = &self.phase else {
            self.must_rejoin |= counts != watch.counts;
            return common.succeeded(Track::Main);
        };
        let mut assignments = BTreeMap::new();
        if !members.is_empty() {
            common.out.extend((!denied.is_empty()).then_some(Effect::Unassignable(denied)));
            assignments = assign(assignor, members, &counts);
        }
        watch.counts = counts;
        self.sync(common, assignments);
    }

    fn described(&mut self, common: &mut Common, assigned: Option<Partitions>) {
        let Some(watch) = &mut self.watch else { return };
        watch.is_inherited = false;
        let all = watch.counts.iter().flat_map(|(topic, count)| (0..*count).map(move |index| (topic, index)));
        let mut all = all.map(|(topic, index)| TopicPartition::new(Arc::clone(topic), index));
        self.must_rejoin |= assigned.is_some_and(|assigned| all.any(|tp| !assigned.contains(&tp)));
        common.succeeded(Track::Main);
        if !self.must_rejoin {
            self.read_watched(common, 0);
        }
    }

    fn sync(&mut self, common: &mut Common, assignments: BTreeMap<Arc<str>, Partitions>) {
        self.phase = Phase::Syncing;
        let member_id = Arc::clone(&common.member_id);
        let request = Request::Sync { member_id, generation: self.generation, assignments };
        common.send_within(common.timeouts().rebalance + JOIN_MARGIN, Track::Main, request);
    }

    fn assigned(&mut self, common: &mut Common, coordinator: &Arc<str>, mut assigned: Partitions) {
        // a restarted static member receives its previous assignment, even if its subscription has changed
        let is_outdated =
            self.synced.is_none() && assigned.iter().any(|tp| !self.subscribed.contains(&tp.topic));
        self.must_rejoin = is_outdated || !mem::take(&mut self.owned).is_subset(&assigned);
        assigned.retain(|tp| common.topics.contains(&tp.topic));
        (self.phase, self.synced) = (Phase::Stable, Some((self.generation, common.now)));
        self.last_heartbeat = common.track(Track::Main).sent;
        common.prove(Track::Main, coordinator, true);
        common.succeeded(Track::Heartbeat);
        common.identify(self.generation);
        common.grant(assigned);
    }

    /// Any failure of a SyncGroup is retried from the JoinGroup.
    pub fn failed(&mut self, common: &mut Common, track: Track) {
        if track == Track::Main && self.phase == Phase::Syncing {
            self.phase = Phase::Joining;
            if common.session.is_some() {
                // the kept partitions need commits during the next round, and the synced generation has ended
                common.identify(self.generation);
            }
        }
    }

    /// Handles the errors that a normal rebalance produces. Returns `false` for all others.
    pub fn absorbs(
        &mut self,
        common: &mut Common,
        track: Track,
        coordinator: &Arc<str>,
        code: ErrorCode,
    ) -> bool {
        match (track, code) {
            (Track::Heartbeat, ErrorCode::RebalanceInProgress) => {
                common.prove(track, coordinator, false);
                self.must_rejoin |= self.heartbeat_is_current;
            }
            // this member's own JoinGroup has ended the heartbeat's generation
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
        // a rejoin can return the same generation, so the time counts too
        let is_current = self.phase == Phase::Stable
            && self.synced.is_some_and(|(synced, at)| synced == generation && at < sent);
        self.must_rejoin |= is_current && code == ErrorCode::RebalanceInProgress;
        is_current && code == ErrorCode::IllegalGeneration
    }

    /// A static member does not leave, so that its successor can take over without a rebalance.
    pub fn leave(common: &Common) -> Option<Request> {
        (common.settings.instance_id.is_none() && !common.member_id.is_empty())
            .then(|| Request::Leave { member_id: Arc::clone(&common.member_id) })
    }
}
