//! Consumes without a group: one partition, like Kafka's simple consumer shell, or whole topics if neither
//! ZooKeeper nor `--group` is given.

use std::io::Write;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use kafka_troupe::admin::{
    KafkaAdmin, PartitionReadError, PartitionReadOptions, PartitionReader, ReadUntil, StartAt,
};
use kafka_troupe::error::ConsumeError;
use kafka_troupe::{ConsumerConfig, Record, TopicPartition};
use kafka_troupe_proto::config::OffsetReset;

use super::args::{Args, Offset};
use super::last_records::start_of_last;
use super::printing::{LastRecord, Printed, Printing, Source};
use super::settings::Settings;
use crate::exit::{Answer, Failure, Outcome};
use crate::output::stdout;
use crate::reading::say_open_transactions;
use crate::servers::Servers;
use crate::shutdown_signals::ShutdownSignals;

/// Kafka's internal topics, which a filter excludes unless `exclude.internal.topics=false`.
const INTERNAL_TOPICS: &[&str] = &["__consumer_offsets", "__transaction_state", "__share_group_state"];

const RACK: &str = "client.rack";

/// Prints the records of the selected partitions.
pub async fn run(
    args: &Args,
    settings: &Settings,
    printing: Printing,
    mut signals: ShutdownSignals,
) -> Outcome {
    refuse_flags_of_members(args, settings)?;
    let (servers, config) = servers(args, settings)?;
    let printing = printing.with_default_timeout(config.consumer_timeout);
    let options = read_options(args, settings, &config);

    let opened = tokio::select! {
        opened = open(args, &servers, &config, options) => opened?,
        () = signals.next() => return Ok(Answer::Yes),
    };

    let has_status_on_stdout = args.is_kafka_script && !printing.is_json;
    let Printed { source, outcome } = printing.print(opened, &mut signals).await;
    let Some(source) = source else { return outcome };

    if let Some(failure) = source.failed {
        return Err(failure);
    }
    if outcome.is_ok() && !source.unavailable.is_empty() {
        let unread = source.unavailable.join(", ");
        return Err(Failure::work(format!("the output is incomplete: could not read {unread}")));
    }

    if source.is_over && source.stops_at_log_end {
        say_ends(&source.reader, has_status_on_stdout)?;
    }
    outcome
}

/// Refuses the flags that need a member, and says so if a file's group or rack is not used.
fn refuse_flags_of_members(args: &Args, settings: &Settings) -> Result<(), Failure> {
    if args.delete_consumer_offsets {
        return Err(Failure::usage("--delete-consumer-offsets requires --group"));
    }

    for (flag, is_given) in [("--threads", args.threads > 1), (RACK, args.names_property(RACK))] {
        if is_given {
            return Err(Failure::usage(format!(
                "{flag} needs a member: remove it, or add --consumer-property troupe.coordination=none and \
                 omit --partition and --no-wait-at-logend"
            )));
        }
    }
    if settings.get(RACK).is_some_and(|rack| !rack.is_empty()) {
        say!("reading without a group: {RACK} is not used, and all records come from the leaders");
    }

    if let Some(group) = settings.group()? {
        let advice = if args.simple.partition.is_some() { "" } else { "; add --group to join it" };
        say!("reading without a group: group.id={group} is not used, and nothing is committed{advice}");
    }
    Ok(())
}

/// The servers and the configuration. Flags are validated first, so that an error names the flag.
fn servers(args: &Args, settings: &Settings) -> Result<(Servers, ConsumerConfig), Failure> {
    let mut servers = args.servers.configured(&settings.config_without_servers()?);

    // Only the errors of these two calls are needed.
    servers.bootstrap()?;
    if servers.zookeeper.is_some() {
        servers.connect_string()?;
    }

    let config = settings.config_without_group()?;

    // The servers may also come from a file or a property. `config` has a placeholder for `zookeeper.connect`
    // if that is not set, so `settings` decides which servers were given.
    servers.zookeeper = settings.get("zookeeper.connect").map(|_| config.zookeeper_connect.to_string());
    servers.bootstrap_server =
        settings.get("bootstrap.servers").map(|_| config.bootstrap_servers.to_string());

    Ok((servers, config))
}

