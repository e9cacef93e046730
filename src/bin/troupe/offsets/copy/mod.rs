//! `troupe offsets copy`: copies a group's offsets between ZooKeeper and Kafka.
//!
//! While members run, an offset is copied only if the partition has no owner and the destination has no
//! offset. Commits to Kafka are not fenced, so the copy could otherwise undo a concurrent commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_troupe::admin::{AdminError, KafkaAdmin, KafkaGroup, OffsetNode, ZooKeeperAdmin};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::offsets_copy::{Copying, Step};

use crate::exit::{Failure, Outcome, is_answer};
use crate::groups::describe_if_exists;
use crate::offset_row::{Changes, OffsetRow, unrecognized_node_notes};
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

/// Copies the offsets, and prints a row for each.
pub async fn run(args: Args, output: Output) -> Outcome {
    if args.from == args.to {
        return Err(Failure::usage(
            "--from and --to name the same store: one must be zookeeper, the other kafka",
        ));
    }

    let copied = args.servers.with_zookeeper(async |zookeeper| copy(&args, zookeeper).await);
    copied.await?.report(output, args.dry_run)
}

/// The message at the exit, if a server caused any of the problems.
const FAILED: &str = "not every offset could be set: see above";

/// The state of both stores before the copy.
struct Found {
    /// The offsets of the selected topics in the source and in the destination.
    copying: Copying,
    membership: Membership,
    /// The offset znodes of the selected topics, including those with invalid content.
    nodes: BTreeMap<TopicPartition, OffsetNode>,
    /// All topics of the cluster.
    topics: BTreeSet<Arc<str>>,
}

/// The group's members and partition owners.
#[derive(Default, PartialEq, Eq)]
struct Membership {
    members: Vec<String>,
    owners: BTreeMap<TopicPartition, String>,
    /// Subscribed partitions without an owner, as during a rebalance.
    unowned: Vec<TopicPartition>,
}

impl Membership {
    async fn read(zookeeper: &ZooKeeperAdmin, kafka: &KafkaAdmin, group: &str) -> Result<Self, Failure> {
        let members = zookeeper.members(group).await?;
        let mut membership = Self { members, ..Self::default() };
        if membership.members.is_empty() {
            return Ok(membership);
        }

        // A KRaft cluster has no topics in ZooKeeper, so the view needs the brokers.
        for partition in zookeeper.view(group, Some(kafka)).await?.partitions {
            let key = TopicPartition::new(partition.topic, partition.partition);
            if let Some(owner) = partition.owner_thread
                && !partition.owner_is_missing
            {
                membership.owners.insert(key, owner);
            } else if partition.is_subscribed && partition.exists == Some(true) {
                membership.unowned.push(key);
            }
        }

        Ok(membership)
    }

    /// The refusal for a group that is rebalancing.
    fn rebalance_refusal(&self, group: &str) -> Option<String> {
        if self.unowned.is_empty() {
            return None;
        }

        Some(format!(
            "nothing was set: group {group:?} has members, but {} has no owner; try again after the \
             rebalance",
            joined(&self.unowned, ", ")
        ))
    }
}

/// Plans the copy, and writes the offsets unless the plan has a problem or this is a dry run.
async fn copy(args: &Args, zookeeper: &ZooKeeperAdmin) -> Result<Changes, Failure> {
    let kafka = args.servers.kafka_beside(zookeeper).await?;
    let found = find(args, zookeeper, &kafka).await?;
    report_omissions(args, zookeeper, &found).await?;

    let mut problems = group_refusals(args, zookeeper, &kafka, &found).await?;
    let steps = match found.copying.plan() {
        Ok(steps) => steps,
        Err(keys) => {
            problems.push(single_store_refusal(args, &found.copying.members, &keys));
            let rows = keys.iter().map(|key| unchanged_row(args, &found, key)).collect();
            return Ok(Changes { rows, problems, failure: None });
        }
    };

    let rows: Vec<_> = steps.into_iter().map(|(key, step)| planned_row(args, &found, &key, step)).collect();
    problems.extend(invalid_offset_refusals(args, &found));
    if rows.is_empty() {
        let from = args.from.name();
        let to = args.to.name();
        problems.push(format!("group {:?} has no offsets in {from} to copy to {to}", args.group));
    }

    let mut copied = Changes { rows, problems, failure: None };
    if copied.problems.is_empty() && !args.dry_run {
        write(args, zookeeper, &kafka, &found, &mut copied).await?;
    }
    Ok(copied)
}

