//! The model's driver, which turns a machine's effects into requests and deliveries.

use std::collections::BTreeSet;

use super::super::Machine;
use super::faults::{lost, session_of};
use super::properties::is_stale;
use super::scala::Scala;
use super::state::{Delivery, Note, PATIENCE, Stage, State, settings};
use super::{Group, Mutation};
use crate::TopicPartition;
use crate::group::{ClaimAnswer, Effect, Generation, Input, Phase};

impl State {
    /// Handles the next item in a process's inbox.
    pub fn take(&mut self, group: &Group, name: usize) {
        match self.processes[name].inbox.pop_front() {
            Some(Note::Input(input)) => self.input(group, name, input),
            // adoption rereads the listed nodes
            Some(Note::OwnerChanged(_)) if self.processes[name].listing.is_some() => {}
            Some(Note::OwnerChanged(partition)) => {
                let session = self.processes[name].session;
                self.processes[name].calls.push_back(Effect::ReadOwner { session, partition });
            }
            Some(Note::Position { session, partition, next }) => {
                self.positioned(group, name, session, &partition, next);
            }
            None => {}
        }
    }

    pub fn input(&mut self, group: &Group, name: usize, input: Input) {
        if self.processes[name].listing.is_some() {
            return self.input_while_listing(group, name, input);
        }
        let Some(input) = self.mutated(group, name, input) else { return };
        let process = &mut *self.processes[name];
        let phase = process.machine.phase();
        let unchanged = is_stale(&input, &process.machine).then(|| process.machine.clone());
        if let (Input::StartFailed { partition, .. }, None) = (&input, &unchanged) {
            process.deliveries.remove(partition);
        }
        let effects = process.machine.step(0, input);
        if unchanged.is_some_and(|before| process.machine != before || !effects.is_empty()) {
            self.broken.insert("INV-10");
        }
        for effect in effects {
            self.check_effect(name, phase, &effect);
            self.perform(group, name, effect);
        }
        self.check_running(name);
    }

    /// Applies the mutation, if any, to an input.
    fn mutated(&self, group: &Group, name: usize, input: Input) -> Option<Input> {
        let machine = &self.processes[name].machine;
        match (group.mutation, input) {
            (Some(Mutation::WaitOnOldPlan), Input::Trigger(_)) if machine.phase() == Phase::Claiming => None,
            (Some(Mutation::TriggerWhileRevokingForgotten), Input::Trigger(_))
                if machine.phase() == Phase::Revoking =>
            {
                None
            }
            (Some(Mutation::ReconnectIgnored), Input::Reconnected) => None,
            (Some(Mutation::LateCreateForgotten), Input::Claimed { answer: ClaimAnswer::Created, .. })
                if machine.phase() != Phase::Claiming =>
            {
                None
            }
            (Some(Mutation::OldSessionCounts), Input::Claimed { session, partition, answer }) => {
                let session = machine.session().unwrap_or(session);
                Some(Input::Claimed { session, partition, answer })
            }
            (_, input) => Some(input),
        }
    }

    fn perform(&mut self, group: &Group, name: usize, effect: Effect) {
        let process = &mut *self.processes[name];
        match effect {
            Effect::Stop { generation, partitions, .. } => {
                for tp in partitions {
                    self.stop(group, name, &tp, generation);
                }
            }
            Effect::Drop { partitions, .. } => {
                process.deliveries.retain(|tp, _| !partitions.contains(tp));
            }
            Effect::SetTimer { generation, .. } => process.timer = Some(generation),
            Effect::Report(_) => {}
            Effect::Leave => self.leave(name),
            Effect::Rethread { session, partition, thread } if group.breaks(Mutation::MoveByDelete) => {
                process.calls.push_back(Effect::Release { session, partition: partition.clone() });
                process.calls.push_back(Effect::Claim { session, partition, thread });
            }
            Effect::Start { session, ref partition, ref thread, appeared, .. } => {
                let (stage, next) = match group.breaks(Mutation::PositionBeforeClaim) {
                    true => (Stage::Delivering, process.early.get(partition).copied().unwrap_or(0)),
                    false => (Stage::Positioning, 0),
                };
                let fresh = Delivery::new(session, thread.clone(), stage);
                let delivery = Delivery { next, appeared, ..fresh };
                let twice = process.deliveries.insert(partition.clone(), delivery).is_some();
                process.calls.push_back(effect);
                if twice && !group.breaks(Mutation::DeliverBeforeClaim) {
                    self.broken.insert("rule 1: started twice");
                }
            }
            effect => self.request(group, name, effect),
        }
        self.refuse(name);
    }

