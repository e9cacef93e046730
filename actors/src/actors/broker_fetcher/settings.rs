//! Fetch settings, derived from the validated configuration.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::config::{ConsumerConfig, IsolationLevel, OffsetReset};

use crate::base::pacing;
use crate::base::supervise::Slot;
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::brokers::Cluster;
use crate::services::topic_metadata::TopicMetadata;

/// The settings of all fetchers of one member.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FetchSettings {
    /// `client.id` and `socket.timeout.ms`.
    pub(crate) connect: ConnectOptions,
    /// `num.consumer.fetchers` (1): fetchers, each with a connection, that share the partitions of one
    /// broker.
    pub fetchers: u32,
    /// `fetch.wait.max.ms` (100): how long a broker waits for [`min_bytes`](Self::min_bytes).
    pub wait_max: Duration,
    /// `fetch.min.bytes` (1): the number of available bytes at which a broker responds without further
    /// waiting.
    pub(crate) min_bytes: i32,
    /// `fetch.message.max.bytes` (1 MiB): the limit per partition and response. The first batch may exceed
    /// it.
    pub(crate) partition_max_bytes: i32,
    /// `troupe.decompressed.batch.max.bytes` (64 MiB): how far the partition limit may be raised for an
    /// oversized batch. Applies to brokers before 0.10.1.
    pub(crate) partition_max_bytes_limit: i32,
    /// `troupe.fetch.response.max.bytes` (8 MiB): the limit per response. Values below 4 MiB cost broker and
    /// client more CPU per byte; values above 8 MiB only use more memory.
    pub(crate) response_max_bytes: i32,
    /// `client.rack` (empty): the client's rack. Leaders may redirect fetches to a replica in that rack
    /// (KIP-392).
    pub(crate) rack: Arc<str>,
    /// `refresh.leader.backoff.ms` (200): the wait before a failed partition's leader is looked up again.
    pub leader_backoff: Duration,
    /// `auto.offset.reset` (smallest): where a partition starts if its offset is missing or out of range.
    pub offset_reset: OffsetReset,
    /// Whether the application has set `auto.offset.reset`. Only then does it apply beyond a log's end.
    pub is_reset_chosen: bool,
    /// `troupe.new.partitions.reset` (smallest): where a partition starts if it appeared while the group was
    /// running.
    pub(crate) new_partitions_reset: OffsetReset,
    /// `isolation.level` (read_committed): with read_committed, a log ends at its last stable offset, which
    /// is the start of the oldest open transaction.
    pub isolation: IsolationLevel,
    /// The actor that checks for deleted or recreated topics when partitions fail. Empty without
    /// `bootstrap.servers`.
    pub(crate) metadata: Slot<TopicMetadata>,
    /// The retry topics, which are always read committed, and reset to their earliest offset.
    pub(crate) retry_topics: Vec<Arc<str>>,
    /// The topics with `Subscription::fed_by`, which are reset in the same way.
    pub(crate) fed_topics: BTreeSet<Arc<str>>,
    /// The topics that feed them.
    pub(crate) sources: BTreeSet<Arc<str>>,
    /// `metadata.max.age.ms` (5000): the interval at which leaders are refreshed while nothing fails.
    pub(crate) leader_max_age: Duration,
    /// `troupe.fetch.adaptive.max.bytes` (50 MiB): the size to which a response may grow for a distant
    /// broker. With 0, a fetcher also opens no second connection.
    pub(crate) adaptive_max_bytes: i32,
    /// How many offset resets of one leader are stored at once.
    pub(crate) resets_at_once: usize,
    /// What the member knows about its brokers.
    pub(crate) cluster: Arc<Cluster>,
}

impl From<&ConsumerConfig> for FetchSettings {
    fn from(config: &ConsumerConfig) -> Self {
        // The protocol uses signed lengths.
        let bytes = |count: u32| i32::try_from(count).unwrap_or(i32::MAX);
        let has_zookeeper = config.zookeeper().is_some();

        Self {
            connect: ConnectOptions::from(config),
            cluster: Arc::default(),
            fetchers: config.num_consumer_fetchers,
            wait_max: config.fetch_wait_max,
            min_bytes: bytes(config.fetch_min_bytes),
            partition_max_bytes: bytes(config.fetch_message_max_bytes),
            partition_max_bytes_limit: bytes(config.decompressed_batch_max_bytes),
            response_max_bytes: bytes(config.fetch_response_max_bytes),
            rack: config.client_rack.as_deref().unwrap_or_default().into(),
            leader_backoff: config.refresh_leader_backoff,
            offset_reset: config.auto_offset_reset,
            is_reset_chosen: config.chosen_offset_reset().is_some(),
            new_partitions_reset: config.new_partitions_reset,
            isolation: config.isolation_level,
            metadata: Slot::default(),
            retry_topics: Vec::new(),
            fed_topics: BTreeSet::new(),
            sources: BTreeSet::new(),
            leader_max_age: config.metadata_max_age,
            adaptive_max_bytes: bytes(config.fetch_adaptive_max_bytes),
            resets_at_once: if has_zookeeper { pacing::OWN_REQUESTS } else { pacing::SHARED_REQUESTS },
        }
    }
}

impl FetchSettings {
    /// The size of a chunk, which only a single batch may exceed.
    pub(super) fn chunk_bytes(&self) -> usize {
        usize::try_from(self.partition_max_bytes).unwrap_or_default().max(1)
    }

    /// Whether open and aborted transactions are left out.
    pub(crate) fn read_committed(&self) -> bool {
        self.isolation == IsolationLevel::ReadCommitted
    }
}
