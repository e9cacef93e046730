//! Where offsets are stored: in ZooKeeper, in Kafka, or in both (`offsets.storage`, `dual.commit.enabled`). Without
//! a group, memory takes the place of Kafka.
//!
//! A dual commit writes ZooKeeper first, because it is the fence: a member that has lost the partition then writes
//! nothing to Kafka. (The old consumer writes Kafka first. Readers use the larger offset, so the order is invisible.)
//! If one store fails, the error names it and the other is not rolled back. Each store's offset is tracked separately,
//! so a commit updates a store that is behind even if nothing was consumed.
//!
//! A reset or seek to a lower offset takes effect only once both stores hold it. Until a reset does, no commit restores
//! the position that it replaces.
//!
//! Brokers refuse a bridge's commit while it is outside a broker group that has members. An ordinary commit succeeds
//! nevertheless, because ZooKeeper has the offset.

use std::sync::Arc;

use futures_util::future::join_all;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::start::{self, Evidence, InKafka, InZookeeper, Stamp};

use super::kafka_sink::KafkaSink;
use super::kafka_store::KafkaStore;
use super::memory_store::MemoryStore;
use super::offsets_channel::OffsetsChannel;
use super::sink::Sink;
use super::totals::Totals;
use super::transactor::Transactions;
use super::zookeeper_store::{ZookeeperStore, has_no_position};
use super::{CommitError, CommitReset, Found, Stored, TopicNodes};
use crate::data::registry::{NO_OFFSET, OwnedPartition, Position};

/// The reason for a write, which determines how a conflicting stored value is handled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Writes the larger of the two values.
    Commit,
    /// Keeps the stored value if it is our own unconfirmed reset, because choosing again could skip records (rule 8).
    /// While we have no position, also keeps a late commit of the previous owner. Overwrites anything else.
    Reset {
        /// The position that the reset replaces.
        instead_of: i64,
    },
    /// Overwrites any stored value.
    Seek,
    /// Renews the retention of the offset that Kafka already holds.
    Refresh,
    /// Repeats the stored offset to renew the lease.
    Proof,
    /// Stores a stamp without an offset, which tells the next owner that the topic was recreated.
    Recreation,
}

/// The stores in use.
pub(super) struct Stores {
    /// None in a group without ZooKeeper.
    pub(super) zookeeper: Option<Arc<ZookeeperStore>>,
    /// None with `offsets.storage=zookeeper`.
    pub(super) kafka: Option<Arc<KafkaStore>>,
    /// Set without a group.
    memory: Option<Arc<MemoryStore>>,
    /// Whether offsets are stored in ZooKeeper. Topic nodes are read from it in either case.
    in_zookeeper: bool,
    /// Where offsets are written, in this order. An offset that one sink refuses does not reach the next.
    sinks: Vec<Arc<dyn Sink>>,
}

/// A claim and the result of its commit: whether anything was written.
type Outcome = (Arc<OwnedPartition>, Result<bool, CommitError>);

impl Stores {
    /// Stores offsets in ZooKeeper if there is no `channel` to Kafka, and with `dual` in both.
    pub(super) fn new(
        zookeeper: Option<ZookeeperStore>,
        channel: Option<OffsetsChannel>,
        transactions: Option<Transactions>,
        dual: bool,
        totals: &Arc<Totals>,
    ) -> Self {
        let (zookeeper, in_zookeeper) = (zookeeper.map(Arc::new), dual || channel.is_none());
        let kafka = channel.map(|channel| KafkaStore::new(channel, Arc::clone(totals)));
        let mut sinks = Vec::<Arc<dyn Sink>>::new();
        sinks.extend(zookeeper.clone().filter(|_| in_zookeeper).map(|it| it as _));
        let is_only_store = !in_zookeeper;
        match (transactions, kafka.clone()) {
            (Some(carrier), _) => sinks.push(Arc::new(KafkaSink { carrier, is_only_store })),
            (None, Some(carrier)) => sinks.push(Arc::new(KafkaSink { carrier, is_only_store })),
            (None, None) => {}
        }
        Self { zookeeper, kafka, memory: None, in_zookeeper, sinks }
    }

    pub(super) fn in_memory(store: &Arc<MemoryStore>) -> Self {
        let sink = Arc::new(KafkaSink { carrier: Arc::clone(store), is_only_store: true });
        Self {
            zookeeper: None,
            kafka: None,
            memory: Some(Arc::clone(store)),
            in_zookeeper: false,
            sinks: vec![sink],
        }
    }

