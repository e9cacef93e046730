//! `troupe offsets import`: sets offsets in ZooKeeper from an exported file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use futures_util::TryStreamExt;
use kafka_troupe::admin::{OffsetNode, ZooKeeperAdmin};
use kafka_troupe::files::FileKind;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};
use kafka_troupe_proto::zk::offsets_file::{self, OffsetLine};

use crate::exit::{Failure, Outcome};
use crate::input_file;
use crate::offset_row::{Changes, OffsetRow};
use crate::output::Output;
use crate::output::progress::Progress;
use crate::pipeline;
use crate::servers::Servers;

const HELP: &str = "\
Reads a file written by `troupe offsets export` or kafka.tools.ExportZkOffsets, and sets offsets in ZooKeeper only.
If a group also has offsets in Kafka, it resumes from the larger; `troupe groups reset --from-file` sets both.

Nothing is set if a line is invalid (exit code 2) or a group has members (exit code 1). If the import fails midway,
the table shows which offsets were set. kafka.tools.ImportZkOffsets behaved like --force and stopped at the first
empty line; this command ignores empty lines. A group that has moved to the brokers is refused, even with --force.";

#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// The file to import (at most 32 MiB)
    #[arg(long, value_name = "FILE")]
    pub input_file: PathBuf,
    /// Only show the changes, and warn of unknown partitions and of offsets outside their logs
    #[arg(long)]
    pub dry_run: bool,
    /// Import even if a group has members, and overwrite concurrent commits; the members may overwrite the
    /// result
    #[arg(long)]
    pub force: bool,
}

/// Imports offsets.
pub async fn run(args: Args, output: Output) -> Outcome {
    let lines = input_file::offsets(&args.input_file, FileKind::ExportedOffsets, offsets_file::read)?;
    let imported = args.servers.with_zookeeper(async |zookeeper| import(zookeeper, &args, lines).await);
    imported.await?.report(output, args.dry_run)
}

/// Warns of each offset from which a consumer could not resume. Only a dry run does this, so that an import
/// does not depend on the brokers.
async fn check_logs(
    servers: &Servers,
    zookeeper: &ZooKeeperAdmin,
    lines: &[OffsetLine],
) -> Result<(), Failure> {
    let kafka = servers.kafka_beside(zookeeper).await?;
    let topics = kafka.topics_including(lines.iter().map(|line| &line.key.topic)).await?;
    let exists = |key: &TopicPartition| {
        topics.get(&key.topic).is_some_and(|topic| topic.partitions.contains(&key.partition))
    };

    // Old brokers auto-create a topic that a request names, so only existing partitions are looked up.
    let keys: BTreeSet<_> = lines.iter().map(|line| line.key.clone()).filter(exists).collect();
    let keys = Vec::from_iter(keys);
    let starts = kafka.log_offsets(&keys, EARLIEST).await;
    let ends = kafka.log_offsets(&keys, LATEST).await;

    for OffsetLine { group, key, offset } in lines.iter().filter(|line| line.offset >= 0) {
        let why = match starts.get(key).zip(ends.get(key)) {
            None if topics.contains_key(&key.topic) => "the partition does not exist".to_owned(),
            None => "the topic does not exist".to_owned(),
            Some((Err(why), _) | (_, Err(why))) => format!("could not read the log offsets: {why}"),
            Some((Ok(Some(start)), Ok(Some(end)))) if offset < start || offset > end => {
                format!("offset {offset} is outside the log ({start} to {end}); auto.offset.reset applies")
            }
            Some(_) => continue,
        };
        say!("warning: {group}: {key}: {why}");
    }

    Ok(())
}

/// The existing offset znodes, by group and partition.
type Nodes = BTreeMap<(String, TopicPartition), OffsetNode>;

/// Checks the groups, and writes the offsets unless that finds a problem or this is a dry run.
async fn import(zookeeper: &ZooKeeperAdmin, args: &Args, lines: Vec<OffsetLine>) -> Result<Changes, Failure> {
    if args.dry_run
        && let Err(why) = check_logs(&args.servers, zookeeper, &lines).await
    {
        say!("warning: could not compare the offsets with the logs: {why}");
    }

    let groups: BTreeSet<&String> = lines.iter().map(|line| &line.group).collect();
    let nodes = read_nodes(zookeeper, &groups).await?;
    let mut rows: Vec<_> = lines.iter().map(|line| planned_row(line, &nodes)).collect();

    let mut problems = Vec::new();
    if !args.force {
        for active in active_groups(zookeeper, &groups).await? {
            problems.push(format!("nothing was set: {active} first, or use --force"));
        }
    }
    problems.extend(moved_groups(zookeeper, &groups).await?);
    if !problems.is_empty() || args.dry_run {
        return Ok(Changes { rows, problems, failure: None });
    }

    let failure = write(zookeeper, args.force, &nodes, &mut rows).await;
    if !args.force && failure.is_none() {
        // A member that joined meanwhile may have read the old offsets.
        for active in active_groups(zookeeper, &groups).await? {
            problems.push(format!("a member joined during the import; {active}, and import again"));
        }
    }

    Ok(Changes { rows, problems, failure })
}

