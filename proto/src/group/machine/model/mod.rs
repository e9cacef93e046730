//! Model-checks the machine with stateright.
//!
//! A state contains all machines, their deliveries, the requests and responses in flight, and an abstract ZooKeeper
//! with followers. There is no clock: a timer may fire whenever no request is pending, a handler may take any time (up
//! to two backoffs of a Scala member), and a session may expire at any point after its lease. A budget of faults and
//! timeouts keeps the state space finite. `tests/simulation` covers timing and the real actors.
//!
//! `scenarios` searches small groups systematically, and `walks` samples long runs of larger ones. `properties` defines
//! what must hold, and `mutations` breaks each rule to show that the checker notices.
//! `brokers` is a separate model, with a clock, for broker groups.

mod bridge;
mod brokers;
mod driver;
mod faults;
mod follower;
mod mutations;
mod offsets;
mod properties;
mod restart;
mod scala;
mod scenarios;
mod server;
mod shared;
mod state;
mod walks;

use std::collections::{BTreeMap, BTreeSet};

use stateright::{Model, Property};

use crate::TopicPartition;
use crate::group::Phase;
use faults::Fault;
use mutations::Mutation;
use shared::Shared;
use state::{Budget, Process, Server, Stage, State};

/// A scenario: the initial group and the faults that may occur.
#[derive(Clone, Debug)]
struct Group {
    /// The stream count of each member that is stable in the initial state.
    settled: &'static [u32],
    /// The stream count of each joining member.
    joining: &'static [u32],
    /// Actions to apply before the search starts.
    begun: fn() -> Vec<Action>,
    /// The indices of the Scala members.
    scala: &'static [usize],
    partitions: i32,
    budget: Budget,
    /// The initial number of records in each partition.
    records: u8,
    /// Whether each record is committed on delivery.
    commits_each: bool,
    /// `auto.offset.reset`. With `None`, a partition without an offset starts at 0 and stores nothing.
    reset: Option<Reset>,
    /// Whether the group contains an unreadable registration.
    unreadable: bool,
    wanted: &'static [&'static str],
    mutation: Option<Mutation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reset {
    Smallest,
    Largest,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Action {
    /// ZooKeeper executes the process's next request.
    Execute(usize),
    /// The process takes the next item from its inbox.
    Take(usize),
    /// A result from an expired session arrives.
    Late(usize, usize),
    Ring(usize),
    Record(usize, TopicPartition),
    /// The last handler of a stopped partition is done.
    Drained(usize, TopicPartition),
    /// A handler is cut off at the drain deadline.
    HandlerCut(usize, TopicPartition),
    /// A broker resolves a missing or out-of-range offset.
    Resolve(usize, TopicPartition),
    Store(usize, TopicPartition),
    Append(TopicPartition),
    /// A lagging follower catches up.
    CatchUp(usize),
    /// A Scala member's next request.
    Scala(usize),
    ScalaRecord(usize, TopicPartition),
    /// A Scala member's backoff has passed.
    Wake(usize),
    Fault(Fault),
}

impl Group {
    fn breaks(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// Builds the initial state. The settled members join one at a time, without faults.
    fn first(&self) -> State {
        let mut state = State {
            processes: Vec::new(),
            server: Server::default().into(),
            budget: Budget::default(),
            ends: BTreeMap::new(),
            recreated: BTreeSet::new(),
            repeated: BTreeSet::new(),
            delivered: BTreeMap::new(),
            stolen: BTreeSet::new(),
            broken: BTreeSet::new(),
            removed: 0,
            faulty: false,
        };
        // watches and caches are set up while joining, so only these mutations apply already
        let early = [Mutation::OwnersUnwatched, Mutation::CachedByName];
        let mutation = self.mutation.filter(|mutation| early.contains(mutation));
        let whole = Self { mutation, records: 0, ..self.clone() };
        state.server.tree.partitions = self.partitions;
        for streams in self.settled {
            state.join(self, *streams);
            whole.run(&mut state);
        }
        for streams in self.joining {
            state.join(self, *streams);
        }
        state.budget = self.budget;
        for action in (self.begun)() {
            self.act(&mut state, action);
        }
        state
    }

    fn run(&self, state: &mut State) {
        let mut actions = Vec::new();
        loop {
            self.moves(state, &mut actions);
            let Some(action) = actions.drain(..).find(|action| !matches!(action, Action::Ring(_))) else {
                return;
            };
            self.act(state, action);
        }
    }

    fn moves(&self, state: &State, actions: &mut Vec<Action>) {
        let calls = state.processes.iter().any(|it| !it.calls.is_empty() || !it.inbox.is_empty());
        let steps =
            state.processes.iter().any(|it| it.alive && it.scala.as_ref().is_some_and(|it| it.has_step()));
        let busy = calls || steps;
        for (name, process) in state.processes.iter().enumerate().filter(|(_, process)| process.alive) {
            if process.scala.is_some() {
                scala::actions(self, state, name, busy, actions);
                continue;
            }
            let next = process.calls.front();
            let connected = match process.cut_off {
                true => next.is_some_and(follower::is_read),
                false => process.lease && state.server.sessions.contains(&process.session),
            };
            if connected && next.is_some() {
                actions.push(Action::Execute(name));
            }
            if !process.inbox.is_empty() {
                actions.push(Action::Take(name));
            }
            if process.view.is_some() && !process.cut_off {
                actions.push(Action::CatchUp(name));
            }
            actions.extend((0..process.late.len()).map(|index| Action::Late(name, index)));
            let waits = process.machine.phase() == Phase::Claiming;
            let rings = process.machine.phase() == Phase::BackingOff || (waits && state.budget.rings > 0);
            if !busy && process.timer_is_due() && process.listing.is_none() && rings {
                actions.push(Action::Ring(name));
            }
            self.moves_of_deliveries(state, name, actions);
        }
        if state.budget.appends > 0 {
            let known = |tp: &TopicPartition| !state.recreated.contains(tp);
            actions.extend(state.server.tree.partitions().filter(known).map(Action::Append));
        }
    }

    fn moves_of_deliveries(&self, state: &State, name: usize, actions: &mut Vec<Action>) {
        let process = &state.processes[name];
        for (tp, delivery) in &process.deliveries {
            match delivery.stage {
                Stage::Draining(_) => {
                    actions.push(Action::Drained(name, tp.clone()));
                    if delivery.patience == 0 && delivery.handed && !self.commits_each {
                        actions.push(Action::HandlerCut(name, tp.clone()));
                    }
                }
                Stage::Delivering if state.is_out_of_range(self, tp, delivery) => {
                    actions.push(Action::Resolve(name, tp.clone()));
                }
                Stage::Delivering if process.serves(delivery) && delivery.next < state.end(self, tp) => {
                    actions.push(Action::Record(name, tp.clone()));
                }
                Stage::Resolving => actions.push(Action::Resolve(name, tp.clone())),
                Stage::Storing(_) => actions.push(Action::Store(name, tp.clone())),
                Stage::Delivering | Stage::Positioning => {}
            }
        }
    }

    fn act(&self, state: &mut State, action: Action) {
        match action {
            Action::Execute(name) => {
                // a process cannot observe a response in transit, so merging both steps loses no behaviour
                let at_once = state.processes[name].inbox.is_empty();
                state.execute_next(self, name);
                if at_once {
                    state.take(self, name);
                }
            }
            Action::Take(name) => state.take(self, name),
            Action::Late(name, index) => {
                let input = state.processes[name].late.remove(index);
                state.input(self, name, input);
            }
            Action::Ring(name) => {
                let waits = state.processes[name].machine.phase() == Phase::Claiming;
                state.budget.rings -= u8::from(waits);
                if let Some(generation) = state.processes[name].timer.take() {
                    state.input(self, name, crate::group::Input::TimerRang { generation });
                }
            }
            Action::Record(name, tp) => state.record(self, name, &tp),
            Action::Drained(name, tp) => state.drained(self, name, &tp),
            Action::HandlerCut(name, tp) => state.cut_handler(self, name, &tp),
            Action::Resolve(name, tp) => state.resolve(self, name, &tp),
            Action::Store(name, tp) => state.store_reset(self, name, &tp),
            Action::Append(tp) => {
                state.budget.appends -= 1;
                let end = state.end(self, &tp) + 1;
                state.ends.insert(tp, end);
            }
            Action::CatchUp(name) => state.catch_up(name),
            Action::Scala(name) => state.scala_steps(name),
            Action::ScalaRecord(name, tp) => state.scala_record(name, &tp),
            Action::Wake(name) => state.scala_wakes(name),
            Action::Fault(fault) => state.strike(self, fault),
        }
    }
}

impl State {
    fn join(&mut self, group: &Group, streams: u32) {
        let (session, name) = (self.new_session(), self.processes.len());
        self.processes.push(match group.scala.contains(&name) {
            true => Process::scala(name, streams, session).into(),
            false => Process::new(name, streams, session).into(),
        });
    }

    fn execute_next(&mut self, group: &Group, name: usize) {
        let Some(call) = self.processes[name].calls.pop_front() else { return };
        let answer = self.execute(group, name, call);
        let process = &mut *self.processes[name];
        if process.orphans > 0 {
            process.orphans -= 1;
        } else {
            process.inbox.extend(answer);
        }
    }
}

impl Model for Group {
    type State = Shared<State>;
    type Action = Action;

    fn init_states(&self) -> Vec<Self::State> {
        vec![self.first().into()]
    }

    fn actions(&self, state: &Self::State, actions: &mut Vec<Action>) {
        self.moves(state, actions);
        self.faults(state, actions);
    }

    fn next_state(&self, last: &Self::State, action: Action) -> Option<Self::State> {
        let mut state = last.clone();
        self.act(&mut state, action);
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let wanted = self.wanted.iter().map(|what| properties::wanted(what));
        properties::properties().into_iter().chain(wanted).collect()
    }
}
