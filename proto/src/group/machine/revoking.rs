//! Stops and releases revoked partitions before any claim (rule 2), and leaves the group.

use std::collections::BTreeSet;

use super::{Asked, Effect, Generation, Holding, Machine, Phase, Reason, SessionNumber};
use crate::TopicPartition;

impl Machine {
    /// Stops only the partitions that move to another member or thread (rule 1).
    pub(super) fn revoke(&mut self, now: u64, out: &mut Vec<Effect>) {
        self.phase = Phase::Revoking;
        self.stop_unplanned(now, out);
        self.release_stopped(out);
        self.claim_when_revoked(now, out);
    }

    pub(super) fn stop_unplanned(&mut self, now: u64, out: &mut Vec<Effect>) -> BTreeSet<TopicPartition> {
        let mut partitions = BTreeSet::new();
        for (tp, holding) in &mut self.held {
            if let Holding::Running { thread, .. } = holding
                && self.plan.get(tp) != Some(thread)
            {
                *holding = Holding::Stopping { thread: thread.clone(), asked: self.generation };
                partitions.insert(tp.clone());
            }
        }
        if !partitions.is_empty() {
            let deadline = now + self.settings.drain;
            out.push(Effect::Stop { generation: self.generation, partitions: partitions.clone(), deadline });
        }
        partitions
    }

    pub(super) fn release_stopped(&mut self, out: &mut Vec<Effect>) {
        let Some(session) = self.session else { return };
        let stopped = self.held.iter().filter(|(_, holding)| matches!(holding, Holding::Stopped { .. }));
        let unplanned = stopped.map(|(tp, _)| tp).filter(|tp| !self.plan.contains_key(tp));
        for tp in Vec::from_iter(unplanned.cloned()) {
            self.release(session, tp, out);
        }
    }

    /// Frees a partition. An owner node stays held until its deletion is confirmed.
    pub(super) fn release(&mut self, session: SessionNumber, tp: TopicPartition, out: &mut Vec<Effect>) {
        match self.has_owner_nodes {
            true => self.held.insert(tp.clone(), Holding::Releasing),
            false => self.held.remove(&tp),
        };
        out.push(Effect::Release { session, partition: tp });
    }

    pub(super) fn stopped(
        &mut self,
        now: u64,
        generation: Generation,
        partitions: &BTreeSet<TopicPartition>,
        out: &mut Vec<Effect>,
    ) {
        let Some(session) = self.session else { return };
        for tp in partitions {
            match self.held.get(tp) {
                Some(Holding::Stopping { thread, asked }) if *asked == generation => {
                    let stopped = Holding::Stopped { thread: thread.clone() };
                    self.held.insert(tp.clone(), stopped);
                }
                _ => continue,
            }
            // release in any phase, because another member is waiting
            if !self.plan.contains_key(tp) {
                self.release(session, tp.clone(), out);
            }
        }
        self.claim_when_revoked(now, out);
    }

    pub(super) fn released(
        &mut self,
        now: u64,
        tp: &TopicPartition,
        outcome: Result<(), String>,
        out: &mut Vec<Effect>,
    ) {
        if self.held.get(tp) != Some(&Holding::Releasing) {
            return;
        }
        self.held.remove(tp);
        if let Err(why) = outcome
            && self.phase != Phase::Leaving
        {
            // the next rebalance reads the node, so this thread id is only a placeholder
            let thread = crate::zk::ConsumerThreadId::new(&self.settings.consumer_id, 0);
            self.held.insert(tp.clone(), Holding::Unsettled { thread, asked: Asked::Nothing });
            self.recover(now, format!("could not release {tp}: {why}"), out);
        }
        self.claim_when_revoked(now, out);
    }

    /// Once all revoked partitions are released, claims the new ones, or rereads the group after a trigger (rule 2).
    pub(super) fn claim_when_revoked(&mut self, now: u64, out: &mut Vec<Effect>) {
        let busy = |holding: &Holding| matches!(holding, Holding::Stopping { .. } | Holding::Releasing);
        match self.phase {
            Phase::Leaving if self.held.is_empty() && self.session.take().is_some() => {
                out.push(Effect::Leave);
            }
            Phase::Revoking if self.held.values().any(busy) => {}
            Phase::Revoking if self.reasons.contains(&Reason::Failed) => {
                self.back_off(now, "a step failed while partitions were being revoked".to_owned(), out);
            }
            Phase::Revoking => match self.is_overtaken() {
                true => self.read(now, out),
                false => self.claim(now, out),
            },
            _ => {}
        }
    }

    /// Stops and releases all partitions, then emits [`Effect::Leave`].
    pub(super) fn leave(&mut self, now: u64, out: &mut Vec<Effect>) {
        if self.phase == Phase::Leaving {
            return;
        }
        self.bump();
        self.phase = Phase::Leaving;
        self.plan.clear();
        if self.session.is_none() {
            return out.push(Effect::Leave);
        }
        self.stop_unplanned(now, out);
        self.release_stopped(out);
        self.held.retain(|_, holding| !matches!(holding, Holding::Unsettled { asked: Asked::Nothing, .. }));
        self.claim_when_revoked(now, out);
    }

    /// Forgets a node that turned out not to be ours during shutdown.
    pub(super) fn forget(&mut self, now: u64, tp: &TopicPartition, out: &mut Vec<Effect>) {
        self.held.remove(tp);
        self.claim_when_revoked(now, out);
    }
}
