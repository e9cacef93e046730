//! `troupe groups delete`: deletes groups, or their offsets of one topic, from ZooKeeper and from Kafka.

mod old;

use std::collections::BTreeSet;

use futures_util::future::try_join4;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use kafka_troupe::admin::{AdminError, KafkaAdmin, ZooKeeperAdmin};
use kafka_troupe_proto::zk::paths::GroupPaths;
use serde::Serialize;

use super::places::Places;
use super::{AT_A_TIME, Coordination};
use crate::exit::{self, Failure, Outcome, finish};
use crate::output::old::{OldFormat, print_lines};
use crate::output::{Column, Output, Row, or_dash};
use crate::pipeline;
use crate::servers::Servers;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// The group to delete; may be repeated
    #[arg(long, required_unless_present = "topic", value_name = "GROUP")]
    pub group: Vec<String>,
    /// Delete only this topic's offsets; without --group, from every group in ZooKeeper that has no members
    #[arg(long, value_name = "TOPIC", value_parser = whole_topic)]
    pub topic: Option<String>,
}

/// Refuses the `TOPIC:PARTITIONS` syntax, which `groups reset` accepts.
fn whole_topic(given: &str) -> Result<String, String> {
    match given.split_once(':') {
        Some((topic, _)) => Err(format!(
            "the offsets of single partitions cannot be deleted; use --topic {topic} for the whole topic"
        )),
        None => Ok(given.to_owned()),
    }
}

/// The row for one group in one store.
#[derive(Debug, Serialize)]
struct Deleted {
    group: String,
    /// `None` if no store has the group.
    coordination: Option<Coordination>,
    /// `None` for the whole group.
    topic: Option<String>,
    deleted: bool,
    /// Why the group was not deleted.
    reason: Option<String>,
}

impl Deleted {
    /// Writes the reason to stderr, for when the rows are not printed.
    fn report(&self) {
        if let Some(why) = &self.reason {
            say!("{}: not deleted: {why}", self.group);
        }
    }
}

impl Row for Deleted {
    const COLUMNS: &[Column<Self>] = &[
        ("GROUP", |row| row.group.clone()),
        ("COORDINATION", |row| or_dash(row.coordination)),
        ("TOPIC", |row| or_dash(row.topic.as_ref())),
        ("DELETED", |row| if row.deleted { "yes" } else { "no" }.to_owned()),
        ("REASON", |row| or_dash(row.reason.as_ref())),
    ];
}

/// Deletes groups.
pub async fn run(args: Args, output: Output) -> Outcome {
    if args.group.is_empty() && args.servers.zookeeper.is_none() {
        return Err(Failure::usage(
            "--topic without --group requires --zookeeper: it applies to the groups in ZooKeeper",
        ));
    }

    let places = Places::of(&args.servers).await?;
    let topic = args.topic.as_deref();
    let groups = selected_groups(&args, &places).await?;
    let deletions = groups.iter().map(async |group| (group, delete(&places, group, topic).await));
    let results: Vec<_> = stream::iter(deletions).buffered(AT_A_TIME).collect().await;
    let has_failed = results.iter().flat_map(|(_, results)| results).any(|(_, result)| !is_answer(result));

    let old_lines = match output {
        Output::Old(OldFormat::Groups { release, .. }) => {
            Some(old::lines(&args, &results, release, places.kafka.as_ref()).await)
        }
        _ => None,
    };
    places.close().await;

    let rows: Vec<_> =
        results.into_iter().flat_map(|(group, results)| outcome(group, topic, results)).collect();
    let printed = match &old_lines {
        Some(lines) => print_lines(lines),
        None => output.print(&rows),
    };
    if printed.is_err() || old_lines.is_some() {
        for row in &rows {
            row.report();
        }
    }

    let failure = has_failed.then(|| Failure::work("some deletions failed; see the reasons above"));
    finish(printed, exit::outcome(failure, rows.iter().all(|row| row.deleted)))
}

