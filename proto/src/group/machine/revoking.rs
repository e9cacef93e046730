//! Stops and releases revoked partitions before any claim (rule 2), and leaves the group.

use std::collections::BTreeSet;

use super::{Asked, Effect, Generation, Holding, Machine, Phase, Reason, SessionNumber};
use crate::TopicPartition;
use crate::zk::ConsumerThreadId;

impl Machine {
    /// Stops only the partitions that move to another member or thread (rule 1).
    pub(super) fn revoke(&mut self, now: u64, out: &mut Vec<Effect>) {
        self.phase = Phase::Revoking;
        self.stop_unplanned(now, out);
        self.release_stopped(out);
        self.claim_when_revoked(now, out);
    }

    /// Stops the running partitions that the plan lacks or gives to another thread, and returns them.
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

    /// Releases the stopped partitions that the plan lacks.
    pub(super) fn release_stopped(&mut self, out: &mut Vec<Effect>) {
        let Some(session) = self.session else { return };

        let stopped = self.held.iter().filter(|(_, holding)| matches!(holding, Holding::Stopped { .. }));
        let unplanned = stopped.map(|(tp, _)| tp).filter(|tp| !self.plan.contains_key(tp));
        let unplanned: Vec<_> = unplanned.cloned().collect();

        for tp in unplanned {
            self.release(session, tp, out);
        }
    }

    /// Frees a partition. An owner node stays held until its deletion is confirmed.
    pub(super) fn release(&mut self, session: SessionNumber, tp: TopicPartition, out: &mut Vec<Effect>) {
        if self.has_owner_nodes {
            self.held.insert(tp.clone(), Holding::Releasing);
        } else {
            self.held.remove(&tp);
        }

        out.push(Effect::Release { session, partition: tp });
    }

    /// Handles the end of an [`Effect::Stop`], and releases those of its partitions that the plan lacks.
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

            // Release in any phase, because another member is waiting.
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
            // The node may still exist. The next rebalance reads it, so this thread id is only a placeholder.
            let thread = ConsumerThreadId::new(&self.settings.consumer_id, 0);
            self.held.insert(tp.clone(), Holding::Unsettled { thread, asked: Asked::Nothing });
            self.recover(now, format!("could not release {tp}: {why}"), out);
        }

        self.claim_when_revoked(now, out);
    }

    /// Once all revoked partitions are released, claims the new ones, or reads the group again after a
    /// trigger. A member that claimed before it released could deadlock with one that waits for its
    /// partitions (rule 2).
    pub(super) fn claim_when_revoked(&mut self, now: u64, out: &mut Vec<Effect>) {
        let busy = |holding: &Holding| matches!(holding, Holding::Stopping { .. } | Holding::Releasing);
        match self.phase {
            Phase::Leaving if self.held.is_empty() && self.session.is_some() => {
                self.session = None;
                out.push(Effect::Leave);
            }
            Phase::Revoking if self.held.values().any(busy) => {}
            Phase::Revoking if self.reasons.contains(&Reason::Failed) => {
                self.back_off(now, "a step failed while partitions were being revoked".to_owned(), out);
            }
            Phase::Revoking if self.is_overtaken() => self.read_overtaken(now, out),
            Phase::Revoking => self.claim(now, out),
            _ => {}
        }
    }

    /// Stops and releases all partitions, then emits [`Effect::Leave`].
    pub(super) fn leave(&mut self, now: u64, out: &mut Vec<Effect>) {
        if self.phase == Phase::Leaving {
            return;
        }

        self.next_generation();
        self.phase = Phase::Leaving;
        self.plan.clear();

        if self.session.is_none() {
            out.push(Effect::Leave);
            return;
        }

        self.stop_unplanned(now, out);
        self.release_stopped(out);

        // No request is in flight for these nodes, and no rebalance will read them. They go with the session.
        self.held.retain(|_, holding| !matches!(holding, Holding::Unsettled { asked: Asked::Nothing, .. }));
        self.claim_when_revoked(now, out);
    }

    /// Forgets a node that turned out not to be ours during shutdown.
    pub(super) fn forget(&mut self, now: u64, tp: &TopicPartition, out: &mut Vec<Effect>) {
        self.held.remove(tp);
        self.claim_when_revoked(now, out);
    }
}
