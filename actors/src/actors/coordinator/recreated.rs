//! Handles topics that are deleted and recreated under the same name. The group's snapshot looks unchanged, but an
//! offset of the old topic would skip records of the new one.
//!
//! * An offset node written before the transaction that created the topic's node belongs to the old topic. No old
//!   offset may therefore be written after that transaction. Commits stop from when the change is noticed until the
//!   position is reset, and a deleted topic gets no final commit.
//! * An offset in Kafka names its topic in its stamp, however late it is written. Without a stamp one gap remains: a
//!   member commits an old offset between the recreation and the watch event, then dies before it resets the position.
//! * The claim records that its position is outdated (`Incarnation::is_outdated`), so
//!   the fact survives a restart of the stream or the fetcher manager.
//! * A reset that overlaps the recreation could refer to either topic, so it is repeated. The claim counts recreations
//!   for this purpose. Revoked claims are notified too, until their final commit is done.
//! * Offset 0 is always valid: it skips nothing, and operators store it before they create a topic. Other offsets that
//!   are copied to a new ZooKeeper before the topics exist look outdated and are reset. Write them again
//!   after creating the topics.
//! * With `bootstrap.servers`, a node of the group replaces the topic's node (`zk::topic_ids`). If brokers report an
//!   id that this node lists as superseded, the topic gets no new partitions and no commits. Other topics continue.
//! * KIP-848 grants topics by id, and other members may get the new topic at once. A claim therefore waits for its
//!   revocation instead of a reset, and none starts while the grant and the metadata disagree.
//! * Without ZooKeeper, the member compares the ids of successive reads. Brokers delete the offsets of a deleted topic.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;

use super::topics::{Incarnation, Topic, Topics};
use super::{Core, Ctx, spawn};
use crate::actors::fetcher_manager::TopicsRemade;
use crate::data::registry::OwnedPartition;

impl Core {
    /// Applies the topics of a group read. Unwatches those that no longer matter, such as deleted topics of a filter
    /// and topics of a member that left.
    pub(super) fn apply_topics(&mut self, topics: Topics, filtered: bool) {
        self.filtered = filtered;
        let before = std::mem::replace(&mut self.topics, topics);
        before.keys().filter(|name| !self.topics.contains_key(*name)).for_each(|it| self.source.unwatch(it));
        let existing = self.topics.iter().filter(|(_, topic)| topic.exists);
        self.parts.registry.history.set_topics(existing.map(|(name, it)| (Arc::clone(name), it.identity)));
        let counts = &self.parts.registry.partition_counts;
        counts.retain(|name, _| self.topics.contains_key(name));
        for (name, topic) in self.topics.iter() {
            counts.insert(Arc::clone(name), u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX));
        }
        self.keep_outdated_uncommitted();
        self.mark_recreated();
        self.parts.registry.unflushed().iter().for_each(|partition| self.keep_unflushed_if_gone(partition));
    }

    /// A leaving member no longer reads its group, but its handlers may delay the final commit past a recreation.
    pub(super) fn read_topics_while_leaving(&self, ctx: &mut Ctx) {
        let (source, session, before) = (self.source.clone(), self.session, self.topics.clone());
        let read = async move {
            source.open(session).await?.topics(before.keys().cloned().collect_tree(), &before).await
        };
        spawn(read, ctx, |read, this, _| match read {
            Ok(topics) => this.core.apply_topics(topics, this.core.filtered),
            Err(why) => tracing::warn!(why, "cannot check for recreated topics before the final commit"),
        });
    }

    /// Stops commits for topics with a superseded id, whose offsets would be attributed to the new topic.
    fn keep_outdated_uncommitted(&self) {
        let is_outdated =
            |key: &&TopicPartition| self.topics.get(&key.topic).is_some_and(|topic| topic.is_outdated);
        let outdated = self.incarnations.keys().filter(is_outdated);
        for partition in outdated.filter_map(|key| self.parts.registry.get(key)) {
            partition.topic_recreated();
        }
    }

    /// The incarnation of `topic` at the last group read.
    pub(super) fn incarnation(&self, topic: &str) -> Option<Incarnation> {
        self.topics.get(topic)?.incarnation
    }

    /// Records the incarnation in which a partition starts. Returns whether the last group read found a newer one.
    pub(super) fn begin_under(
        &mut self,
        partition: &TopicPartition,
        incarnation: Option<Incarnation>,
    ) -> bool {
        let last = self.incarnation(&partition.topic);
        if last.is_some() && incarnation > last {
            self.parts.registry.history.topic_recreated(&partition.topic);
        }
        let is_recreated = last.zip(incarnation).is_some_and(|(last, begun)| last > begun);
        self.incarnations.insert(partition.clone(), if is_recreated { last } else { incarnation.or(last) });
        is_recreated
    }

    /// Marks the partitions of recreated topics. They are not committed until they have a position in the new topic.
    fn mark_recreated(&mut self) {
        let (mut recreated, registry) = (Vec::new(), &self.parts.registry);
        // revoked partitions are kept until their final commit is done
        self.incarnations.retain(|partition, _| registry.may_be_written(partition));
        for (partition, begun) in self.incarnations.iter_mut() {
            let Some(Topic { incarnation: Some(now), identity, .. }) = self.topics.get(&partition.topic)
            else {
                continue;
            };
            // upgraded brokers report ids for topics that had none, and a read may predate the partition's start
            let began = begun.get_or_insert(*now);
            if now > began {
                *began = *now;
                tracing::warn!(%partition, "topic was deleted and recreated; resetting the position");
                registry.topic_remade(partition);
                recreated.push(partition.clone());
            }
            if let Some(identity) = identity.filter(|_| now == began) {
                registry.identify(partition, identity, !self.parts.membership.grant_excludes(Some(identity)));
            }
        }
        if !recreated.is_empty() {
            self.parts.fetchers.do_send(TopicsRemade(recreated));
        }
    }

    /// Suppresses the final commit if the topic was deleted. The topic could be recreated before the write, and the
    /// offset would then be attributed to the new topic.
    pub(super) fn keep_unflushed_if_gone(&self, partition: &OwnedPartition) {
        if !self.topics.get(&partition.topic_partition.topic).is_some_and(|topic| topic.exists) {
            partition.topic_recreated();
        }
    }
}
