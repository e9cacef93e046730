//! Where offsets are stored: in ZooKeeper, in Kafka, or in both (`offsets.storage`, `dual.commit.enabled`).
//! Without a group, memory takes the place of Kafka.
//!
//! A dual commit writes ZooKeeper first, because it is the fence: a member that has lost the partition then
//! writes nothing to Kafka. (The old consumer writes Kafka first. Readers use the larger offset, so the order
//! is invisible.) If one store fails, the error names it and the other is not rolled back. Each store's
//! offset is tracked separately, so a commit updates a store that is behind even if nothing was consumed.
//!
//! A reset or seek to a lower offset takes effect only once both stores hold it: with 10 in ZooKeeper and 90
//! in Kafka, the next owner starts at 90. While a reset from 90 to 10 is incomplete, no commit restores 90.
//!
//! Brokers refuse a bridge's commit while it is outside a broker group that has members. An ordinary commit
//! succeeds nevertheless, because ZooKeeper has the offset.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::start::{self, Evidence, InKafka, InZookeeper, Stamp, Survey};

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

/// The stores in use.
pub(super) struct Stores {
    /// None in a broker group.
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

/// A claim and the result of its commit.
pub(super) struct ClaimOutcome {
    pub(super) claim: Arc<OwnedPartition>,
    /// The first error of a sink, or else whether any sink has written.
    pub(super) result: Result<WriteOutcome, CommitError>,
}

impl Stores {
    /// Stores offsets in ZooKeeper if there is no `channel` to Kafka, and with `dual` in both.
    pub(super) fn new(
        zookeeper: Option<ZookeeperStore>,
        channel: Option<OffsetsChannel>,
        transactor: Option<impl CommitTransport + 'static>,
        dual: bool,
        totals: &Arc<Totals>,
    ) -> Self {
        let in_zookeeper = dual || channel.is_none();
        let zookeeper = zookeeper.map(Arc::new);
        let kafka = channel.map(|channel| KafkaStore::new(channel, Arc::clone(totals)));

        let mut sinks = Vec::<Arc<dyn Sink>>::new();
        if in_zookeeper && let Some(zookeeper) = zookeeper.clone() {
            sinks.push(zookeeper);
        }

        let is_only_store = !in_zookeeper;
        if let Some(transport) = transactor {
            sinks.push(Arc::new(KafkaSink { transport, is_only_store }));
        } else if let Some(transport) = kafka.clone() {
            sinks.push(Arc::new(KafkaSink { transport, is_only_store }));
        }

        Self { zookeeper, kafka, memory: None, in_zookeeper, sinks }
    }

    pub(super) fn in_memory(store: &Arc<MemoryStore>) -> Self {
        let sink = Arc::new(KafkaSink { transport: Arc::clone(store), is_only_store: true });
        Self {
            zookeeper: None,
            kafka: None,
            memory: Some(Arc::clone(store)),
            in_zookeeper: false,
            sinks: vec![sink],
        }
    }

    /// Reads the stores. ZooKeeper's offset is read even where it is no longer written, if Kafka has none.
    ///
    /// `is_granted` says whether a bridge claims the partition under a grant.
    pub(super) async fn read(
        &self,
        partition: &TopicPartition,
        topics: Option<TopicNodes>,
        is_granted: bool,
    ) -> Result<Found, CommitError> {
        let Stored { mut position, since } =
            self.read_zookeeper(partition, topics, self.in_zookeeper).await?;
        let version = position.version;

        // Kafka is read second, so that a topic recreated between the reads is detected as newer.
        let in_kafka = match &self.kafka {
            Some(kafka) => kafka.channel.read(partition).await?,
            None => self.memory.as_ref().map(|memory| memory.read(partition)).unwrap_or_default(),
        };
        if !self.in_zookeeper && in_kafka.offset.is_none() {
            let with_offset = true;
            position = self.read_zookeeper(partition, topics, with_offset).await?.position;
        }

        let stores = match (&self.kafka, self.in_zookeeper) {
            (_, false) => start::Stores::Kafka,
            (None, true) => start::Stores::Zookeeper,
            (Some(_), true) if is_granted => start::Stores::Granted,
            (Some(_), true) => start::Stores::Both,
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

    /// Reads the offset node if `with_offset` is set, and when the topic was recorded if `topics` is.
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
                let since = zookeeper.topic_zxid(partition, nodes).await?;
                Ok(Stored { position: Position::NONE, since: Some(since) })
            }
            (false, None) => Ok(nothing),
        }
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

    /// Rewrites the claim's stored offset to prove the membership.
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
    /// A late commit of the previous owner takes precedence. So does an unanswered reset from the same
    /// position in the same topic, which may still be applied (rule 8). If that reset chose 100, a new choice
    /// of 120 would skip the records appended since, so 100 is kept. A new choice of 80 overrides it, because
    /// the log was truncated again.
    pub(super) async fn reset(
        &self,
        reset: &CommitReset,
        late_commit: Option<i64>,
    ) -> Result<i64, CommitError> {
        let CommitReset { partition: claim, instead_of, offset, .. } = reset;
        let earlier_reset = claim.commits.unanswered_reset(*instead_of).filter(|earlier| earlier < offset);
        let mut position = late_commit.or(earlier_reset).unwrap_or(*offset);

        // A commit in between has found that the earlier reset was stored.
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
