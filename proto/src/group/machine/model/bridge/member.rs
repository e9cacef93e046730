//! Drives one member against ZooKeeper and both offset stores.

use std::collections::{BTreeMap, VecDeque};

use super::brokers::Seat;
use super::{Mutation, Partitions, Scenario, State, TOPIC};
use crate::TopicPartition;
use crate::group::bridge::{Action, Bridge, Event, KafkaOffset, Marker, Mode, start};
use crate::group::machine::Holding;
use crate::group::{
    self, ClaimAnswer, Effect, Generation, GroupSnapshot, Input, Machine, Owner, Phase, Reason,
    SessionNumber, Settings, Strategy,
};

/// Generations are reset after each step, so that states which differ only in them are merged.
const GENERATION: Generation = Generation(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    Bridge,
    /// Uses ZooKeeper only, and cannot plan under the marker.
    Old,
    Outsider,
    Dead,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The watch on `ids` fires.
    Notice,
    Read,
    /// The result of the read arrives.
    Plan,
    /// The backoff after a blocked read ends. While the cause lasts, a retry changes nothing and is left out.
    Retry,
    NoticeExpiry,
    NoticeRelease(TopicPartition),
    Record(TopicPartition),
    CommitToZookeeper(TopicPartition),
    CommitToKafka(TopicPartition),
    Drained(TopicPartition),
    Committed,
    Acknowledge,
    Join,
    Sync,
    NoticeEviction,
    /// The broker session of a dead member times out.
    TimeOut,
    /// The operator stops an old member that the command names.
    Stop,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Claim {
    pub next: i64,
    pub is_stopping: bool,
    pub overwrites_zookeeper: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    pub kind: Kind,
    pub machine: Machine,
    pub bridge: Bridge,
    pub seat: Seat,
    pub claims: BTreeMap<TopicPartition, Claim>,
    pub is_registered: bool,
    pub is_notified: bool,
    /// The registered members and the mode, in transit.
    read: Option<(Vec<usize>, Mode)>,
    required_lease: Option<u64>,
    committing: Option<u64>,
    acknowledging: Option<Marker>,
    pub acknowledged: Option<Marker>,
}

impl Member {
    pub fn is_leased(&self) -> bool {
        let is_live = |session| session == self.seat.session && self.seat.is_leased();
        match self.kind {
            Kind::Outsider => self.seat.is_leased(),
            _ => self.is_registered && self.required_lease.is_none_or(is_live),
        }
    }

    fn reset_generations(&mut self) {
        self.machine.generation = GENERATION;
        self.machine.overtaken = 0;
        self.machine.revoked_early.clear();
        for holding in self.machine.held.values_mut() {
            if let Holding::Running { since: it, .. } | Holding::Stopping { asked: it, .. } = holding {
                *it = GENERATION;
            }
        }
    }
}

fn settings(name: usize) -> Settings {
    Settings {
        consumer_id: name.to_string(),
        strategy: Strategy::Range,
        backoff: 1,
        max_retries: 1,
        drain: 1,
    }
}

fn owner(name: usize) -> Owner {
    Owner { session: SessionNumber(name as i64), thread: format!("{name}-0") }
}

impl State {
    pub fn add(&mut self, scenario: &Scenario, kind: Kind) {
        let name = self.members.len();
        let member = Member {
            kind,
            machine: Machine::new(settings(name)),
            bridge: Bridge::default(),
            seat: Seat::default(),
            claims: BTreeMap::new(),
            is_registered: false,
            is_notified: false,
            read: None,
            required_lease: None,
            committing: None,
            acknowledging: None,
            acknowledged: None,
        };
        self.members.push(member.into());
        match kind {
            Kind::Outsider => self.members[name].seat.is_wanted = true,
            _ => self.feed(scenario, name, Event::Machine(Input::SessionStarted)),
        }
    }

    pub fn steps(&self, scenario: &Scenario, name: usize) -> Vec<Step> {
        let it = &*self.members[name];
        if it.kind == Kind::Dead {
            return Vec::from_iter(it.seat.is_known.then_some(Step::TimeOut));
        }
        let mut steps = Vec::from_iter(it.seat.step(self.is_rebalancing));
        let mut offer = |is_enabled: bool, step| steps.extend(is_enabled.then_some(step));
        offer(it.is_notified, Step::Notice);
        offer(it.is_registered && it.machine.phase() == Phase::Reading && it.read.is_none(), Step::Read);
        offer(it.read.is_some(), Step::Plan);
        let is_blocked = self.marker.is_none() && self.outsider().is_some();
        let is_backing_off = it.kind == Kind::Bridge && it.machine.phase() == Phase::BackingOff;
        offer(it.is_registered && is_backing_off && !is_blocked, Step::Retry);
        offer(!it.is_registered && it.kind != Kind::Outsider, Step::NoticeExpiry);
        offer(it.committing.is_some(), Step::Committed);
        offer(it.is_registered && it.acknowledging != it.acknowledged, Step::Acknowledge);
        offer(it.kind == Kind::Old, Step::Stop);
        for (tp, stored) in self.partitions.iter() {
            let is_free = it.is_registered && stored.owner.is_none();
            offer(is_free && it.machine.waits_for(tp), Step::NoticeRelease(tp.clone()));
            let Some(claim) = it.claims.get(tp) else { continue };
            offer(it.is_leased() && claim.next < scenario.records, Step::Record(tp.clone()));
            offer(claim.is_stopping, Step::Drained(tp.clone()));
            if it.is_registered && (claim.overwrites_zookeeper || stored.in_zookeeper < Some(claim.next)) {
                offer(true, Step::CommitToZookeeper(tp.clone()));
            } else if it.kind != Kind::Old && it.is_leased() && self.accepts_commit(name) {
                offer(stored.in_kafka != self.to_commit(name, tp), Step::CommitToKafka(tp.clone()));
            }
        }
        steps
    }

    fn to_commit(&self, name: usize, tp: &TopicPartition) -> KafkaOffset {
        let it = &self.members[name];
        KafkaOffset { offset: it.claims[tp].next, is_tagged: it.kind == Kind::Bridge }
    }

    pub fn take(&mut self, scenario: &Scenario, name: usize, step: Step) {
        let feed = |state: &mut Self, input| state.feed(scenario, name, Event::Machine(input));
        let it = &mut *self.members[name];
        match step {
            Step::Notice => {
                it.is_notified = false;
                feed(self, Input::Trigger(Reason::ConsumersChanged));
            }
            Step::Read => self.read(scenario, name),
            Step::Plan => self.plan(scenario, name),
            Step::Retry => feed(self, Input::TimerRang { generation: GENERATION }),
            Step::NoticeExpiry => {
                feed(self, Input::SessionExpired);
                self.members[name].acknowledging = None;
                feed(self, Input::SessionStarted);
            }
            Step::NoticeRelease(partition) => {
                feed(self, Input::OwnerRead { session: owner(name).session, partition, outcome: Ok(None) });
            }
            Step::Record(tp) => {
                let claim = it.claims.get_mut(&tp).unwrap();
                claim.next += 1;
                let due = claim.next.max(self.partitions[&tp].due);
                self.partition(&tp).due = due;
            }
            Step::CommitToZookeeper(tp) => {
                let claim = it.claims.get_mut(&tp).unwrap();
                claim.overwrites_zookeeper = false;
                self.partition(&tp).in_zookeeper = Some(claim.next);
            }
            Step::CommitToKafka(tp) => self.partition(&tp).in_kafka = self.to_commit(name, &tp),
            Step::Drained(tp) => {
                it.claims.remove(&tp);
                feed(self, Input::Stopped { generation: GENERATION, partitions: [tp].into() });
            }
            Step::Committed => {
                let session = it.committing.take().unwrap();
                self.feed(scenario, name, Event::Committed(session));
            }
            Step::Acknowledge => it.acknowledged = it.acknowledging,
            Step::Join => self.join(scenario, name),
            Step::Sync => {
                let assigned = it.seat.assigned.take().unwrap();
                self.grant(scenario, name, assigned);
            }
            Step::NoticeEviction => {
                self.leave(name);
                self.members[name].seat.is_wanted = true;
                self.feed(scenario, name, Event::Lost(String::new()));
            }
            Step::TimeOut => self.leave(name),
            Step::Stop => self.kill(name),
        }
    }

    fn read(&mut self, scenario: &Scenario, name: usize) {
        let checks =
            !self.members[name].bridge.follows_zookeeper() && !scenario.breaks(Mutation::NoOutsiderCheck);
        let mode = match self.marker {
            Some(marker) => Mode::Marked(marker),
            None if checks && self.outsider().is_some() => Mode::Blocked(String::new()),
            None => Mode::Unmarked,
        };
        let ids = (0..self.members.len()).filter(|it| self.members[*it].is_registered).collect();
        self.members[name].read = Some((ids, mode));
    }

    fn plan(&mut self, scenario: &Scenario, name: usize) {
        let (ids, mode) = self.members[name].read.take().unwrap();
        let member = |id: usize| group::Member { id: id.to_string(), topics: [(TOPIC.into(), 1)].into() };
        let partitions = [(TOPIC.into(), (0..scenario.partitions).collect())].into();
        let snapshot =
            GroupSnapshot { members: ids.into_iter().map(member).collect(), partitions, brokers: 1 };
        let event = match (self.members[name].kind, mode) {
            (Kind::Old, Mode::Marked(_)) => {
                Event::Machine(Input::GroupRead { generation: GENERATION, outcome: Err(String::new()) })
            }
            (_, mode) => Event::GroupRead(GENERATION, snapshot, mode),
        };
        self.feed(scenario, name, event);
    }

    pub fn feed(&mut self, scenario: &Scenario, name: usize, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let it = &mut *self.members[name];
            for action in it.bridge.step(&mut it.machine, 0, event) {
                events.extend(self.perform(scenario, name, action));
            }
        }
        self.members[name].reset_generations();
    }

    fn perform(&mut self, scenario: &Scenario, name: usize, action: Action) -> Option<Event> {
        let it = &mut *self.members[name];
        match action {
            Action::Machine(effect) => return self.run(scenario, name, effect).map(Event::Machine),
            Action::Holding(partitions) => it.seat.holding = partitions,
            Action::Join => {
                it.seat.is_wanted = true;
                let partitions = it.seat.grant.clone()?;
                return Some(Event::Granted(it.seat.session, group::Grant { number: 0, partitions }));
            }
            Action::Revoked { session, .. } => it.seat.is_revoking &= session != it.seat.session,
            Action::Commit(session) => it.committing = Some(session),
            Action::RequireLease(_) if scenario.breaks(Mutation::NoBrokerLease) => {}
            Action::RequireLease(session) => it.required_lease = session,
            Action::Acknowledge(marker) => it.acknowledging = marker,
            Action::Leave => self.leave(name),
        }
        None
    }

    fn run(&mut self, scenario: &Scenario, name: usize, effect: Effect) -> Option<Input> {
        let it = &mut *self.members[name];
        match effect {
            Effect::Register { generation } => {
                if !it.is_registered {
                    self.ids_changed();
                    self.members[name].is_registered = true;
                }
                return Some(Input::Registered { generation, outcome: Ok(owner(name).session) });
            }
            Effect::ReadGroup { .. } => it.read = None,
            Effect::Stop { partitions, .. } => {
                it.claims.iter_mut().for_each(|(tp, claim)| claim.is_stopping |= partitions.contains(tp));
            }
            Effect::Drop { partitions, .. } => it.claims.retain(|tp, _| !partitions.contains(tp)),
            Effect::Release { session, partition } if it.is_registered => {
                self.partition(&partition).owner = None;
                return Some(Input::Released { session, partition, outcome: Ok(()) });
            }
            Effect::Claim { session, partition, .. } if it.is_registered => {
                let holder = *self.partition(&partition).owner.get_or_insert(name);
                let answer =
                    if holder == name { ClaimAnswer::Created } else { ClaimAnswer::Held(owner(holder)) };
                return Some(Input::Claimed { session, partition, answer });
            }
            Effect::Start { partition, .. } => {
                let stored = &self.partitions[&partition];
                let is_tagged = stored.in_kafka.is_tagged || scenario.breaks(Mutation::NoTag);
                let in_kafka = KafkaOffset { is_tagged, ..stored.in_kafka };
                let at = start(stored.in_zookeeper, Some(in_kafka), it.bridge.is_granted());
                let (next, overwrites_zookeeper) = (at.offset.unwrap(), at.overwrites_zookeeper);
                it.claims.insert(partition, Claim { next, overwrites_zookeeper, is_stopping: false });
            }
            _ => {}
        }
        None
    }

    pub fn assign_outsider(&mut self, name: usize, partitions: Partitions) {
        let it = &mut *self.members[name];
        it.claims.retain(|tp, _| partitions.contains(tp));
        for tp in &partitions {
            let next = self.partitions[tp].in_kafka.offset;
            it.claims.entry(tp.clone()).or_insert(Claim { next, ..Claim::default() });
        }
        it.seat.holding = partitions;
    }

    pub fn seek(&mut self, name: usize) {
        for (tp, claim) in &mut self.members[name].claims {
            let stored = self.partitions.get_mut(tp).unwrap();
            (claim.next, stored.due, stored.in_kafka) = (0, 0, KafkaOffset { offset: 0, is_tagged: false });
        }
    }

    /// Ends the ZooKeeper session without the member's knowledge. Its lease has ended by then.
    pub fn expire(&mut self, name: usize) {
        let it = &mut *self.members[name];
        if it.is_registered {
            (it.is_registered, it.is_notified, it.acknowledged) = (false, false, None);
            self.partitions.values_mut().filter(|it| it.owner == Some(name)).for_each(|it| it.owner = None);
            self.ids_changed();
        }
    }

    pub fn kill(&mut self, name: usize) {
        self.expire(name);
        let it = &mut *self.members[name];
        (it.kind, it.machine, it.bridge) = (Kind::Dead, Machine::new(settings(name)), Bridge::default());
        (it.claims, it.read, it.committing) = (BTreeMap::new(), None, None);
    }

    /// Both sessions, the required lease and the acknowledgement outlive the rebalance coordinator.
    pub fn restart(&mut self, scenario: &Scenario, name: usize) {
        let ours = self.partitions.iter().filter(|(_, it)| it.owner == Some(name));
        let nodes = ours.map(|(tp, _)| (tp.clone(), owner(name)));
        let it = &mut *self.members[name];
        it.machine = Machine::adopt(settings(name), owner(name).session, GENERATION, nodes);
        (it.bridge, it.claims) = (Bridge::default(), BTreeMap::new());
        (it.committing, it.acknowledging) = (None, it.acknowledged);
        self.feed(scenario, name, Event::Machine(Input::SessionStarted));
    }
}
