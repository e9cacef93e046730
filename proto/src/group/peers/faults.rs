//! Compares owner nodes with the assignment, and explains the differences.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::Owners;
use crate::TopicPartition;
use crate::collections::CollectTree;
use crate::group::assignor::{Plan, refused_before_0_10_2};
use crate::group::{GroupSnapshot, Owner, Strategy};
use crate::zk::ConsumerThreadId;
use crate::zk::topic_filter::TRANSACTION_STATE;

/// The maximum number of partitions that a message lists.
const MAX_LISTED_PARTITIONS: usize = 8;

/// A partition whose owner is not the assigned member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mismatch {
    /// The consumer id of the assigned member, if there is one.
    pub(super) planned: Option<String>,
    /// The consumer id of the owner, if there is one.
    pub(super) owner: Option<String>,
}

/// A member that still does not follow the assignment after the time allowed for a rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerFault {
    /// The member's consumer id, which names its node under `ids`.
    pub member: String,
    /// How the member deviates.
    pub problem: Problem,
    /// The partitions concerned.
    pub partitions: BTreeSet<TopicPartition>,
    /// The likely cause, if known.
    pub likely: Option<Likely>,
}

/// How a member deviates from the assignment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Problem {
    /// The member owns nothing, and nobody reads its partitions. A Scala member does this after its last
    /// attempt.
    GaveUp,
    /// The member has claimed only some of its partitions, and nobody reads the rest.
    Unclaimed,
    /// The member owns partitions that are not assigned to it.
    Holds {
        /// The member that the partitions are assigned to, if any.
        planned: Option<String>,
    },
}

impl Problem {
    /// The name for metrics.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::GaveUp => "gave_up",
            Self::Unclaimed => "unclaimed",
            Self::Holds { .. } => "holds",
        }
    }
}

/// The likely cause of a [`PeerFault`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Likely {
    /// Scala members before 0.10.2 refuse `roundrobin` where topics or stream counts differ (KAFKA-2434).
    RefusesUnequalSubscriptions,
    /// The member's partitions match this other strategy.
    PlansBy(Strategy),
    /// Members before 0.11 do not treat `__transaction_state` as internal.
    TakesInTransactionState,
    /// The owner is not registered, or its registration is unreadable.
    NotRegistered,
}

/// Finds partitions with the wrong owner, except those that the member `own` will release or claim by itself.
pub(super) fn mismatches(plan: &Plan, owners: &Owners, own: &str) -> BTreeMap<TopicPartition, Mismatch> {
    let all: BTreeSet<_> = plan.keys().chain(owners.keys()).collect_tree();

    let mut found = BTreeMap::new();
    for tp in all {
        let planned = plan.get(tp).map(|thread| thread.consumer().to_owned());
        let owner = owners.get(tp).map(|owner| member_of(&owner.thread).to_owned());

        let ours_to_claim = owner.is_none() && planned.as_deref() == Some(own);
        let ours_to_release = owner.as_deref() == Some(own);
        if planned != owner && !ours_to_claim && !ours_to_release {
            found.insert(tp.clone(), Mismatch { planned, owner });
        }
    }

    found
}

/// Extracts the consumer id from a thread id. An invalid id is returned unchanged.
fn member_of(thread: &str) -> &str {
    match ConsumerThreadId::parse(thread) {
        Ok(id) => &thread[..id.consumer().len()],
        Err(_) => thread,
    }
}

/// Groups the mismatches by member and problem.
pub(super) fn faults(
    mismatches: &BTreeMap<TopicPartition, Mismatch>,
    owners: &Owners,
    snapshot: &GroupSnapshot,
    strategy: Strategy,
) -> Vec<PeerFault> {
    let holders: BTreeSet<&str> = owners.values().map(|owner| member_of(&owner.thread)).collect_tree();

    let mut found: BTreeMap<(&str, Problem), BTreeSet<TopicPartition>> = BTreeMap::new();
    for (tp, mismatch) in mismatches {
        let fault = match (&mismatch.owner, &mismatch.planned) {
            (Some(owner), planned) => (owner.as_str(), Problem::Holds { planned: planned.clone() }),
            (None, Some(planned)) if holders.contains(planned.as_str()) => {
                (planned.as_str(), Problem::Unclaimed)
            }
            (None, Some(planned)) => (planned.as_str(), Problem::GaveUp),
            (None, None) => continue,
        };
        found.entry(fault).or_default().insert(tp.clone());
    }

    let cause = CauseFinder { owners, snapshot, strategy, plans: OnceCell::new() };
    let mut faults = Vec::with_capacity(found.len());
    for ((member, problem), partitions) in found {
        let likely = cause.of(member, &problem, &partitions);
        faults.push(PeerFault { member: member.to_owned(), problem, partitions, likely });
    }

    faults
}

/// The evidence from which a cause is inferred.
struct CauseFinder<'a> {
    owners: &'a Owners,
    snapshot: &'a GroupSnapshot,
    strategy: Strategy,
    /// The assignment under each strategy, computed once for all faults.
    plans: OnceCell<[(Strategy, Plan); 3]>,
}

