//! Model-checks broker groups: real membership machines and rebalance machines, and a model of the
//! group coordinator for each protocol.
//!
//! Leases need a clock, so time advances in ticks, whenever nothing else can happen. A search follows one fair schedule
//! and departs from it as often as its budget allows, at any step, by a fault or by another order of events. Random
//! walks use any order and more faults.
//!
//! The model omits one thing that can break the properties: a request that a broker executes after its timeout.

mod classic;
mod consumer;
mod coordinator;
mod faults;
mod member;
mod scenarios;

use std::collections::BTreeMap;

use stateright::{Model, Property};

use super::shared::Shared;
use crate::TopicPartition;
use crate::config::{Assignor, GroupProtocol};
use crate::group::membership::{Input, Proof, Track};
use coordinator::Coordinator;
use faults::Fault;
use member::{Member, Stage};

/// The interval between heartbeats, commits and records, in milliseconds.
const TICK: u64 = 100;
const SESSION: u64 = 6 * TICK;
const REBALANCE: u64 = 12 * TICK;
/// How long the group may take to settle after the last fault has ended.
const SETTLING: u64 = 4 * REBALANCE;
const TOPIC: &str = "t";

const ONE_READER: &str = "no partition has two readers";
const NO_GAP: &str = "no record is skipped";
const FORWARDS: &str = "no commit goes backwards";
const NO_REPEAT: &str = "a clean hand-over repeats nothing";
const SETTLES: &str = "the group settles";

/// A deliberately broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    Without(Proof),
    /// A commit renews the lease even if another broker answers the heartbeats.
    AnyWrite,
    RevocationNotAwaited,
    RevocationNotReported,
    NoFinalCommit,
    /// The final commit covers a record that was only fetched.
    FetchedCommitted,
    /// A lost session's partitions are kept in the next one.
    LossIgnored,
}

/// A group in which the last member joins the others.
#[derive(Clone, Copy, Debug)]
struct Scenario {
    protocol: GroupProtocol,
    assignor: Assignor,
    is_static: bool,
    auto_commit: bool,
    members: usize,
    partitions: i32,
    /// The number of departures from the fair schedule.
    budget: u8,
    /// How long after the join departures may begin.
    window: u64,
    mutation: Option<Mutation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Move {
    /// A request reaches its broker, or its outcome reaches the member.
    Call(usize, Track),
    Commit(usize),
    /// A member reads the offsets of its new partitions.
    Position(usize),
    /// A member finishes a step of a revocation.
    Drain(usize),
    Wake(usize),
    /// The coordinator's timers fire.
    Evict,
    Tick,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Next(Move),
    Reordered(Move),
    Fault(Fault),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    now: u64,
    members: Vec<Shared<Member>>,
    coordinator: Shared<Coordinator>,
    /// The number of each partition's records that some member has delivered.
    delivered: BTreeMap<i32, u32>,
    budget: u8,
    window_ends: u64,
    /// When the last fault ends.
    calm_at: u64,
    /// Whether a fault has occurred that allows records to be repeated.
    is_unclean: bool,
    broken: Option<&'static str>,
}

fn tp(partition: i32) -> TopicPartition {
    TopicPartition::new(TOPIC, partition)
}

impl Scenario {
    fn breaks(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    fn first(&self) -> World {
        let mut world = World { now: TICK, ..World::default() };
        world.coordinator.partitions = self.partitions;
        for name in 0..self.members {
            while name > 0 && !world.is_settled() && !world.is_overdue() {
                world.make(self, world.moves()[0]);
            }
            world.make(self, Move::Tick);
            world.members.push(Member::new(self, name, world.now).into());
            world.subscribe(self, name);
            world.calm_at = world.now;
        }
        World { budget: self.budget, window_ends: world.now + self.window, ..world }
    }
}

impl World {
    /// Everything that can happen next, in the order of the fair schedule.
    fn moves(&self) -> Vec<Move> {
        let mut moves = Vec::new();
        // newer members go first, so that they can take over before an evicted one learns of its eviction
        for (name, member) in self.members.iter().enumerate().rev() {
            member.moves(name, self, &mut moves);
        }
        if self.coordinator.is_due(self.now) {
            moves.push(Move::Evict);
        }
        if moves.is_empty() {
            moves.push(Move::Tick);
        }
        moves
    }

