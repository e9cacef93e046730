//! Reads and writes a partition's offset in all the stores that the member uses.
//!
//! | Member | Commits to |
//! |---|---|
//! | `offsets.storage=zookeeper` | ZooKeeper |
//! | `offsets.storage=kafka`, or in a broker group | Kafka |
//! | With `dual.commit.enabled`, or a bridge between the two kinds of group | ZooKeeper, and then Kafka |
//! | Without a group | Memory, under the rules of Kafka |
//!
//! With both stores:
//!
//! - **The next owner starts at the larger offset.** With 10 in ZooKeeper and 90 in Kafka, that is 90. So a
//!   reset or a seek from 90 to 10 takes effect only once both hold 10. While such a reset is incomplete, no
//!   commit restores 90.
//! - **ZooKeeper is written first**, because only it can refuse a member that has lost the partition. That
//!   member then writes nothing to Kafka. The old consumer writes Kafka first, which no reader can tell.
//! - **A failure of one store does not roll back the other.** The error names the store. The claim remembers
//!   the offset of each, so the next commit updates the one that is behind, even if nothing was consumed.
//! - Brokers refuse a bridge's commit while it is outside a broker group that has members. An ordinary commit
//!   succeeds nevertheless, because ZooKeeper has the offset.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::start::{Evidence, InKafka, InZookeeper, Stamp, Stores, Survey};

use super::error::CommitError;
use super::kafka_sink::{CommitTransport, KafkaSink};
use super::kafka_store::KafkaStore;
use super::memory_store::MemoryStore;
use super::offsets_channel::OffsetsChannel;
use super::sink::{ClaimOffset, CommitReset, Sink, WriteOutcome};
use super::status::Totals;
use super::stored::{Found, Stored, TopicNodes};
use super::zookeeper_store::{ZookeeperStore, has_no_position};
use crate::base::pacing;
use crate::data::registry::{NO_OFFSET, OwnedPartition, Position};

/// The result of a read that asks ZooKeeper nothing.
const NOTHING: Stored = Stored { position: Position::NONE, since: None };

/// The stores of a member's offsets.
pub(super) struct OffsetStores {
    /// It is never `Granted`, which depends on the claim.
    commits_to: Stores,
    /// `None` in a broker group. A member that commits only to Kafka still reads ZooKeeper.
    zookeeper: Option<Arc<ZookeeperStore>>,
    /// `None` with `offsets.storage=zookeeper`, and without a group.
    pub(super) kafka: Option<Arc<KafkaStore>>,
    /// Takes the place of `kafka` without a group.
    memory: Option<Arc<MemoryStore>>,
    /// The write side of each store of `commits_to`, in order. An offset that one sink refuses does not reach
    /// the next.
    sinks: Vec<Arc<dyn Sink>>,
}

/// A claim and the result of its commit.
pub(super) struct ClaimOutcome {
    pub(super) claim: Arc<OwnedPartition>,
    /// The first error of a sink, or else whether any sink has written.
    pub(super) result: Result<WriteOutcome, CommitError>,
}

impl OffsetStores {
    /// The stores of a group's member. With a `transactor`, Kafka gets the offsets in transactions instead of
    /// through the `channel`.
    pub(super) fn new(
        commits_to: Stores,
        zookeeper: Option<ZookeeperStore>,
        channel: Option<OffsetsChannel>,
        transactor: Option<impl CommitTransport + 'static>,
        totals: &Arc<Totals>,
    ) -> Self {
        let zookeeper = zookeeper.map(Arc::new);
        let kafka = channel.map(|channel| KafkaStore::new(channel, Arc::clone(totals)));
        let is_only_store = commits_to == Stores::Kafka;

        let mut sinks = Vec::<Arc<dyn Sink>>::new();
        if commits_to != Stores::Kafka
            && let Some(zookeeper) = zookeeper.clone()
        {
            sinks.push(zookeeper);
        }
        if let Some(transport) = transactor {
            sinks.push(Arc::new(KafkaSink { transport, is_only_store }));
        } else if let Some(transport) = kafka.clone() {
            sinks.push(Arc::new(KafkaSink { transport, is_only_store }));
        }

        Self { commits_to, zookeeper, kafka, memory: None, sinks }
    }

    /// The store of a member without a group.
    pub(super) fn in_memory(store: &Arc<MemoryStore>) -> Self {
        let sink = Arc::new(KafkaSink { transport: Arc::clone(store), is_only_store: true });
        let memory = Some(Arc::clone(store));

        Self { commits_to: Stores::Kafka, zookeeper: None, kafka: None, memory, sinks: vec![sink] }
    }

