//! `troupe groups delete`.

mod old;

use std::collections::BTreeSet;

use futures_util::future::try_join4;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use kafka_troupe::admin::{AdminError, KafkaAdmin, ZooKeeperAdmin};
use kafka_troupe::proto::zk::paths::GroupPaths;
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

/// The result for one group.
#[derive(Debug, Serialize)]
struct Deleted {
    group: String,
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
        self.reason.iter().for_each(|why| say!("{}: not deleted: {why}", self.group));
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
    let (topic, mut groups) = (args.topic.as_deref(), args.group.clone());
    if let (Some(zookeeper), Some(topic), true) = (&places.zookeeper, topic, groups.is_empty()) {
        groups = idle_with(zookeeper, topic).await?;
    }
    // two deletions of one group must not race
    let mut seen = BTreeSet::new();
    groups.retain(|group| seen.insert(group.clone()));
    let deletions = groups.iter().map(async |group| (group, delete(&places, group, topic).await));
    let results: Vec<_> = stream::iter(deletions).buffered(AT_A_TIME).collect().await;
    let failed = results.iter().flat_map(|(_, results)| results).any(|(_, result)| !is_answer(result));
    let old_lines = match output {
        Output::Old(OldFormat::Groups { release, .. }) => {
            Some(old::lines(&args, &results, release, places.kafka.as_ref()).await)
        }
        _ => None,
    };
    places.close().await;
    let rows: Vec<_> =
        results.into_iter().flat_map(|(group, results)| outcome(group, topic, results)).collect();
    let printed = old_lines.as_deref().map_or_else(|| output.print(&rows), print_lines);
    if printed.is_err() || old_lines.is_some() {
        rows.iter().for_each(Deleted::report);
    }
    let failure = failed.then(|| Failure::work("some deletions failed; see the reasons above"));
    finish(printed, exit::outcome(failure, rows.iter().all(|row| row.deleted)))
}

/// The groups without members that have offsets of a topic in ZooKeeper.
async fn idle_with(zookeeper: &ZooKeeperAdmin, topic: &str) -> Result<Vec<String>, AdminError> {
    let mut idle = Vec::new();
    let mut reads = pipeline::run(zookeeper.groups().await?.into_iter().map(async |group| {
        let others = zookeeper.unrecognized_offset_nodes(&group);
        let read = try_join4(
            zookeeper.offsets(&group),
            others,
            zookeeper.members(&group),
            zookeeper.is_moved(&group),
        )
        .await;
        read.map(|read| (group, read))
    }));
    while let Some((group, (offsets, others, members, is_moved))) = reads.try_next().await? {
        let below = GroupPaths::new(&group).offsets_topic(topic) + "/";
        if !offsets.iter().any(|node| &*node.key.topic == topic)
            && !others.iter().any(|it| it.starts_with(&below))
        {
            continue;
        }
        match members.is_empty() {
            _ if is_moved => {
                say!("skipped group {group:?}: it has moved to the brokers; name it with --group");
            }
            true => idle.push(group),
            false => say!("skipped group {group:?}: it has members"),
        }
    }
    Ok(idle)
}

/// The result in each store.
type Results = Vec<(Coordination, Result<(), AdminError>)>;

/// Deletes from ZooKeeper first and stops if that fails: members registered there also use the offsets in Kafka.
async fn delete(places: &Places, group: &str, topic: Option<&str>) -> Results {
    let mut results = Vec::new();
    if let Some(zookeeper) = &places.zookeeper {
        let deleted = match (zookeeper.is_moved(group).await, &places.kafka, topic) {
            (Ok(true), Some(kafka), _) => {
                let deleted = delete_moved(zookeeper, kafka, group, topic).await;
                return deleted.unwrap_or_else(|why| vec![(Coordination::ZooKeeper, Err(why))]);
            }
            (Ok(true), None, _) => Err(AdminError::Moved { group: group.to_owned() }),
            (Ok(false), _, None) => zookeeper.delete_group(group).await,
            (Ok(false), _, Some(topic)) => zookeeper.delete_group_topic(group, topic).await,
            (Err(why), ..) => Err(why),
        };
        let go_on = is_missing(&deleted) || deleted.is_ok();
        results.push((Coordination::ZooKeeper, deleted));
        if !go_on {
            return results;
        }
    }
    if let Some(kafka) = &places.kafka {
        results.push((Coordination::Kafka, delete_in_kafka(kafka, group, topic).await));
    }
    results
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
    let in_zookeeper = match topic {
        _ if in_kafka.is_err() && !is_missing(&in_kafka) => return Ok(vec![(Coordination::Kafka, in_kafka)]),
        None => zookeeper.delete_moved_group(group, kafka).await,
        Some(topic) => zookeeper.delete_group_topic(group, topic).await,
    };
    Ok(vec![(Coordination::ZooKeeper, in_zookeeper), (Coordination::Kafka, in_kafka)])
}

/// Whether the deletion succeeded, or was refused because of the group's state.
fn is_answer(result: &Result<(), AdminError>) -> bool {
    is_missing(result) || result.as_ref().err().is_none_or(exit::is_answer)
}

/// Whether there was nothing to delete.
fn is_missing(result: &Result<(), AdminError>) -> bool {
    is_without(result) || matches!(result, Err(AdminError::NoSuchGroup { .. } | AdminError::Name { .. }))
}

/// Whether the group exists but has no offsets for the topic.
fn is_without(result: &Result<(), AdminError>) -> bool {
    matches!(result, Err(AdminError::NothingOfTopic { .. }))
}

/// The rows for a group. A store that lacks the group gets no row if the other store has it.
fn outcome(group: &str, topic: Option<&str>, results: Results) -> Vec<Deleted> {
    let row = |coordination, result: Result<(), AdminError>| Deleted {
        group: group.to_owned(),
        coordination,
        topic: topic.map(str::to_owned),
        deleted: result.is_ok(),
        reason: result.err().map(|why| why.to_string()),
    };
    let (missing, mut tried): (Vec<_>, Vec<_>) =
        results.into_iter().partition(|(_, result)| is_missing(result));
    let (without, missing): (Vec<_>, Vec<_>) =
        missing.into_iter().partition(|(_, result)| is_without(result));
    if tried.is_empty() {
        tried = without;
    }
    match tried.is_empty() {
        true => missing.into_iter().take(1).map(|(_, result)| row(None, result)).collect(),
        false => tried.into_iter().map(|(place, result)| row(Some(place), result)).collect(),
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
