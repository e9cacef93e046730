//! Finds out from the keys in a topic with which partitioner `ask_key` must map them.
//!
//! A question by key makes the member read a few recent records from the brokers. The delivery of records
//! takes no part in this, so it also works for an idle topic, and costs nothing in a member that is never
//! asked. If the application has declared the partitioner, a sample can only cause a warning.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::{Partitioner, TopicPartition};
use tokio::time::{Instant, timeout};

use crate::base::retry::backoff;
use crate::data::record::ReadOptions;
use crate::services::admin::{KafkaAdmin, PartitionReadOptions, ReadUntil, StartAt};
use crate::system::consumer_system::{ConsumerSystem, Parts};

/// A sample has the last records of a few partitions. Older records may be from a time when the topic had
/// fewer partitions.
const SAMPLED_PARTITIONS: u32 = 4;
const RECORDS_PER_PARTITION: u64 = 16;
/// The records of a second sample, if both partitioners fit the first, as they may with a few hot keys.
const MORE_RECORDS_PER_PARTITION: u64 = 1_000;
/// Fewer keys can fit the wrong partitioner by chance, so their finding is checked again soon.
const CONCLUSIVE_KEYS: usize = 16;
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// How long after the beginning of a sample questions wait for it.
const LONGEST_WAIT: Duration = Duration::from_secs(2);
/// The time until the next sample, after the first that has decided nothing. It doubles up to
/// [`RETRY_INTERVAL`]. It is short, because the first keys of a new topic often follow the first question.
const FIRST_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The time until the next sample, after one that fits no partitioner or could not be read.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The time until the next sample, after one that fits a partitioner.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// The partitioners that a sample tells apart, each with its name in `troupe.input.partitioners`.
const CANDIDATES: [Candidate; 2] = [
    Candidate { partitioner: Partitioner::Murmur2, name: "murmur2_random" },
    Candidate { partitioner: Partitioner::Crc32, name: "consistent_random" },
];

#[derive(Clone, Copy, PartialEq, Eq)]
struct Candidate {
    partitioner: Partitioner,
    name: &'static str,
}

/// The partitioner of a question, and how sure the application is of it.
#[derive(Clone, Copy)]
pub(super) enum Mapping {
    /// By `troupe.input.partitioners` or `Ask::partitioner`.
    Declared(Partitioner),
    /// That of the member's output, which applies until a sample contradicts it.
    Assumed(Partitioner),
}

impl Mapping {
    pub(super) fn partitioner(self) -> Partitioner {
        match self {
            Self::Declared(partitioner) | Self::Assumed(partitioner) => partitioner,
        }
    }
}

/// Requests what the samples say about a topic's partitioner, and begins a sample if one is due.
#[derive(Clone, Message)]
#[rtype(result = "Sampled")]
pub(super) struct CheckMapping {
    pub(super) topic: Arc<str>,
    pub(super) key: Arc<[u8]>,
    pub(super) partition_count: NonZeroU32,
    pub(super) mapping: Mapping,
}

/// The reply to [`CheckMapping`].
#[derive(MessageResponse)]
pub(super) enum Sampled {
    /// The sample that may decide is being read, so ask again.
    NotYet,
    Use(Partitioner),
    FitsNone,
}

/// What is known of each topic that was asked by key.
#[derive(Default)]
pub(crate) struct KeySampling {
    by_topic: OrderedMap<Arc<str>, TopicSampling>,
}

struct TopicSampling {
    finding: Finding,
    /// The first question from this time on begins a sample.
    next_sample: Instant,
    /// Until when questions wait for the sample that is being read.
    awaited_until: Option<Instant>,
    /// The samples that have decided nothing, or had too few keys.
    undecided_samples: u32,
    /// The last sample could not be read, so no question waits for the next.
    is_unreadable: bool,
    /// The finding is a partitioner that fits enough keys, so no question waits for the next sample.
    is_conclusive: bool,
    has_warned: bool,
}

/// What the keys of a topic say about its partitioner.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Finding {
    /// There are no keys, or both partitioners fit them equally.
    Undecided,
    Fits(Candidate),
    FitsNone,
}

struct Sample {
    partition_count: NonZeroU32,
    /// A set, so that one frequent key does not outweigh the others.
    keys: BTreeSet<SampledKey>,
    /// Each sampled partition was read to its end.
    is_complete: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SampledKey {
    key: Vec<u8>,
    partition: i32,
}

impl Handler<CheckMapping> for ConsumerSystem {
    type Result = Sampled;

