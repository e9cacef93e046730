//! `troupe offsets copy`.
//!
//! While members run, an offset is copied only if the partition has no owner and the destination has no offset. Commits
//! to Kafka are not fenced, so the copy could otherwise undo a concurrent commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_troupe::admin::{AdminError, KafkaAdmin, KafkaGroup, OffsetNode, ZooKeeperAdmin};
use kafka_troupe::proto::TopicPartition;
use kafka_troupe::proto::group::offsets_copy::{Copying, Step};

use crate::exit::{Failure, Outcome, is_answer};
use crate::groups::described;
use crate::offset_row::{Changes, OffsetRow, left_out};
use crate::output::{Output, joined};
use crate::pipeline;
use crate::servers::Servers;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// The group whose offsets are copied
    #[arg(long, value_name = "GROUP")]
    pub group: String,
    /// The source store
    #[arg(long, value_enum, value_name = "zookeeper|kafka", hide_possible_values = true)]
    pub from: Store,
    /// The destination store
    #[arg(long, value_enum, value_name = "zookeeper|kafka", hide_possible_values = true)]
    pub to: Store,
    /// Copy only this topic; may be repeated
    #[arg(long, value_name = "TOPIC")]
    pub topic: Vec<String>,
    /// Also overwrite higher offsets, which makes the group consume records again
    #[arg(long)]
    pub allow_lower: bool,
    /// Only show what would be done
    #[arg(long)]
    pub dry_run: bool,
}

/// An offset store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Store {
    /// /consumers/GROUP/offsets
    Zookeeper,
    /// __consumer_offsets
    Kafka,
}

impl Store {
    fn name(self) -> &'static str {
        match self {
            Self::Zookeeper => "zookeeper",
            Self::Kafka => "kafka",
        }
    }
}

pub async fn run(args: Args, output: Output) -> Outcome {
    if args.from == args.to {
        return Err(Failure::usage(
            "--from and --to name the same store: one must be zookeeper, the other kafka",
        ));
    }
    let copied = args.servers.with_zookeeper(async |zookeeper| copy(&args, zookeeper).await);
    copied.await?.report(output, args.dry_run)
}

/// The failure for any problem that a server caused.
const FAILED: &str = "not every offset could be set: see above";

/// The state of both stores before the copy.
struct Found {
    copying: Copying,
    used: Used,
    nodes: BTreeMap<TopicPartition, OffsetNode>,
    topics: BTreeSet<Arc<str>>,
}

/// The group's members and partition owners.
#[derive(Default, PartialEq, Eq)]
struct Used {
    members: Vec<String>,
    owners: BTreeMap<TopicPartition, String>,
    /// Subscribed partitions without an owner, as during a rebalance.
    unowned: Vec<TopicPartition>,
}

impl Used {
    async fn look(zookeeper: &ZooKeeperAdmin, kafka: &KafkaAdmin, group: &str) -> Result<Self, Failure> {
        let members = zookeeper.members(group).await?;
        let mut used = Self { members, ..Self::default() };
        if used.members.is_empty() {
            return Ok(used);
        }
        // a KRaft cluster has no topics in ZooKeeper, so the brokers are needed
        for it in zookeeper.view(group, Some(kafka)).await?.partitions {
            let key = TopicPartition::new(it.topic, it.partition);
            match it.owner_thread.filter(|_| !it.owner_is_missing) {
                Some(owner) => drop(used.owners.insert(key, owner)),
                None if it.is_subscribed && it.exists == Some(true) => used.unowned.push(key),
                None => {}
            }
        }
        Ok(used)
    }

    /// The refusal for a group that is rebalancing.
    fn rebalance(&self, group: &str) -> Option<String> {
        (!self.unowned.is_empty()).then(|| {
            format!(
                "nothing was set: group {group:?} has members, but {} has no owner; try again after the rebalance",
                joined(&self.unowned, ", ")
            )
        })
    }
}

async fn copy(args: &Args, zookeeper: &ZooKeeperAdmin) -> Result<Changes, Failure> {
    let kafka = args.servers.kafka_beside(zookeeper).await?;
    let found = find(args, zookeeper, &kafka).await?;
    let (from, to) = (args.from.name(), args.to.name());
    if args.from == Store::Zookeeper {
        left_out(zookeeper, &args.group).await?.iter().for_each(|note| say!("{note}"));
    }
    for topic in
        args.topic.iter().filter(|topic| !found.copying.from.keys().any(|key| *key.topic == ***topic))
    {
        say!("group {:?} has no offsets for topic {topic} in {from}", args.group);
    }
    let mut problems = Vec::from_iter(kafka_members(&kafka, &args.group).await?);
    if args.from == Store::Zookeeper && zookeeper.is_moved(&args.group).await? {
        let why = "has moved to the brokers, so its offsets in ZooKeeper may be out of date";
        problems.push(format!("nothing was set: group {:?} {why}; use `troupe groups reset`", args.group));
    }
    problems.extend(found.used.rebalance(&args.group));
    let steps = match found.copying.plan() {
        Ok(steps) => steps,
        Err(keys) => {
            problems.push(one_sided(args, &found.copying.members, &keys));
            let rows = keys.iter().map(|key| bare(args, &found, key)).collect();
            return Ok(Changes { rows, problems, failure: None });
        }
    };
    let rows: Vec<_> = steps.into_iter().map(|(key, step)| row(args, &found, &key, step)).collect();
    problems.extend(unreadable(args, &found));
    if rows.is_empty() {
        problems.push(format!("group {:?} has no offsets in {from} to copy to {to}", args.group));
    }
    let mut copied = Changes { rows, problems, failure: None };
    if copied.problems.is_empty() && !args.dry_run {
        write(args, zookeeper, &kafka, &found, &mut copied).await?;
    }
    Ok(copied)
}