/// The groups of `--group`, or without that flag the idle groups of `--topic`. Each occurs only once, so that
/// two deletions of one group cannot race.
async fn selected_groups(args: &Args, places: &Places) -> Result<Vec<String>, AdminError> {
    let mut groups = args.group.clone();
    if groups.is_empty()
        && let Some(zookeeper) = &places.zookeeper
        && let Some(topic) = &args.topic
    {
        groups = idle_with(zookeeper, topic).await?;
    }

    let mut seen = BTreeSet::new();
    groups.retain(|group| seen.insert(group.clone()));
    Ok(groups)
}

/// The groups without members that have offsets of a topic in ZooKeeper.
async fn idle_with(zookeeper: &ZooKeeperAdmin, topic: &str) -> Result<Vec<String>, AdminError> {
    let groups = zookeeper.groups().await?;
    let mut reads = pipeline::run(groups.into_iter().map(async |group| {
        let read = try_join4(
            zookeeper.offsets(&group),
            zookeeper.unrecognized_offset_nodes(&group),
            zookeeper.members(&group),
            zookeeper.is_moved(&group),
        )
        .await;
        read.map(|read| (group, read))
    }));

    let mut idle = Vec::new();
    while let Some((group, read)) = reads.try_next().await? {
        let (offsets, unrecognized_paths, members, is_moved) = read;
        let topic_prefix = GroupPaths::new(&group).offsets_topic(topic) + "/";
        let has_topic = offsets.iter().any(|node| &*node.key.topic == topic)
            || unrecognized_paths.iter().any(|path| path.starts_with(&topic_prefix));
        if !has_topic {
            continue;
        }

        if is_moved {
            say!("skipped group {group:?}: it has moved to the brokers; name it with --group");
        } else if !members.is_empty() {
            say!("skipped group {group:?}: it has members");
        } else {
            idle.push(group);
        }
    }

    Ok(idle)
}

/// The result in each store.
type Results = Vec<(Coordination, Result<(), AdminError>)>;

/// Deletes from ZooKeeper first and stops if that fails: members registered there also use the offsets in
/// Kafka.
async fn delete(places: &Places, group: &str, topic: Option<&str>) -> Results {
    let mut results = Vec::new();
    if let Some(zookeeper) = &places.zookeeper {
        let deleted = match zookeeper.is_moved(group).await {
            Ok(false) => delete_in_zookeeper(zookeeper, group, topic).await,
            Ok(true) => match &places.kafka {
                Some(kafka) => {
                    let deleted = delete_moved(zookeeper, kafka, group, topic).await;
                    return deleted.unwrap_or_else(|why| vec![(Coordination::ZooKeeper, Err(why))]);
                }
                None => Err(AdminError::Moved { group: group.to_owned() }),
            },
            Err(why) => Err(why),
        };

        let may_continue = is_gone(&deleted);
        results.push((Coordination::ZooKeeper, deleted));
        if !may_continue {
            return results;
        }
    }

    if let Some(kafka) = &places.kafka {
        let deleted = delete_in_kafka(kafka, group, topic).await;
        results.push((Coordination::Kafka, deleted));
    }
    results
}

async fn delete_in_zookeeper(
    zookeeper: &ZooKeeperAdmin,
    group: &str,
    topic: Option<&str>,
) -> Result<(), AdminError> {
    match topic {
        None => zookeeper.delete_group(group).await,
        Some(topic) => zookeeper.delete_group_topic(group, topic).await,
    }
}

async fn delete_in_kafka(kafka: &KafkaAdmin, group: &str, topic: Option<&str>) -> Result<(), AdminError> {
    match topic {
        None => kafka.delete_group(group).await,
        Some(topic) => kafka.delete_group_topic(group, topic).await,
    }
}

/// Deletes a moved group from Kafka first, where the deletion is fenced against its members.
async fn delete_moved(
    zookeeper: &ZooKeeperAdmin,
    kafka: &KafkaAdmin,
    group: &str,
    topic: Option<&str>,
) -> Result<Results, AdminError> {
    zookeeper.check_cluster(group, kafka).await?;
    let members = zookeeper.members(group).await?;
    if !members.is_empty() {
        return Err(AdminError::Active { group: group.to_owned(), members });
    }

    let in_kafka = delete_in_kafka(kafka, group, topic).await;
    if !is_gone(&in_kafka) {
        return Ok(vec![(Coordination::Kafka, in_kafka)]);
    }

    let in_zookeeper = match topic {
        None => zookeeper.delete_moved_group(group, kafka).await,
        Some(topic) => zookeeper.delete_group_topic(group, topic).await,
    };
    Ok(vec![(Coordination::ZooKeeper, in_zookeeper), (Coordination::Kafka, in_kafka)])
}

