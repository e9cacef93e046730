//! Handles topics that are deleted and recreated under the same name. The group's snapshot looks unchanged,
//! but an offset of the old topic would skip records of the new one: if the group had reached 500, it would
//! miss 0 to 499.
//!
//! * An offset node written before the transaction that created the topic's node belongs to the old topic. No
//!   old offset may therefore be written after that transaction. Commits stop from when the change is noticed
//!   until the position is reset, and a deleted topic gets no final commit.
//! * An offset in Kafka names its topic in its stamp, however late it is written. Without a stamp one gap
//!   remains: a member commits an old offset between the recreation and the watch event, then dies before it
//!   resets the position.
//! * The claim records that its position is outdated (`Incarnation::is_outdated`), so
//!   the fact survives a restart of the stream or the fetcher manager.
//! * A reset that overlaps the recreation could refer to either topic, so it is repeated. The claim counts
//!   recreations for this purpose. Revoked claims are notified too, until their final commit is done.
//! * Offset 0 is always valid: it skips nothing, and operators store it before they create a topic. Other
//!   offsets that are copied to a new ZooKeeper before the topics exist look outdated and are reset. Write
//!   them again after creating the topics.
//! * With `bootstrap.servers`, a node of the group replaces the topic's node (`zk::topic_ids`). If brokers
//!   report an id that this node lists as superseded, the topic gets no new partitions and no commits. Other
//!   topics continue. Its claims keep their positions, and commit them again if the hold ends with the same
//!   id.
//! * Another id may come from a stale broker, so it counts only once it has passed an `IdCheck`. If an
//!   earlier id counts again, the reset goes to the position that the claim, or this member's last one, had
//!   in that topic.
//! * KIP-848 grants topics by id, and other members may get the new topic at once. A claim therefore waits
//!   for its revocation instead of a reset, and none starts while the grant and the metadata disagree. Until
//!   the member notices the recreation, its fetches carry the id of the deleted topic, and so read nothing of
//!   the new one.
//! * Without ZooKeeper, the member compares each id with the last one that it has read. Brokers delete the
//!   offsets of a deleted topic.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::start::TopicIdentity;

use super::topics::{Incarnation, Topic, Topics};
use super::{Core, Ctx, spawn};
use crate::actors::fetcher_manager::TopicsRemade;
use crate::data::registry::OwnedPartition;

/// The topic to which the position of a starting partition refers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PositionTopic {
    /// No newer topic of that name is known.
    Current,
    /// The last group read found a newer topic of the same name.
    Deleted,
}

impl Core {
    /// Applies the topics of a group read. Unwatches those that no longer matter, such as deleted topics of a
    /// filter and topics of a member that left.
    pub(super) fn apply_topics(&mut self, topics: Topics, has_topic_filter: bool) {
        self.has_topic_filter = has_topic_filter;
        let previous = std::mem::replace(&mut self.topics, topics);
        self.source.retain_watches(&self.topics);

        let existing = self.topics.iter().filter(|(_, topic)| topic.exists);
        let identities = existing.map(|(name, topic)| (Arc::clone(name), topic.identity));
        self.parts.registry.history.set_topics(identities);
        self.forget_old_topics();

        let counts = &self.parts.registry.partition_counts;
        counts.retain(|name, _| self.topics.contains_key(name));
        for (name, topic) in self.topics.iter() {
            let count = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
            counts.insert(Arc::clone(name), count);
        }

        // In the other order, a hold could end before the positions in a deleted topic are marked.
        self.mark_recreated(&previous);
        self.update_holds();
        for claim in &self.parts.registry.unflushed() {
            self.suppress_final_commit_if_deleted(claim);
        }
    }

    fn forget_old_topics(&self) {
        let registry = &self.parts.registry;
        registry.drop_ended_claims();

        let Some(remembered) = registry.remembered_topics() else { return };
        registry.retain_topics(&remembered);
        self.parts.client.cluster.offset_refusals.retain_topics(&remembered);
    }

    /// Checks for recreated topics during a shutdown. A leaving member no longer reads its group, but its
    /// handlers may delay the final commit past a recreation.
    pub(super) fn read_topics_while_leaving(&self, ctx: &mut Ctx) {
        let source = self.source.clone();
        let session = self.session;
        let previous = self.topics.clone();
        let read = async move {
            let reader = source.open(session).await?;
            let wanted = previous.keys().cloned().collect_tree();
            reader.topics(wanted, &previous).await
        };

        spawn(read, ctx, |read, this, _| match read {
            Ok(topics) => this.core.apply_topics(topics, this.core.has_topic_filter),
            Err(why) => tracing::warn!(why, "cannot check for recreated topics before the final commit"),
        });
    }