    fn handle(&mut self, question: CheckMapping, ctx: &mut Self::Context) -> Sampled {
        let by_topic = &mut self.key_sampling.by_topic;
        if by_topic.get(&question.topic).is_none() {
            if let Some(remembered) = self.parts.registry.remembered_topics() {
                by_topic.retain(|topic, _| remembered.contains(topic));
            }
            by_topic.insert(Arc::clone(&question.topic), TopicSampling::new());
        }
        let sampling = by_topic.get_mut(&question.topic).expect("a missing topic has just been added");

        let mapping = question.mapping;
        if sampling.is_due(mapping) && !self.parts.is_stopping() {
            sampling.begin_sample();

            let reading = Box::pin(read_sample(Arc::clone(&self.parts), question.clone()));
            ctx.spawn(fut::wrap_future::<_, Self>(reading).map(move |sample, this, _| {
                if let Some(sampling) = this.key_sampling.by_topic.get_mut(&question.topic) {
                    sampling.end_sample(&question.topic, mapping, &sample);
                }
            }));
        }

        sampling.reply(mapping)
    }
}

impl TopicSampling {
    fn new() -> Self {
        Self {
            finding: Finding::Undecided,
            next_sample: Instant::now(),
            awaited_until: None,
            undecided_samples: 0,
            is_unreadable: false,
            is_conclusive: false,
            has_warned: false,
        }
    }

    fn is_due(&self, mapping: Mapping) -> bool {
        let is_of_use = matches!(mapping, Mapping::Assumed(_)) || !self.has_warned;
        is_of_use && self.next_sample <= Instant::now()
    }

    fn begin_sample(&mut self) {
        let now = Instant::now();

        // This also keeps further questions from beginning a sample while this one is read.
        self.next_sample = now + RETRY_INTERVAL;

        let is_awaited = !self.is_conclusive && !self.is_unreadable;
        self.awaited_until = is_awaited.then_some(now + LONGEST_WAIT);
    }

    fn reply(&self, mapping: Mapping) -> Sampled {
        if self.awaited_until.is_some_and(|until| Instant::now() < until) {
            return Sampled::NotYet;
        }

        match self.finding {
            Finding::Undecided => Sampled::Use(mapping.partitioner()),
            Finding::Fits(candidate) => Sampled::Use(candidate.partitioner),
            Finding::FitsNone => Sampled::FitsNone,
        }
    }

    /// Takes the sample that a question with this mapping has begun.
    fn end_sample(&mut self, topic: &str, mapping: Mapping, sample: &Sample) {
        self.awaited_until = None;
        self.is_unreadable = sample.keys.is_empty() && !sample.is_complete;
        if self.is_unreadable {
            return;
        }

        let finding = sample.finding();
        let has_enough_keys = sample.keys.len() >= CONCLUSIVE_KEYS;
        let interval = match finding {
            Finding::Fits(_) if has_enough_keys => RECHECK_INTERVAL,
            Finding::FitsNone => RETRY_INTERVAL,
            Finding::Fits(_) | Finding::Undecided => {
                self.undecided_samples = self.undecided_samples.saturating_add(1);
                backoff(FIRST_RETRY_INTERVAL, self.undecided_samples, RETRY_INTERVAL)
            }
        };
        self.next_sample = Instant::now() + interval;

        let keeps_finding = finding == Finding::Undecided
            && (sample.keys.is_empty() || matches!(self.finding, Finding::Fits(_)));
        if !keeps_finding {
            self.finding = finding;
            self.is_conclusive = has_enough_keys && matches!(finding, Finding::Fits(_));
        }

        self.report(topic, mapping, sample);
    }