/// Whether the deletion succeeded, found nothing to delete, or was refused because of the group's state. Any
/// other result means exit code 3.
fn is_answer(result: &Result<(), AdminError>) -> bool {
    is_missing(result) || result.as_ref().err().is_none_or(exit::is_answer)
}

/// Whether the deletion succeeded, or there was nothing to delete.
fn is_gone(result: &Result<(), AdminError>) -> bool {
    result.is_ok() || is_missing(result)
}

/// Whether there was nothing to delete. A store has no group whose name is invalid there.
fn is_missing(result: &Result<(), AdminError>) -> bool {
    lacks_topic(result) || matches!(result, Err(AdminError::NoSuchGroup { .. } | AdminError::Name { .. }))
}

/// Whether the group exists but has no offsets for the topic.
fn lacks_topic(result: &Result<(), AdminError>) -> bool {
    matches!(result, Err(AdminError::NothingOfTopic { .. }))
}

/// The rows for a group. They are the first of these that exist:
///
/// 1. a row for each store in which the deletion succeeded or failed;
/// 2. a row for each store that has the group, but no offsets of the topic;
/// 3. a single row which says that no store has the group.
fn outcome(group: &str, topic: Option<&str>, results: Results) -> Vec<Deleted> {
    let row = |coordination, result: Result<(), AdminError>| Deleted {
        group: group.to_owned(),
        coordination,
        topic: topic.map(str::to_owned),
        deleted: result.is_ok(),
        reason: result.err().map(|why| why.to_string()),
    };

    let mut attempted = Vec::new();
    let mut without_topic = Vec::new();
    let mut first_without_group = None;
    for (store, result) in results {
        if !is_missing(&result) {
            attempted.push(row(Some(store), result));
        } else if lacks_topic(&result) {
            without_topic.push(row(Some(store), result));
        } else if first_without_group.is_none() {
            first_without_group = Some(row(None, result));
        }
    }

    if !attempted.is_empty() {
        attempted
    } else if !without_topic.is_empty() {
        without_topic
    } else {
        Vec::from_iter(first_without_group)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_for_the_groups_of_a_topic_is_pipelined() {
        pipeline::tests::assert_pipelined(async |admin| {
            assert_eq!(idle_with(admin, "t").await.unwrap().len(), 300);
        });
    }

    #[test]
    fn a_missing_topic_is_reported_only_if_neither_store_has_it() {
        let nothing = || Err(AdminError::NothingOfTopic { group: "g".to_owned(), topic: "tpyo".to_owned() });
        let none = || Err(AdminError::NoSuchGroup { group: "g".to_owned() });
        for (zookeeper, kafka, expected) in [
            (nothing(), none(), vec![(Some(Coordination::ZooKeeper), false)]),
            (none(), nothing(), vec![(Some(Coordination::Kafka), false)]),
            (nothing(), Ok(()), vec![(Some(Coordination::Kafka), true)]),
            (Ok(()), nothing(), vec![(Some(Coordination::ZooKeeper), true)]),
            (none(), none(), vec![(None, false)]),
        ] {
            let results = vec![(Coordination::ZooKeeper, zookeeper), (Coordination::Kafka, kafka)];
            let rows = outcome("g", Some("tpyo"), results);
            let told: Vec<_> = rows.iter().map(|row| (row.coordination, row.deleted)).collect();
            assert_eq!(told, expected, "{rows:?}");
        }
        let rows = outcome("g", Some("tpyo"), vec![(Coordination::Kafka, nothing())]);
        assert!(rows[0].reason.as_ref().unwrap().contains("has no offsets for topic tpyo"), "{rows:?}");
        assert!(is_answer(&nothing()));
    }

    #[test]
    fn a_single_partition_is_refused() {
        assert_eq!(whole_topic("orders"), Ok("orders".to_owned()));
        assert!(whole_topic("orders:0").unwrap_err().contains("--topic orders "));
    }
}
