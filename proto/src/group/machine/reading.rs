//! Reads the group and computes the plan.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use super::{Asked, Effect, Generation, GroupSnapshot, Holding, Machine, Phase, Progress, Reason};
use crate::TopicPartition;
use crate::collections::CollectTree;
use crate::zk::ConsumerThreadId;

/// Only ZooKeeper can report zero brokers: a Metadata response without brokers counts as a failed read.
const NO_BROKERS: &str = "no broker in /brokers/ids can be used: either none is registered (for a KRaft \
                          cluster, set bootstrap.servers) or none has a PLAINTEXT listener (see the \
                          warnings)";

impl Machine {
    /// Begins a new generation, and reads the group. Claims that are still in flight are settled before the
    /// snapshot is acted on, so that the plan accounts for every node that they create (rule 3).
    pub(super) fn read(&mut self, now: u64, out: &mut Vec<Effect>) {
        self.next_generation();
        self.phase = Phase::Reading;
        self.snapshot = None;
        self.unsettled_since.get_or_insert(now);

        let reasons = mem::take(&mut self.reasons);
        out.push(Effect::Report(Progress::Started { generation: self.generation, reasons }));
        self.settle_unanswered(out);
        out.push(Effect::ReadGroup { generation: self.generation });
    }

    /// Reads the owner nodes whose last request has failed, and those that lack a watch.
    fn settle_unanswered(&mut self, out: &mut Vec<Effect>) {
        let Some(session) = self.session else { return };

        let mut read: BTreeSet<_> = mem::take(&mut self.unwatched);
        for (partition, holding) in &mut self.held {
            if let Holding::Unsettled { asked: asked @ Asked::Nothing, .. } = holding {
                *asked = Asked::Read;
                read.insert(partition.clone());
            }
        }

        for partition in read {
            out.push(Effect::ReadOwner { session, partition });
        }
    }

    pub(super) fn group_read(
        &mut self,
        now: u64,
        outcome: Result<GroupSnapshot, String>,
        out: &mut Vec<Effect>,
    ) {
        if self.phase != Phase::Reading {
            return;
        }

        match outcome {
            Ok(snapshot) => {
                self.snapshot = Some(snapshot);
                self.plan_when_settled(now, out);
            }
            Err(why) => self.back_off(now, why, out),
        }
    }

    /// Whether the outcome of any claim is unknown. Claims are answered in order, so the search begins at the
    /// end.
    pub(super) fn has_unsettled(&self) -> bool {
        self.held.values().rev().any(Holding::is_unsettled)
    }

    /// Acts on the snapshot once no claim is in flight; reads again first if anything changed meanwhile.
    pub(super) fn plan_when_settled(&mut self, now: u64, out: &mut Vec<Effect>) {
        if self.phase != Phase::Reading || self.has_unsettled() {
            return;
        }
        let Some(snapshot) = self.snapshot.take() else { return };
        if self.is_overtaken() {
            return self.read_overtaken(now, out);
        }

        if snapshot.member(&self.settings.consumer_id).is_none() {
            return self.register(out);
        }
        if snapshot.brokers == 0 {
            return self.back_off(now, NO_BROKERS.to_owned(), out);
        }

        self.plan = match &self.grant {
            Some(grant) => self.distribute(grant, &snapshot),
            None => self.settings.strategy.assign_to(&snapshot, &self.settings.consumer_id),
        };

        self.note_appeared(&snapshot);
        self.report_plan(out);
        self.revoke(now, out);
    }

    /// Notes which partitions of this member's topics have been added since its first plan.
    fn note_appeared(&mut self, snapshot: &GroupSnapshot) {
        let existing: BTreeMap<_, _> = snapshot
            .member(&self.settings.consumer_id)
            .into_iter()
            .flat_map(|member| member.topics.keys())
            .map(|topic| (Arc::clone(topic), snapshot.partitions_of(topic).to_vec()))
            .filter(|(_, numbers)| !numbers.is_empty())
            .collect_tree();
        let lists = |topics: &BTreeMap<Arc<str>, Vec<i32>>, tp: &TopicPartition| {
            topics.get(&tp.topic).is_some_and(|numbers| numbers.binary_search(&tp.partition).is_ok())
        };

        self.appeared.retain(|tp| lists(&existing, tp));
        if let Some(known) = &self.known
            && *known != existing
        {
            for (topic, numbers) in &existing {
                let partitions = numbers.iter().map(|number| TopicPartition::new(Arc::clone(topic), *number));
                self.appeared.extend(partitions.filter(|tp| !lists(known, tp)));
            }
        }
        self.known = Some(existing);
    }

    fn report_plan(&mut self, out: &mut Vec<Effect>) {
        // What a grant has revoked before this plan, and is gone already, counts as released too.
        let revoked_early = mem::take(&mut self.revoked_early);
        let mut released = revoked_early.iter().filter(|tp| !self.holds(tp)).count();

        let mut kept = 0;
        let mut moved = 0;
        for (tp, holding) in &self.held {
            match (self.plan.get(tp), holding.thread()) {
                (Some(to), Some(from)) if to == from => kept += 1,
                (Some(_), Some(_)) => moved += 1,
                _ => released += 1,
            }
        }
        let claimed = self.plan.keys().filter(|tp| !self.held.contains_key(*tp)).count();

        let generation = self.generation;
        out.push(Effect::Report(Progress::Planned { generation, kept, released, claimed, moved }));
    }

    /// Handles a position that could not be read. The failure is ignored unless the partition still runs
    /// under the start of the generation `started`.
    pub(super) fn start_failed(
        &mut self,
        now: u64,
        started: Generation,
        partition: &TopicPartition,
        why: String,
        out: &mut Vec<Effect>,
    ) {
        let Some(holding) = self.held.get_mut(partition) else { return };
        let Holding::Running { thread, since } = holding else { return };
        if *since != started {
            return;
        }

        *holding = Holding::Stopped { thread: thread.clone() };
        self.recover(now, format!("{partition}: {why}"), out);
    }

    /// Schedules a new rebalance after a step failed for one partition. A running revocation finishes before
    /// the backoff, because other members wait for it.
    pub(super) fn recover(&mut self, now: u64, why: String, out: &mut Vec<Effect>) {
        match self.phase {
            Phase::Stable | Phase::Claiming | Phase::Reading => self.back_off(now, why, out),
            Phase::Revoking => {
                self.reasons.insert(Reason::Failed);
                out.push(Effect::Report(Progress::Retrying { generation: self.generation, why }));
            }
            Phase::BackingOff | Phase::Idle | Phase::Leaving => {
                self.reasons.insert(Reason::Failed);
            }
        }
    }
}

impl Holding {
    fn is_unsettled(&self) -> bool {
        matches!(self, Self::Unsettled { .. })
    }

    /// The thread that the node names, as far as we know; none when it is being deleted.
    pub(super) fn thread(&self) -> Option<&ConsumerThreadId> {
        match self {
            Self::Unsettled { thread, .. }
            | Self::Running { thread, .. }
            | Self::Stopping { thread, .. }
            | Self::Stopped { thread } => Some(thread),
            Self::Releasing => None,
        }
    }
}
