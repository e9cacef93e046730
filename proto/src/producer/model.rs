//! Model-checks [`Transaction`]: two members copy one partition, while requests are delayed, responses are lost,
//! transactions time out and the partition moves without its owner's knowledge. A crash is a member that never acts again.

use std::collections::BTreeSet;

use stateright::{Checker, HasDiscoveries, Model, Property};

use super::transaction::{Contents, Setback, Step, Transaction};

const RECORDS: u8 = 2;
const EXACTLY_ONCE: &str = "the committed output is that of the committed offsets, once and in order";

/// A broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    PlainProof,
    NoGeneration,
    UnstableRead,
    EpochKept,
    OutcomeAssumed,
    OutputNotAwaited,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Request {
    from: usize,
    step: Step,
    epoch: u8,
    generation: u8,
    offset: u8,
}

/// What the brokers hold for a transactional id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Pending {
    has_partition: bool,
    has_group: bool,
    output: Vec<u8>,
    offset: Option<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Member {
    machine: Transaction,
    epoch: u8,
    generation: u8,
    /// The committed position, the end of the stored output, and the end of the transaction's output.
    claim: Option<(u8, u8, u8)>,
    has_partition: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    members: [Member; 2],
    epochs: [u8; 2],
    pending: [Pending; 2],
    /// The partition belongs to member `generation % 2`.
    generation: u8,
    offset: u8,
    output: Vec<u8>,
    delayed: BTreeSet<Request>,
    faults: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Rejoin,
    Handle,
    Store,
    Seal,
    Prove,
    Send,
    Arrive(Request),
    // the faults
    LoseResponse,
    Delay,
    Abort,
    Expire,
    Move,
}

struct Scenario {
    faults: u8,
    checks_progress: bool,
    mutation: Option<Mutation>,
}

impl Member {
    fn abort(&mut self) {
        self.machine.abort();
        self.has_partition = false;
        if !self.machine.is_in_doubt() {
            self.claim = self.claim.map(|(committed, ..)| (committed, committed, committed));
        }
    }
}

impl Scenario {
    fn breaks(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    fn can_finish(&self, world: &World) -> bool {
        use Action::*;
        let turns = [Rejoin, Handle, Store, Seal, Send].into_iter().flat_map(|it| [(0, it), (1, it)]);
        let mut world = world.clone();
        turns.cycle().take(200).any(|turn| {
            world = self.next_state(&world, turn).unwrap_or_else(|| std::mem::take(&mut world));
            world.offset == RECORDS
        })
    }

    fn read(&self, world: &World) -> Option<(u8, u8, u8)> {
        let is_stable = world.pending.iter().all(|it| it.offset.is_none());
        (is_stable || self.breaks(Mutation::UnstableRead)).then_some((
            world.offset,
            world.offset,
            world.offset,
        ))
    }

    fn execute(&self, world: &mut World, request: Request) -> Result<(), Setback> {
        let (epoch, pending) = (&mut world.epochs[request.from], &mut world.pending[request.from]);
        let is_owner = request.generation == world.generation || self.breaks(Mutation::NoGeneration);
        match request.step {
            Step::Fence => (*epoch, *pending) = (*epoch + 1, Pending::default()),
            Step::Resolve => return self.read(world).map(drop).ok_or(Setback::Retriable),
            _ if request.epoch != *epoch => return Err(Setback::Abortable),
            Step::AddPartitions => pending.has_partition = true,
            Step::AddGroup => pending.has_group = true,
            // brokers before 3.7 do not check that the group was added
            Step::SendOffsets if is_owner => pending.offset = Some(request.offset),
            Step::SendOffsets => return Err(Setback::Abortable),
            Step::End => {
                world.offset = pending.offset.take_if(|_| pending.has_group).unwrap_or(world.offset);
                world.output.append(&mut pending.output);
                (pending.has_partition, pending.has_group) = (false, false);
            }
        }
        Ok(())
    }

    fn send(&self, world: &mut World, from: usize, fate: Action) -> Option<()> {
        let Member { machine, epoch, generation, claim, has_partition } = &mut world.members[from];
        let (committed, stored, offset) = claim.unwrap_or_default();
        let step = machine.step(Contents {
            has_begun: committed < offset,
            lacks_partitions: stored < offset && !*has_partition,
            is_stored: stored == offset || self.breaks(Mutation::OutputNotAwaited),
        })?;
        let request = Request { from, step, epoch: *epoch, generation: *generation, offset };
        let silent = Err(if self.breaks(Mutation::EpochKept) { Setback::Retriable } else { Setback::Silent });
        let result = match fate {
            Action::Delay => world.delayed.insert(request).then_some(silent)?,
            Action::LoseResponse => self.execute(world, request).and(silent),
            _ => self.execute(world, request),
        };
        let (read, member) = (world.offset, &mut world.members[from]);
        let ends_at = |position| member.claim.map(|_| (position, position, position));
        match result.map(|()| step) {
            Ok(Step::Fence) => member.epoch = world.epochs[from],
            Ok(Step::AddPartitions) => member.has_partition = true,
            Ok(Step::End) => (member.claim, member.has_partition) = (ends_at(offset), false),
            Ok(Step::Resolve) => {
                let has_committed = read == offset && !self.breaks(Mutation::OutcomeAssumed);
                member.claim = ends_at(if has_committed { offset } else { committed });
            }
            _ => {}
        }
        if !member.machine.answered(step, result) {
            member.abort();
        }
        Some(())
    }
}

impl Model for Scenario {
    type State = World;
    type Action = (usize, Action);

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Self::Action>) {
        use Action::*;
        let faults =
            [LoseResponse, Delay, Abort, Expire, Move].into_iter().filter(|_| world.faults < self.faults);
        for action in [Rejoin, Handle, Store, Seal, Prove, Send].into_iter().chain(faults) {
            actions.extend([(0, action), (1, action)]);
        }
        actions.extend(world.delayed.iter().map(|it| (it.from, Arrive(*it))));
    }