    /// Warns once if a sampled key is in another partition than the one that questions ask.
    fn report(&mut self, topic: &str, mapping: Mapping, sample: &Sample) {
        let used = match (mapping, self.finding) {
            (Mapping::Assumed(_), Finding::Fits(candidate)) => candidate.partitioner,
            _ => mapping.partitioner(),
        };

        let misplaced = sample.misplaced_by(used);
        if misplaced == 0 || self.has_warned {
            return;
        }
        self.has_warned = true;

        let advice = match self.finding {
            Finding::Fits(Candidate { partitioner, name }) if partitioner != used => format!(
                "the sampled keys fit {name}: set troupe.input.partitioners={topic}:{name} and remove any \
                 call of Ask::partitioner that contradicts it"
            ),
            _ => "no value of troupe.input.partitioners fits all sampled keys: if the producers choose \
                  partitions in another way, compute the partition for ask_partition; if the topic has \
                  grown, its older keys have moved"
                .to_owned(),
        };
        tracing::warn!(
            topic,
            misplaced,
            sampled = sample.keys.len(),
            %advice,
            "ask_key maps keys to other partitions than those that hold them"
        );
    }
}

impl Sample {
    /// How many keys are in another partition than `partitioner` chooses.
    fn misplaced_by(&self, partitioner: Partitioner) -> usize {
        let is_misplaced = |sampled: &&SampledKey| {
            partitioner.partition_of(&sampled.key, self.partition_count) != sampled.partition
        };
        self.keys.iter().filter(is_misplaced).count()
    }

    /// Whether a partitioner that misplaces this many keys misplaces at most half as many as chance would.
    ///
    /// With two partitions, any wrong partitioner misplaces about 16 of 32 keys, so the limit is 8.
    fn beats_chance(&self, misplaced: usize) -> bool {
        let partitions = self.partition_count.get() as usize;
        2 * misplaced * partitions <= self.keys.len() * (partitions - 1)
    }

    fn finding(&self) -> Finding {
        let [first, second] = CANDIDATES;
        let by_first = self.misplaced_by(first.partitioner);
        let by_second = self.misplaced_by(second.partitioner);

        if !self.beats_chance(by_first.min(by_second)) {
            return Finding::FitsNone;
        }

        match by_first.cmp(&by_second) {
            Ordering::Less => Finding::Fits(first),
            Ordering::Equal => Finding::Undecided,
            Ordering::Greater => Finding::Fits(second),
        }
    }
}

/// The partition of the asked key under each partitioner, and then those that follow. In a topic with few
/// keys, all others may be empty.
fn sampled_partitions(question: &CheckMapping) -> BTreeSet<i32> {
    let count = question.partition_count;
    let of_key = CANDIDATES.map(|candidate| candidate.partitioner.partition_of(&question.key, count));

    let mut partitions = BTreeSet::from(of_key);
    let mut next = of_key[0];
    while partitions.len() < count.get().min(SAMPLED_PARTITIONS) as usize {
        next = (next + 1) % count.get().cast_signed();
        partitions.insert(next);
    }
    partitions
}

/// Reads the last keys of a few partitions. Returns what it has got within the time limit.
async fn read_sample(parts: Arc<Parts>, question: CheckMapping) -> Sample {
    let recent = read_last(&parts, &question, RECORDS_PER_PARTITION).await;
    if recent.keys.is_empty() || recent.finding() != Finding::Undecided {
        return recent;
    }

    // If the older keys fit neither partitioner, the topic may have grown since.
    let larger = read_last(&parts, &question, MORE_RECORDS_PER_PARTITION).await;
    if matches!(larger.finding(), Finding::Fits(_)) { larger } else { recent }
}

/// Reads the keys of the last `count` records of each sampled partition.
async fn read_last(parts: &Parts, question: &CheckMapping, count: u64) -> Sample {
    let topic = &question.topic;
    let starts = sampled_partitions(question)
        .into_iter()
        .map(|partition| (TopicPartition::new(&**topic, partition), StartAt::BeforeEnd(count)));
    let options = PartitionReadOptions {
        until: ReadUntil::LogEnd,
        read: ReadOptions::from(&*parts.config),
        ..PartitionReadOptions::default()
    };

    let mut sample =
        Sample { partition_count: question.partition_count, keys: BTreeSet::new(), is_complete: true };
    let reading = async {
        let mut reader = KafkaAdmin::with(parts.client()).read_partitions(starts, options).await;
        while let Some(result) = reader.next().await {
            match result {
                Ok(record) => {
                    // librdkafka sends an empty key to a random partition
                    if let Some(key) = record.key().filter(|key| !key.is_empty()) {
                        sample.keys.insert(SampledKey { key: key.to_vec(), partition: record.partition() });
                    }
                }
                Err(error) => {
                    tracing::debug!(%topic, why = %error, "a partition's keys cannot be sampled");
                    sample.is_complete = false;
                }
            }
        }
    };

    if timeout(READ_TIMEOUT, reading).await.is_err() {
        tracing::debug!(%topic, keys = sample.keys.len(), "the sample of keys was not complete in time");
        sample.is_complete = false;
    }
    sample
}