    /// Holds the commits of topics with a disputed id, whose offsets could be attributed to the new topic. A
    /// hold ends with a read that finds a current id, but not with one that finds no id.
    ///
    /// Without ZooKeeper, no commit is held. Its stamp names its topic, and a transaction could not wait.
    fn update_holds(&self) {
        if self.source.topic_nodes().is_none() {
            return;
        }

        for partition in self.incarnations.keys() {
            let Some(topic) = self.topics.get(&partition.topic) else { continue };

            if topic.dispute.is_some() || topic.incarnation.is_some() {
                self.parts.registry.set_on_hold(partition, topic.dispute.is_some());
            }
        }
    }

    /// The incarnation of `topic` at the last group read.
    pub(super) fn incarnation(&self, topic: &str) -> Option<Incarnation> {
        self.topics.get(topic)?.incarnation
    }

    /// Records the topic incarnation in which a partition starts. `validated` is the one against which its
    /// position was validated.
    ///
    /// The position and the group are read separately, so either read may be the first to see a recreation.
    pub(super) fn record_start_incarnation(
        &mut self,
        partition: &TopicPartition,
        validated: Option<Incarnation>,
    ) -> PositionTopic {
        let last_read = self.incarnation(&partition.topic);
        if last_read.is_some() && validated > last_read {
            // The read of the position saw the recreation first.
            self.parts.registry.history.topic_recreated(&partition.topic);
        }

        if validated.is_some() && last_read > validated {
            // The group read saw the recreation first.
            self.incarnations.insert(partition.clone(), last_read);
            return PositionTopic::Deleted;
        }

        self.incarnations.insert(partition.clone(), validated.or(last_read));
        PositionTopic::Current
    }

    /// Marks the partitions of recreated topics. They are not committed until they have a position in the new
    /// topic.
    fn mark_recreated(&mut self, previous: &Topics) {
        let registry = &self.parts.registry;

        // Revoked partitions are kept until their final commit is done.
        self.incarnations.retain(|partition, _| registry.may_be_written(partition));

        let mut recreated = Vec::new();
        for (partition, recorded) in self.incarnations.iter_mut() {
            let Some(topic) = self.topics.get(&partition.topic) else { continue };
            let Topic { incarnation: Some(latest), identity, .. } = topic else { continue };

            // Upgraded brokers report ids for topics that had none. That is no recreation.
            let recorded = recorded.get_or_insert(*latest);

            let before = previous.get(&partition.topic);
            let has_new_record = before.is_some_and(|before| is_recorded_anew(topic, before));

            // The claim's own id counts again. Its position is valid, but the stored offset now looks like an
            // old one.
            if latest > recorded && before.is_some_and(|before| is_reinstated(topic, before)) {
                *recorded = *latest;
                if let Some(claim) = registry.committable_one(partition) {
                    claim.topic_reinstated();
                }
            }

            // `latest` can also be the older one, because the group read may predate the partition's start.
            if latest > recorded || has_new_record {
                *recorded = *latest;
                tracing::warn!(%partition, "topic was deleted and recreated; resetting the position");
                registry.topic_remade(partition);
                recreated.push(partition.clone());
            }

            if latest == recorded
                && let Some(identity) = *identity
            {
                let is_granted = !self.parts.membership.grant_excludes(Some(identity));
                // The stamps of the claim's further commits name this topic.
                registry.identify(partition, identity, is_granted);
            }
        }

        if !recreated.is_empty() {
            self.parts.fetchers.do_send(TopicsRemade(recreated));
        }
    }

    /// Suppresses the final commit if the topic was deleted. The topic could be recreated before the write,
    /// and the offset would then be attributed to the new topic.
    pub(super) fn suppress_final_commit_if_deleted(&self, claim: &OwnedPartition) {
        let exists = self.topics.get(&claim.topic_partition.topic).is_some_and(|topic| topic.exists);
        if !exists {
            // A deletion is marked like a recreation: nothing is committed until the next reset.
            claim.topic_recreated();
        }
    }
}

/// Whether a topic has another id than at the previous read, but no higher incarnation. An operator has then
/// deleted the group's node of topic ids, and the new node starts again at incarnation 0.
fn is_recorded_anew(now: &Topic, before: &Topic) -> bool {
    match (now.last_id, before.last_id) {
        (Some(latest), Some(earlier)) => latest.id != earlier.id && latest.incarnation <= earlier.incarnation,
        _ => false,
    }
}

/// Whether a topic still has the id of the previous read, which had found that id disputed.
fn is_reinstated(now: &Topic, before: &Topic) -> bool {
    let Some(dispute) = before.dispute else { return false };
    let identity = Some(TopicIdentity::Id(dispute.id));

    now.identity == identity && before.identity == identity
}
