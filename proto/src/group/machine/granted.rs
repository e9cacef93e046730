//! Follows the assignments of a group coordinator instead of computing the plan from znodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{
    Effect, Generation, GroupSnapshot, Holding, Machine, Phase, Plan, Progress, Reason, SessionNumber,
    Settings,
};
use crate::TopicPartition;
use crate::collections::{CollectTree, SharedSort};
use crate::zk::ConsumerThreadId;

/// All partitions that the group coordinator allows a member to hold. An eager revocation is an empty grant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Grant {
    /// Identifies the grant in [`Effect::Revoked`].
    pub number: u64,
    /// The granted partitions.
    pub partitions: BTreeSet<TopicPartition>,
}

impl Machine {
    /// Creates the machine of a member without owner nodes, which [`Input::GrantedIn`](super::Input::GrantedIn)
    /// registers. It never emits [`Effect::Claim`], [`Effect::Rethread`] or [`Effect::ReadOwner`].
    #[doc(hidden)]
    pub fn for_grants(settings: Settings) -> Self {
        Self { has_owner_nodes: false, ..Self::new(settings) }
    }

    /// Places the granted partitions of `topics` by their number, so that equal numbers share a stream.
    #[doc(hidden)]
    pub fn co_partitioning(self, topics: BTreeSet<Arc<str>>) -> Self {
        Self { co_partitioned: topics, ..self }
    }

    /// Adopts the stopped claims of a restarted driver without owner nodes. A grant of `session` resumes or releases
    /// them.
    #[doc(hidden)]
    pub fn adopt_claims(&mut self, session: SessionNumber, generation: Generation, claims: Plan) {
        (self.session, self.phase, self.generation) = (Some(session), Phase::BackingOff, generation);
        self.held = claims.into_iter().map(|(tp, thread)| (tp, Holding::Stopped { thread })).collect_tree();
    }

    /// The latest grant, or `None` while the plan is computed from znodes.
    pub fn grant(&self) -> Option<&Grant> {
        self.grant.as_ref()
    }

    /// This member's share of the assignment.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Revokes before the topics are read, because the group waits for the revocation and the read may fail.
    pub(super) fn granted(&mut self, now: u64, grant: Grant, out: &mut Vec<Effect>) {
        if self.phase == Phase::Leaving {
            return;
        }
        let kept = self.held.iter().filter(|(tp, _)| grant.partitions.contains(tp));
        self.plan =
            kept.filter_map(|(tp, holding)| Some((tp.clone(), holding.thread()?.clone()))).collect_tree();
        (self.grant, self.owes_revoked) = (Some(grant), true);
        self.trigger(now, Reason::ConsumersChanged, out);
        let stopped = self.stop_unplanned(now, out);
        self.revoked_early.extend(stopped);
        self.release_stopped(out);
    }

    pub(super) fn granted_in(&mut self, now: u64, id: SessionNumber, grant: Grant, out: &mut Vec<Effect>) {
        if self.session.is_some_and(|old| old != id) {
            self.expired(out);
        }
        self.granted(now, grant, out);
        if self.phase == Phase::Idle || (self.session.is_none() && self.phase != Phase::Leaving) {
            self.registered(now, Ok(id), out);
        }
    }

    pub(super) fn grant_withdrawn(&mut self, now: u64, out: &mut Vec<Effect>) {
        if self.grant.take().is_some() {
            self.owes_revoked = false;
            self.trigger(now, Reason::ConsumersChanged, out);
        }
    }

    pub(super) fn grant_lost(&mut self, now: u64, why: String, out: &mut Vec<Effect>) {
        let mut partitions = BTreeSet::new();
        for (tp, holding) in &mut self.held {
            if let Holding::Running { thread, .. } | Holding::Stopping { thread, .. } = holding {
                *holding = Holding::Stopped { thread: thread.clone() };
                partitions.insert(tp.clone());
            }
        }
        if !partitions.is_empty() {
            out.push(Effect::Drop { partitions: partitions.clone(), why: why.clone() });
            out.push(Effect::Report(Progress::Lost { partitions, why }));
        }
        (self.grant, self.owes_revoked) = (Some(Grant::default()), false);
        self.plan.clear();
        self.trigger(now, Reason::PartitionsLost, out);
        self.release_stopped(out);
    }

    /// Emits [`Effect::Revoked`] once it is true. A leaving member does not, so that it does not rejoin first.
    pub(super) fn report_revoked(&mut self, out: &mut Vec<Effect>) {
        if let Some(grant) = &self.grant
            && self.owes_revoked
            && self.phase != Phase::Leaving
            && self.held.keys().all(|tp| grant.partitions.contains(tp))
        {
            self.owes_revoked = false;
            out.push(Effect::Revoked { grant: grant.number });
        }
    }

    /// Distributes a grant over the streams. A held partition keeps its stream, and a new one gets the least loaded.
    /// A partition that the snapshot lacks waits for a later one.
    pub(super) fn distribute(&self, grant: &Grant, snapshot: &GroupSnapshot) -> Plan {
        let id = &self.settings.consumer_id;
        let Some(member) = snapshot.member(id) else { return Plan::new() };
        let exists =
            |tp: &&TopicPartition| snapshot.partitions_of(&tp.topic).binary_search(&tp.partition).is_ok();
        let placed = grant.partitions.iter().filter(exists).filter_map(|tp| {
            let streams = *member.topics.get(&tp.topic)?;
            let held = self.held.get(tp).and_then(|holding| Some(holding.thread()?.index()));
            let by_number =
                self.co_partitioned.contains(&tp.topic).then(|| tp.partition.cast_unsigned() % streams);
            Some((tp, streams, held.filter(|index| *index < streams).or(by_number)))
        });
        let mut placed: Vec<_> = placed.collect();
        placed.shared_sort_by_key(|(.., held)| held.is_none());
        // the topics of a filter share their streams, so the load over all topics breaks ties
        let (mut of_topic, mut total) = (BTreeMap::<_, usize>::new(), BTreeMap::<_, usize>::new());
        let mut plan = Plan::new();
        for (tp, streams, held) in placed {
            let load = |index: &u32| (of_topic.get(&(&tp.topic, *index)), total.get(index));
            let index = held.or_else(|| (0..streams).min_by_key(load)).unwrap_or(0);
            *of_topic.entry((&tp.topic, index)).or_default() += 1;
            *total.entry(index).or_default() += 1;
            plan.insert(tp.clone(), ConsumerThreadId::new(id, index));
        }
        plan
    }
}