    /// Fails the requests for an expired session without sending them.
    fn refuse(&mut self, name: usize) {
        let process = &mut *self.processes[name];
        let session = process.session;
        let ended = |call: &Effect| session_of(call).is_some_and(|it| it != session);
        while process.calls.back().is_some_and(ended) {
            process.late.extend(process.calls.pop_back().and_then(lost));
        }
    }

    fn request(&mut self, group: &Group, name: usize, effect: Effect) {
        let process = &mut *self.processes[name];
        match &effect {
            Effect::Claim { session, partition, thread } if group.breaks(Mutation::DeliverBeforeClaim) => {
                let delivery = Delivery::new(*session, thread.clone(), Stage::Delivering);
                process.deliveries.insert(partition.clone(), delivery);
            }
            Effect::Claim { partition, .. } if group.breaks(Mutation::PositionBeforeClaim) => {
                let stored = self.server.tree.stored.get(partition).copied().unwrap_or(0);
                process.early.insert(partition.clone(), stored);
            }
            Effect::ReadOwner { partition, .. } => {
                process.watched.insert(partition.clone());
            }
            _ => {}
        }
        process.calls.push_back(effect);
    }

    fn stop(&mut self, group: &Group, name: usize, tp: &TopicPartition, generation: Generation) {
        if group.breaks(Mutation::ReleaseWithoutStop) {
            let partitions = BTreeSet::from([tp.clone()]);
            let stopped = Input::Stopped { generation, partitions };
            return self.processes[name].inbox.push_back(Note::Input(stopped));
        }
        if group.breaks(Mutation::StopEverything) {
            for delivery in self.processes[name].deliveries.values_mut() {
                delivery.stage = Stage::Draining(generation);
            }
        }
        match self.processes[name].deliveries.get_mut(tp) {
            Some(delivery) => {
                delivery.stage = Stage::Draining(generation);
                delivery.patience = PATIENCE;
            }
            None => {
                self.broken.insert("rule 1: stopped but not started");
            }
        }
    }

    /// Makes the final commit (rule 10) after the last handler has finished, and confirms the stop.
    pub fn drained(&mut self, group: &Group, name: usize, tp: &TopicPartition) {
        let Some(delivery) = self.processes[name].deliveries.remove(tp) else { return };
        let Stage::Draining(generation) = delivery.stage else { return };
        if !group.breaks(Mutation::FlushForgotten) {
            self.commit(group, name, tp, &delivery);
        }
        let partitions = BTreeSet::from([tp.clone()]);
        self.input(group, name, Input::Stopped { generation, partitions });
    }

    fn leave(&mut self, name: usize) {
        self.processes[name].alive = false;
        let session = self.processes[name].session;
        self.lose_watches(name);
        self.end_session(session);
        self.clear_process(name);
    }

    /// Clears a dead process, so that its history does not multiply the states.
    pub fn clear_process(&mut self, name: usize) {
        let process = &mut *self.processes[name];
        process.calls.clear();
        process.inbox.clear();
        process.late.clear();
        process.orphans = 0;
        process.listing = None;
        process.view = None;
        process.cut_off = false;
        process.deliveries.clear();
        process.watched.clear();
        process.timer = None;
        process.early.clear();
        process.cached.clear();
        process.machine = Machine::new(settings(name)).into();
        if let Some(scala) = &mut process.scala {
            **scala = Scala::default();
        }
    }
}
