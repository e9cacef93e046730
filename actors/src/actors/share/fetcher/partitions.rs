//! Chooses the partitions that a fetch names.
//!
//! A partition is left out while it is paused, held back by the backlog, or in the backoff after a failed
//! fetch.
//!
//! One limit of records covers all partitions of a fetch. A fetch with a special [`Purpose`] therefore names
//! only the partitions that need it. Suppose that partition 0 has a gap of 800 offsets. A fetch of 801
//! records that also named partition 1 could get 801 jobs from there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::share_fetch::{PartitionId, ShareResponse};
use kafka_troupe_proto::share::{Crossing, Gaps, Risk};

use super::failure_streak::FailureStreak;
use crate::actors::share::Member;
use crate::actors::share::member::Subject;

/// Partitions by their id in the protocol.
pub(in crate::actors::share) type NamedPartitions = BTreeMap<PartitionId, TopicPartition>;

/// What the next fetch is for, and the partitions that it names.
#[derive(Default)]
pub(super) struct FetchPlan {
    pub(super) purpose: Purpose,
    /// Empty if nothing may be fetched.
    pub(super) partitions: BTreeSet<PartitionId>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Purpose {
    #[default]
    Usual,
    /// Takes a single record from partitions whose next one may be near its delivery limit.
    Probe,
    /// Also asks for offsets of one partition that are known to have no record.
    GapFetch(Crossing),
}

impl Purpose {
    pub(super) fn gap(self) -> Option<Crossing> {
        match self {
            Self::GapFetch(gap) => Some(gap),
            Self::Usual | Self::Probe => None,
        }
    }
}

/// The partitions that one broker leads for a subscription, and the failures of their fetches.
pub(super) struct Partitions {
    member: Arc<Member>,
    broker: i32,
    assigned: NamedPartitions,
    failures: BTreeMap<PartitionId, FailureStreak>,
}

impl Partitions {
    pub(super) fn new(member: Arc<Member>, broker: i32) -> Self {
        Self { member, broker, assigned: BTreeMap::new(), failures: BTreeMap::new() }
    }

    /// Replaces the partitions, and forgets the failures that no later fetch would end.
    pub(super) fn assign(&mut self, assigned: NamedPartitions) {
        let backlog = &self.member.backlog;
        self.failures.retain(|id, _| assigned.get(id).is_some_and(|key| backlog.wants(key)));
        self.assigned = assigned;

        self.member.forget_problems(|subject| match subject {
            Subject::Fetch(broker, key) => *broker == self.broker && !self.is_failing(key),
            _ => false,
        });
    }

    fn is_failing(&self, key: &TopicPartition) -> bool {
        self.failures.keys().any(|id| self.assigned.get(id) == Some(key))
    }

    fn is_backing_off(&self, id: &PartitionId, now: Duration) -> bool {
        self.failures.get(id).is_some_and(|streak| streak.is_backing_off(now))
    }

    /// Plans a probe, or else a gap fetch, or else a usual fetch.
    pub(super) fn plan(&self, gaps: &Gaps, now: Duration) -> FetchPlan {
        let backlog = &self.member.backlog;
        let mut wanted = BTreeSet::new();
        let mut unprobed = BTreeSet::new();

        for (id, key) in &self.assigned {
            if self.is_backing_off(id, now) || !backlog.wants(key) {
                continue;
            }

            wanted.insert(*id);
            if backlog.needs_probe(key) {
                unprobed.insert(*id);
            }
        }

        if !unprobed.is_empty() {
            return FetchPlan { purpose: Purpose::Probe, partitions: unprobed };
        }

        match gaps.next(&wanted, now) {
            Some(gap) => FetchPlan { purpose: Purpose::GapFetch(gap), partitions: [gap.partition].into() },
            None => FetchPlan { purpose: Purpose::Usual, partitions: wanted },
        }
    }

    /// The partitions of a plan that was made under the current assignment.
    pub(super) fn named(&self, plan: &FetchPlan) -> NamedPartitions {
        plan.partitions.iter().map(|id| (*id, self.assigned[id].clone())).collect()
    }

    /// Notes which of the `probed` partitions need no further probe: the one that has delivered a record of
    /// low risk, or all that have nothing to deliver.
    pub(super) fn note_probe(&self, probed: &NamedPartitions, response: &ShareResponse) {
        let delivered = response.partitions.iter().find_map(|partition| {
            let (_, delivery) = partition.acquired.first()?;
            Some((partition.id, delivery.unsigned_abs()))
        });

        if let Some((id, delivery)) = delivered {
            let risk = self.member.state().settings.risk(delivery);
            if risk == Risk::Low {
                self.member.backlog.probed(probed.get(&id));
            }
        } else if response.throttle_ms == 0 {
            // A throttled response is empty whatever the partitions have, so only this one shows anything.
            let has_failed =
                |id| response.partitions.iter().any(|found| found.id == id && found.fetched.is_err());
            let empty = probed.iter().filter(|(id, _)| !has_failed(**id));
            self.member.backlog.probed(empty.map(|(_, key)| key));
        }
    }

    /// Begins the backoff of a partition whose fetch has failed.
    pub(super) fn note_failure(&mut self, id: PartitionId, key: &TopicPartition, why: String) {
        let subject = Subject::Fetch(self.broker, key.clone());
        self.failures.entry(id).or_default().add(&self.member, subject, why);
    }

    /// Ends the failures of the `fetched` partitions that have not just begun a backoff.
    ///
    /// The response cannot be used for this, because it omits the partitions that have nothing to report.
    pub(super) fn end_failures(&mut self, fetched: &NamedPartitions, now: Duration) {
        for (id, key) in fetched {
            if self.is_backing_off(id, now) {
                continue;
            }

            if self.failures.remove(id).is_some() {
                self.member.set_problem(Subject::Fetch(self.broker, key.clone()), None);
            }
        }
    }
}
