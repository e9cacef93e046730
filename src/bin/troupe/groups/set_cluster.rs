//! `troupe groups set-cluster`: assigns a stopped group in ZooKeeper to another Kafka cluster.

use kafka_troupe::admin::{LogOffsets, OffsetNode, ZooKeeperAdmin};
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};
use serde::Serialize;

use crate::exit::{Answer, Outcome, finish};
use crate::output::{Column, Output, Row, or_dash};
use crate::servers::Servers;

const HELP: &str = "\
Members and tools refuse brokers of another Kafka cluster than the group's. This command assigns the group to the
cluster of --bootstrap-server, or without that flag to the cluster that is registered in ZooKeeper.

Offsets are neither changed nor translated. The table shows those in ZooKeeper beside the new cluster's logs. Unless
these logs have the same offsets as the former ones, run `troupe groups reset` before you start the members.
Exits with 1 if the group has members or does not exist.";

/// The group and its new cluster.
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// The group, which ZooKeeper coordinates
    #[arg(long, value_name = "GROUP")]
    pub group: String,
    /// Make the change
    #[arg(long, conflicts_with = "dry_run")]
    pub execute: bool,
    /// Only show the change (this is the default)
    #[arg(long)]
    pub dry_run: bool,
}

/// Shows or makes the change.
pub async fn run(args: Args, output: Output) -> Outcome {
    args.servers.with_zookeeper(async |zookeeper| set(&args, zookeeper, output).await).await
}

async fn set(args: &Args, zookeeper: &ZooKeeperAdmin, output: Output) -> Outcome {
    let group = &args.group;
    let kafka = args.servers.kafka_beside(zookeeper).await?;
    let offsets = zookeeper.offsets(group).await?;
    let change = if args.execute {
        zookeeper.set_cluster(group, &kafka).await?
    } else {
        zookeeper.plan_cluster(group, &kafka).await?
    };

    let keys: Vec<_> = offsets.iter().map(|node| node.key.clone()).collect();
    let starts = kafka.log_offsets(&keys, EARLIEST).await;
    let ends = kafka.log_offsets(&keys, LATEST).await;
    let rows: Vec<_> = offsets.into_iter().map(|node| Position::new(node, &starts, &ends)).collect();
    let printed = output.print(&rows);

    let from = quoted_or_none(change.from.as_deref());
    let to = quoted_or_none(change.to.as_deref());
    if change.to.is_some() && change.from == change.to {
        say!("group {group:?} already belongs to cluster {to}");
        return finish(printed, Ok(Answer::Yes));
    }

    if args.execute {
        say!("changed the cluster id of group {group:?} from {from} to {to}");
    } else {
        say!("dry run: --execute changes the cluster id of group {group:?} from {from} to {to}");
    }
    say!(
        "offsets are not translated: if the logs differ, run `troupe groups reset` before you start the \
         members"
    );
    finish(printed, Ok(Answer::Yes))
}

fn quoted_or_none(cluster_id: Option<&str>) -> String {
    match cluster_id {
        Some(id) => format!("{id:?}"),
        None => "none".to_owned(),
    }
}

/// A stored offset beside the new cluster's log.
#[derive(Serialize)]
struct Position {
    topic: String,
    partition: i32,
    offset: Option<i64>,
    log_start: Option<i64>,
    log_end: Option<i64>,
    note: Option<String>,
}

impl Position {
    fn new(OffsetNode { key, offset, .. }: OffsetNode, starts: &LogOffsets, ends: &LogOffsets) -> Self {
        let start = starts.get(&key).cloned().unwrap_or(Ok(None));
        let end = ends.get(&key).cloned().unwrap_or(Ok(None));
        let note = match (&offset, &start, &end) {
            (Err(why), ..) | (_, Err(why), _) | (.., Err(why)) => Some(why.clone()),
            (Ok(offset), Ok(Some(start)), Ok(Some(end))) if offset < start || offset > end => {
                Some("outside the log: auto.offset.reset applies".to_owned())
            }
            _ => None,
        };

        Self {
            topic: key.topic.to_string(),
            partition: key.partition,
            offset: offset.ok(),
            log_start: start.ok().flatten(),
            log_end: end.ok().flatten(),
            note,
        }
    }
}

impl Row for Position {
    const COLUMNS: &[Column<Self>] = &[
        ("TOPIC", |row| row.topic.clone()),
        ("PARTITION", |row| row.partition.to_string()),
        ("OFFSET", |row| or_dash(row.offset)),
        ("LOG-START", |row| or_dash(row.log_start)),
        ("LOG-END", |row| or_dash(row.log_end)),
        ("NOTE", |row| or_dash(row.note.as_ref())),
    ];
}