    /// Reads what decides where a claim starts.
    ///
    /// `is_granted` says whether the broker group has assigned the partition to this bridge.
    pub(super) async fn read(
        &self,
        partition: &TopicPartition,
        topics: Option<TopicNodes>,
        is_granted: bool,
    ) -> Result<Found, CommitError> {
        let Stored { mut position, since } = match self.commits_to {
            Stores::Kafka => self.read_topic_node(partition, topics).await?,
            _ => self.read_offset_node(partition, topics).await?,
        };
        let version = position.version;

        // Kafka is read second, so that a topic recreated between the reads is detected as newer.
        let in_kafka = match &self.kafka {
            Some(kafka) => kafka.channel.read(partition).await?,
            None => self.memory.as_ref().map(|memory| memory.read(partition)).unwrap_or_default(),
        };

        // A group that has just switched to Kafka continues from its last offset in ZooKeeper.
        if self.commits_to == Stores::Kafka && in_kafka.offset.is_none() {
            position = self.read_offset_node(partition, topics).await?.position;
        }

        let stores = match self.commits_to {
            Stores::Both if is_granted => Stores::Granted,
            stores => stores,
        };
        let in_zookeeper =
            position.offset.map(|offset| InZookeeper { offset, predates_topic: position.earlier_topic });

        let evidence = Evidence {
            partition: partition.partition,
            stores,
            in_zookeeper,
            in_kafka,
            survey: Survey::default(),
            now: Stamp::default(),
        };
        Ok(Found { evidence, version, since })
    }

    /// Reads the offset in ZooKeeper and, with `topics`, when the topic was recorded there.
    async fn read_offset_node(
        &self,
        partition: &TopicPartition,
        topics: Option<TopicNodes>,
    ) -> Result<Stored, CommitError> {
        let Some(zookeeper) = &self.zookeeper else { return Ok(NOTHING) };

        match topics {
            Some(nodes) => zookeeper.read_with_topic(partition, nodes).await,
            None => Ok(Stored { position: zookeeper.read(partition).await?, since: None }),
        }
    }

    /// Reads only when the topic was recorded in ZooKeeper.
    async fn read_topic_node(
        &self,
        partition: &TopicPartition,
        topics: Option<TopicNodes>,
    ) -> Result<Stored, CommitError> {
        let (Some(zookeeper), Some(nodes)) = (&self.zookeeper, topics) else { return Ok(NOTHING) };

        let since = zookeeper.topic_zxid(partition, nodes).await?;
        Ok(Stored { position: Position::NONE, since: Some(since) })
    }

    /// Commits `offsets`. ZooKeeper is written only where the offset advanced; Kafka also where it is
    /// unchanged.
    pub(super) async fn commit(&self, offsets: Vec<ClaimOffset>) -> Vec<ClaimOutcome> {
        let mut outcomes: Vec<_> = offsets
            .iter()
            .map(|entry| ClaimOutcome { claim: Arc::clone(&entry.claim), result: Ok(WriteOutcome::Skipped) })
            .collect();

        // All writes to one sink finish first, so that those to the next share one request.
        for sink in &self.sinks {
            let writes = offsets.iter().zip(&mut outcomes).map(async |(entry, outcome)| {
                if outcome.result.is_err() {
                    return;
                }
                match sink.commit(&entry.claim, entry.offset).await {
                    // An earlier sink may have written.
                    Ok(WriteOutcome::Skipped) => {}
                    result => outcome.result = result,
                }
            });
            pacing::join_in_batches(sink.commits_at_once(), writes).await;
        }

        outcomes
    }

    /// Commits the claim's stored offset again. Only a member's commit is accepted, so that renews the lease.
    pub(super) async fn prove(&self, claim: &Arc<OwnedPartition>) -> Result<(), CommitError> {
        for sink in &self.sinks {
            sink.prove(claim).await?;
        }
        Ok(())
    }

    /// For a claim without a position, reads any late commit that the previous owner made in Kafka for this
    /// topic.
    ///
    /// The claim found no offset, and then the previous owner's commit of 30 arrived. A reset to the end of
    /// the log would overwrite it, and skip the records from 30 on.
    pub(super) async fn late_commit(&self, claim: &OwnedPartition) -> Result<Option<i64>, CommitError> {
        let Some(kafka) = &self.kafka else { return Ok(None) };
        if !has_no_position(claim) {
            return Ok(None);
        }

        let InKafka { offset, metadata, .. } = kafka.channel.read(&claim.topic_partition).await?;
        let is_of_other_topic = match (Stamp::parse(&metadata), claim.evidence.stamp()) {
            (Some(late), Some(own)) => late.is_of_other_topic(&own) == Some(true),
            _ => false,
        };

        Ok(if is_of_other_topic { None } else { offset })
    }

    /// Stores a position chosen by `auto.offset.reset`, possibly below the stored one. Returns the effective
    /// position.
    ///
    /// Two offsets take precedence over the chosen one, in this order:
    ///
    /// 1. The [`late_commit`](Self::late_commit) of the previous owner.
    /// 2. That of an earlier attempt at this reset, which got no response and may still be applied (rule 8).
    ///    If it chose 100, a new choice of 120 would skip the records appended since, so 100 is kept. A new
    ///    choice of 80 overrides it, because the log was truncated again.
    pub(super) async fn reset(
        &self,
        reset: &CommitReset,
        late_commit: Option<i64>,
    ) -> Result<i64, CommitError> {
        let CommitReset { partition: claim, instead_of, offset, .. } = reset;
        let earlier_reset = claim.commits.unanswered_reset(*instead_of).filter(|earlier| earlier < offset);
        let mut position = late_commit.or(earlier_reset).unwrap_or(*offset);

        // A commit in between has found the earlier attempt in ZooKeeper, and no other store needs it.
        if self.kafka.is_none() && earlier_reset == Some(claim.commits.in_zookeeper()) {
            return Ok(position);
        }

        for sink in &self.sinks {
            let stored = sink.reset(reset, position).await?;
            position = stored.max(late_commit.unwrap_or(NO_OFFSET));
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
