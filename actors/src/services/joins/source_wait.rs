//! Lets the timers of a fed topic wait until the group has forwarded the records that its sources hold.
//!
//! Each partition with a due timer keeps asking for a *check*, and all of them share its requests.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::health::GRACE;
use kafka_troupe_proto::kafka::find_coordinator::CoordinatorKey;
use kafka_troupe_proto::kafka::list_offsets::LATEST;
use tokio::sync::{Mutex, oneshot};
use tokio::time::Instant;

use super::FedTopics;
use super::forwarding::{Forwarding, Observation};
use crate::base::clock;
use crate::base::failure_log::{FailureLog, log_failure};
use crate::base::shared_request::SharedRequest;
use crate::base::tasks;
use crate::clients::brokers::{ClusterClient, Topics};
use crate::data::record::ReadOptions;
use crate::data::registry::AwaitedSource;
use crate::services::admin::{KafkaAdmin, PartitionReadOptions, ReadUntil, StartAt};
use crate::services::log_ends::{LogEnds, Requests};

/// The least time between two checks.
pub(crate) const CHECK_SPACING: Duration = Duration::from_millis(250);
/// A partition that has not moved for so long is read, to find out whether it has any record left.
const PROBE_AFTER: Duration = Duration::from_secs(5);
/// Such a read needs only the first record of each partition.
const PROBE_BYTES: i32 = 16 << 10;

/// Some offsets of each of some partitions.
pub(super) type Offsets = BTreeMap<TopicPartition, Range<i64>>;

/// The wait of one fed topic's partitions for its sources. Clones share it.
#[derive(Clone)]
pub(crate) struct SourceWait(Arc<Shared>);

struct Shared {
    check: SharedRequest<Check>,
    checker: Mutex<Checker>,
}

/// How far the sources are forwarded.
#[derive(Clone)]
pub(crate) struct Check {
    pub(crate) forwarded_until: Option<Instant>,
    /// What keeps that time from advancing.
    pub(crate) awaited: Option<AwaitedSource>,
}

impl SourceWait {
    pub(crate) fn new(fed_topics: &FedTopics, topic: &Arc<str>) -> Self {
        let sources = fed_topics.upstream_of(topic);
        let checker = Checker {
            topic: Arc::clone(topic),
            forwarding: Forwarding::new(fed_topics.in_stages(sources.clone())),
            sources,
            failing_since: None,
            probe: None,
            next_probe: Instant::now(),
            stall: None,
            log: FailureLog::default(),
        };

        Self(Arc::new(Shared { check: SharedRequest::new(CHECK_SPACING), checker: Mutex::new(checker) }))
    }

    /// Returns a check that has begun at `asked_at` or later.
    pub(crate) async fn check(
        &self,
        asked_at: Instant,
        config: &ConsumerConfig,
        log_ends: &LogEnds,
    ) -> Check {
        let check = async { self.0.checker.lock().await.check(config, log_ends).await };
        self.0.check.response(asked_at, check).await
    }
}

/// What one check leaves for the next.
struct Checker {
    topic: Arc<str>,
    sources: Topics,
    forwarding: Forwarding,
    /// Since when all checks have failed.
    failing_since: Option<Instant>,
    /// The result of the running [`find_gaps`].
    probe: Option<oneshot::Receiver<Offsets>>,
    next_probe: Instant,
    stall: Option<Stall>,
    log: FailureLog,
}

/// Why a partition stands still, or who reads it.
struct Stall {
    partition: TopicPartition,
    description: String,
    asked_at: Instant,
}

impl Checker {
    async fn check(&mut self, config: &ConsumerConfig, log_ends: &LogEnds) -> Check {
        let client = log_ends.client();
        let admin = KafkaAdmin::with(client.clone()).of_groups_in_kafka().asking_once();
        self.take_gaps();

        let awaited = match self.observe(config, &admin, log_ends).await {
            Ok(observation) => {
                self.failing_since = None;
                self.forwarding.observe(&observation);
                self.begin_probe(config, client);
                self.slowest_partition(config, &admin).await
            }
            Err(why) => {
                let since = *self.failing_since.get_or_insert_with(Instant::now);
                Some(awaited_since(since, format!("their sources, whose progress is unknown: {why}")))
            }
        };

        if let Some(AwaitedSource { description, stalled_since: Some(_), .. }) = &awaited {
            let message = "due timers wait for a source that makes no progress";
            log_failure!(self.log, warn, message, description, topic = %self.topic, waits_for = description);
        }
        Check { forwarded_until: self.forwarding.forwarded_until(), awaited }
    }

    async fn observe(
        &self,
        config: &ConsumerConfig,
        admin: &KafkaAdmin,
        log_ends: &LogEnds,
    ) -> Result<Observation, String> {
        let group = &config.group_id;
        // A deposed coordinator keeps serving its old offsets. The member's commits and heartbeats find its
        // successor.
        let coordinator =
            log_ends.client().coordinator(&CoordinatorKey::Group(group.as_str().into())).await?;

        let stored = admin.stored_at(&coordinator, group).await.map_err(|error| error.to_string())?;
        let committed = stored.into_iter().map(|(key, stored)| (key, stored.offset)).collect();

        let listed_at = Instant::now();
        let logs = self.list_sources(log_ends).await?;
        Ok(Observation { committed, logs, listed_at })
    }

    /// Fails unless the start and the end of every log are known.
    async fn list_sources(&self, log_ends: &LogEnds) -> Result<Offsets, String> {
        let logs = log_ends.logs_of(self.sources.clone(), Requests::Own).await?;

        // A hidden source may have records, so `troupe.allow.missing.topics` does not apply.
        if let Some(missing) = self.sources.iter().find(|topic| logs.partitions_of(topic).is_empty()) {
            return Err(format!("topic {missing} does not exist, or an ACL hides it"));
        }
        let keys = self.sources.iter().flat_map(|topic| logs.partitions_of(topic)).collect();

        let mut offsets = Offsets::new();
        for (key, bounds) in logs.bounds(keys).await {
            let bounds = bounds.map_err(|why| format!("the end of {key} is unknown: {why}"))?;
            offsets.insert(key, bounds);
        }
        Ok(offsets)
    }

