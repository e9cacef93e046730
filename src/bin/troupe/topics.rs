//! `troupe topics`: creates and lists topics.

use clap::value_parser;
use kafka_troupe::TopicFilter;
use kafka_troupe::admin::{AdminError, NewTopic};
use kafka_troupe_proto::kafka::metadata::Topic;
use kafka_troupe_proto::kafka::offsets_topic::OFFSETS_TOPIC;
use serde::Serialize;

use crate::exit::{Answer, Failure, Outcome, finish};
use crate::flag_values::{key_value, topic_name};
use crate::output::{Column, Output, Row, or_dash};
use crate::servers::Servers;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Create a topic, and wait until its partitions have leaders
    Create(CreateArgs),
    /// List the topics that the client may describe
    List(ListArgs),
}

#[derive(clap::Args)]
pub struct CreateArgs {
    #[command(flatten)]
    servers: Servers,
    /// The name of the new topic
    #[arg(long, value_parser = topic_name)]
    topic: String,
    /// The number of partitions (default: the brokers' num.partitions; before Kafka 2.4, 1)
    #[arg(long, value_name = "N", value_parser = value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The replicas of each partition (default: the brokers' default.replication.factor; before Kafka 2.4,
    /// one per broker up to 3)
    #[arg(long, value_name = "N", value_parser = value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A setting of the topic, such as cleanup.policy=compact; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    config: Vec<(String, String)>,
    /// Succeed if the topic exists, and leave it unchanged
    #[arg(long)]
    if_not_exists: bool,
}

#[derive(clap::Args)]
pub struct ListArgs {
    #[command(flatten)]
    servers: Servers,
    /// Only this topic, or those whose whole name matches this Java regular expression
    #[arg(long)]
    topic: Option<String>,
    /// Leave out Kafka's own topics, such as __consumer_offsets
    #[arg(long)]
    exclude_internal: bool,
}

#[derive(Serialize)]
struct TopicRow {
    topic: String,
    partitions: usize,
    /// The lowest replica count of any partition, because one that is being reassigned has more.
    replication_factor: Option<usize>,
    internal: bool,
}

impl Row for TopicRow {
    const COLUMNS: &[Column<Self>] = &[
        ("TOPIC", |row| row.topic.clone()),
        ("PARTITIONS", |row| row.partitions.to_string()),
        ("REPLICAS", |row| or_dash(row.replication_factor)),
    ];
}

impl From<Topic> for TopicRow {
    fn from(topic: Topic) -> Self {
        Self {
            topic: topic.name.to_string(),
            partitions: topic.partitions.len(),
            replication_factor: topic.partitions.iter().map(|partition| partition.replicas.len()).min(),
            // Brokers before 0.10 mark no topic as internal.
            internal: topic.is_internal || *topic.name == *OFFSETS_TOPIC,
        }
    }
}

impl Command {
    pub async fn run(self, output: Output) -> Outcome {
        match self {
            Self::Create(args) => create(args, output).await,
            Self::List(args) => list(args, output).await,
        }
    }
}

async fn create(args: CreateArgs, output: Output) -> Outcome {
    let CreateArgs { servers, topic: name, partitions, replication_factor, config, if_not_exists } = args;
    let mut topic = NewTopic::new(name.as_str());
    topic.partitions = partitions;
    topic.replication_factor = replication_factor;
    topic.configs = config;

    let admin = servers.kafka().await?;
    match admin.create_topic(&topic).await {
        Ok(true) => say!("created topic {name}"),
        Ok(false) if if_not_exists => say!("topic {name} already exists, and was not changed"),
        Ok(false) => {
            return Err(Failure::No(format!(
                "topic {name} already exists: choose another name, or add --if-not-exists"
            )));
        }
        Err(error @ AdminError::Unsupported { .. }) => {
            return Err(Failure::work(format!("{error}; before Kafka 0.10.1, use kafka-topics.sh")));
        }
        Err(error) => return Err(error.into()),
    }

    // The ACL `Create` does not imply `Describe`, so an error here is only a warning.
    let row = match admin.topic_when_ready(&topic.name).await {
        Ok(ready) => Some(TopicRow::from(ready)),
        Err(why) => {
            say!("warning: cannot confirm that the topic is ready: {why}");
            None
        }
    };

    finish(output.print(row.as_slice()), Ok(Answer::Yes))
}

async fn list(args: ListArgs, output: Output) -> Outcome {
    let filter = args.topic.as_deref().map(TopicFilter::white_list).transpose();
    let filter = filter.map_err(|why| Failure::usage(format!("--topic: {why}")))?;

    let topics = args.servers.kafka().await?.topic_metadata().await?;
    let mut rows: Vec<_> = topics
        .into_iter()
        .map(TopicRow::from)
        .filter(|row| !(row.internal && args.exclude_internal))
        .filter(|row| filter.as_ref().is_none_or(|filter| filter.allows(&row.topic, &[])))
        .collect();
    rows.sort_unstable_by(|one, other| one.topic.cmp(&other.topic));

    finish(output.print(&rows), Ok(Answer::Yes))
}
