//! The command line of `troupe consume`.

use std::path::PathBuf;
use std::time::Duration;

use kafka_troupe::admin::StartAt;
use kafka_troupe::error::TopicFilterError;
use kafka_troupe::pull::KafkaStream;
use kafka_troupe::{ConsumerHandle, TopicFilter};

use crate::flag_values::key_value;
use crate::servers::Servers;

const HELP: &str = "\
With --zookeeper, the consumer joins a group in ZooKeeper and commits offsets. With --bootstrap-server and --group, it
joins a broker group. With --bootstrap-server alone, or with --partition, it reads without a group and
commits nothing. With --consumer-property troupe.coordination=none, it also picks up added partitions and topics.
If only a file names a group, the consumer reads without one.";

#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// The consumer group (group.id); default with --zookeeper: a temporary group that is deleted on exit
    #[arg(long)]
    pub group: Option<String>,
    #[command(flatten)]
    pub topics: Topics,
    #[command(flatten)]
    pub simple: SimpleArgs,
    /// The number of streams that share the partitions
    #[arg(
        long,
        default_value_t = 1,
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=1_000)
    )]
    pub threads: u32,
    /// Start at the oldest record (auto.offset.reset=smallest). A broker group resumes at its offsets;
    /// a ZooKeeper group that has offsets requires --delete-consumer-offsets
    #[arg(long)]
    pub from_beginning: bool,
    /// Delete the group and its offsets of all topics first; the group must have no members
    #[arg(long)]
    pub delete_consumer_offsets: bool,
    /// read_committed, or read_uncommitted, which also prints aborted records (isolation.level); default:
    /// read_committed, but read_uncommitted under the names of Kafka's scripts
    #[arg(long, value_name = "LEVEL")]
    pub isolation_level: Option<String>,
    /// Exit after N records
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_messages: Option<i64>,
    /// Exit if no record arrives for N milliseconds
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    timeout_ms: Option<i64>,
    /// Report and skip a record that cannot be read or decoded, instead of exiting with an error
    #[arg(long, alias = "skip-on-error")]
    pub skip_message_on_error: bool,
    /// The record format: default, logging, no-op, checksum, json (same as --output json), hex, or a Kafka
    /// formatter class
    #[arg(long, value_name = "NAME")]
    pub formatter: Option<String>,
    /// A formatter property: print.key, print.value, print.timestamp, print.headers, print.partition,
    /// print.offset, print.schema.ids (true or false), key.separator, line.separator, headers.separator,
    /// schema.id.separator, null.literal, protobuf.index.counting (java, go or normalizing-java),
    /// protobuf.optional.indexes, avro.reference.version (first or last). Other keys are passed to the
    /// consumer. May be repeated
    #[arg(long, alias = "formatter-property", value_name = "KEY=VALUE", value_parser = key_value)]
    pub property: Vec<(String, String)>,
    /// A file of formatter properties; --property overrides it
    #[arg(long, value_name = "FILE")]
    pub formatter_config: Option<PathBuf>,
    /// How to decode keys: utf8, json, hex, base64, long, integer, short, double, float, boolean, uuid,
    /// protobuf:FILE#MESSAGE (FILE is a descriptor set), or a Kafka deserializer class. With --property
    /// schema.registry.url=URL also avro, protobuf, or registry, which takes the format of each record's
    /// schema
    #[arg(long, alias = "key-deserializer", value_name = "NAME")]
    pub key_decoder: Option<String>,
    /// How to decode values; see --key-decoder
    #[arg(long, alias = "value-deserializer", value_name = "NAME")]
    pub value_decoder: Option<String>,
    /// A consumer.properties file
    #[arg(long, alias = "consumer.config", value_name = "FILE")]
    pub consumer_config: Option<PathBuf>,
    /// A consumer property, which overrides --consumer-config; may be repeated
    #[arg(long, alias = "command-property", value_name = "KEY=VALUE", value_parser = key_value)]
    pub consumer_property: Vec<(String, String)>,
    /// Whether the program was called by the name of one of Kafka's scripts or classes.
    #[arg(skip)]
    pub is_kafka_script: bool,
}

