//! `troupe offsets get`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::sync::Arc;

use kafka_troupe::proto::TopicPartition;
use kafka_troupe::proto::kafka::list_offsets::{EARLIEST, LATEST};
use kafka_troupe::{TopicFilter, actors::topic_metadata::KnownTopic};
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
    /// A comma-separated list of TOPIC, TOPIC:3, TOPIC:2-5 (excluding 5), TOPIC:2- or TOPIC:-5. TOPIC is a regular
    /// expression; if empty, it matches all topics
    #[arg(long, value_name = "TOPIC:P,..", value_delimiter = ',', conflicts_with_all = ["topic", "partitions"])]
    pub topic_partitions: Vec<PartitionPattern>,
    /// latest (-1), earliest (-2), milliseconds since 1970, or a time such as 2026-11-30T12:00:00Z
    #[arg(long, default_value = "latest", allow_hyphen_values = true, value_parser = time)]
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
fn time(given: &str) -> Result<i64, String> {
    match (given, given.parse()) {
        ("latest", _) => Ok(LATEST),
        ("earliest", _) => Ok(EARLIEST),
        _ if UNSUPPORTED_TIMES.contains(&given) => Err(format!(
            "{given} is not supported; use latest (-1), earliest (-2) or a time, or Kafka's own kafka-get-offsets.sh"
        )),
        (_, Ok(number @ EARLIEST..)) => Ok(number),
        (_, Ok(_)) => Err("must be latest (-1), earliest (-2) or milliseconds since 1970".to_owned()),
        (_, Err(_)) => time::parse(given),
    }
}

/// One partition.
#[derive(Serialize)]
struct Found {
    topic: String,
    partition: i32,
    /// `None` if no record is at or after the time, or the lookup failed.
    offset: Option<i64>,
    error: Option<String>,
}

pub async fn run(args: Args, output: Output) -> Outcome {
    let kafka = args.servers.kafka().await?;
    let topics = kafka.topics().await?;
    let keys = args.keys(&topics)?;
    let Some(keys) = keys else {
        kafka.check_access(&args.topic).await?;
        match args.topic.as_deref() {
            _ if !args.topic_partitions.is_empty() => say!("no partition matches --topic-partitions"),
            Some(topic) => say!("there is no topic {topic}"),
            None => say!("the cluster has no topics"),
        }
        return Ok(Answer::No);
    };
    let found = kafka.log_offsets(&keys, args.time).await.into_iter().map(|(key, result)| Found {
        topic: key.topic.to_string(),
        partition: key.partition,
        offset: result.clone().ok().flatten(),
        error: result.err(),
    });
    let found: Vec<_> = found.collect();
    let printed = print(&found, output);
    for Found { topic, partition, error, .. } in &found {
        error.iter().for_each(|why| say!("{topic}-{partition}: {why}"));
    }
    let unknown: Vec<_> = found.iter().filter(|it| it.error.is_some()).collect();
    let is_there =
        |it: &&&Found| topics.get(&*it.topic).is_some_and(|topic| topic.partitions.contains(&it.partition));
    let outcome = match (unknown.len(), unknown.iter().filter(is_there).count()) {
        (0, _) => Ok(Answer::Yes),
        (_, 0) => Ok(Answer::No),
        (_, there) => Err(Failure::work(format!("could not get the offsets of {there} partitions"))),
    };
    finish(printed, outcome)
}

impl Args {
    /// The selected partitions, including requested ones that do not exist. `None` if nothing matches.
    fn keys(&self, topics: &BTreeMap<Arc<str>, KnownTopic>) -> Result<Option<Vec<TopicPartition>>, Failure> {
        let asked: BTreeSet<i32> = self.partitions.iter().copied().collect();
        let chosen = self.chosen(topics)?;
        let keys = chosen.iter().flat_map(|(name, topic)| {
            let all = || topic.partitions.iter().copied().collect();
            let numbers = if asked.is_empty() { all() } else { asked.clone() };
            numbers.into_iter().map(|number| TopicPartition::new(Arc::clone(name), number))
        });
        let patterns = &self.topic_partitions;
        let is_meant = |key: &TopicPartition| {
            patterns.is_empty() || patterns.iter().any(|it| it.allows(&key.topic, key.partition))
        };
        let keys: Vec<_> = keys.filter(is_meant).collect();
        Ok((!keys.is_empty()).then_some(keys))
    }

    fn chosen<'a>(
        &self,
        topics: &'a BTreeMap<Arc<str>, KnownTopic>,
    ) -> Result<Vec<(&'a Arc<str>, &'a KnownTopic)>, Failure> {
        let is_wanted = |topic: &KnownTopic| !(self.exclude_internal_topics && topic.is_internal);
        let wanted = topics.iter().filter(|(_, topic)| is_wanted(topic));
        let Some(pattern) = &self.topic else { return Ok(wanted.collect()) };
        if let Some(exact) = topics.get_key_value(pattern.as_str()) {
            return Ok(vec![exact]);
        }
        let filter =
            TopicFilter::white_list(pattern).map_err(|error| Failure::usage(format!("--topic: {error}")))?;
        Ok(wanted.filter(|(name, _)| filter.allows(name, &[])).collect())
    }
}

/// Prints the lines of `GetOffsetShell`, or JSON.
fn print(found: &[Found], output: Output) -> io::Result<()> {
    if output == Output::Json {
        return print_json(found);
    }
    let mut out = io::stdout().lock();
    for Found { topic, partition, offset, .. } in found.iter().filter(|it| it.error.is_none()) {
        if offset.is_none() && matches!(output, Output::Old(_)) {
            say!("{topic}-{partition}: no record at or after that time");
            continue;
        }
        let offset = offset.map(|offset| offset.to_string()).unwrap_or_default();
        writeln!(out, "{topic}:{partition}:{offset}")?;
    }
    out.flush()
}
