//! Claims planned partitions, waits for their previous owners, and detects lost partitions.

use std::collections::BTreeSet;

use super::{Asked, ClaimAnswer, Effect, Holding, Machine, Owner, Phase, Progress, Reason, report_lost};
use crate::TopicPartition;
use crate::zk::ConsumerThreadId;

/// The index of a thread that no plan contains.
const NO_THREAD: u32 = u32::MAX;

impl Machine {
    /// Claims or starts each planned partition that is not running yet. All revoked ones have been released.
    pub(super) fn claim(&mut self, now: u64, out: &mut Vec<Effect>) {
        self.phase = Phase::Claiming;
        self.overtaken = 0;

        for (tp, thread) in self.plan.clone() {
            match self.held.get(&tp) {
                None | Some(Holding::Stopped { .. }) if !self.has_owner_nodes => self.start(tp, thread, out),
                None => self.create_node(tp, thread, out),
                Some(Holding::Stopped { thread: holder }) if *holder == thread => self.start(tp, thread, out),
                Some(Holding::Stopped { .. }) => self.rethread(tp, thread, out),
                Some(_) => {}
            }
        }

        // A trigger has arrived since the snapshot, which was used all the same because of `OVERTAKEN_MAX`.
        if !self.reasons.is_empty() {
            return self.read(now, out);
        }
        self.settle_when_claimed(now, out);
    }

    fn create_node(&mut self, partition: TopicPartition, thread: ConsumerThreadId, out: &mut Vec<Effect>) {
        let Some(session) = self.session else { return };

        let unsettled = Holding::Unsettled { thread: thread.clone(), asked: Asked::Write };
        self.held.insert(partition.clone(), unsettled);
        out.push(Effect::Claim { session, partition, thread });
    }

    /// Moves a partition between this member's threads by updating its node in place. Deleting and recreating
    /// the node would let another member in (rule 5).
    fn rethread(&mut self, partition: TopicPartition, thread: ConsumerThreadId, out: &mut Vec<Effect>) {
        let Some(session) = self.session else { return };
        let unsettled = Holding::Unsettled { thread: thread.clone(), asked: Asked::Write };
        self.held.insert(partition.clone(), unsettled);
        out.push(Effect::Rethread { session, partition, thread });
    }

    /// Starts a partition as soon as it is claimed, without waiting for the others (rule 1). Its offset is
    /// read only now, so that the read sees the previous owner's final commit (rule 7).
    fn start(&mut self, partition: TopicPartition, thread: ConsumerThreadId, out: &mut Vec<Effect>) {
        let Some(session) = self.session else { return };
        let generation = self.generation;
        let appeared = self.appeared.contains(&partition);
        self.held.insert(partition.clone(), Holding::Running { thread: thread.clone(), since: generation });

        if self.has_owner_nodes {
            // The read sets a watch, which reports if another client deletes or changes the node (rule 4).
            out.push(Effect::ReadOwner { session, partition: partition.clone() });
        }
        out.push(Effect::Start { generation, session, partition, thread, appeared });
    }

    /// Handles the result of creating or updating an owner node.
    pub(super) fn claimed(
        &mut self,
        now: u64,
        tp: TopicPartition,
        answer: ClaimAnswer,
        out: &mut Vec<Effect>,
    ) {
        let unsettled = match self.held.get(&tp) {
            Some(Holding::Unsettled { thread, .. }) => Some(thread.clone()),
            _ => None,
        };

        match (unsettled, answer) {
            (Some(thread), ClaimAnswer::Created) => self.confirmed_ours(now, tp, thread, out),
            (Some(_), ClaimAnswer::Held(owner)) => self.occupied(now, tp, owner, out),
            (Some(thread), ClaimAnswer::Unknown(why)) => {
                let Some(session) = self.session else { return };
                let generation = self.generation;
                out.push(Effect::Report(Progress::Retrying { generation, why: format!("{tp}: {why}") }));

                // The write may have succeeded, so a read must settle the node.
                self.held.insert(tp.clone(), Holding::Unsettled { thread, asked: Asked::Read });
                out.push(Effect::ReadOwner { session, partition: tp });
            }
            // Nothing waits for this create any longer. It may have left a node of ours (rule 3), so read the
            // owner.
            (None, ClaimAnswer::Created | ClaimAnswer::Unknown(_)) if !self.held.contains_key(&tp) => {
                let Some(session) = self.session else { return };
                out.push(Effect::ReadOwner { session, partition: tp });
            }
            (None, _) => {}
        }
    }

