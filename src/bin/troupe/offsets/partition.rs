//! `troupe offsets partition`: the partition of `__consumer_offsets` that holds a group.

use std::num::NonZeroU32;

use kafka_troupe_proto::kafka::offsets_topic::{OFFSETS_TOPIC, partition_for_group};
use serde::Serialize;

use crate::exit::{Answer, Failure, Outcome};
use crate::output::{Column, Output, Row};
use crate::servers::Servers;

/// The brokers' default for `offsets.topic.num.partitions`.
const DEFAULT_COUNT: NonZeroU32 = NonZeroU32::new(50).unwrap();

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// The group to look up; may be repeated
    #[arg(long, value_name = "GROUP", required = true)]
    pub group: Vec<String>,
    /// The partition count of __consumer_offsets (default: read from the servers if given, otherwise 50)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(i32::MAX)))]
    pub count: Option<u32>,
}

#[derive(Serialize)]
struct GroupsPartition {
    group: String,
    partition: i32,
    partitions: u32,
}

impl Row for GroupsPartition {
    const COLUMNS: &[Column<Self>] = &[
        ("GROUP", |row| row.group.clone()),
        ("PARTITION", |row| row.partition.to_string()),
        ("PARTITIONS", |row| row.partitions.to_string()),
    ];
}

/// Prints the partition of each group.
pub async fn run(args: Args, output: Output) -> Outcome {
    let count = match args.count.and_then(NonZeroU32::new) {
        Some(count) => count,
        None => partition_count(&args.servers).await?,
    };

    let rows = args.group.into_iter().map(|group| GroupsPartition {
        partition: partition_for_group(&group, count),
        partitions: count.get(),
        group,
    });
    output.print(&rows.collect::<Vec<_>>())?;

    Ok(Answer::Yes)
}

/// Reads the partition count of `__consumer_offsets`. Without servers or that topic, returns the default.
async fn partition_count(servers: &Servers) -> Result<NonZeroU32, Failure> {
    let count = if servers.bootstrap_server.is_some() {
        let topics = servers.kafka().await?.topics_including([OFFSETS_TOPIC]).await?;
        topics.get(OFFSETS_TOPIC).map(|topic| topic.partitions.len())
    } else if servers.zookeeper.is_some() {
        let partitions =
            servers.with_zookeeper(async |zookeeper| Ok(zookeeper.partitions(OFFSETS_TOPIC).await?));
        partitions.await?.map(|partitions| partitions.len())
    } else {
        return Ok(DEFAULT_COUNT);
    };

    let count = count.and_then(|count| u32::try_from(count).ok());
    let Some(count) = count.and_then(NonZeroU32::new) else {
        say!("there is no {OFFSETS_TOPIC} yet; assuming the default of {DEFAULT_COUNT} partitions");
        return Ok(DEFAULT_COUNT);
    };
    Ok(count)
}
