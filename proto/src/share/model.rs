//! Checks [`Locks`] against a broker with one partition, in every order of results, requests, time and faults.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use stateright::{Checker, HasDiscoveries, Model, Property};

use super::{Change, LockId, Locks, Loss};
use crate::kafka::share_fetch::{Ack, PartitionId, Refusal};
use crate::{ErrorCode, TopicId};

const PARTITION: PartitionId = (TopicId([1; 16]), 0);
const TICK: Duration = Duration::from_secs(1);
const LOCK: Duration = Duration::from_secs(3);
const OFFSETS: usize = 2;

const HELD: &str = "an open gate has a lock, unless the broker has ended that early";
const HANDLED: &str = "only a handled record is accepted";
const ONCE: &str = "slow handlers and failed writes use up no delivery";
const KEPT: &str = "a refusal loses only a lock that the broker does not hold whole";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Record {
    locked_until: Option<Duration>,
    deliveries: u8,
    is_handled: bool,
    is_accepted: bool,
    /// The broker has ended the record's lock before its time.
    is_revoked: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
enum Wire {
    #[default]
    Idle,
    /// The acknowledgements, and the most records to acquire.
    Request(Vec<(Range<i64>, Ack)>, usize),
    Response(ErrorCode, Range<i64>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    now: Duration,
    locks: Locks,
    wire: Wire,
    records: [Record; OFFSETS],
    /// Each lock's deadline and unconfirmed offsets.
    gates: BTreeMap<LockId, (Duration, BTreeSet<i64>)>,
    jobs: BTreeSet<(LockId, i64)>,
    faults: u8,
    is_frozen: bool,
    is_disturbed: bool,
    has_dropped_a_held_lock: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Send(usize),
    Serve,
    Receive,
    Finish(LockId, i64),
    Tick,
    FailWrite,
    /// Time passes from now on, whatever the member owes.
    Freeze,
    Revoke(usize),
    Disconnect,
}

/// A wrong use of the machine, which a property must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    NoRenewal,
    CountsFromResponse,
    AcceptsUnhandled,
}

struct Scenario {
    faults: u8,
    ticks: u32,
    mutation: Option<Mutation>,
}

impl World {
    fn serve(&mut self, can_write: bool) -> Option<()> {
        let Wire::Request(acks, most) = self.wire.clone() else { return None };
        assert!(acks.windows(2).all(|pair| pair[0].0.end <= pair[1].0.start), "{acks:?}");
        let each =
            || acks.iter().flat_map(|(offsets, ack)| offsets.clone().map(|offset| (offset as usize, *ack)));
        let error = match () {
            () if each().any(|(at, _)| self.records[at].locked_until.is_none()) => {
                ErrorCode::InvalidRecordState
            }
            () if can_write => ErrorCode::None,
            () => each().any(|(_, ack)| ack != Ack::Renew).then_some(ErrorCode::CoordinatorNotAvailable)?,
        };
        for (at, ack) in each().filter(|_| error.is_ok()) {
            self.records[at].locked_until = (ack == Ack::Renew).then_some(self.now + LOCK);
            self.records[at].is_accepted = ack == Ack::Accept;
        }
        let is_free = |it: &Record| it.locked_until.is_none() && !it.is_accepted && it.deliveries < 2;
        let first = self.records.iter().position(is_free).unwrap_or_default();
        let end = first + self.records[first..].iter().take(most).take_while(|it| is_free(it)).count();
        for record in &mut self.records[first..end] {
            (record.locked_until, record.deliveries) = (Some(self.now + LOCK), record.deliveries + 1);
        }
        self.wire = Wire::Response(error, first as i64..end as i64);
        Some(())
    }

    fn apply(&mut self, changes: Vec<(LockId, Change)>, reacquired: &Range<i64>) {
        for (id, change) in changes {
            let (deadline, left) = self.gates.get_mut(&id).expect("an ended lock has no changes");
            match change {
                Change::Renewed { until, .. } => *deadline = until,
                Change::Settled { mut offsets, .. } => assert!(offsets.all(|it| left.remove(&it))),
                Change::Lost { records, why, .. } => {
                    assert_eq!(records, left.len() as u64);
                    let is_held = |it: &i64| {
                        self.records[*it as usize].locked_until.is_some() && !reacquired.contains(it)
                    };
                    self.has_dropped_a_held_lock |=
                        matches!(why, Loss::Refused(_)) && self.now < *deadline && left.iter().all(is_held);
                    left.clear();
                }
                Change::Ended => {
                    assert!(self.gates.remove(&id).unwrap().1.is_empty(), "offsets have vanished");
                }
            }
        }
    }

    fn is_open(&self, id: LockId) -> bool {
        self.gates.get(&id).is_some_and(|(until, _)| self.now < *until)
    }
}

impl Scenario {
    fn renewal(&self, world: &mut World) -> Option<Vec<(Range<i64>, Ack)>> {
        (self.mutation != Some(Mutation::NoRenewal))
            .then(|| world.locks.renew(world.now))??
            .remove(&PARTITION)
    }

    fn step(&self, world: &mut World, step: Step) -> Option<()> {
        let (mut changes, mut acquired, now) = (Vec::new(), 0..0, world.now);
        match step {
            Step::Send(most) => {
                (world.wire == Wire::Idle).then_some(())?;
                world.locks.expire(now, &mut changes);
                world.wire = match self.renewal(world) {
                    Some(renewal) => Wire::Request(renewal, 0),
                    None => {
                        let acks = world.locks.acknowledge(now, |_| true).remove(&PARTITION);
                        let has_free =
                            world.records.iter().any(|it| it.locked_until.is_none() && !it.is_accepted);
                        Wire::Request(acks.or((has_free && most > 0).then(Vec::new))?, most)
                    }
                };
            }
            Step::Serve | Step::FailWrite => world.serve(step == Step::Serve)?,
            Step::Receive => {
                let Wire::Response(error, offsets) = std::mem::take(&mut world.wire) else { return None };
                let result = |_: &_| error.ok().map_err(|error| Refusal { error, message: None });
                world.locks.answered(now, LOCK, result, &mut changes);
                acquired = offsets;
                if !acquired.is_empty() {
                    let (id, until) = world.locks.acquired(PARTITION, acquired.clone(), &mut changes);
                    let until =
                        if self.mutation == Some(Mutation::CountsFromResponse) { now + LOCK } else { until };
                    world.gates.insert(id, (until, acquired.clone().collect()));
                    world.jobs.extend(acquired.clone().map(|offset| (id, offset)));
                }
            }
            Step::Finish(id, offset) => {
                let is_handled = world.is_open(id);
                world.jobs.remove(&(id, offset));
                world.records[offset as usize].is_handled |= is_handled;
                let accepts = is_handled || self.mutation == Some(Mutation::AcceptsUnhandled);
                world.locks.finish(id, offset..offset + 1, if accepts { Ack::Accept } else { Ack::Release });
            }
            Step::Tick => {
                let is_prompt = world.wire == Wire::Idle && self.renewal(&mut world.clone()).is_none();
                (now < TICK * self.ticks && (is_prompt || world.is_frozen)).then_some(())?;
                world.now += TICK;
                world
                    .records
                    .iter_mut()
                    .for_each(|it| _ = it.locked_until.take_if(|until| *until <= world.now));
            }
            Step::Freeze => world.is_frozen = true,
            Step::Revoke(at) => {
                world.records[at].locked_until.take()?;
                world.records[at].is_revoked = true;
            }
            Step::Disconnect => {
                world.wire = Wire::Idle;
                world.records.iter_mut().for_each(|it| it.locked_until = None);
                world.locks.end("closed", &mut changes);
            }
        }
        world.apply(changes, &acquired);
        let disturbs = matches!(step, Step::Freeze | Step::Revoke(_) | Step::Disconnect);
        world.faults = world.faults.checked_sub((disturbs || step == Step::FailWrite).into())?;
        world.is_disturbed |= disturbs;
        Some(())
    }
}

impl Model for Scenario {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World { faults: self.faults, ..World::default() }]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        steps.extend([Step::Serve, Step::Receive, Step::Tick]);
        steps.extend((0..=OFFSETS).map(Step::Send));
        steps.extend(world.jobs.iter().map(|(id, offset)| Step::Finish(*id, *offset)));
        if world.faults > 0 {
            steps.extend((0..OFFSETS).map(Step::Revoke).chain([
                Step::FailWrite,
                Step::Freeze,
                Step::Disconnect,
            ]));
        }
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut world = world.clone();
        self.step(&mut world, step).map(|()| world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(HELD, |_, world| {
                let open = world.jobs.iter().filter(|(id, _)| world.is_open(*id));
                open.map(|(_, offset)| world.records[*offset as usize])
                    .all(|it| it.locked_until.is_some() || it.is_revoked)
            }),
            Property::<Self>::always(HANDLED, |_, world| {
                world.records.iter().all(|it| it.is_handled || !it.is_accepted)
            }),
            Property::<Self>::always(ONCE, |_, world| {
                world.is_disturbed || world.records.iter().all(|it| it.deliveries <= 1)
            }),
            Property::<Self>::always(KEPT, |_, world| !world.has_dropped_a_held_lock),
            Property::<Self>::sometimes("a redelivered record is accepted", |_, world| {
                world.records.iter().any(|it| it.is_accepted && it.deliveries == 2)
            }),
        ]
    }
}

fn check(faults: u8, ticks: u32) {
    let checker = Scenario { faults, ticks, mutation: None }.checker().spawn_bfs().join();
    eprintln!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn locks_hold_their_rules_through_one_fault() {
    check(1, 4);
}

#[test]
#[ignore = "long run: more sizes"]
fn locks_hold_their_rules_through_two_faults() {
    check(2, 4);
}

#[test]
fn the_model_detects_each_wrong_use() {
    for (mutation, property) in [
        (Mutation::NoRenewal, ONCE),
        (Mutation::CountsFromResponse, HELD),
        (Mutation::AcceptsUnhandled, HANDLED),
    ] {
        let checker = Scenario { faults: 1, ticks: 4, mutation: Some(mutation) }.checker();
        let checker = checker.finish_when(HasDiscoveries::AnyOf([property].into())).spawn_bfs().join();
        assert!(checker.discovery(property).is_some(), "{mutation:?}");
    }
}