    fn next_state(&self, last: &World, (name, action): Self::Action) -> Option<World> {
        use Action::*;
        let mut world = last.clone();
        world.faults += u8::from(matches!(action, LoseResponse | Delay | Abort | Expire | Move));
        let (is_owner, member) = (usize::from(world.generation % 2) == name, &mut world.members[name]);
        let is_current = member.generation == world.generation;
        match (action, &mut member.claim) {
            (Rejoin, Some(_)) if !is_current => {
                member.abort();
                member.claim = None;
            }
            (Rejoin, None) if is_owner => {
                (member.claim, member.generation) = (Some(self.read(last)?), world.generation);
            }
            (Handle, Some((.., end))) if *end < RECORDS && member.machine.is_open() => *end += 1,
            (Store, Some((_, stored, end))) if *stored < *end && member.has_partition => {
                if member.epoch == world.epochs[name] {
                    world.pending[name].output.push(*stored);
                    *stored += 1;
                } else {
                    member.abort();
                }
            }
            (Seal, Some((committed, _, end))) if *committed < *end => member.machine.seal(),
            // the later record in the offsets topic wins, even if the earlier one commits afterwards
            (Prove, Some((committed, ..))) if is_current && self.breaks(Mutation::PlainProof) => {
                (world.offset, world.pending[name].offset) = (*committed, None);
            }
            (Send | LoseResponse | Delay, _) => self.send(&mut world, name, action)?,
            (Arrive(request), _) => {
                world.delayed.remove(&request);
                let _ = self.execute(&mut world, request);
            }
            (Abort, _) => member.abort(),
            (Expire, _) => {
                (world.epochs[name], world.pending[name]) = (world.epochs[name] + 1, Pending::default());
            }
            (Move, _) if is_owner => world.generation += 1,
            _ => return None,
        }
        Some(world)
    }

    /// A former owner could abort for ever.
    fn within_boundary(&self, world: &World) -> bool {
        world.epochs.iter().sum::<u8>() <= self.faults + 3
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let is_exact = |_: &Self, world: &World| world.output.iter().copied().eq(0..world.offset);
        let finishes = Property::always("the owner can finish without a further fault", Self::can_finish);
        [Property::always(EXACTLY_ONCE, is_exact)]
            .into_iter()
            .chain(self.checks_progress.then_some(finishes))
            .collect()
    }
}

fn check(faults: u8, checks_progress: bool) {
    Scenario { faults, checks_progress, mutation: None }.checker().spawn_bfs().join().assert_properties();
}

#[test]
fn output_is_committed_exactly_once_despite_faults() {
    check(1, true);
}

#[test]
#[ignore = "long run: more sizes"]
fn output_is_committed_exactly_once_despite_more_faults() {
    check(2, true);
    check(3, false);
}

#[test]
fn each_broken_rule_repeats_or_loses_output() {
    use Mutation::*;
    for mutation in [PlainProof, NoGeneration, UnstableRead, EpochKept, OutcomeAssumed, OutputNotAwaited] {
        let checker = Scenario { faults: 2, checks_progress: false, mutation: Some(mutation) }.checker();
        let checker = checker.finish_when(HasDiscoveries::AnyOf([EXACTLY_ONCE].into())).spawn_bfs().join();
        assert!(checker.discovery(EXACTLY_ONCE).is_some(), "{mutation:?}");
    }
}
