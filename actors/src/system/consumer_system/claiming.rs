//! What a member has if it claims whole partitions: in any group except a share group, and without a group.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use kafka_troupe_proto::zk::registration::Subscription;
use tokio::time::timeout;

use super::parts::Parts;
use super::parts::co_partitioned::CoPartitioned;
use crate::actors::broker_fetcher::Assigned;
use crate::actors::coordinator::{RebalanceCoordinator, Requirements, Selection};
use crate::actors::fetcher_manager::{FetcherManager, StartFetching};
use crate::actors::group_session::GroupSession;
use crate::actors::offset_committer::{Inherited, OffsetCommitter};
use crate::actors::stream_queue::{CommitAfter, HaltsChanged};
use crate::actors::zk_session::{ClientHolder, ZkSession};
use crate::base::supervise::Slot;
use crate::clients::zookeeper::port::ZkConnector;
use crate::data::lease::Lease;
use crate::data::membership::Membership;
use crate::data::record::{ReadOptions, Record};
use crate::data::registry::OwnedPartition;
use crate::services::admin::{KafkaAdmin, PartitionReadOptions, ReadUntil, StartAt};
use crate::services::joins::FedTopics;
use crate::services::log_ends::LogEnds;
use crate::services::rebalance_listener::RebalanceListener;
use crate::services::topic_metadata::TopicMetadata;

/// The actors that claim, fetch and commit partitions, and the state that survives their restarts. It
/// dereferences to the [`Parts`] that every member has.
pub(crate) struct Claiming {
    pub(super) parts: Arc<Parts>,
    pub(super) subscription: Subscription,
    /// The dead-letter topics and changelogs, which a filter leaves out.
    pub(super) written_topics: BTreeSet<String>,
    pub(super) co_partitioned: Vec<CoPartitioned>,
    pub(super) fed_topics: Arc<FedTopics>,
    /// The partitions and start offsets that the application has chosen. Empty in a group.
    pub(super) selection: Arc<Selection>,
    pub(super) lease: Arc<Lease>,
    pub(super) membership: Arc<Membership>,
    pub(super) listener: Option<Arc<RebalanceListener>>,
    /// Counts acknowledged records for `Builder::commit_after`. `None` if that is disabled.
    pub(super) commit_after: Option<Arc<CommitAfter>>,
    pub(super) connector: Arc<dyn ZkConnector>,
    /// Keeps the ZooKeeper client alive across restarts of its actor.
    pub(super) holder: Arc<ClientHolder>,
    /// The committer state that survives its restarts.
    pub(super) inherited: Arc<Inherited>,
    /// The outcome of the rebalance coordinator's security check.
    pub(super) security_check: Arc<OnceLock<Result<(), String>>>,
    /// What the subscriptions need of the brokers. The first join fails if they lack it.
    pub(super) requirements: Arc<Requirements>,
    pub(super) log_ends: LogEnds,
    /// Empty without ZooKeeper.
    pub(crate) session: Slot<ZkSession>,
    /// Empty if only ZooKeeper coordinates the group.
    pub(crate) group_session: Slot<GroupSession>,
    /// Empty without `bootstrap.servers`.
    pub(crate) metadata: Slot<TopicMetadata>,
    pub(crate) coordinator: Slot<RebalanceCoordinator>,
    pub(crate) fetchers: Slot<FetcherManager>,
    pub(crate) committer: Slot<OffsetCommitter>,
}

impl Deref for Claiming {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.parts
    }
}

impl Claiming {
    /// Whether a timer, a transaction or `commit_after` commits offsets without the application's request.
    pub(super) fn commits_automatically(&self) -> bool {
        self.config.auto_commit_enable || self.config.exactly_once || self.commit_after.is_some()
    }

    /// Restarts fetching for these claims.
    pub(super) fn fetch_again(&self, claims: Vec<Arc<OwnedPartition>>) {
        let assigned = claims.into_iter().filter_map(|claim| {
            let stream = self.stream_of(&claim)?.queue.get()?.recipient();
            Some(Assigned { partition: claim, stream })
        });
        self.fetchers.do_send(StartFetching(assigned.collect()));
    }

    /// Notifies the streams of these claims that their halts have changed.
    pub(super) fn notify_halts(&self, claims: Vec<Arc<OwnedPartition>>) {
        let mut by_stream: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for claim in claims {
            let topic = Arc::clone(&claim.topic_partition.topic);
            by_stream.entry((topic, claim.thread.index())).or_default().push(claim);
        }

        for ((topic, index), claims) in by_stream {
            if let Some(stream) = self.streams.of(&topic, index) {
                stream.queue.do_send(HaltsChanged(claims));
            }
        }
    }

    /// Fetches the record at `offset` from its leader, for a dead letter, a give-up count or a preview. The
    /// stream may no longer have it.
    pub(super) async fn read_again(&self, claim: &OwnedPartition, offset: i64) -> Result<Record, String> {
        let mut options = PartitionReadOptions {
            backoff: self.config.refresh_leader_backoff,
            until: ReadUntil::Offset(offset + 1),
            read: ReadOptions::from(&*self.config),
            ..Default::default()
        };
        // the reader must manage every record that the fetchers do
        let limit_of_fetchers = i32::try_from(self.config.decompressed_batch_max_bytes).unwrap_or(i32::MAX);
        options.most_fetch_bytes = options.most_fetch_bytes.max(limit_of_fetchers);

        let start = [(claim.topic_partition.clone(), StartAt::Offset(offset))];
        let first_record =
            async { KafkaAdmin::with(self.client()).read_partitions(start, options).await.next().await };

        let why = match timeout(self.config.socket_timeout, Box::pin(first_record)).await {
            // in a recreated topic, this offset belongs to another record
            Ok(Some(Ok(record))) if record.offset() == offset && !claim.commits.may_be_outdated() => {
                return Ok(record);
            }
            Ok(Some(Err(error))) => error.to_string(),
            Ok(_) => "it is no longer in the log; skip it".to_owned(),
            Err(_) => "its leader has not responded".to_owned(),
        };

        Err(format!("the record at offset {offset} cannot be read: {why}"))
    }
}
