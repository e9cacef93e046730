//! Warns if the keys in a topic contradict the partitioner with which `ask_key` maps them.
//!
//! A question by key makes the member read a few recent records from the brokers, in the background. The
//! delivery of records takes no part in this, so it also works for an idle topic, and costs nothing in a
//! member that is never asked.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::{Partitioner, TopicPartition};
use tokio::time::{Instant, timeout};

use crate::data::record::ReadOptions;
use crate::services::admin::{KafkaAdmin, PartitionReadOptions, ReadUntil, StartAt};
use crate::system::consumer_system::{ConsumerSystem, Parts};

/// A sample has the last records of a few partitions. Older records may be from a time when the topic had
/// fewer partitions.
const SAMPLED_PARTITIONS: u32 = 4;
const RECORDS_PER_PARTITION: u64 = 16;
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The time until the next sample, after one without keys or one that could not be read.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The time until the next sample, after one whose keys agreed with the mapping.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Tells the member how a question has mapped its key.
#[derive(Clone, Message)]
#[rtype(result = "()")]
pub(super) struct KeyMapped {
    /// The partition that was asked.
    pub(crate) asked: TopicPartition,
    pub(crate) partition_count: NonZeroU32,
    pub(super) partitioner: Partitioner,
}

/// When each topic that was asked by key is sampled again.
#[derive(Default)]
pub(crate) struct KeySampling {
    by_topic: OrderedMap<Arc<str>, NextSample>,
}

enum NextSample {
    /// At the first question from this time on.
    From(Instant),
    /// The topic has had its warning.
    Never,
}

struct SampledKey {
    key: Vec<u8>,
    partition: i32,
}

impl Handler<KeyMapped> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, mapping: KeyMapped, ctx: &mut Self::Context) {
        let topic = Arc::clone(&mapping.asked.topic);
        let is_due = match self.key_sampling.by_topic.get(&topic) {
            None => true,
            Some(NextSample::From(time)) => *time <= Instant::now(),
            Some(NextSample::Never) => false,
        };
        if !is_due || self.parts.is_stopping() {
            return;
        }

        if let Some(remembered) = self.parts.registry.remembered_topics() {
            self.key_sampling.by_topic.retain(|topic, _| remembered.contains(topic));
        }

        // this also keeps further questions from starting a sample while this one is read
        let retry = NextSample::From(Instant::now() + RETRY_INTERVAL);
        self.key_sampling.by_topic.insert(Arc::clone(&topic), retry);

        let reading = Box::pin(read_sample(Arc::clone(&self.parts), mapping.clone()));
        ctx.spawn(reading.into_actor(self).map(move |sample, this, _| {
            if !sample.is_empty() {
                let next = check_sample(&mapping, &sample);
                this.key_sampling.by_topic.insert(topic, next);
            }
        }));
    }
}

/// Reads the last keys of the asked partition and of those that follow it. Returns what it has got within the
/// time limit.
async fn read_sample(parts: Arc<Parts>, mapping: KeyMapped) -> Vec<SampledKey> {
    let topic = &mapping.asked.topic;
    let count = mapping.partition_count.get();
    let starts = (0..count.min(SAMPLED_PARTITIONS)).map(|step| {
        let partition = (mapping.asked.partition.cast_unsigned() + step) % count;
        (TopicPartition::new(&**topic, partition.cast_signed()), StartAt::BeforeEnd(RECORDS_PER_PARTITION))
    });
    let options = PartitionReadOptions {
        until: ReadUntil::LogEnd,
        read: ReadOptions::from(&*parts.config),
        ..PartitionReadOptions::default()
    };

    let mut sample = Vec::new();
    let reading = async {
        let mut reader = KafkaAdmin::with(parts.client()).read_partitions(starts, options).await;
        while let Some(result) = reader.next().await {
            match result {
                Ok(record) => {
                    // librdkafka sends an empty key to a random partition
                    if let Some(key) = record.key().filter(|key| !key.is_empty()) {
                        sample.push(SampledKey { key: key.to_vec(), partition: record.partition() });
                    }
                }
                Err(error) => tracing::debug!(%topic, why = %error, "a partition's keys cannot be sampled"),
            }
        }
    };

    if timeout(READ_TIMEOUT, reading).await.is_err() {
        tracing::debug!(%topic, keys = sample.len(), "the sample of keys was not complete in time");
    }
    sample
}

/// Logs a warning if a sampled key is in another partition than the mapping chooses. Returns when to sample
/// again.
fn check_sample(mapping: &KeyMapped, sample: &[SampledKey]) -> NextSample {
    let misplaced_by = |partitioner: Partitioner| {
        let is_misplaced = |sampled: &&SampledKey| {
            partitioner.partition_of(&sampled.key, mapping.partition_count) != sampled.partition
        };
        sample.iter().filter(is_misplaced).count()
    };

    let misplaced = misplaced_by(mapping.partitioner);
    if misplaced == 0 {
        return NextSample::From(Instant::now() + RECHECK_INTERVAL);
    }

    let topic = &mapping.asked.topic;
    let fitting = ["murmur2_random", "consistent_random"]
        .into_iter()
        .find(|name| Partitioner::named(name).is_some_and(|partitioner| misplaced_by(partitioner) == 0));
    let advice = match fitting {
        Some(name) => format!(
            "all sampled keys fit {name}: set troupe.input.partitioners={topic}:{name} and remove any call \
             of Ask::partitioner that contradicts it"
        ),
        None => "no value of troupe.input.partitioners fits all sampled keys: if the producers choose \
                 partitions in another way, compute the partition for ask_partition; if the topic has grown, \
                 its older keys have moved"
            .to_owned(),
    };

    tracing::warn!(
        %topic,
        misplaced,
        sampled = sample.len(),
        %advice,
        "ask_key maps keys to other partitions than those that hold them"
    );
    NextSample::Never
}
