//! Follows the assignments of a group coordinator instead of computing the plan from znodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{
    Effect, Generation, GroupSnapshot, Holding, Machine, Phase, Plan, Reason, SessionNumber, Settings,
    report_lost,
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

/// A granted partition that is about to get a stream.
struct Placement<'a> {
    partition: &'a TopicPartition,
    /// The number of streams of its topic.
    streams: u32,
    /// The stream that it must get: the one that holds it, or the one that its number selects.
    fixed: Option<u32>,
}

impl Machine {
    /// Creates the machine of a member without owner nodes, which
    /// [`Input::GrantedIn`](super::Input::GrantedIn) registers. It never emits [`Effect::Claim`],
    /// [`Effect::Rethread`] or [`Effect::ReadOwner`].
    pub fn for_grants(settings: Settings) -> Self {
        Self { has_owner_nodes: false, ..Self::new(settings) }
    }

    /// Places the granted partitions of `topics` by their number, so that equal numbers share a stream.
    pub fn co_partitioning(self, topics: BTreeSet<Arc<str>>) -> Self {
        Self { co_partitioned: topics, ..self }
    }

    /// Adopts the stopped claims of a restarted driver without owner nodes. A grant of `session` resumes or
    /// releases them.
    pub fn adopt_claims(&mut self, session: SessionNumber, generation: Generation, claims: Plan) {
        self.session = Some(session);
        self.phase = Phase::BackingOff;
        self.generation = generation;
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

    /// Applies a grant. It revokes before the topics are read, because the group waits for the revocation and
    /// the read may fail.
    pub(super) fn granted(&mut self, now: u64, grant: Grant, out: &mut Vec<Effect>) {
        if self.phase == Phase::Leaving {
            return;
        }

        // Until the read, the plan is what the member holds and may keep.
        let kept = self.held.iter().filter(|(tp, _)| grant.partitions.contains(tp));
        self.plan =
            kept.filter_map(|(tp, holding)| Some((tp.clone(), holding.thread()?.clone()))).collect_tree();
        self.grant = Some(grant);
        self.owes_revoked = true;
        self.trigger(now, Reason::ConsumersChanged, out);

        let stopped = self.stop_unplanned(now, out);
        self.revoked_early.extend(stopped);
        self.release_stopped(out);
    }

    /// Applies a grant to a member without owner nodes. A grant of a new session first ends the old one's
    /// claims.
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
        if self.grant.is_some() {
            self.grant = None;
            self.owes_revoked = false;
            self.trigger(now, Reason::ConsumersChanged, out);
        }
    }

    /// Stops delivery without a commit, and releases all owner nodes: a bridge has lost its broker session.
    pub(super) fn grant_lost(&mut self, now: u64, why: String, out: &mut Vec<Effect>) {
        let mut partitions = BTreeSet::new();
        for (tp, holding) in &mut self.held {
            if let Holding::Running { thread, .. } | Holding::Stopping { thread, .. } = holding {
                *holding = Holding::Stopped { thread: thread.clone() };
                partitions.insert(tp.clone());
            }
        }

        if !partitions.is_empty() {
            report_lost(partitions, why, out);
        }

        self.grant = Some(Grant::default());
        self.owes_revoked = false;
        self.plan.clear();
        self.trigger(now, Reason::PartitionsLost, out);
        self.release_stopped(out);
    }

    /// Emits [`Effect::Revoked`] once nothing outside the grant is held. A leaving member does not, because
    /// that would let it rejoin the group before it leaves.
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

    /// Distributes a grant over the streams. A held partition keeps its stream, and a new one gets the least
    /// loaded. A partition that the snapshot lacks waits for a later one.
    pub(super) fn distribute(&self, grant: &Grant, snapshot: &GroupSnapshot) -> Plan {
        let id = &self.settings.consumer_id;
        let Some(member) = snapshot.member(id) else { return Plan::new() };

        let mut placements = Vec::new();
        for partition in &grant.partitions {
            let exists = snapshot.partitions_of(&partition.topic).binary_search(&partition.partition).is_ok();
            if !exists {
                continue;
            }
            let Some(&streams) = member.topics.get(&partition.topic) else { continue };

            let held = self.held.get(partition).and_then(Holding::thread).map(ConsumerThreadId::index);
            let is_co_partitioned = self.co_partitioned.contains(&partition.topic);
            let by_number = is_co_partitioned.then(|| partition.partition.cast_unsigned() % streams);
            let fixed = held.filter(|index| *index < streams).or(by_number);
            placements.push(Placement { partition, streams, fixed });
        }

        // Partitions with a fixed stream come first, so that the others see their load.
        placements.shared_sort_by_key(|placement| placement.fixed.is_none());

        // The topics of a filter share their streams, so the load over all topics breaks ties.
        let mut topic_load = BTreeMap::<_, usize>::new();
        let mut total_load = BTreeMap::<_, usize>::new();
        let mut threads = BTreeMap::new();
        let mut plan = Plan::new();
        for Placement { partition, streams, fixed } in placements {
            let load = |index: &u32| (topic_load.get(&(&partition.topic, *index)), total_load.get(index));
            let index = match fixed {
                Some(index) => index,
                None => (0..streams).min_by_key(load).unwrap_or(0),
            };

            *topic_load.entry((&partition.topic, index)).or_default() += 1;
            *total_load.entry(index).or_default() += 1;

            // The partitions of a stream share the text of its id.
            let thread = threads.entry(index).or_insert_with(|| ConsumerThreadId::new(id, index));
            plan.insert(partition.clone(), thread.clone());
        }

        plan
    }
}
