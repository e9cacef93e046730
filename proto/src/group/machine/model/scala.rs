//! A Scala member, with one blocking request per step. Each rebalance releases all partitions, reads the offsets and
//! then claims. Any conflict undoes all claims, and the fourth attempt is the last. The member deletes nodes without
//! checking the owner, accepts any node with its thread id as its own, and continues across sessions.
//!
//! Not modelled: lost responses, which its client retries, and the records that it consumes just after an expiry.

use std::collections::{BTreeMap, BTreeSet};

use super::Group;
use super::state::{Path, Process, Stage as DeliveryStage, State, id};
use crate::TopicPartition;
use crate::group::ClaimAnswer;
use crate::group::assignor::Plan;

const ATTEMPTS: u8 = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Stage {
    #[default]
    Registering,
    Idle,
    Releasing,
    Reading,
    Positioning,
    Claiming,
    GivingBack,
    Sleeping,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Scala {
    pub stage: Stage,
    pub dirty: bool,
    pub gave_up: bool,
    attempt: u8,
    /// The partitions that the member believes it owns.
    registry: Plan,
    /// The next offset of each partition that the member consumes.
    pub serving: BTreeMap<TopicPartition, u8>,
    plan: Plan,
    positions: BTreeMap<TopicPartition, u8>,
    /// Requests of this stage that are still to be sent.
    left: BTreeSet<TopicPartition>,
    obtained: BTreeSet<TopicPartition>,
}

impl Scala {
    pub fn notify(&mut self, path: &Path) {
        let watches = self.stage != Stage::Registering && matches!(path, Path::Ids | Path::Topics);
        self.dirty |= watches;
    }

    /// A member that has run out of attempts is not settled.
    pub fn is_settled(&self) -> bool {
        self.stage == Stage::Idle && !self.dirty && !self.gave_up
    }

    pub fn has_step(&self) -> bool {
        match self.stage {
            Stage::Idle => self.dirty,
            stage => stage != Stage::Sleeping,
        }
    }

    pub fn owned(&self) -> impl Iterator<Item = (&TopicPartition, &crate::zk::ConsumerThreadId)> {
        self.registry.iter().filter(|(tp, _)| self.serving.contains_key(*tp))
    }
}

impl State {
    fn scala(&mut self, name: usize) -> &mut Scala {
        self.processes[name].scala.as_mut().expect("a Scala member")
    }

    /// Makes a matching member rebalance, and returns whether there is one. This stands for the operator: a Scala member
    /// neither notices a changed owner node nor recovers after its last attempt.
    pub fn restart_scala(&mut self, matches: impl Fn(&Process, &Scala) -> bool) -> bool {
        let mut processes = self.processes.iter();
        let found =
            processes.position(|it| it.alive && it.scala.as_ref().is_some_and(|scala| matches(it, scala)));
        if let Some(name) = found {
            self.scala(name).dirty = true;
        }
        found.is_some()
    }

    pub fn scala_steps(&mut self, name: usize) {
        match self.scala(name).stage {
            Stage::Registering => {
                self.register(name);
                let scala = self.scala(name);
                (scala.stage, scala.dirty) = (Stage::Idle, true);
            }
            Stage::Idle => {
                let scala = self.scala(name);
                (scala.attempt, scala.dirty, scala.gave_up) = (0, false, false);
                self.scala_attempts(name);
            }
            Stage::Releasing => {
                self.scala_deletes(name);
                let scala = self.scala(name);
                if scala.left.is_empty() {
                    scala.stage = Stage::Reading;
                }
            }
            Stage::Reading => self.scala_plans(name),
            Stage::Positioning => {
                let stored = self.server.tree.stored.clone();
                let scala = self.scala(name);
                let position = |tp: &TopicPartition| (tp.clone(), stored.get(tp).copied().unwrap_or(0));
                scala.positions = scala.plan.keys().map(position).collect();
                scala.left = scala.plan.keys().cloned().collect();
                scala.stage = Stage::Claiming;
                self.scala_owns_when_done(name);
            }
            Stage::Claiming => self.scala_claims(name),
            Stage::GivingBack => {
                self.scala_deletes(name);
                self.scala_sleeps_when_done(name);
            }
            Stage::Sleeping => {}
        }
    }

    /// Starts an attempt: commits unconditionally, then releases the partitions one by one.
    fn scala_attempts(&mut self, name: usize) {
        let scala = self.scala(name);
        scala.attempt += 1;
        scala.left = std::mem::take(&mut scala.registry).into_keys().collect();
        scala.stage = if scala.left.is_empty() { Stage::Reading } else { Stage::Releasing };
        let serving = std::mem::take(&mut scala.serving);
        self.server.tree.stored.extend(serving);
    }

    fn scala_deletes(&mut self, name: usize) {
        let session = self.processes[name].session;
        if let Some(tp) = self.scala(name).left.pop_first() {
            self.delete_blindly(Some(session), &tp);
        }
    }

    fn scala_plans(&mut self, name: usize) {
        let snapshot = self.server.tree.snapshot();
        let scala = self.scala(name);
        scala.obtained.clear();
        if snapshot.member(&id(name)).is_none() {
            return self.scala_sleeps_when_done(name);
        }
        scala.plan = crate::group::Strategy::Range.assign_to(&snapshot, &id(name));
        scala.stage = Stage::Positioning;
    }

    fn scala_claims(&mut self, name: usize) {
        let session = self.processes[name].session;
        let Some(tp) = self.scala(name).left.pop_first() else { return };
        let thread = self.scala(name).plan[&tp].clone();
        let obtained = match self.create(session, &tp, &thread) {
            ClaimAnswer::Held(owner) => owner.thread == thread.as_str(),
            answer => answer == ClaimAnswer::Created,
        };
        if obtained {
            self.scala(name).obtained.insert(tp);
        }
        self.scala_owns_when_done(name);
    }

    fn scala_owns_when_done(&mut self, name: usize) {
        let stored = self.server.tree.stored.clone();
        let scala = self.scala(name);
        if !scala.left.is_empty() {
            return;
        }
        let obtained = std::mem::take(&mut scala.obtained);
        if scala.plan.keys().any(|tp| !obtained.contains(tp)) {
            (scala.left, scala.stage) = (obtained, Stage::GivingBack);
            return self.scala_sleeps_when_done(name);
        }
        scala.registry = std::mem::take(&mut scala.plan);
        scala.serving = std::mem::take(&mut scala.positions);
        scala.stage = Stage::Idle;
        let behind = scala.serving.iter().filter(|(tp, next)| stored.get(*tp) > Some(*next));
        let behind: Vec<_> = behind.map(|(tp, _)| tp.clone()).collect();
        self.repeated.extend(behind);
    }

    fn scala_sleeps_when_done(&mut self, name: usize) {
        let faulty = self.faulty;
        let scala = self.scala(name);
        if !scala.left.is_empty() {
            return;
        }
        scala.stage = Stage::Sleeping;
        if scala.attempt == ATTEMPTS {
            (scala.stage, scala.gave_up) = (Stage::Idle, true);
            // Two consecutive revocations may outlast all attempts. But the second one's trigger also set `dirty`, so
            // the member starts over.
            if !faulty && !scala.dirty {
                self.broken.insert("rule 6");
            }
        }
    }

    /// Ends the member's backoff. The same time has passed for every draining handler.
    pub fn scala_wakes(&mut self, name: usize) {
        for process in &mut self.processes {
            for delivery in process.deliveries.values_mut() {
                if matches!(delivery.stage, DeliveryStage::Draining(_)) {
                    delivery.patience = delivery.patience.saturating_sub(1);
                }
            }
        }
        self.scala_attempts(name);
    }

    pub fn scala_record(&mut self, name: usize, tp: &TopicPartition) {
        let delivered = self.delivered.get(tp).copied().unwrap_or(0);
        let Some(next) = self.scala(name).serving.get_mut(tp) else { return };
        let gap = *next > delivered;
        *next += 1;
        let next = *next;
        self.delivered.insert(tp.clone(), next.max(delivered));
        if gap {
            self.broken.insert("INV-6: gap");
        }
    }

    /// Forgets all partitions without a commit or delete. A running rebalance continues in the new session.
    pub fn scala_session_replaced(&mut self, name: usize) {
        let session = self.new_session();
        self.processes[name].session = session;
        let scala = self.scala(name);
        scala.registry.clear();
        scala.serving.clear();
        if scala.stage != Stage::Registering {
            scala.dirty = true;
            self.register(name);
        }
    }
}

/// Adds the actions that a Scala member can take now.
pub fn actions(group: &Group, state: &State, name: usize, busy: bool, actions: &mut Vec<super::Action>) {
    let process = &state.processes[name];
    let Some(scala) = process.scala.as_ref() else { return };
    if !state.server.sessions.contains(&process.session) {
        return;
    }
    let late = |delivery: &super::state::Delivery| {
        matches!(delivery.stage, DeliveryStage::Draining(_)) && delivery.patience == 0
    };
    let overdue = state.processes.iter().any(|process| process.deliveries.values().any(late));
    let bounded = !group.breaks(super::Mutation::UnboundedRevoke);
    match scala.stage {
        Stage::Sleeping if !(busy || (bounded && overdue)) => actions.push(super::Action::Wake(name)),
        _ if scala.has_step() => actions.push(super::Action::Scala(name)),
        _ => {}
    }
    for (tp, next) in &scala.serving {
        if *next < state.end(group, tp) {
            actions.push(super::Action::ScalaRecord(name, tp.clone()));
        }
    }
}
