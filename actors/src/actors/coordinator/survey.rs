//! Reads what the group has stored for other partitions, which decides where a partition without an offset starts.
//!
//! | Offsets in | Evidence that a partition was added |
//! |---|---|
//! | Kafka | The stamps of the topic's other offsets |
//! | ZooKeeper, beside Kafka's nodes | The partition's node is younger than the group's `offsets/<topic>` |
//! | ZooKeeper, with `bootstrap.servers` | A stamp in the data of `owners/<topic>`, which other clients ignore |
//!
//! The ZooKeeper back end adds the evidence of the last two rows.
//! Each read happens at most once per rebalance, and before any of that rebalance's first positions is stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::{BoxFuture, Shared};
use futures_util::{FutureExt, TryFutureExt};
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::config::{OffsetReset, OffsetsStorage};
use kafka_troupe_proto::group::Generation;
use kafka_troupe_proto::group::start::{Stamp, Survey};
use tokio::task::JoinSet;

use super::starting::Start;
use super::{CoordinatorParts, Core};
use crate::services::admin::KafkaAdmin;

/// A read that starts when it is first awaited. It is not local, because the public coordinator is `Send` and `Sync`.
type Lazy<T> = Shared<BoxFuture<'static, Result<Arc<T>, String>>>;

/// The reads of the current rebalance, by key.
#[derive(Default)]
pub(super) struct Reads<K, T>(Generation, BTreeMap<K, Lazy<T>>);

impl<K: Ord, T: Send + Sync + 'static> Reads<K, T> {
    /// Returns the read of `key` in this rebalance. Only the first call creates it.
    pub(super) fn get<F>(&mut self, generation: Generation, key: K, read: impl FnOnce() -> F) -> Lazy<T>
    where
        F: Future<Output = Result<T, String>> + Send + 'static,
    {
        if std::mem::replace(&mut self.0, generation) != generation {
            self.1.clear();
        }
        self.1.entry(key).or_insert_with(|| read().map_ok(Arc::new).boxed().shared()).clone()
    }
}

/// The stamps of the group's offsets in Kafka, for each topic that has offsets.
pub(super) type GroupOffsets = OrderedMap<Arc<str>, BTreeSet<Stamp>>;

impl Core {
    /// Surveys the group's offsets in Kafka for a starting partition. Nothing is read until the result is awaited.
    pub(super) fn survey(&mut self, start: &Start) -> impl Future<Output = Result<Survey, String>> + use<> {
        let (parts, topic) = (&self.parts, Arc::clone(&start.partition.topic));
        let offsets = self.offsets_in_kafka.get(start.generation, (), || group_offsets(Arc::clone(parts)));
        // Brokers delete a deleted topic's offsets, which leaves the generation as the only trace of earlier members.
        let has_rebalanced = (parts.config.auto_commit_enable || parts.config.exactly_once)
            && parts.membership.identity().is_some_and(|it| it.generation > 1);
        offsets.map_ok(move |offsets| Survey {
            stamps: offsets.get(&topic).into_iter().flatten().copied().collect(),
            is_younger_than_offsets: false,
            has_history: !offsets.is_empty() || has_rebalanced,
        })
    }

    /// Describes a topic as of the last group read.
    pub(super) fn stamp_now(&self, topic: &str) -> Stamp {
        let topic = self.topics.get(topic);
        let count = topic.and_then(|it| it.partitions.last()).map_or(i32::MAX, |last| last.saturating_add(1));
        Stamp::new(
            count,
            topic.and_then(|it| it.identity),
            self.parts.client.options.cluster.get().as_deref(),
        )
    }
}

async fn group_offsets(parts: Arc<CoordinatorParts>) -> Result<GroupOffsets, String> {
    let (config, mut found) = (&parts.config, GroupOffsets::new());
    let resets = [config.auto_offset_reset, config.new_partitions_reset];
    let is_in_kafka = config.has_group() && config.offsets_storage == OffsetsStorage::Kafka;
    if !is_in_kafka || resets == [OffsetReset::Smallest; 2] {
        return Ok(found);
    }
    let kafka = KafkaAdmin::with(parts.client.clone()).asking_once().of_groups_in_kafka();
    let (kafka, group) = (kafka.with_timeout(config.offsets_channel_socket_timeout), config.group_id.clone());
    // a local task that ends with this future, because the admin client's futures are not `Send`
    let mut task = JoinSet::new();
    task.spawn_local(async move { kafka.stored(&group).await.map_err(|error| error.to_string()) });
    let stored = task.join_next().await.and_then(Result::ok);
    for (partition, committed) in stored.ok_or("the task that reads the group's offsets has failed")?? {
        found.entry(partition.topic).or_default().extend(Stamp::parse(&committed.metadata));
    }
    Ok(found)
}