    /// Reads the stores. ZooKeeper's offset is read even where it is no longer written, if Kafka has none.
    pub(super) async fn read(
        &self,
        partition: &TopicPartition,
        topics: Option<TopicNodes>,
        is_granted: bool,
    ) -> Result<Found, CommitError> {
        let Stored { mut position, since } =
            self.read_zookeeper(partition, topics, self.in_zookeeper).await?;
        let version = position.version;
        // read Kafka second, so that a topic recreated between the reads is detected as newer
        let in_kafka = match &self.kafka {
            Some(kafka) => kafka.channel.read(partition).await?,
            None => self.memory.as_ref().map(|memory| memory.read(partition)).unwrap_or_default(),
        };
        if !self.in_zookeeper && in_kafka.offset.is_none() {
            position = self.read_zookeeper(partition, topics, true).await?.position;
        }
        let stores = match (&self.kafka, self.in_zookeeper) {
            (_, false) => start::Stores::Kafka,
            (None, true) => start::Stores::Zookeeper,
            (Some(_), true) if is_granted => start::Stores::Granted,
            (Some(_), true) => start::Stores::Both,
        };
        let in_zookeeper =
            position.offset.map(|offset| InZookeeper { offset, predates_topic: position.earlier_topic });
        let (survey, now) = Default::default();
        let evidence =
            Evidence { partition: partition.partition, stores, in_zookeeper, in_kafka, survey, now };
        Ok(Found { evidence, version, since })
    }

    async fn read_zookeeper(
        &self,
        partition: &TopicPartition,
        topics: Option<TopicNodes>,
        with_offset: bool,
    ) -> Result<Stored, CommitError> {
        let nothing = Stored { position: Position::NONE, since: None };
        let Some(zookeeper) = &self.zookeeper else { return Ok(nothing) };
        match (with_offset, topics) {
            (true, Some(nodes)) => zookeeper.read_with_topic(partition, nodes).await,
            (true, None) => Ok(Stored { position: zookeeper.read(partition).await?, since: None }),
            (false, Some(nodes)) => {
                let since = zookeeper.since(partition, nodes).await?;
                Ok(Stored { position: Position::NONE, since: Some(since) })
            }
            (false, None) => Ok(nothing),
        }
    }

    /// Commits `offsets`. ZooKeeper is written only where the offset advanced; Kafka also where it is unchanged.
    pub(super) async fn commit(&self, offsets: Vec<(i64, Arc<OwnedPartition>)>) -> Vec<Outcome> {
        let mut outcomes: Vec<_> = offsets.iter().map(|(_, claim)| (Arc::clone(claim), Ok(false))).collect();
        // finish all writes to one sink first, so that those to the next share one request
        for sink in &self.sinks {
            let writes = offsets.iter().zip(&mut outcomes).map(async |((offset, claim), (_, outcome))| {
                if let Ok(before) = *outcome {
                    *outcome = sink.commit(claim, *offset).await.map(|written| written | before);
                }
            });
            join_all(writes).await;
        }
        outcomes
    }

    /// Rewrites the claim's stored offset to prove the membership.
    pub(super) async fn prove(&self, claim: &Arc<OwnedPartition>) -> Result<(), CommitError> {
        for sink in &self.sinks {
            sink.prove(claim).await?;
        }
        Ok(())
    }

    /// For a claim without a position, reads any late commit that the previous owner made in Kafka for this topic.
    pub(super) async fn late_commit(&self, claim: &OwnedPartition) -> Result<Option<i64>, CommitError> {
        match &self.kafka {
            Some(kafka) if has_no_position(claim) => {
                let InKafka { offset, metadata, .. } = kafka.channel.read(&claim.topic_partition).await?;
                let stamps = Stamp::parse(&metadata).zip(claim.evidence.stamp());
                Ok(offset
                    .filter(|_| stamps.is_none_or(|(late, own)| late.is_of_other_topic(&own) != Some(true))))
            }
            _ => Ok(None),
        }
    }

    /// Stores a position chosen by `auto.offset.reset`, possibly below the stored one. Returns the effective position.
    ///
    /// A late commit of the previous owner takes precedence. So does an unconfirmed reset from the same position in the
    /// same topic: it may still be applied, and choosing again would skip records appended since (rule 8). A lower new
    /// position overrides that reset, because the log was truncated again.
    pub(super) async fn reset(
        &self,
        asked: &CommitReset,
        late_commit: Option<i64>,
    ) -> Result<i64, CommitError> {
        let CommitReset { partition: claim, instead_of, offset, .. } = asked;
        let before = claim.commits.unanswered_reset(*instead_of).filter(|before| before < offset);
        let mut position = late_commit.unwrap_or(before.unwrap_or(*offset));
        // an intervening commit found that the earlier reset was stored
        if self.kafka.is_none() && before == Some(claim.commits.in_zookeeper()) {
            return Ok(position);
        }
        for sink in &self.sinks {
            position = sink.reset(asked, position).await?.max(late_commit.unwrap_or(NO_OFFSET));
        }
        Ok(position)
    }

    /// Stores the target of a seek unconditionally. `sought` will replace `claim`.
    pub(super) async fn seek(
        &self,
        claim: &Arc<OwnedPartition>,
        sought: &OwnedPartition,
        offset: i64,
    ) -> Result<(), CommitError> {
        for sink in &self.sinks {
            sink.seek(claim, sought, offset).await?;
        }
        Ok(())
    }
}