    fn make(&mut self, scenario: &Scenario, step: Move) {
        match step {
            Move::Call(name, track) => self.advance_call(scenario, name, track),
            Move::Commit(name) => self.advance_commit(scenario, name),
            Move::Position(name) => self.position(name),
            Move::Drain(name) => self.drain(scenario, name),
            Move::Wake(name) => self.input(scenario, name, Input::Tick),
            Move::Evict => self.evict(),
            Move::Tick => {
                self.now += TICK;
                (0..self.members.len()).for_each(|name| self.deliver(name));
            }
        }
    }

    /// Each reader delivers one record.
    fn deliver(&mut self, name: usize) {
        let member = &mut *self.members[name];
        if self.now < member.paused_until || self.now >= member.lease {
            return;
        }
        for (partition, reader) in member.readers.iter_mut().filter(|(_, it)| it.stage == Stage::Delivering) {
            let delivered = self.delivered.entry(*partition).or_default();
            if reader.next > *delivered {
                self.broken = Some(NO_GAP);
            } else if reader.next < *delivered && !self.is_unclean {
                self.broken = Some(NO_REPEAT);
            }
            reader.next += 1;
            *delivered = reader.next.max(*delivered);
        }
    }

    /// The stages of the members that may deliver from the partition. A paused member can resume at any time.
    fn readers(&self, partition: i32) -> impl Iterator<Item = Stage> {
        let live = self.members.iter().filter(|it| self.now < it.lease);
        live.filter_map(move |it| Some(it.readers.get(&partition)?.stage))
    }

    fn is_settled(&self) -> bool {
        let mut running = self.members.iter().filter(|it| it.membership.is_active());
        let shares = running.clone().map(|it| it.readers.len());
        self.now >= self.calm_at
            && self.coordinator.is_stable(running.clone().count())
            && running.all(|it| it.membership.is_stable() && it.membership.failing().is_none())
            && (0..self.coordinator.partitions).all(|it| self.readers(it).eq([Stage::Delivering]))
            && shares.clone().max() <= shares.min().map(|least| least + 1)
    }

    fn may_depart(&self) -> bool {
        self.budget > 0 && self.now <= self.window_ends
    }

    /// Whether the group is settled and every reader has delivered, which would reveal a gap or a repeat.
    fn is_finished(&self) -> bool {
        let mut readers = self.members.iter().flat_map(|it| it.readers.values());
        !self.may_depart() && self.is_settled() && readers.all(|it| it.next > it.first)
    }

    /// The name of a property that this state violates.
    fn violation(&self) -> Option<&'static str> {
        let is_shared = (0..self.coordinator.partitions).any(|it| self.readers(it).count() > 1);
        self.broken.or(is_shared.then_some(ONE_READER)).or(self.is_overdue().then_some(SETTLES))
    }

    fn is_overdue(&self) -> bool {
        self.now > self.calm_at.max(self.window_ends) + SETTLING
    }
}

impl Model for Scenario {
    type State = Shared<World>;
    type Action = Action;

    fn init_states(&self) -> Vec<Self::State> {
        vec![self.first().into()]
    }

    fn actions(&self, world: &Self::State, actions: &mut Vec<Action>) {
        if world.is_finished() || world.violation().is_some() {
            return;
        }
        let moves = world.moves();
        actions.push(Action::Next(moves[0]));
        if world.may_depart() {
            actions.extend(moves[1..].iter().copied().map(Action::Reordered));
            actions.extend(world.faults(self, moves[0]).into_iter().map(Action::Fault));
        }
    }

    fn next_state(&self, last: &Self::State, action: Action) -> Option<Self::State> {
        let mut world = last.clone();
        world.budget -= u8::from(!matches!(action, Action::Next(_)));
        match action {
            Action::Next(step) | Action::Reordered(step) => world.make(self, step),
            Action::Fault(fault) => world.strike(self, fault),
        }
        // the rest of the run has no choices, so only its last or its first wrong state is stored
        while !world.may_depart() && !world.is_finished() && world.violation().is_none() {
            let step = world.moves()[0];
            world.make(self, step);
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(ONE_READER, |_, world| world.violation() != Some(ONE_READER)),
            Property::<Self>::always(NO_GAP, |_, world| world.violation() != Some(NO_GAP)),
            Property::<Self>::always(FORWARDS, |_, world| world.violation() != Some(FORWARDS)),
            Property::<Self>::always(NO_REPEAT, |_, world| world.violation() != Some(NO_REPEAT)),
            Property::<Self>::always(SETTLES, |_, world| world.violation() != Some(SETTLES)),
        ]
    }
}