    /// Handles a node that is confirmed to be ours. The current or next plan decides whether to keep it.
    fn confirmed_ours(
        &mut self,
        now: u64,
        tp: TopicPartition,
        thread: ConsumerThreadId,
        out: &mut Vec<Effect>,
    ) {
        let Some(session) = self.session else { return };

        match self.phase {
            Phase::Leaving => return self.release(session, tp, out),
            Phase::Claiming if self.plan.get(&tp) == Some(&thread) => self.start(tp, thread, out),
            Phase::Claiming if self.plan.contains_key(&tp) => {
                let planned = self.plan[&tp].clone();
                self.rethread(tp, planned, out);
            }
            _ => {
                self.held.insert(tp, Holding::Stopped { thread });
            }
        }

        self.settle_when_claimed(now, out);
    }

    /// Handles an existing node: another member's, or ours from an earlier thread or a lost response.
    fn occupied(&mut self, now: u64, tp: TopicPartition, owner: Owner, out: &mut Vec<Effect>) {
        if let Some(thread) = self.our_thread(&owner) {
            return self.confirmed_ours(now, tp, thread, out);
        }
        if self.phase == Phase::Leaving {
            return self.forget(now, &tp, out);
        }

        self.held.remove(&tp);
        if self.phase == Phase::Claiming
            && let Some(session) = self.session
        {
            self.waiting.insert(tp.clone(), owner.thread);
            out.push(Effect::ReadOwner { session, partition: tp });
        }

        self.settle_when_claimed(now, out);
    }

    /// Returns the thread that the node names, if the node belongs to our session. The session alone decides,
    /// because a delayed write or an operator can change the data. Invalid data maps to a thread that no plan
    /// contains.
    pub(super) fn our_thread(&self, owner: &Owner) -> Option<ConsumerThreadId> {
        if Some(owner.session) != self.session {
            return None;
        }

        let thread = ConsumerThreadId::parse(&owner.thread);
        Some(thread.unwrap_or_else(|_| ConsumerThreadId::new(&self.settings.consumer_id, NO_THREAD)))
    }

    /// Handles the result of reading an owner node, according to what the member believes about that node.
    pub(super) fn owner_read(
        &mut self,
        now: u64,
        tp: TopicPartition,
        outcome: Result<Option<Owner>, String>,
        out: &mut Vec<Effect>,
    ) {
        match self.held.get(&tp).cloned() {
            Some(Holding::Unsettled { thread, asked: Asked::Read }) => {
                self.settled_by_read(now, tp, thread, outcome, out);
            }
            // The pending write will settle the node, and a pending delete needs no watch.
            Some(Holding::Unsettled { .. } | Holding::Releasing) => {}
            Some(holding) => self.check_ours(now, tp, &holding, outcome, out),
            None => self.check_others(now, tp, outcome, out),
        }
    }

    /// Handles the read that shows what became of a write whose outcome was unknown.
    fn settled_by_read(
        &mut self,
        now: u64,
        tp: TopicPartition,
        thread: ConsumerThreadId,
        outcome: Result<Option<Owner>, String>,
        out: &mut Vec<Effect>,
    ) {
        match outcome {
            Ok(Some(owner)) => match (self.our_thread(&owner), self.plan.get(&tp)) {
                (Some(found), Some(planned)) if self.phase == Phase::Claiming && found != *planned => {
                    self.held.insert(tp.clone(), Holding::Stopped { thread: found });
                    self.recover(now, format!("{tp} could not be moved to {thread}"), out);
                }
                _ => self.occupied(now, tp, owner, out),
            },
            _ if self.phase == Phase::Leaving => self.forget(now, &tp, out),
            // The node does not exist. Back off, because whatever rejected the create (such as an ACL) may do
            // so again.
            Ok(None) => {
                self.held.remove(&tp);
                match self.phase {
                    Phase::Claiming => self.recover(now, format!("{tp} could not be claimed"), out),
                    _ => self.settle_when_claimed(now, out),
                }
            }
            Err(why) => {
                self.held.insert(tp.clone(), Holding::Unsettled { thread, asked: Asked::Nothing });
                self.recover(now, format!("cannot read the owner of {tp}: {why}"), out);
            }
        }
    }