fn read_options(args: &Args, settings: &Settings, config: &ConsumerConfig) -> PartitionReadOptions {
    let is_set = |key| settings.get(key).is_some();
    let saturated = |bytes: u32| i32::try_from(bytes).unwrap_or(i32::MAX);

    let mut options = PartitionReadOptions::default();
    options.read = config.into();
    options.retry_in_background = true;
    options.backoff = config.refresh_leader_backoff;
    if args.simple.no_wait_at_logend {
        options.until = ReadUntil::LogEnd;
    }
    if is_set("fetch.wait.max.ms") || is_set("fetch.max.wait.ms") {
        options.max_wait = config.fetch_wait_max;
    }

    options.fetch_bytes = saturated(config.fetch_message_max_bytes);
    let largest_batch = saturated(config.decompressed_batch_max_bytes);
    options.most_fetch_bytes = options.most_fetch_bytes.max(largest_batch).max(options.fetch_bytes);

    options
}

/// Connects to the brokers, and starts to read the selected partitions.
async fn open(
    args: &Args,
    servers: &Servers,
    config: &ConsumerConfig,
    options: PartitionReadOptions,
) -> Result<Partitions, Failure> {
    let admin = servers.kafka().await?;

    let single = single_partition(args);
    let is_single = single.is_some();
    let starts = match single {
        Some(key) => {
            let start = match args.simple.offset {
                Some(Offset::Last(count)) => start_of_last(count, &key, &admin, &options).await,
                Some(Offset::At(start)) => start,
                None => StartAt::Earliest,
            };
            vec![(key, start)]
        }
        None => all_partitions(args, config, &admin).await?,
    };

    let reader = admin.read_partitions(starts, options).await;
    let stops_at_log_end = args.simple.no_wait_at_logend;
    if stops_at_log_end {
        say_open_transactions(&reader);
    }

    Ok(Partitions {
        reader,
        is_single,
        stops_at_log_end,
        is_over: false,
        failed: None,
        unavailable: Vec::new(),
    })
}

/// The partition that `--topic` and `--partition` name.
fn single_partition(args: &Args) -> Option<TopicPartition> {
    let topic = args.topics.topic.as_deref()?;
    Some(TopicPartition::new(topic, args.simple.partition?))
}

/// All partitions of the selected topics, with their start positions.
async fn all_partitions(
    args: &Args,
    config: &ConsumerConfig,
    admin: &KafkaAdmin,
) -> Result<Vec<(TopicPartition, StartAt)>, Failure> {
    let start = configured_start(config);
    let filter = args.topics.filter().map_err(Failure::usage)?;
    let shows_internal = !config.exclude_internal_topics;
    let excluded = if shows_internal { &[] } else { INTERNAL_TOPICS };

    let mut partitions = Vec::new();
    for (name, topic) in admin.topics_including(&args.topics.topic).await? {
        let is_selected = match (&filter, &args.topics.topic) {
            (Some(filter), _) => (shows_internal || !topic.is_internal) && filter.allows(&name, excluded),
            (None, Some(topic)) => **topic == *name,
            (None, None) => false,
        };

        if is_selected {
            for partition in &topic.partitions {
                partitions.push((TopicPartition::new(Arc::clone(&name), *partition), start));
            }
        }
    }

    if partitions.is_empty() {
        return Err(Failure::work(match &args.topics.topic {
            Some(topic) => format!("the topic {topic} does not exist"),
            None => "no topic matches; with --bootstrap-server alone, topics created later are not read, \
                     unless you add --consumer-property troupe.coordination=none"
                .to_owned(),
        }));
    }
    Ok(partitions)
}

/// The start position that `auto.offset.reset` asks for.
fn configured_start(config: &ConsumerConfig) -> StartAt {
    match config.auto_offset_reset {
        OffsetReset::Smallest => StartAt::Earliest,
        OffsetReset::ToTime(time) => StartAt::Time(time),
        OffsetReset::ByDuration(age) => {
            let now = UNIX_EPOCH.elapsed().unwrap_or_default();
            StartAt::Time(now.saturating_sub(age).as_millis() as i64)
        }
        _ => StartAt::Latest,
    }
}