async fn find(args: &Args, zookeeper: &ZooKeeperAdmin, kafka: &KafkaAdmin) -> Result<Found, Failure> {
    // read the members first, so that the second check detects any that join later
    let used = Used::look(zookeeper, kafka, &args.group).await?;
    zookeeper.check_cluster(&args.group, kafka).await?;
    let topics: BTreeSet<_> = kafka.topics().await?.into_keys().collect();
    // read the source first: a concurrent commit then makes the destination higher, which is kept
    let (nodes, in_kafka) = match args.from {
        Store::Zookeeper => {
            let nodes = zookeeper.offsets(&args.group).await?;
            (nodes, kafka.committed(&args.group, None).await?)
        }
        Store::Kafka => {
            let in_kafka = kafka.committed(&args.group, None).await?;
            (zookeeper.offsets(&args.group).await?, in_kafka)
        }
    };
    let is_wanted =
        |key: &TopicPartition| args.topic.is_empty() || args.topic.iter().any(|it| *it == *key.topic);
    let nodes = nodes.into_iter().map(|node| (node.key.clone(), node)).filter(|(key, _)| is_wanted(key));
    let nodes: BTreeMap<_, _> = nodes.collect();
    // brokers omit the offsets of a denied topic
    let named = nodes.keys().map(|key| &*key.topic).chain(args.topic.iter().map(String::as_str));
    kafka.check_access(named.filter(|name| !topics.contains(*name))).await?;
    let in_zookeeper =
        nodes.values().filter_map(|node| Some((node.key.clone(), *node.offset.as_ref().ok()?)));
    let in_kafka = in_kafka.into_iter().map(|(key, it)| (key, it.offset)).filter(|(key, _)| is_wanted(key));
    let (in_zookeeper, in_kafka) = (in_zookeeper.collect(), in_kafka.collect());
    let (from, to) = match args.from {
        Store::Zookeeper => (in_zookeeper, in_kafka),
        Store::Kafka => (in_kafka, in_zookeeper),
    };
    let (members, owners) = (used.members.clone(), used.owners.clone());
    let copying = Copying { from, to, members, owners, may_lower: args.allow_lower };
    Ok(Found { copying, used, nodes, topics })
}

/// The refusal for a group with members in Kafka: brokers reject outside commits, and the offsets keep moving.
async fn kafka_members(kafka: &KafkaAdmin, group: &str) -> Result<Option<String>, Failure> {
    let members = match described(kafka, group).await? {
        Some(KafkaGroup { name, group_type, .. }) if group_type == "share" => {
            return Err(AdminError::OfAnotherType { group: name, group_type }.into());
        }
        described => described.map(|it| it.members).unwrap_or_default(),
    };
    let ids = joined(members.iter().map(|member| &member.id), ", ");
    let why =
        format!("nothing was set: group {group:?} has members that brokers coordinate: stop {ids} first");
    Ok((!members.is_empty()).then_some(why))
}

fn one_sided(args: &Args, members: &[String], keys: &[TopicPartition]) -> String {
    format!(
        "nothing was set: group {:?} has no offset in {} for owned partitions ({}), so its members do not commit to both \
         stores. Stop {} first, or restart them with offsets.storage=kafka and dual.commit.enabled=true",
        args.group,
        args.to.name(),
        joined(keys, ", "),
        members.join(", ")
    )
}

fn bare(args: &Args, found: &Found, key: &TopicPartition) -> OffsetRow {
    let there = found.copying.to.get(key).copied().filter(|offset| *offset >= 0);
    OffsetRow::new(&args.group, key, there)
}

fn row(args: &Args, found: &Found, key: &TopicPartition, step: Step) -> OffsetRow {
    let mut row = bare(args, found, key);
    let (from, to) = (args.from.name(), args.to.name());
    let offset = found.copying.from.get(key).copied();
    let shown = offset.map(|offset| offset.to_string()).unwrap_or_default();
    match step {
        _ if !found.topics.contains(&key.topic) => row.add("no such topic: not set"),
        Step::Write => row.new_offset = offset,
        Step::Same => row.add("the same in both"),
        Step::Lower => row.add(format!("{shown} in {from} is lower: not set (see --allow-lower)")),
        Step::Owned(owner) => row.add(format!("{shown} in {from}; owned by {owner}: not set")),
        Step::InUse => {
            row.add(format!("{shown} in {from}; {to} has an offset and the group has members: not set"));
        }
    }
    row
}

