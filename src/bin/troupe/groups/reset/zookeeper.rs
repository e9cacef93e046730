//! Resets a group that is coordinated through ZooKeeper.
//!
//! If the group has offsets in both ZooKeeper and Kafka, both are set, because members resume from the
//! larger. Writes to ZooKeeper check the znode version, so they never overwrite a concurrent commit. Writes
//! to Kafka cannot be fenced, so the group is checked for members again afterwards.
//!
//! A group that has moved to the brokers is reset in Kafka only. That suffices even if it still has bridges,
//! because they prefer an offset that a reset has set in Kafka to the one in ZooKeeper.

use kafka_troupe::admin::{AdminError, KafkaAdmin, OffsetNode, ZooKeeperAdmin};
use kafka_troupe_actors::zk_session::ZkError;
use kafka_troupe_proto::group::bridge::TAG;
use kafka_troupe_proto::group::reset::Stores;

use super::plan::{Found, Plan, Written};
use crate::exit::Failure;
use crate::groups::describe_if_exists;
use crate::offset_row::unrecognized_node_notes;
use crate::pipeline;

const CONCURRENT_WRITER: &str = "another client is writing its offsets: stop that client and try again";

/// Reads the group's offsets in both stores, and checks whether it is in use.
///
/// The offsets are read first, so that a commit by a member that joins later causes a version conflict.
pub async fn find(zookeeper: &ZooKeeperAdmin, kafka: &KafkaAdmin, group: &str) -> Result<Found, Failure> {
    let exists = zookeeper.group_exists(group).await?;
    let is_moved = zookeeper.is_moved(group).await?;
    let mut found = Found { exists, is_moved, ..Found::default() };

    for note in unrecognized_node_notes(zookeeper, group).await? {
        say!("{note}");
    }
    for node in zookeeper.offsets(group).await? {
        add_node(&mut found, node);
    }

    zookeeper.check_cluster(group, kafka).await?;
    for (key, committed) in kafka.committed(group, None).await? {
        let stored = found.stored.entry(key).or_default();
        stored.kafka = Some(committed.offset);

        // In a group that has moved, an offset in Kafka takes precedence unless a bridge committed it, which
        // the metadata `TAG` shows.
        if is_moved && committed.metadata != TAG {
            stored.zookeeper = None;
        }
    }
    note_conflicts(&mut found);

    found.obstacles = find_obstacles(zookeeper, kafka, group).await?;
    Ok(found)
}

/// Adds an offset znode's version, and its offset or a note on its invalid content.
fn add_node(found: &mut Found, node: OffsetNode) {
    found.versions.insert(node.key.clone(), node.version);

    let stored = found.stored.entry(node.key.clone()).or_default();
    match node.offset {
        // The old consumer writes -1 for "no position yet".
        Ok(offset) => stored.zookeeper = (offset >= 0).then_some(offset),
        Err(why) => {
            found.notes.insert(node.key, why);
        }
    }
}

/// Adds a note for each partition whose offsets in the two stores differ.
fn note_conflicts(found: &mut Found) {
    for (key, stored) in &found.stored {
        if let Some(zookeeper) = stored.zookeeper
            && let Some(kafka) = stored.kafka
            && zookeeper != kafka
        {
            found.notes.insert(key.clone(), format!("stored {zookeeper} in ZooKeeper, {kafka} in Kafka"));
        }
    }
}

/// Reasons why the group is in use: members, owner znodes, or members of a Kafka group of the same name. In
/// the last case Kafka would reject the commit, and only the offsets in ZooKeeper would be reset.
async fn find_obstacles(
    zookeeper: &ZooKeeperAdmin,
    kafka: &KafkaAdmin,
    group: &str,
) -> Result<Vec<String>, Failure> {
    let members = zookeeper.members(group).await?;
    if !members.is_empty() {
        return Ok(vec![format!("it has members: stop {} first", members.join(", "))]);
    }

    let owners = match zookeeper.owners(group).await {
        Err(error @ AdminError::ZooKeeper(ZkError::NoAuth(_))) => {
            return Ok(vec![format!("cannot read all partition owners: {error}")]);
        }
        owners => owners?,
    };
    let what = "which is not a member: wait for its session to expire, or delete the owner node";
    let owned = owners.iter().map(|(key, owner)| format!("{key} is owned by {owner}, {what}"));

    let in_kafka = describe_if_exists(kafka, group).await?;
    let kafka_refusal = in_kafka.as_ref().and_then(super::kafka::refusal);
    Ok(owned.chain(kafka_refusal).collect())
}