    /// Checks that a held node is still ours, because Scala members delete nodes without checking the owner.
    /// If it is not, delivery stops at once, without a commit (rule 4).
    fn check_ours(
        &mut self,
        now: u64,
        tp: TopicPartition,
        holding: &Holding,
        outcome: Result<Option<Owner>, String>,
        out: &mut Vec<Effect>,
    ) {
        let why = match &outcome {
            Ok(Some(owner)) if self.our_thread(owner).as_ref() == holding.thread() => return,
            Ok(Some(owner)) => {
                format!("owner node of {tp} is now {} of session {}", owner.thread, owner.session)
            }
            Ok(None) => format!("owner node of {tp} was deleted"),
            Err(why) => {
                self.unwatched.insert(tp.clone());
                return self.recover(now, format!("cannot watch the owner of {tp}: {why}"), out);
            }
        };

        let partitions = BTreeSet::from([tp.clone()]);
        report_lost(partitions, why, out);
        if self.phase == Phase::Leaving {
            return self.forget(now, &tp, out);
        }

        // A delayed move may have changed the thread, and then we still hold the node.
        if let Ok(Some(owner)) = &outcome
            && let Some(thread) = self.our_thread(owner)
        {
            self.held.insert(tp, Holding::Stopped { thread });
        } else {
            self.held.remove(&tp);
        }

        self.trigger(now, Reason::PartitionsLost, out);
        self.claim_when_revoked(now, out);
    }

    /// Checks a node that we do not hold. It may be free now, or ours after a late create (rule 3).
    fn check_others(
        &mut self,
        now: u64,
        tp: TopicPartition,
        outcome: Result<Option<Owner>, String>,
        out: &mut Vec<Effect>,
    ) {
        match outcome {
            Ok(Some(owner)) => match (self.our_thread(&owner), self.session) {
                (Some(_), Some(session)) if self.phase == Phase::Leaving => self.release(session, tp, out),
                (Some(thread), _) => {
                    self.held.insert(tp, Holding::Stopped { thread });
                    self.trigger(now, Reason::Failed, out);
                }
                (None, _) => {
                    if let Some(holder) = self.waiting.get_mut(&tp) {
                        *holder = owner.thread;
                    }
                }
            },
            Ok(None) => {
                let was_waiting = self.waiting.remove(&tp).is_some();
                if was_waiting && let Some(thread) = self.plan.get(&tp).cloned() {
                    self.create_node(tp, thread, out);
                }
            }
            // A wait whose watch could not be set is ended by the timer.
            Err(_) => {}
        }
    }

    /// Continues the rebalance once no node is [`Holding::Unsettled`]. While reading, it acts on the
    /// snapshot. While claiming, it becomes stable if all planned partitions are owned, or else sets a timer
    /// that bounds the wait.
    pub(super) fn settle_when_claimed(&mut self, now: u64, out: &mut Vec<Effect>) {
        if self.phase == Phase::Reading {
            return self.plan_when_settled(now, out);
        }
        if self.phase != Phase::Claiming || self.has_unsettled() {
            return;
        }

        let generation = self.generation;
        if self.waiting.is_empty() {
            self.phase = Phase::Stable;
            self.unsettled_since = None;
            self.failing = false;
            out.push(Effect::Report(Progress::Settled { generation, owned: self.held.len() }));
        } else {
            let holders = self.waiting.clone();
            out.push(Effect::Report(Progress::Waiting { generation, holders }));
            out.push(Effect::SetTimer { generation, at: now + self.settings.backoff });
        }
    }
}
