//! Partition assignment. Troupe and Scala members must compute the same result from the same snapshot
//! (INV-5).

use std::collections::BTreeMap;

use super::GroupSnapshot;
use crate::TopicPartition;
use crate::collections::{CollectTree, SharedSort};
use crate::config::{AssignmentStrategy, ConsumerConfig, RoundRobinPeers};
use crate::java::java_hash;
use crate::zk::ConsumerThreadId;

/// `partition.assignment.strategy`. ZooKeeper does not record it, so configure all members alike; otherwise
/// their assignments never converge. [`PeerCheck`](super::PeerCheck) reports members that disagree.
///
/// # Differences between versions of the Scala consumer
/// - `range` is the same in all versions. So is the order of thread ids: as text, by UTF-16 code units.
/// - `roundrobin` sorts partitions by the hash of a key that Kafka 1.0 changed. `troupe.roundrobin.peers`
///   selects the variant.
/// - Before 0.10.2 (KAFKA-2434), `roundrobin` requires at least one topic, and the same threads on every
///   topic. Otherwise the Scala member fails `rebalance.max.retries` times and stops trying. It stays
///   registered, so nobody reads its partitions. Troupe follows the relaxed rule of 0.10.2.
/// - Scala leaves the order of partitions with equal hashes (topics `Aa` and `BB`) undefined. Troupe orders
///   them by topic and partition.
/// - Before 0.11, a filter such as `.*` includes `__transaction_state` regardless of
///   `exclude.internal.topics`; `troupe.internal.topics.peers` selects the behaviour. A group with both kinds
///   of member disagrees on that topic under `range`, and possibly on all topics under `roundrobin`, so
///   exclude it in the filter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Strategy {
    /// `range` (default): each thread gets consecutive partitions of each topic.
    #[default]
    Range,
    /// `roundrobin` with the key of Scala consumers before 1.0, `[topic,partition]`.
    RoundRobinBefore1,
    /// `roundrobin` with the key of Scala consumers from 1.0 on, `topic-partition`.
    RoundRobin,
}

/// The thread that each partition is assigned to.
pub type Plan = BTreeMap<TopicPartition, ConsumerThreadId>;

/// The entries of a [`Plan`], in any order. Collecting them is much faster than inserting each.
type Pairs = Vec<(TopicPartition, ConsumerThreadId)>;

impl Strategy {
    /// Returns the strategy that `config` selects.
    pub fn configured(config: &ConsumerConfig) -> Self {
        match (config.partition_assignment_strategy, config.roundrobin_peers) {
            (AssignmentStrategy::Range, _) => Self::Range,
            (AssignmentStrategy::RoundRobin, RoundRobinPeers::Before1) => Self::RoundRobinBefore1,
            (AssignmentStrategy::RoundRobin, RoundRobinPeers::From1) => Self::RoundRobin,
        }
    }

    /// Computes the assignment of the whole group.
    pub(crate) fn assign(self, snapshot: &GroupSnapshot) -> Plan {
        self.pairs(snapshot).into_iter().collect_tree()
    }

    /// Computes one member's share of the assignment.
    pub(crate) fn assign_to(self, snapshot: &GroupSnapshot, consumer_id: &str) -> Plan {
        self.pairs(snapshot).into_iter().filter(|(_, thread)| thread.consumer() == consumer_id).collect_tree()
    }

    fn pairs(self, snapshot: &GroupSnapshot) -> Pairs {
        match self {
            Self::Range => range(snapshot),
            Self::RoundRobinBefore1 => round_robin(snapshot, |tp| format!("[{},{}]", tp.topic, tp.partition)),
            Self::RoundRobin => round_robin(snapshot, |tp| format!("{}-{}", tp.topic, tp.partition)),
        }
    }
}

/// Gives each thread consecutive partitions of each topic. With 8 partitions and 3 threads, they get 3, 3
/// and 2.
fn range(snapshot: &GroupSnapshot) -> Pairs {
    let mut pairs = Pairs::new();
    for topic in snapshot.subscribed_topics() {
        let partitions = snapshot.partitions_of(&topic);
        let threads = snapshot.threads(&topic);
        let per_thread = partitions.len() / threads.len();
        let extra = partitions.len() % threads.len();

        let mut rest = partitions.iter();
        for (index, thread) in threads.into_iter().enumerate() {
            let share = per_thread + usize::from(index < extra);
            for partition in rest.by_ref().take(share) {
                pairs.push((TopicPartition::new(topic.clone(), *partition), thread.clone()));
            }
        }
    }

    pairs
}

/// The relaxed rule of 0.10.2 and later: cycles through all threads, skipping those not subscribed to the
/// topic.
fn round_robin(snapshot: &GroupSnapshot, key: impl Fn(&TopicPartition) -> String) -> Pairs {
    let topics = snapshot.subscribed_topics();
    let subscribed: BTreeMap<_, _> =
        topics.iter().map(|topic| (topic, snapshot.threads(topic))).collect_tree();

    let mut threads: Vec<_> = subscribed.values().flatten().collect();
    threads.shared_sort();
    threads.dedup();

    let mut partitions: Vec<_> = topics
        .iter()
        .flat_map(|topic| {
            let numbers = snapshot.partitions_of(topic).iter();
            numbers.map(move |partition| TopicPartition::new(topic.clone(), *partition))
        })
        .collect();
    partitions.shared_sort_by_key(|tp| java_hash(&key(tp)));

    let mut circle = threads.iter().cycle();
    let mut pairs = Pairs::with_capacity(partitions.len());
    for tp in partitions {
        let subscribers = &subscribed[&tp.topic];
        // Every topic here has a subscriber, so the search ends.
        let thread = circle
            .find(|thread| subscribers.len() == threads.len() || subscribers.contains(**thread))
            .expect("a subscribed topic has threads");
        pairs.push((tp, (*thread).clone()));
    }

    pairs
}

/// Whether Scala members before 0.10.2 refuse `roundrobin` for this group (KAFKA-2434): no topic at all, or
/// topics with unequal threads.
pub(super) fn refused_before_0_10_2(snapshot: &GroupSnapshot) -> bool {
    let topics = snapshot.subscribed_topics();
    let mut threads: Vec<_> = topics.iter().map(|topic| snapshot.threads(topic)).collect();
    threads.dedup();
    threads.len() != 1
}

#[cfg(test)]
mod tests;