/// Sets the offsets in the stores that the group has offsets in.
pub async fn write(zookeeper: &ZooKeeperAdmin, kafka: &KafkaAdmin, plan: &Plan, written: &mut Written) {
    let stores = if plan.found.is_moved {
        Stores { zookeeper: false, kafka: true }
    } else {
        Stores::of(plan.found.stored.values())
    };

    // A member may have joined since `find`.
    match find_obstacles(zookeeper, kafka, &plan.group).await {
        Ok(obstacles) if obstacles.is_empty() => {}
        Ok(obstacles) => {
            let refusals = obstacles.iter().map(|why| format!("not reset: the group became active: {why}"));
            written.in_use.extend(refusals);
            return;
        }
        Err(why) => {
            written.failures.push(format!("not reset: {why}"));
            return;
        }
    }

    if stores.zookeeper {
        let is_complete = set(zookeeper, plan, written).await;
        if !is_complete {
            return;
        }
    }
    if stores.kafka {
        super::kafka::write(kafka, plan, written).await;
    }

    recheck_obstacles(zookeeper, kafka, plan, written).await;
    if stores.zookeeper {
        recheck_offsets(zookeeper, plan, written).await;
    }
}

/// Pipelines the writes to ZooKeeper, and starts none after a failure. Returns whether all succeeded.
async fn set(zookeeper: &ZooKeeperAdmin, plan: &Plan, written: &mut Written) -> bool {
    let offsets = plan.offsets();
    let writes = offsets.iter().map(|(key, offset)| {
        zookeeper.set_offset(&plan.group, key, *offset, plan.found.versions.get(key).copied())
    });
    let results = pipeline::write(writes, |_| true).await;

    for ((key, _), result) in offsets.iter().zip(results) {
        let why = match result {
            Some(Ok(())) => continue,
            Some(Err(error)) => {
                match error {
                    AdminError::Changed { .. } => written.in_use = vec![CONCURRENT_WRITER.to_owned()],
                    _ => written.failures = vec!["some writes to ZooKeeper failed".to_owned()],
                }
                format!("not set: {error}")
            }
            None => "not set".to_owned(),
        };
        written.errors.insert(key.clone(), why);
    }

    written.errors.is_empty()
}

/// Checks for a member that joined during the reset. Such a member may have started from the old offsets and
/// committed.
async fn recheck_obstacles(
    zookeeper: &ZooKeeperAdmin,
    kafka: &KafkaAdmin,
    plan: &Plan,
    written: &mut Written,
) {
    match find_obstacles(zookeeper, kafka, &plan.group).await {
        Ok(obstacles) => written.in_use.extend(obstacles.iter().map(|why| {
            format!("the group became active and may have read the old offsets: {why}, then reset it again")
        })),
        Err(why) => written.failures.push(format!("cannot check whether a member joined meanwhile: {why}")),
    }
}

/// Checks that no other client has overwritten the new offsets in ZooKeeper.
async fn recheck_offsets(zookeeper: &ZooKeeperAdmin, plan: &Plan, written: &mut Written) {
    let nodes = match zookeeper.offsets(&plan.group).await {
        Ok(nodes) => nodes,
        Err(why) => {
            written.failures.push(format!("cannot verify the new offsets: {why}"));
            return;
        }
    };

    let mut is_any_overwritten = false;
    for (key, offset) in plan.offsets() {
        let index = nodes.binary_search_by(|node| node.key.cmp(&key));
        let is_as_set = index.is_ok_and(|index| nodes[index].offset == Ok(offset));
        if !is_as_set && !written.errors.contains_key(&key) {
            written.errors.insert(key, "set, but then overwritten".to_owned());
            is_any_overwritten = true;
        }
    }

    if is_any_overwritten {
        written.in_use.push(CONCURRENT_WRITER.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use kafka_troupe::TopicPartition;

    use super::*;
    use crate::offset_row::OffsetRow;

    #[test]
    fn writes_are_pipelined() {
        pipeline::tests::assert_pipelined(async |admin| {
            let row = |number| OffsetRow::new("new", &TopicPartition::new("t", number), None);
            let rows = (0..300).map(|number| OffsetRow { new_offset: Some(5), ..row(number) }).collect();
            let (found, refusals, written) = Default::default();
            let plan = Plan { group: "new".to_owned(), found, rows, refusals, warnings: Vec::new(), written };
            assert!(set(admin, &plan, &mut Written::default()).await);
            assert_eq!(admin.offsets("new").await.unwrap().len(), 300);
        });
    }
}