async fn read_nodes(zookeeper: &ZooKeeperAdmin, groups: &BTreeSet<&String>) -> Result<Nodes, Failure> {
    let reads = groups.iter().map(|group| zookeeper.offsets(group));
    let nodes_by_group: Vec<_> = pipeline::run(reads).try_collect().await?;

    let mut nodes = Nodes::new();
    for (&group, nodes_of_group) in groups.iter().zip(nodes_by_group) {
        for node in nodes_of_group {
            nodes.insert((group.clone(), node.key.clone()), node);
        }
    }

    Ok(nodes)
}

/// A message for each group that has members.
async fn active_groups(
    zookeeper: &ZooKeeperAdmin,
    groups: &BTreeSet<&String>,
) -> Result<Vec<String>, Failure> {
    let reads = groups.iter().map(|group| zookeeper.members(group));
    let members_by_group: Vec<_> = pipeline::run(reads).try_collect().await?;

    let mut messages = Vec::new();
    for (group, members) in groups.iter().zip(members_by_group) {
        if !members.is_empty() {
            messages.push(format!("group {group:?} has members: stop {}", members.join(", ")));
        }
    }

    Ok(messages)
}

/// A refusal for each group that has moved to the brokers.
async fn moved_groups(
    zookeeper: &ZooKeeperAdmin,
    groups: &BTreeSet<&String>,
) -> Result<Vec<String>, Failure> {
    let reads = groups.iter().map(|group| zookeeper.is_moved(group));
    let is_moved_by_group: Vec<_> = pipeline::run(reads).try_collect().await?;

    let why = "has moved to the brokers and would ignore offsets in ZooKeeper: remove its lines, and use \
               `troupe groups reset` for it";
    let moved = groups.iter().zip(is_moved_by_group).filter(|(_, is_moved)| *is_moved);
    Ok(moved.map(|(group, _)| format!("nothing was set: group {group:?} {why}")).collect())
}

/// The change that one line of the file asks for.
fn planned_row(line: &OffsetLine, nodes: &Nodes) -> OffsetRow {
    let stored = nodes.get(&(line.group.clone(), line.key.clone())).map(|node| &node.offset);
    let old_offset = match stored {
        Some(Ok(offset)) if *offset >= 0 => Some(*offset),
        _ => None,
    };

    let mut row = OffsetRow::new(&line.group, &line.key, old_offset);
    if line.offset < 0 {
        row.add_note(format!("{} means no position: not set", line.offset));
    } else {
        row.new_offset = Some(line.offset);
    }
    if let Some(Err(why)) = stored {
        row.add_note(why);
    }

    row
}

/// Pipelines the writes, and starts none after a failure. Adds a note to each row whose offset was not set,
/// and returns the first failure.
async fn write(
    zookeeper: &ZooKeeperAdmin,
    force: bool,
    nodes: &Nodes,
    rows: &mut [OffsetRow],
) -> Option<Failure> {
    let mut to_set: Vec<_> = rows.iter_mut().filter_map(|row| Some((row.new_offset?, row))).collect();
    let progress = Progress::of("offsets set", Some(to_set.len() as u64));
    let writes = to_set.iter().map(async |(offset, row)| {
        let key = row.key();
        let written = if force {
            zookeeper.put_offset(&row.group, &key, *offset).await
        } else {
            let version = nodes.get(&(row.group.clone(), key.clone())).map(|node| node.version);
            zookeeper.set_offset(&row.group, &key, *offset, version).await
        };
        progress.add(1);
        written
    });
    let results = pipeline::write(writes, |_| true).await;

    let mut first_error = None;
    let mut set = 0;
    for ((_, row), result) in to_set.iter_mut().zip(results) {
        match result {
            Some(Ok(())) => set += 1,
            Some(Err(why)) => {
                row.add_note(format!("not set: {why}"));
                first_error.get_or_insert(why);
            }
            None => row.add_note("not set"),
        }
    }

    let failure = Failure::from(first_error?);
    Some(failure.map_message(|why| format!("only {set} offsets were set, see above: {why}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reads_and_writes_of_many_groups_are_pipelined() {
        pipeline::tests::assert_pipelined(async |admin| {
            let args = Args {
                servers: Servers::default(),
                input_file: PathBuf::new(),
                dry_run: false,
                force: false,
            };
            let key = TopicPartition::new("t", 0);
            let line = |number| OffsetLine { group: format!("g{number}"), key: key.clone(), offset: 5 };
            let imported = import(admin, &args, (0..300).map(line).collect()).await.unwrap();
            assert!(imported.failure.is_none() && imported.problems.is_empty());
            assert_eq!(admin.offsets("g299").await.unwrap()[0].offset, Ok(5));
        });
    }
}
