//! Model-checks the move of a group between ZooKeeper and the brokers.
//!
//! It runs the real bridge, machine and assignor, and the real decisions of `groups move`. What other models cover is
//! abstract here: an operation on an owner node is one step, and a lease ends with its session. Watches, reads of the
//! mode, handlers, each store's commit, joins, acknowledgements and the command's steps all interleave.

mod brokers;
mod member;
mod scenarios;

use std::collections::{BTreeMap, BTreeSet};

use stateright::{Model, Property};

use super::shared::Shared;
use super::state::TOPIC;
use crate::TopicPartition;
use crate::group::bridge::{KafkaOffset, Marker, client_id};
use crate::group::moving::{Facts, MoveStep, MoveTarget, Registered, Stored};
use member::{Kind, Member, Step};

type Partitions = BTreeSet<TopicPartition>;
type Condition = fn(&Scenario, &State) -> bool;

#[derive(Clone)]
struct Scenario {
    bridges: usize,
    partitions: i32,
    /// The number of records in each partition.
    records: i64,
    /// What the operator has completed before the search starts.
    done: &'static [Task],
    tasks: &'static [Task],
    /// Each entry may happen once, at any time.
    faults: &'static [Fault],
    /// States that the search must reach.
    wanted: &'static [(&'static str, Condition)],
    mutation: Option<Mutation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Task {
    ToKafka,
    ToZookeeper,
    StartOutsider,
    StopOutsider,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Fault {
    /// The command is killed, and run again.
    CommandKilled,
    /// A second command deletes the marker before the first has succeeded.
    MarkerDeleted,
    /// A member without support for the marker registers before it exists.
    OldMember,
    /// An outsider joins although the operator has not been allowed to start it.
    EarlyOutsider,
    /// ZooKeeper loses all nodes and sessions while an outsider runs.
    Wipe,
    /// The outsider seeks to the beginning.
    Seek,
    SyncLost(usize),
    Evicted(usize),
    Expired(usize),
    Killed(usize),
    /// The rebalance coordinator is restarted.
    Restarted(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    /// The command waits only for a stable broker group that contains every bridge.
    NoAcknowledgement,
    /// The command accepts the acknowledgement of any marker.
    AnyMarker,
    NoTag,
    NoBrokerLease,
    NoOutsiderCheck,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Command {
    #[default]
    Checking,
    Writing,
    Waiting(Option<Marker>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Action {
    Member(usize, Step),
    Operator,
    /// `groups move --to kafka --force`.
    RestoreMarker,
    Fault(Fault),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Partition {
    owner: Option<usize>,
    in_zookeeper: Option<i64>,
    in_kafka: KafkaOffset,
    /// The first record that has not been handled since the last seek.
    due: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    members: Vec<Shared<Member>>,
    partitions: Shared<BTreeMap<TopicPartition, Partition>>,
    marker: Option<Marker>,
    markers: i64,
    is_wiped: bool,
    is_rebalancing: bool,
    /// The index of the operator's current task.
    task: usize,
    command: Command,
    /// The faults that may still happen.
    faults: Vec<Fault>,
}

impl State {
    fn partition(&mut self, tp: &TopicPartition) -> &mut Partition {
        self.partitions.get_mut(tp).unwrap()
    }

    fn readers(&self, tp: &TopicPartition) -> usize {
        self.members.iter().filter(|it| it.is_leased() && it.claims.contains_key(tp)).count()
    }

    fn outsider(&self) -> Option<usize> {
        self.members.iter().position(|it| it.kind == Kind::Outsider && it.seat.is_known)
    }

    fn set_marker(&mut self, exists: bool) {
        self.markers += i64::from(exists);
        self.marker = exists.then_some(Marker(self.markers));
        self.ids_changed();
    }

    fn ids_changed(&mut self) {
        self.members.iter_mut().filter(|it| it.is_registered).for_each(|it| it.is_notified = true);
    }
}

impl Scenario {
    fn breaks(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    fn first(&self) -> State {
        let in_kafka = KafkaOffset { offset: 0, is_tagged: false };
        let partition = Partition { owner: None, in_zookeeper: Some(0), in_kafka, due: 0 };
        let partitions = (0..self.partitions).map(|it| (TopicPartition::new(TOPIC, it), partition.clone()));
        let mut state = State { partitions: BTreeMap::from_iter(partitions).into(), ..State::default() };
        let before = Self { tasks: self.done, records: 0, ..self.clone() };
        (0..self.bridges).for_each(|_| state.add(self, Kind::Bridge));
        while let Some(action) = before.moves(&state).into_iter().next() {
            before.act(&mut state, action);
        }
        assert_eq!(state.task, self.done.len());
        State { task: 0, faults: self.faults.to_vec(), ..state }
    }

    /// The actions that eventually happen unless another action disables them.
    fn moves(&self, state: &State) -> Vec<Action> {
        let steps = |name| state.steps(self, name).into_iter().map(move |step| Action::Member(name, step));
        let mut moves: Vec<_> = (0..state.members.len()).flat_map(steps).collect();
        if state.is_wiped {
            moves.push(Action::RestoreMarker);
        } else if self.tasks.get(state.task).is_some_and(|task| self.may_proceed(state, *task)) {
            moves.push(Action::Operator);
        }
        moves
    }

    fn facts(&self, state: &State) -> Facts {
        let mut facts = Facts { marker: state.marker, ..Facts::default() };
        for (name, it) in state.members.iter().enumerate() {
            let acknowledged = match self.mutation {
                Some(Mutation::NoAcknowledgement) => {
                    state.marker.filter(|_| it.seat.is_known && !state.is_rebalancing)
                }
                Some(Mutation::AnyMarker) => it.acknowledged.and(state.marker),
                _ => it.acknowledged,
            };
            let id = name.to_string();
            let node =
                if it.kind == Kind::Bridge { Registered::Bridge(acknowledged) } else { Registered::Other };
            let client = if it.kind == Kind::Outsider { String::new() } else { client_id(&id) };
            facts.registered.extend(it.is_registered.then(|| (id.clone(), node)));
            facts.in_broker_group.extend(it.seat.is_known.then_some((id, client)));
        }
        let is_subscribed = !facts.registered.is_empty();
        let stored =
            |it: &Partition| Stored { zookeeper: it.in_zookeeper, kafka: Some(it.in_kafka), is_subscribed };
        Facts { offsets: state.partitions.iter().map(|(tp, it)| (tp.clone(), stored(it))).collect(), ..facts }
    }

    fn may_proceed(&self, state: &State, task: Task) -> bool {
        let to = if task == Task::ToKafka { MoveTarget::Kafka } else { MoveTarget::ZooKeeper };
        let step = || self.facts(state).plan(to, false).step;
        match (task, state.command) {
            (Task::StartOutsider | Task::StopOutsider, _) | (_, Command::Writing) => true,
            (_, Command::Checking) => step() != MoveStep::Prepare,
            (_, Command::Waiting(marker)) => marker != state.marker || step() == MoveStep::Done,
        }
    }

    fn operate(&self, state: &mut State) {
        let task = self.tasks[state.task];
        let to_kafka = task == Task::ToKafka;
        let mut next = None;
        match (task, state.command) {
            (Task::StartOutsider, _) => state.add(self, Kind::Outsider),
            (Task::StopOutsider, _) => {
                let name = state.members.iter().position(|it| it.kind == Kind::Outsider).unwrap();
                state.leave(name);
                state.kill(name);
            }
            (_, Command::Checking) if state.marker.is_some() == to_kafka => {
                next = Some(Command::Waiting(state.marker));
            }
            (_, Command::Checking) => next = Some(Command::Writing),
            (_, Command::Writing) => {
                state.set_marker(to_kafka);
                next = Some(Command::Waiting(state.marker));
            }
            (_, Command::Waiting(marker)) => next = (marker != state.marker).then_some(Command::Checking),
        }
        state.task += usize::from(next.is_none());
        state.command = next.unwrap_or_default();
    }

    fn may_strike(&self, state: &State, fault: Fault) -> bool {
        match fault {
            Fault::CommandKilled => state.command != Command::Checking,
            Fault::MarkerDeleted => {
                state.marker.is_some() && self.tasks.get(state.task) == Some(&Task::ToKafka)
            }
            Fault::OldMember => state.marker.is_none() && state.command == Command::Writing,
            Fault::EarlyOutsider => true,
            Fault::Wipe => state.outsider().is_some(),
            Fault::Seek => {
                state.outsider().is_some_and(|it| state.members[it].claims.values().any(|it| it.next > 0))
            }
            Fault::SyncLost(name) => state.members[name].seat.assigned.is_some(),
            Fault::Evicted(name) => state.members[name].seat.is_known,
            Fault::Expired(name) | Fault::Killed(name) | Fault::Restarted(name) => {
                state.members[name].is_registered
            }
        }
    }

    fn strike(&self, state: &mut State, fault: Fault) {
        state.faults.retain(|it| *it != fault);
        match fault {
            Fault::CommandKilled => state.command = Command::Checking,
            Fault::MarkerDeleted => state.set_marker(false),
            Fault::OldMember => state.add(self, Kind::Old),
            Fault::EarlyOutsider => state.add(self, Kind::Outsider),
            Fault::Wipe => {
                (0..state.members.len()).for_each(|name| state.expire(name));
                state.partitions.values_mut().for_each(|it| it.in_zookeeper = None);
                (state.marker, state.is_wiped) = (None, true);
            }
            Fault::Seek => state.seek(state.outsider().unwrap()),
            Fault::SyncLost(name) => state.members[name].seat.lose_sync(),
            Fault::Evicted(name) => state.evict(name),
            Fault::Expired(name) => state.expire(name),
            Fault::Killed(name) => state.kill(name),
            Fault::Restarted(name) => state.restart(self, name),
        }
    }

    fn act(&self, state: &mut State, action: Action) {
        match action {
            Action::Member(name, step) => state.take(self, name, step),
            Action::Operator => self.operate(state),
            Action::RestoreMarker => {
                state.is_wiped = false;
                state.set_marker(true);
            }
            Action::Fault(fault) => self.strike(state, fault),
        }
    }

    fn is_complete(&self, state: &State) -> bool {
        state.task == self.tasks.len()
            && state.partitions.iter().all(|(tp, it)| state.readers(tp) == 1 && it.due == self.records)
    }
}

const ONE_READER: &str = "INV-12: no partition has two readers";
const NO_SKIP: &str = "INV-6: no record is skipped";

impl Model for Scenario {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![self.first()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend(self.moves(state));
        actions
            .extend(state.faults.iter().copied().filter(|it| self.may_strike(state, *it)).map(Action::Fault));
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        self.act(&mut state, action);
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let always: [(_, Condition); 4] = [
            (ONE_READER, |_, state| state.partitions.keys().all(|tp| state.readers(tp) <= 1)),
            (NO_SKIP, |_, state| {
                let mut claims = state.members.iter().filter(|it| it.is_leased()).flat_map(|it| &it.claims);
                claims.all(|(tp, claim)| claim.next <= state.partitions[tp].due)
            }),
            ("the move does not get stuck", |it, state| it.is_complete(state) || !it.moves(state).is_empty()),
            ("an undisturbed move stops no partition", |it, state| {
                let is_disturbed = state.members.len() > it.bridges || state.faults.len() < it.faults.len();
                let mut claims = state.members.iter().flat_map(|it| it.claims.values());
                is_disturbed || claims.all(|it| !it.is_stopping)
            }),
        ];
        let wanted = self.wanted.iter().map(|(name, condition)| Property::sometimes(name, *condition));
        always.into_iter().map(|(name, condition)| Property::always(name, condition)).chain(wanted).collect()
    }
}