/// Prints the simple consumer shell's last line for each partition. That script has it on stdout, where a
/// pipe takes it for a record.
fn say_ends(reader: &PartitionReader, is_on_stdout: bool) -> Result<(), Failure> {
    for (TopicPartition { topic, partition, .. }, progress) in reader.progress() {
        let offset = progress.position;
        let line =
            format!("Terminating. Reached the end of partition ({topic}, {partition}) at offset {offset}");

        if is_on_stdout {
            writeln!(stdout(), "{line}")?;
        } else {
            say!("{line}");
        }
    }
    Ok(())
}

/// The record source without a group.
struct Partitions {
    reader: PartitionReader,
    /// Whether `--partition` is set, so that `--offset` applies.
    is_single: bool,
    /// Whether `--no-wait-at-logend` is set.
    stops_at_log_end: bool,
    /// Whether the reader has finished.
    is_over: bool,
    /// The error that stopped the reader.
    failed: Option<Failure>,
    /// The partitions that were still unavailable when their time ran out.
    unavailable: Vec<String>,
}

impl Source for Partitions {
    async fn next(&mut self) -> Option<Result<Record, ConsumeError>> {
        while let Some(result) = self.reader.next().await {
            let error = match result {
                Ok(record) => return Some(Ok(record)),
                Err(error) => error,
            };

            match error {
                PartitionReadError::Unreadable(unread) => return Some(Err(unread)),
                PartitionReadError::Retrying { .. } => say!("{error}"),
                PartitionReadError::Unavailable { .. } => {
                    say!("{error}");
                    if self.stops_at_log_end {
                        self.reader.leave(&error.partition());
                        self.unavailable.push(error.partition().to_string());
                    }
                }
                PartitionReadError::Recreated { .. } | PartitionReadError::Truncated { .. }
                    if !self.stops_at_log_end =>
                {
                    say!("{error}; resuming there");
                    let TopicPartition { topic, partition, .. } = error.partition();
                    self.reader.seek(&topic, partition, error.resume_at().unwrap_or_default());
                }
                _ => {
                    self.failed = Some(failure(&error));
                    return None;
                }
            }
        }

        self.is_over = true;
        None
    }

    async fn skip(&mut self, unread: &ConsumeError) -> Result<(), Failure> {
        self.reader.seek(&unread.topic, unread.partition, unread.resume_at);
        Ok(())
    }

    fn advice(&self, unread: &ConsumeError) -> Option<String> {
        self.is_single.then(|| format!("start after it with --offset {}", unread.resume_at))
    }

    async fn timed_out(&mut self) {
        self.unavailable.extend(self.reader.unavailable().map(|(key, _)| key.to_string()));
    }

    /// Nothing is committed without a group.
    fn ack(&mut self, _: LastRecord) {}
}

fn failure(error: &PartitionReadError) -> Failure {
    match error {
        PartitionReadError::OutOfRange { partition, offset, log_start, log_end, .. } => {
            Failure::work(format!(
                "{partition} has no offset {offset}: its log goes from {log_start} to {log_end}; set \
                 --offset to earliest, latest, or an offset in that range"
            ))
        }
        error => Failure::work(error),
    }
}

#[cfg(test)]
mod tests {
    use super::super::args::start_at;
    use super::*;

    #[test]
    fn offsets_parse_in_the_syntax_of_old_and_new_tools() {
        for (text, expected) in [
            ("earliest", StartAt::Earliest),
            ("-2", StartAt::Earliest),
            ("LATEST", StartAt::Latest),
            ("-1", StartAt::Latest),
            ("0", StartAt::Offset(0)),
            ("9007199254740993", StartAt::Offset(9_007_199_254_740_993)),
        ] {
            assert_eq!(start_at(text), Ok(Offset::At(expected)), "{text}");
        }
        assert_eq!(["latest-10", "latest - 3"].map(start_at), [Ok(Offset::Last(10)), Ok(Offset::Last(3))]);
        for text in ["", "-3", "latest-", "latest-x", "latest+1", "first", "1.5"] {
            assert!(start_at(text).is_err(), "{text}");
        }
    }
}