/// A refusal for each invalid offset in the source.
fn unreadable(args: &Args, found: &Found) -> Vec<String> {
    let nodes = found.nodes.values().filter(|_| args.from == Store::Zookeeper);
    nodes.filter_map(|node| Some(format!("nothing was set: {}", node.offset.as_ref().err()?))).collect()
}

async fn write(
    args: &Args,
    zookeeper: &ZooKeeperAdmin,
    kafka: &KafkaAdmin,
    found: &Found,
    copied: &mut Changes,
) -> Result<(), Failure> {
    let offsets = copied.rows.iter().filter_map(|row| Some((row.key(), row.new_offset?)));
    let offsets: Vec<_> = offsets.collect();
    if Used::look(zookeeper, kafka, &args.group).await? != found.used {
        let why = "its members or partition owners have just changed; try again";
        copied.problems.push(format!("nothing was set: group {:?}: {why}", args.group));
        return Ok(());
    }
    let outcomes = match args.to {
        Store::Kafka => to_kafka(kafka, &args.group, &offsets).await,
        Store::Zookeeper => {
            let set = async |key: TopicPartition, offset| {
                let version = found.nodes.get(&key).map(|node| node.version);
                zookeeper.set_offset(&args.group, &key, offset, version).await
            };
            to_zookeeper(&offsets, set).await
        }
    };
    note(copied, outcomes);
    // offsets in Kafka are not fenced, and a member that joined meanwhile may have read the old ones
    match Used::look(zookeeper, kafka, &args.group).await {
        Ok(used) if used == found.used => {}
        Ok(_) => {
            let why = "its members or partition owners changed during the copy; check the offsets";
            copied.problems.push(format!("group {:?}: {why}, and copy them again", args.group));
        }
        Err(why) => {
            copied.failure = Some(Failure::work(FAILED));
            copied.problems.push(format!("cannot check whether a member joined meanwhile: {why}"));
        }
    }
    Ok(())
}

/// Why an offset was not set.
#[derive(Debug, PartialEq, Eq)]
struct NotSet {
    why: String,
    /// Whether the cause is a server failure rather than the group's state.
    failed: bool,
}

type Outcomes = BTreeMap<TopicPartition, Result<(), NotSet>>;

async fn to_kafka(kafka: &KafkaAdmin, group: &str, offsets: &[(TopicPartition, i64)]) -> Outcomes {
    let failed = |why| NotSet { why, failed: true };
    match kafka.commit(group, offsets).await {
        Ok(results) => results
            .into_iter()
            .map(|(key, it)| (key, it.map_err(|why| failed(format!("not set: {why}")))))
            .collect(),
        Err(error) => {
            let not_set = || Err(failed(format!("possibly not set: {error}")));
            offsets.iter().map(|(key, _)| (key.clone(), not_set())).collect()
        }
    }
}

/// Pipelines the writes, and stops once ZooKeeper does not answer: each further write would time out too.
async fn to_zookeeper(
    offsets: &[(TopicPartition, i64)],
    set: impl AsyncFn(TopicPartition, i64) -> Result<(), AdminError>,
) -> Outcomes {
    let writes = offsets.iter().map(|(key, offset)| set(key.clone(), *offset));
    let is_away = |error: &AdminError| matches!(error, AdminError::ZooKeeper(why) if why.is_in_doubt());
    let outcomes = pipeline::write(writes, is_away).await.into_iter().map(|result| match result {
        Some(Ok(())) => Ok(()),
        Some(Err(error)) => Err(NotSet { why: format!("not set: {error}"), failed: !is_answer(&error) }),
        None => Err(NotSet { why: "not set: ZooKeeper stopped responding".to_owned(), failed: true }),
    });
    offsets.iter().map(|(key, _)| key.clone()).zip(outcomes).collect()
}

/// Records the outcome of each write.
fn note(copied: &mut Changes, mut outcomes: Outcomes) {
    let silent = || "not set: missing from the group coordinator's response".to_owned();
    for row in copied.rows.iter_mut().filter(|row| row.new_offset.is_some()) {
        let key = row.key();
        let outcome = outcomes.remove(&key).unwrap_or_else(|| Err(NotSet { why: silent(), failed: true }));
        if let Err(NotSet { why, failed }) = outcome {
            row.new_offset = None;
            row.add(&why);
            copied.problems.push(format!("{key} is {why}"));
            if failed {
                copied.failure = Some(Failure::work(FAILED));
            }
        }
    }
}

#[cfg(test)]
mod tests;
