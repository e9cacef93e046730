//! Reads what the group has stored for other partitions, which decides where a partition without an offset
//! starts. Such a read is a *survey*. It tells a partition that was added to a running group from one of a
//! new group.
//!
//! | Offsets in | Evidence that a partition was added |
//! |---|---|
//! | Kafka | The stamps of the topic's other offsets |
//! | ZooKeeper, beside Kafka's nodes | The partition's node is younger than the group's `offsets/<topic>` |
//! | ZooKeeper, with `bootstrap.servers` | A stamp in the data of `owners/<topic>`, which other clients ignore |
//!
//! The ZooKeeper back end adds the evidence of the last two rows.
//! Each read happens at most once per rebalance, and before any of that rebalance's first positions is
//! stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::{BoxFuture, Shared};
use futures_util::{FutureExt, TryFutureExt};
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::config::OffsetsStorage;
use kafka_troupe_proto::group::Generation;
use kafka_troupe_proto::group::start::{Stamp, Survey};
use tokio::task::JoinSet;

use super::starting::PartitionStart;
use super::{CoordinatorParts, Core};
use crate::services::admin::KafkaAdmin;

/// The partition count in the stamp of a topic whose partitions are unknown. It makes no partition look
/// added.
const UNKNOWN_PARTITION_COUNT: i32 = i32::MAX;

/// A read that starts when it is first awaited, and whose clones all get the same result. It is not a local
/// future, because the public coordinator is `Send` and `Sync`.
type LazyRead<T> = Shared<BoxFuture<'static, Result<Arc<T>, String>>>;

/// The reads that all starts of the current rebalance share, by key.
#[derive(Default)]
pub(super) struct SharedReads<K, T> {
    /// The rebalance to which `reads` belong.
    generation: Generation,
    reads: BTreeMap<K, LazyRead<T>>,
}

impl<K: Ord, T: Send + Sync + 'static> SharedReads<K, T> {
    /// Returns the read of `key` in this rebalance. Only the first call creates it.
    pub(super) fn get<F>(&mut self, generation: Generation, key: K, read: impl FnOnce() -> F) -> LazyRead<T>
    where
        F: Future<Output = Result<T, String>> + Send + 'static,
    {
        if self.generation != generation {
            self.generation = generation;
            self.reads.clear();
        }

        let shared = self.reads.entry(key).or_insert_with(|| read().map_ok(Arc::new).boxed().shared());
        shared.clone()
    }
}

/// The stamps of the group's offsets in Kafka, for each topic that has offsets.
pub(super) type GroupOffsets = OrderedMap<Arc<str>, BTreeSet<Stamp>>;

impl Core {
    /// Surveys the group's offsets in Kafka for a starting partition. Nothing is read until the result is
    /// awaited.
    pub(super) fn survey(
        &mut self,
        start: &PartitionStart,
    ) -> impl Future<Output = Result<Survey, String>> + use<> {
        let parts = &self.parts;
        let topic = Arc::clone(&start.partition.topic);
        let offsets = self.offsets_in_kafka.get(start.generation, (), || group_offsets(Arc::clone(parts)));

        // Brokers delete a deleted topic's offsets, which leaves the generation as the only trace of earlier
        // members. Kafka 4.4 gives the first member of a KIP-848 group epoch 2.
        let first_generation = if parts.config.uses_consumer_protocol() { 2 } else { 1 };
        let commits_by_itself = parts.config.auto_commit_enable || parts.config.exactly_once;
        let has_rebalanced = commits_by_itself
            && parts.membership.identity().is_some_and(|member| member.generation > first_generation);

        offsets.map_ok(move |offsets| Survey {
            stamps: offsets.get(&topic).into_iter().flatten().copied().collect(),
            is_younger_than_offsets: false,
            has_history: !offsets.is_empty() || has_rebalanced,
        })
    }

    /// The stamp for a topic as of the last group read: its partition count, its identity and its cluster.
    pub(super) fn current_stamp(&self, topic: &str) -> Stamp {
        let topic = self.topics.get(topic);
        let last_partition = topic.and_then(|topic| topic.partitions.last());
        let count = last_partition.map_or(UNKNOWN_PARTITION_COUNT, |last| last.saturating_add(1));
        let identity = topic.and_then(|topic| topic.identity);
        let cluster_id = self.parts.client.options.cluster.get();

        Stamp::new(count, identity, cluster_id.as_deref())
    }
}

async fn group_offsets(parts: Arc<CoordinatorParts>) -> Result<GroupOffsets, String> {
    let config = &parts.config;
    let mut offsets = GroupOffsets::new();

    let is_in_kafka = config.has_group() && config.offsets_storage == OffsetsStorage::Kafka;
    if !is_in_kafka {
        return Ok(offsets);
    }

    let kafka = KafkaAdmin::with(parts.client.clone())
        .asking_once()
        .of_groups_in_kafka()
        .with_timeout(config.offsets_channel_socket_timeout);
    let group = config.group_id.clone();

    // The admin client's futures are not `Send`, so they run in a local task. The set ends that task with
    // this future.
    let mut task = JoinSet::new();
    task.spawn_local(async move { kafka.stored(&group).await.map_err(|error| error.to_string()) });
    let Some(Ok(stored)) = task.join_next().await else {
        return Err("the task that reads the group's offsets has failed".to_owned());
    };

    for (partition, committed) in stored? {
        let stamps = offsets.entry(partition.topic).or_default();
        stamps.extend(Stamp::parse(&committed.metadata));
    }
    Ok(offsets)
}