/// Reads the group's members and its offsets in both stores.
async fn find(args: &Args, zookeeper: &ZooKeeperAdmin, kafka: &KafkaAdmin) -> Result<Found, Failure> {
    // The members are read first, so that the checks in `write` detect any that join later.
    let membership = Membership::read(zookeeper, kafka, &args.group).await?;
    zookeeper.check_cluster(&args.group, kafka).await?;
    let topics: BTreeSet<_> = kafka.topics().await?.into_keys().collect();

    // The source is read first: a concurrent commit then makes the destination higher, which is kept.
    let (nodes, committed) = match args.from {
        Store::Zookeeper => {
            let nodes = zookeeper.offsets(&args.group).await?;
            let committed = kafka.committed(&args.group, None).await?;
            (nodes, committed)
        }
        Store::Kafka => {
            let committed = kafka.committed(&args.group, None).await?;
            let nodes = zookeeper.offsets(&args.group).await?;
            (nodes, committed)
        }
    };

    let is_selected =
        |key: &TopicPartition| args.topic.is_empty() || args.topic.iter().any(|topic| *topic == *key.topic);
    let nodes = nodes.into_iter().filter(|node| is_selected(&node.key));
    let nodes: BTreeMap<_, _> = nodes.map(|node| (node.key.clone(), node)).collect();
    let committed = committed.into_iter().filter(|(key, _)| is_selected(key));

    // Brokers omit the offsets of a topic to which access is denied, so that must be ruled out.
    let named = nodes.keys().map(|key| &*key.topic).chain(args.topic.iter().map(String::as_str));
    kafka.check_access(named.filter(|name| !topics.contains(*name))).await?;

    let in_zookeeper =
        nodes.values().filter_map(|node| Some((node.key.clone(), *node.offset.as_ref().ok()?))).collect();
    let in_kafka = committed.map(|(key, committed)| (key, committed.offset)).collect();
    let (from, to) = match args.from {
        Store::Zookeeper => (in_zookeeper, in_kafka),
        Store::Kafka => (in_kafka, in_zookeeper),
    };

    let copying = Copying {
        from,
        to,
        members: membership.members.clone(),
        owners: membership.owners.clone(),
        may_lower: args.allow_lower,
    };
    Ok(Found { copying, membership, nodes, topics })
}

/// Names on stderr the source's nodes that belong to no partition, and each `--topic` without offsets.
async fn report_omissions(args: &Args, zookeeper: &ZooKeeperAdmin, found: &Found) -> Result<(), Failure> {
    if args.from == Store::Zookeeper {
        for note in unrecognized_node_notes(zookeeper, &args.group).await? {
            say!("{note}");
        }
    }

    let from = args.from.name();
    for topic in &args.topic {
        let has_offsets = found.copying.from.keys().any(|key| *topic == *key.topic);
        if !has_offsets {
            say!("group {:?} has no offsets for topic {topic} in {from}", args.group);
        }
    }

    Ok(())
}

/// The refusals that follow from the group's state, regardless of its offsets.
async fn group_refusals(
    args: &Args,
    zookeeper: &ZooKeeperAdmin,
    kafka: &KafkaAdmin,
    found: &Found,
) -> Result<Vec<String>, Failure> {
    let mut refusals = Vec::from_iter(kafka_members_refusal(kafka, &args.group).await?);
    if args.from == Store::Zookeeper && zookeeper.is_moved(&args.group).await? {
        let why = "has moved to the brokers, so its offsets in ZooKeeper may be out of date";
        refusals.push(format!("nothing was set: group {:?} {why}; use `troupe groups reset`", args.group));
    }
    refusals.extend(found.membership.rebalance_refusal(&args.group));

    Ok(refusals)
}

/// The refusal for a group with members in Kafka. Brokers reject commits from outside such a group, and its
/// offsets keep changing.
async fn kafka_members_refusal(kafka: &KafkaAdmin, group: &str) -> Result<Option<String>, Failure> {
    let Some(KafkaGroup { name, group_type, members, .. }) = describe_if_exists(kafka, group).await? else {
        return Ok(None);
    };
    if group_type == "share" {
        return Err(AdminError::OfAnotherType { group: name, group_type }.into());
    }
    if members.is_empty() {
        return Ok(None);
    }

    let ids = joined(members.iter().map(|member| &member.id), ", ");
    let why =
        format!("nothing was set: group {group:?} has members that brokers coordinate: stop {ids} first");
    Ok(Some(why))
}

/// The refusal for a running group whose owned partitions `keys` have no offset in the destination.
fn single_store_refusal(args: &Args, members: &[String], keys: &[TopicPartition]) -> String {
    format!(
        "nothing was set: group {:?} has no offset in {} for owned partitions ({}), so its members do not \
         commit to both stores. Stop {} first, or restart them with offsets.storage=kafka and \
         dual.commit.enabled=true",
        args.group,
        args.to.name(),
        joined(keys, ", "),
        members.join(", ")
    )
}

/// A row with the destination's offset, and no new one.
fn unchanged_row(args: &Args, found: &Found, key: &TopicPartition) -> OffsetRow {
    let old_offset = found.copying.to.get(key).copied().filter(|offset| *offset >= 0);
    OffsetRow::new(&args.group, key, old_offset)
}