impl CauseFinder<'_> {
    fn of(&self, member: &str, problem: &Problem, partitions: &BTreeSet<TopicPartition>) -> Option<Likely> {
        let is_round_robin = self.strategy != Strategy::Range;
        match problem {
            Problem::Holds { .. } if self.snapshot.member(member).is_none() => Some(Likely::NotRegistered),
            Problem::Holds { planned: None }
                if partitions.iter().all(|tp| &*tp.topic == TRANSACTION_STATE) =>
            {
                Some(Likely::TakesInTransactionState)
            }
            Problem::GaveUp if is_round_robin && refused_before_0_10_2(self.snapshot) => {
                Some(Likely::RefusesUnequalSubscriptions)
            }
            Problem::GaveUp => None,
            Problem::Holds { .. } | Problem::Unclaimed => self.other_strategy(member).map(Likely::PlansBy),
        }
    }

    /// Returns the only strategy that explains all partitions that `member` owns, if that is not our
    /// strategy.
    fn other_strategy(&self, member: &str) -> Option<Strategy> {
        let known = |topic| self.snapshot.partitions.contains_key(topic);
        if !self.snapshot.subscribed_topics().iter().all(known) {
            return None;
        }

        let is_member = |owner: &Owner| member_of(&owner.thread) == member;
        let owned: Vec<_> =
            self.owners.iter().filter(|(_, owner)| is_member(owner)).map(|(tp, _)| tp).collect();

        let all = [Strategy::Range, Strategy::RoundRobinBefore1, Strategy::RoundRobin];
        let plans = self.plans.get_or_init(|| all.map(|strategy| (strategy, strategy.assign(self.snapshot))));

        let fits = |plan: &Plan| {
            owned.iter().all(|tp| plan.get(*tp).is_some_and(|thread| thread.consumer() == member))
        };
        let fitting: Vec<_> =
            plans.iter().filter(|(_, plan)| fits(plan)).map(|(strategy, _)| *strategy).collect();

        match fitting[..] {
            [strategy] if strategy != self.strategy => Some(strategy),
            _ => None,
        }
    }
}

/// Formats the fault and its remedy for a log.
impl fmt::Display for PeerFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { member, problem, partitions, likely } = self;
        let partitions = NamedPartitions(partitions);

        match problem {
            Problem::GaveUp => write!(
                f,
                "member {member} owns nothing although it is assigned {partitions}, which nobody reads; it \
                 has stopped rebalancing, as a Scala consumer does after rebalance.max.retries; restart it, \
                 and if this recurs, compare partition.assignment.strategy, troupe.roundrobin.peers and the \
                 versions of all members"
            )?,
            Problem::Unclaimed => write!(
                f,
                "member {member} is assigned but does not own {partitions}, which nobody reads; it computes \
                 a different assignment or its claims fail; see its log"
            )?,
            Problem::Holds { planned: Some(planned) } => write!(
                f,
                "member {member} owns {partitions}, assigned to member {planned}; the members compute \
                 different assignments; compare partition.assignment.strategy, troupe.roundrobin.peers and \
                 the versions of all members"
            )?,
            Problem::Holds { planned: None } => {
                write!(f, "member {member} owns {partitions}, assigned to no member")?;
            }
        }

        match likely {
            Some(likely) => write!(f, "; likely because {likely}"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Likely {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::RefusesUnequalSubscriptions => {
                "a Scala consumer before 0.10.2 refuses roundrobin if subscriptions or stream counts differ \
                 between topics: give all members the same subscription, or use range"
            }
            Self::PlansBy(Strategy::Range) => {
                "it uses range: set the same partition.assignment.strategy on \
                                               all members"
            }
            Self::PlansBy(Strategy::RoundRobinBefore1) => {
                "it uses the roundrobin of Kafka before 1.0: set troupe.roundrobin.peers=before-1.0 if all \
                 Scala members are older than 1.0"
            }
            Self::PlansBy(Strategy::RoundRobin) => {
                "it uses the roundrobin of Kafka 1.0: set troupe.roundrobin.peers=1.0 if all Scala members \
                 are 1.0 or later"
            }
            Self::TakesInTransactionState => {
                "a Scala consumer before 0.11 does not treat that topic as internal: set \
                 troupe.internal.topics.peers=before-0.11, or exclude the topic from its filter"
            }
            Self::NotRegistered => {
                "it has no readable registration: its owner node is left over or was \
                                    created manually, or its registration is corrupt"
            }
        })
    }
}

/// The first few partitions, and how many more there are.
struct NamedPartitions<'a>(&'a BTreeSet<TopicPartition>);

impl fmt::Display for NamedPartitions<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> =
            self.0.iter().take(MAX_LISTED_PARTITIONS).map(TopicPartition::to_string).collect();
        f.write_str(&names.join(", "))?;

        match self.0.len().saturating_sub(MAX_LISTED_PARTITIONS) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}
