//! `troupe offsets get`: the start or end of each log, or its offset at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::sync::Arc;

use kafka_troupe::TopicFilter;
use kafka_troupe_actors::topic_metadata::KnownTopic;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};
use serde::Serialize;

use super::partition_pattern::PartitionPattern;
use crate::exit::{Answer, Failure, Outcome, finish};
use crate::output::{Output, print_json};
use crate::servers::Servers;
use crate::time;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// A topic name, or else a regular expression (default: all topics)
    #[arg(long, value_name = "TOPIC")]
    pub topic: Option<String>,
    /// The partitions, such as 0,1 (default: all)
    #[arg(long, value_name = "P,P", value_delimiter = ',')]
    pub partitions: Vec<i32>,
    /// A comma-separated list of TOPIC, TOPIC:3, TOPIC:2-5 (excluding 5), TOPIC:2- or TOPIC:-5. TOPIC is a
    /// regular expression; if empty, it matches all topics
    #[arg(
        long,
        value_name = "TOPIC:P,..",
        value_delimiter = ',',
        conflicts_with_all = ["topic", "partitions"]
    )]
    pub topic_partitions: Vec<PartitionPattern>,
    /// latest (-1), earliest (-2), milliseconds since 1970, or a time such as 2026-11-30T12:00:00Z
    #[arg(long, default_value = "latest", allow_hyphen_values = true, value_parser = parse_time)]
    pub time: i64,
    /// Exclude Kafka's internal topics
    #[arg(long)]
    pub exclude_internal_topics: bool,
    /// The number of offsets per partition; current brokers return only one
    #[arg(long, hide = true, default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..=1))]
    pub offsets: i32,
}

/// Unsupported values of `--time` from Kafka 3.0 and later: the largest timestamp, and tiered storage.
const UNSUPPORTED_TIMES: &[&str] =
    &["max-timestamp", "-3", "earliest-local", "-4", "latest-tiered", "-5", "earliest-pending-upload", "-6"];

/// Parses `--time`.
fn parse_time(given: &str) -> Result<i64, String> {
    if UNSUPPORTED_TIMES.contains(&given) {
        return Err(format!(
            "{given} is not supported; use latest (-1), earliest (-2) or a time, or Kafka's own \
             kafka-get-offsets.sh"
        ));
    }

    match given {
        "latest" => Ok(LATEST),
        "earliest" => Ok(EARLIEST),
        _ => match given.parse() {
            Ok(number @ EARLIEST..) => Ok(number),
            Ok(_) => Err("must be latest (-1), earliest (-2) or milliseconds since 1970".to_owned()),
            Err(_) => time::parse(given),
        },
    }
}

/// The cluster's topics by name.
type Topics = BTreeMap<Arc<str>, KnownTopic>;

/// The result of the lookup in one partition.
#[derive(Serialize)]
struct Found {
    topic: String,
    partition: i32,
    /// `None` if no record is at or after the time, or the lookup failed.
    offset: Option<i64>,
    error: Option<String>,
}

/// Prints the offset of each selected partition.
pub async fn run(args: Args, output: Output) -> Outcome {
    let kafka = args.servers.kafka().await?;
    let topics = kafka.topics().await?;
    let keys = args.selected_partitions(&topics)?;
    if keys.is_empty() {
        kafka.check_access(&args.topic).await?;
        args.report_no_match();
        return Ok(Answer::No);
    }

    let offsets = kafka.log_offsets(&keys, args.time).await;
    let found = offsets.into_iter().map(|(key, result)| Found {
        topic: key.topic.to_string(),
        partition: key.partition,
        offset: result.clone().ok().flatten(),
        error: result.err(),
    });
    let found: Vec<_> = found.collect();

    let printed = print(&found, output);
    for Found { topic, partition, error, .. } in &found {
        if let Some(why) = error {
            say!("{topic}-{partition}: {why}");
        }
    }

    finish(printed, outcome_of(&found, &topics))
}

/// Fails if the lookup failed in a partition that exists. Errors of other partitions only mean exit code 1.
fn outcome_of(found: &[Found], topics: &Topics) -> Outcome {
    let failed: Vec<_> = found.iter().filter(|row| row.error.is_some()).collect();
    if failed.is_empty() {
        return Ok(Answer::Yes);
    }

    let exists =
        |row: &Found| topics.get(&*row.topic).is_some_and(|topic| topic.partitions.contains(&row.partition));
    match failed.into_iter().filter(|row| exists(row)).count() {
        0 => Ok(Answer::No),
        existing => Err(Failure::work(format!("could not get the offsets of {existing} partitions"))),
    }
}

impl Args {
    /// The selected partitions, including requested ones that do not exist.
    fn selected_partitions(&self, topics: &Topics) -> Result<Vec<TopicPartition>, Failure> {
        let requested: BTreeSet<i32> = self.partitions.iter().copied().collect();
        let mut keys = Vec::new();
        for (name, topic) in self.selected_topics(topics)? {
            let numbers = if requested.is_empty() {
                topic.partitions.iter().copied().collect()
            } else {
                requested.clone()
            };
            keys.extend(numbers.into_iter().map(|number| TopicPartition::new(Arc::clone(name), number)));
        }

        let patterns = &self.topic_partitions;
        if !patterns.is_empty() {
            keys.retain(|key| patterns.iter().any(|pattern| pattern.allows(&key.topic, key.partition)));
        }

        Ok(keys)
    }

    /// The topics that `--topic` selects. An exact name takes precedence over a regular expression, and over
    /// `--exclude-internal-topics`.
    fn selected_topics<'a>(
        &self,
        topics: &'a Topics,
    ) -> Result<Vec<(&'a Arc<str>, &'a KnownTopic)>, Failure> {
        let is_excluded = |topic: &KnownTopic| self.exclude_internal_topics && topic.is_internal;
        let candidates = topics.iter().filter(|(_, topic)| !is_excluded(topic));
        let Some(pattern) = &self.topic else { return Ok(candidates.collect()) };
        if let Some(exact) = topics.get_key_value(pattern.as_str()) {
            return Ok(vec![exact]);
        }

        let filter =
            TopicFilter::white_list(pattern).map_err(|error| Failure::usage(format!("--topic: {error}")))?;
        Ok(candidates.filter(|(name, _)| filter.allows(name, &[])).collect())
    }

    /// Says on stderr why no partition is selected.
    fn report_no_match(&self) {
        if !self.topic_partitions.is_empty() {
            say!("no partition matches --topic-partitions");
        } else if let Some(topic) = &self.topic {
            say!("there is no topic {topic}");
        } else {
            say!("the cluster has no topics");
        }
    }
}

/// Prints the lines of `GetOffsetShell`, or JSON.
fn print(found: &[Found], output: Output) -> io::Result<()> {
    if output == Output::Json {
        return print_json(found);
    }

    let mut out = io::stdout().lock();
    for Found { topic, partition, offset, .. } in found.iter().filter(|row| row.error.is_none()) {
        if offset.is_none() && matches!(output, Output::Old(_)) {
            say!("{topic}-{partition}: no record at or after that time");
            continue;
        }

        let offset = offset.map(|offset| offset.to_string()).unwrap_or_default();
        writeln!(out, "{topic}:{partition}:{offset}")?;
    }
    out.flush()
}