/// A row with the offset to write, or with the reason why none is written.
fn planned_row(args: &Args, found: &Found, key: &TopicPartition, step: Step) -> OffsetRow {
    let mut row = unchanged_row(args, found, key);
    if !found.topics.contains(&key.topic) {
        row.add_note("no such topic: not set");
        return row;
    }

    let from = args.from.name();
    let to = args.to.name();
    let offset = found.copying.from.get(key).copied();
    let source_offset = offset.map(|offset| offset.to_string()).unwrap_or_default();
    match step {
        Step::Write => row.new_offset = offset,
        Step::Same => row.add_note("the same in both"),
        Step::Lower => {
            row.add_note(format!("{source_offset} in {from} is lower: not set (see --allow-lower)"));
        }
        Step::Owned(owner) => row.add_note(format!("{source_offset} in {from}; owned by {owner}: not set")),
        Step::InUse => {
            row.add_note(format!(
                "{source_offset} in {from}; {to} has an offset and the group has members: not set"
            ));
        }
    }

    row
}

/// A refusal for each invalid offset in the source.
fn invalid_offset_refusals(args: &Args, found: &Found) -> Vec<String> {
    if args.from != Store::Zookeeper {
        return Vec::new();
    }

    let errors = found.nodes.values().filter_map(|node| node.offset.as_ref().err());
    errors.map(|why| format!("nothing was set: {why}")).collect()
}

/// Writes the new offsets of the rows, and checks before and afterwards that the membership is unchanged.
async fn write(
    args: &Args,
    zookeeper: &ZooKeeperAdmin,
    kafka: &KafkaAdmin,
    found: &Found,
    copied: &mut Changes,
) -> Result<(), Failure> {
    let offsets = copied.rows.iter().filter_map(|row| Some((row.key(), row.new_offset?)));
    let offsets: Vec<_> = offsets.collect();

    if Membership::read(zookeeper, kafka, &args.group).await? != found.membership {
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

    // Offsets in Kafka are not fenced, and a member that joined meanwhile may have read the old ones.
    match Membership::read(zookeeper, kafka, &args.group).await {
        Ok(membership) if membership == found.membership => {}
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
    is_server_failure: bool,
}

impl NotSet {
    fn server_failure(why: String) -> Self {
        Self { why, is_server_failure: true }
    }
}

/// The result of the write for each partition.
type Outcomes = BTreeMap<TopicPartition, Result<(), NotSet>>;

/// Commits all offsets in one call.
async fn to_kafka(kafka: &KafkaAdmin, group: &str, offsets: &[(TopicPartition, i64)]) -> Outcomes {
    match kafka.commit(group, offsets).await {
        Ok(results) => {
            let rejected = |why| NotSet::server_failure(format!("not set: {why}"));
            results.into_iter().map(|(key, result)| (key, result.map_err(rejected))).collect()
        }
        Err(error) => {
            let in_doubt = || NotSet::server_failure(format!("possibly not set: {error}"));
            offsets.iter().map(|(key, _)| (key.clone(), Err(in_doubt()))).collect()
        }
    }
}

/// Pipelines the writes, and stops once ZooKeeper does not answer: each further write would time out too.
async fn to_zookeeper(
    offsets: &[(TopicPartition, i64)],
    set: impl AsyncFn(TopicPartition, i64) -> Result<(), AdminError>,
) -> Outcomes {
    let writes = offsets.iter().map(|(key, offset)| set(key.clone(), *offset));
    let is_unanswered = |error: &AdminError| matches!(error, AdminError::ZooKeeper(why) if why.is_in_doubt());
    let results = pipeline::write(writes, is_unanswered).await;

    let outcomes = results.into_iter().map(|result| match result {
        Some(Ok(())) => Ok(()),
        Some(Err(error)) => {
            Err(NotSet { why: format!("not set: {error}"), is_server_failure: !is_answer(&error) })
        }
        None => Err(NotSet::server_failure("not set: ZooKeeper stopped responding".to_owned())),
    });
    offsets.iter().map(|(key, _)| key.clone()).zip(outcomes).collect()
}

/// Records each write that failed: its row loses the new offset and gets a note, and a problem is added.
fn note(copied: &mut Changes, mut outcomes: Outcomes) {
    for row in copied.rows.iter_mut().filter(|row| row.new_offset.is_some()) {
        let key = row.key();
        let NotSet { why, is_server_failure } = match outcomes.remove(&key) {
            Some(Ok(())) => continue,
            Some(Err(not_set)) => not_set,
            None => {
                NotSet::server_failure("not set: missing from the group coordinator's response".to_owned())
            }
        };

        row.new_offset = None;
        row.add_note(&why);
        copied.problems.push(format!("{key} is {why}"));
        if is_server_failure {
            copied.failure = Some(Failure::work(FAILED));
        }
    }
}

#[cfg(test)]
mod tests;
