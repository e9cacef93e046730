//! Snapshots of cluster metadata, and the differences between them. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_troupe_proto::collections::{CollectTree, SharedSort};
use kafka_troupe_proto::config::ServerAddress;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::metadata::{self, MetadataResponse, TopicId};

use super::Scope;
use crate::clients::brokers::BrokerAddress;

/// A snapshot of the cluster's topics and brokers, as reported by one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub(crate) struct MetadataSnapshot {
    /// The live brokers, sorted by id. A snapshot built from a response has at least one.
    pub(crate) brokers: Vec<BrokerAddress>,
    /// The topics that exist.
    pub(crate) topics: BTreeMap<Arc<str>, KnownTopic>,
    /// The id of the Kafka cluster; brokers before 0.10.1 report none.
    pub(crate) cluster_id: Option<Arc<str>>,
    /// The watched topics that an ACL hides. They may exist, but are not in `topics`.
    pub(crate) denied: BTreeSet<Arc<str>>,
    /// The topics that were requested. Any other may exist, but is not in `topics`.
    pub(super) scope: Scope,
}

/// The metadata of one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KnownTopic {
    /// Partition numbers, ascending.
    pub partitions: Vec<i32>,
    /// The topic id, which changes when the topic is recreated. Brokers before 2.8 report none.
    pub id: Option<TopicId>,
    /// Whether the broker marks the topic as internal to Kafka.
    pub is_internal: bool,
}

/// The differences between two metadata snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq, actix::Message)]
#[rtype(result = "()")]
#[non_exhaustive]
pub(crate) struct Changes {
    /// Whether topics were created or deleted.
    pub(crate) topics: bool,
    /// Whether the live brokers, their addresses or the cluster id changed.
    pub(crate) brokers: bool,
    /// The topics whose partitions changed, including created, deleted and recreated topics.
    pub(crate) partitions: BTreeSet<Arc<str>>,
}

impl Changes {
    /// Returns `true` if nothing changed.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl MetadataSnapshot {
    /// Builds a snapshot from a response that lists brokers. A temporarily unavailable topic keeps its entry
    /// from `known`, the previous snapshot.
    pub(crate) fn of(known: Option<&Self>, response: MetadataResponse) -> Self {
        let brokers = BrokerAddress::listed(&response);
        let before = |name: &str| known.and_then(|known| known.topics.get(name));
        let topics = response.topics.into_iter().filter_map(|topic| {
            let name = Arc::clone(&topic.name);
            KnownTopic::next(before(&name), topic).map(|topic| (name, topic))
        });

        Self { topics: topics.collect_tree(), brokers, cluster_id: response.cluster_id, ..Self::default() }
    }

    /// Whether the snapshot says of each topic of `scope` whether it exists.
    pub(crate) fn covers(&self, scope: &Scope) -> bool {
        covers(&self.scope, scope)
    }

    /// Whether the topic was requested, and the broker did not report it.
    pub(super) fn is_without(&self, topic: &str) -> bool {
        !self.topics.contains_key(topic) && self.scope.as_ref().is_none_or(|names| names.contains(topic))
    }

    /// Forgets the topics outside `scope`.
    pub(super) fn restrict(&mut self, scope: &Scope) {
        let Some(names) = scope else { return };

        self.topics.retain(|name, _| names.contains(name));
        self.denied.retain(|name| names.contains(name));
        self.scope = Some(match &self.scope {
            Some(own) => own & names,
            None => names.clone(),
        });
    }

    /// Takes the topics that were not requested from an earlier snapshot of all topics.
    pub(super) fn complete_from(&mut self, listing: &Self) {
        let Some(requested) = self.scope.take() else { return };

        let others = listing.topics.iter().filter(|(name, _)| !requested.contains(*name));
        self.topics.extend(others.map(|(name, topic)| (Arc::clone(name), topic.clone())));
    }

    /// Returns the changes since the snapshot `known`. Without one, everything counts as new.
    pub(crate) fn changes(&self, known: Option<&Self>) -> Changes {
        let nothing = Self::default();
        let known = known.unwrap_or(&nothing);

        let names = self.topics.keys().chain(known.topics.keys());
        let differs = |name: &&Arc<str>| match (self.topics.get(*name), known.topics.get(*name)) {
            (Some(now), Some(before)) => now.partitions != before.partitions || now.is_remade(before),
            _ => true,
        };
        let differing = names.filter(differs);
        let denied_or_allowed = self.denied.symmetric_difference(&known.denied);

        Changes {
            topics: !self.topics.keys().eq(known.topics.keys()),
            brokers: self.brokers != known.brokers || self.cluster_id != known.cluster_id,
            partitions: differing.chain(denied_or_allowed).cloned().collect_tree(),
        }
    }

    /// The id of the broker that advertises `address`.
    pub(super) fn broker_at(&self, address: &ServerAddress) -> Option<i32> {
        self.brokers
            .iter()
            .find(|broker| broker.host == address.host && broker.port == address.port)
            .map(|broker| broker.id)
    }

    pub(super) fn id_of(&self, topic: &str) -> Option<TopicId> {
        self.topics.get(topic)?.id
    }

    /// Whether a topic of the earlier snapshot `known` has another id here.
    pub(super) fn recreates(&self, known: &Self) -> bool {
        known
            .topics
            .iter()
            .any(|(name, before)| self.topics.get(name).is_some_and(|now| now.is_remade(before)))
    }

    /// A copy with the topics that `later` reports as created, grown or recreated. Nothing is removed.
    pub(super) fn with_additions(&self, later: &Self) -> Self {
        let mut next = Self { scope: later.scope.clone(), ..self.clone() };
        for (name, now) in &later.topics {
            let is_added = match self.topics.get(name) {
                Some(before) => now.is_remade(before) || now.partitions.len() > before.partitions.len(),
                None => true,
            };
            if is_added {
                next.topics.insert(Arc::clone(name), now.clone());
            }
        }

        next.denied.retain(|name| !next.topics.contains_key(name));
        next
    }

    /// Returns whether any topic or partition of `known` is missing. A recreated topic may have fewer
    /// partitions.
    pub(crate) fn lacks(&self, known: &Self) -> bool {
        known.topics.iter().any(|(name, before)| match self.topics.get(name) {
            None => true,
            Some(now) => now.partitions.len() < before.partitions.len() && !now.is_remade(before),
        })
    }
}

impl KnownTopic {
    /// Reads a topic of a response, given its entry in the previous snapshot. `None` leaves it out of the new
    /// one.
    fn next(known: Option<&Self>, topic: metadata::Topic) -> Option<Self> {
        if matches!(topic.error, ErrorCode::UnknownTopicOrPartition | ErrorCode::TopicAuthorizationFailed) {
            return None;
        }
        if !topic.error.is_ok() && topic.partitions.is_empty() {
            // The topic is being created or is unavailable, so the empty list means nothing.
            return known.cloned();
        }

        let mut partitions: Vec<_> = topic.partitions.iter().map(|partition| partition.partition).collect();
        partitions.shared_sort();
        partitions.dedup();

        Some(Self { partitions, id: topic.id, is_internal: topic.is_internal })
    }

    /// Returns whether the topic was recreated since `before`: both have an id, and the ids differ.
    pub fn is_remade(&self, before: &Self) -> bool {
        matches!((self.id, before.id), (Some(now), Some(before)) if now != before)
    }
}

/// Whether `outer` includes all topics of `inner`.
pub(super) fn covers(outer: &Scope, inner: &Scope) -> bool {
    match (outer, inner) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(outer), Some(inner)) => inner.is_subset(outer),
    }
}

#[cfg(test)]
mod tests;