/// The topics to consume. Exactly one field is set.
#[derive(clap::Args)]
#[group(required = true, multiple = false)]
pub struct Topics {
    /// The topic to consume
    #[arg(long)]
    pub topic: Option<String>,
    /// Consume the topics whose whole name matches one of these comma-separated Java regular expressions. A
    /// group also picks up topics that are created later
    #[arg(long, value_name = "REGEX", aliases = ["include", "allow-list"])]
    pub whitelist: Option<String>,
    /// Consume the topics whose whole name does not match
    #[arg(long, value_name = "REGEX", aliases = ["exclude", "deny-list"])]
    pub blacklist: Option<String>,
}

impl Args {
    /// Whether the command line itself names a group, and not only a file.
    pub fn names_group(&self) -> bool {
        self.group.is_some() || self.names_property("group.id")
    }

    /// Whether the command line itself sets a property.
    pub fn names_property(&self, wanted: &str) -> bool {
        self.consumer_property.iter().chain(&self.property).any(|(key, _)| key == wanted)
    }

    /// `--max-messages`. A negative value means no limit, as in Kafka's tool.
    pub fn limit(&self) -> Option<u64> {
        self.max_messages.and_then(|limit| u64::try_from(limit).ok())
    }

    /// `--timeout-ms`. A negative value means no limit, as in Kafka's tool.
    pub fn idle_timeout(&self) -> Duration {
        let millis = self.timeout_ms.and_then(|millis| u64::try_from(millis).ok());
        millis.map_or(Duration::MAX, Duration::from_millis)
    }
}

impl Topics {
    /// The filter, or `None` for a single topic. As in Kafka's tool, `--topic` may be a whitelist such as
    /// `a,b`.
    pub fn filter(&self) -> Result<Option<TopicFilter>, TopicFilterError> {
        match (&self.topic, &self.whitelist, &self.blacklist) {
            (Some(topic), ..) if is_name(topic) => Ok(None),
            (Some(regex), ..) | (None, Some(regex), _) => TopicFilter::white_list(regex).map(Some),
            (None, None, Some(regex)) => TopicFilter::black_list(regex).map(Some),
            // Clap requires one of the flags.
            (None, None, None) => Ok(None),
        }
    }

    /// The member's streams for these topics.
    pub fn streams(&self, system: &ConsumerHandle) -> Vec<KafkaStream> {
        match self.topic.as_ref().filter(|topic| is_name(topic)) {
            Some(topic) => system.streams(topic),
            None => system.matching_streams(),
        }
    }
}

/// Whether all characters are legal in a topic name.
fn is_name(topic: &str) -> bool {
    topic.chars().all(|character| character.is_ascii_alphanumeric() || matches!(character, '.' | '_' | '-'))
}

/// The flags for reading without a group.
#[derive(clap::Args)]
pub struct SimpleArgs {
    /// Read only this partition of --topic, without a group
    #[arg(
        long,
        value_name = "N",
        requires = "topic",
        conflicts_with_all = ["group", "delete_consumer_offsets"]
    )]
    pub partition: Option<i32>,
    /// Where to start in the partition: earliest (-2, the default), latest (-1), latest-N for the last N
    /// records, or an offset
    #[arg(long, value_name = "OFFSET", requires = "partition", allow_hyphen_values = true)]
    #[arg(conflicts_with = "from_beginning", value_parser = start_at)]
    pub offset: Option<Offset>,
    /// Without a group: exit at the current end of the log
    #[arg(long)]
    pub no_wait_at_logend: bool,
    /// Print `next offset = N` before each record (to stderr if records are printed as JSON)
    #[arg(long, requires = "partition")]
    pub print_offsets: bool,
}

/// The value of `--offset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offset {
    At(StartAt),
    /// Before this many last records.
    Last(u64),
}

/// Parses `--offset`. As in Kafka's protocol, -2 is the log start and -1 is the log end.
pub fn start_at(text: &str) -> Result<Offset, String> {
    let text = text.trim().to_ascii_lowercase();

    if let Some(after_latest) = text.strip_prefix("latest")
        && let Some(count) = after_latest.trim().strip_prefix('-')
        && let Ok(count) = count.trim().parse()
    {
        return Ok(Offset::Last(count));
    }

    match (text.as_str(), text.parse()) {
        ("earliest", _) | (_, Ok(-2)) => Ok(Offset::At(StartAt::Earliest)),
        ("latest", _) | (_, Ok(-1)) => Ok(Offset::At(StartAt::Latest)),
        (_, Ok(offset)) if offset >= 0 => Ok(Offset::At(StartAt::Offset(offset))),
        _ => Err("must be earliest, latest, latest-N, or a non-negative offset".to_owned()),
    }
}