    /// The unfinished partition that has stood still for the longest time.
    async fn slowest_partition(
        &mut self,
        config: &ConsumerConfig,
        admin: &KafkaAdmin,
    ) -> Option<AwaitedSource> {
        let unfinished = self.forwarding.unmoved_for(Duration::ZERO);
        let (key, slowest) = unfinished.min_by_key(|(_, unfinished)| unfinished.moved_at)?;

        let key = key.clone();
        let moved_at = slowest.moved_at;
        let Range { start, end } = slowest.offsets;
        let mut description = format!("{key}, which is forwarded up to offset {start} of {end}");

        if moved_at.elapsed() >= GRACE {
            let cause = self.explain_stall(&key, start, config, admin).await;
            description += &format!(" and makes no progress; {cause}");
        }
        Some(awaited_since(moved_at, description))
    }

    /// Says why a partition stands at `offset`, or who owns it. The brokers are asked once in [`GRACE`].
    async fn explain_stall(
        &mut self,
        key: &TopicPartition,
        offset: i64,
        config: &ConsumerConfig,
        admin: &KafkaAdmin,
    ) -> String {
        let is_current = |stall: &&Stall| stall.partition == *key && stall.asked_at.elapsed() < GRACE;
        if let Some(stall) = self.stall.as_ref().filter(is_current) {
            return stall.description.clone();
        }

        let last_stable_offset = admin.clone().with_read_committed(true).offset_at(key, LATEST).await;
        let description = if last_stable_offset == Ok(offset) {
            "a transaction is open there, which hides the later records until its producer ends it or it \
             times out"
                .to_owned()
        } else {
            describe_owner(admin, &config.group_id, key).await
        };

        self.stall = Some(Stall {
            partition: key.clone(),
            description: description.clone(),
            asked_at: Instant::now(),
        });
        description
    }

    /// Reads the partitions that stand still, unless that has just been done.
    fn begin_probe(&mut self, config: &ConsumerConfig, client: &ClusterClient) {
        if self.probe.is_some() || Instant::now() < self.next_probe {
            return;
        }

        let unmoved = self.forwarding.unmoved_for(PROBE_AFTER);
        let offsets: Offsets =
            unmoved.map(|(key, unfinished)| (key.clone(), unfinished.offsets.clone())).collect();
        if offsets.is_empty() {
            return;
        }

        let gaps = find_gaps(KafkaAdmin::with(client.clone()), ReadOptions::from(config), offsets);
        let (mut sender, receiver) = oneshot::channel();
        self.probe = Some(receiver);
        self.next_probe = Instant::now() + GRACE;

        tasks::spawn_local(async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                gaps = gaps => {
                    // The member may have ended.
                    let _ = sender.send(gaps);
                }
            }
        });
    }

    fn take_gaps(&mut self) {
        let Some(probe) = &mut self.probe else { return };
        let gaps = match probe.try_recv() {
            Err(oneshot::error::TryRecvError::Empty) => return,
            ended => ended.unwrap_or_default(),
        };

        self.probe = None;
        for (key, offsets) in gaps {
            self.forwarding.note_gap(key, offsets);
        }
    }
}

fn awaited_since(since: Instant, description: String) -> AwaitedSource {
    let stalled_since = (since.elapsed() >= GRACE).then(|| clock::now() - since.elapsed());
    AwaitedSource { description, stalled_since }
}

async fn describe_owner(admin: &KafkaAdmin, group: &str, key: &TopicPartition) -> String {
    let members = match admin.consumers(group).await {
        Ok(described) => described.map(|described| described.members).unwrap_or_default(),
        Err(error) => return format!("its owner is unknown: {error}"),
    };

    match members.iter().find(|member| member.partitions.contains(key)) {
        Some(owner) => format!(
            "its owner is member {} (client {} at {}), whose status says whether it is paused or stopped",
            owner.id, owner.client_id, owner.host
        ),
        None => {
            "it has no owner; check that the group's members subscribe to it, and that their rebalance ends"
                .to_owned()
        }
    }
}

/// Returns those of these offsets that have no committed record. If the cleaner has removed the last batches
/// of a log, no member's position passes them, and so no commit does.
async fn find_gaps(admin: KafkaAdmin, read: ReadOptions, mut offsets: Offsets) -> Offsets {
    let options = PartitionReadOptions {
        until: ReadUntil::HighWatermark,
        read,
        fetch_bytes: PROBE_BYTES,
        ..PartitionReadOptions::default()
    };

    let starts =
        Vec::from_iter(offsets.iter().map(|(key, offsets)| (key.clone(), StartAt::Offset(offsets.start))));
    let mut reader = admin.read_partitions(starts, options).await;

    while let Some(next) = reader.next().await {
        // The next probe tries again.
        let Ok(record) = next else { return Offsets::new() };

        let key = TopicPartition::new(record.topic(), record.partition());
        if offsets.get(&key).is_some_and(|offsets| offsets.contains(&record.offset())) {
            offsets.remove(&key);
        }
        reader.leave(&key);
    }

    // The reader has stopped at the end that it has listed itself, which may be an earlier one.
    let ends: BTreeMap<_, _> = reader.progress().map(|(key, read)| (key, read.high_watermark)).collect();
    offsets.retain(|key, offsets| ends.get(key).is_some_and(|end| *end >= offsets.end));
    offsets
}
