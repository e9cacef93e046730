//! The rows of the two lists, and their JSON.

use std::collections::BTreeMap;

use kafka_troupe_proto::schemas::group::v1::{GroupMember, GroupPartition};
use kafka_troupe_proto::schemas::group::{PartitionProblem, per_second};
use serde::Serialize;

use super::super::snapshot::{Snapshot, non_empty};
use crate::output::joined;

/// A row of the member list.
#[derive(Debug, Serialize)]
pub struct Member<'a> {
    pub id: &'a str,
    /// The subscription in ZooKeeper; the client id and host in Kafka.
    pub about: String,
    /// The time of the registration, which Kafka does not report.
    pub since_ms: Option<i64>,
    pub note: Option<String>,
    /// The number of partitions that the member owns.
    pub owned: usize,
    /// The owned partitions: `orders 0-3 5, returns 1`.
    #[serde(skip)]
    pub owns: String,
}

impl<'a> Member<'a> {
    pub fn new(group: &Snapshot, member: &'a GroupMember) -> Self {
        let about = match (group.kafka_member(&member.id), &*member.pattern) {
            (Some(client), _) => {
                let instance = client.instance.as_ref().map(|instance| format!(", instance {instance}"));
                format!("{} at {}{}", client.client_id, client.host, instance.unwrap_or_default())
            }
            (None, "white_list") => format!("topics like {}", member.subscription),
            (None, "black_list") => format!("topics not like {}", member.subscription),
            (None, _) => member.subscription.clone(),
        };
        let owned = group.owned_by(&member.id);

        Self {
            id: &member.id,
            about,
            since_ms: Some(member.since_ms).filter(|since| *since > 0),
            note: non_empty(&member.error),
            owned: owned.values().map(Vec::len).sum(),
            owns: format_owned(&owned),
        }
    }
}

/// A partition's last change of owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Move {
    /// The previous owner, if any.
    pub from: Option<String>,
    /// When the change was seen, in epoch milliseconds.
    pub seen_ms: i64,
}

/// A partition in the previous snapshot, from which its rates are measured.
#[derive(Debug)]
pub struct Previous {
    /// The time of that snapshot, in epoch milliseconds.
    pub taken_ms: i64,
    pub partition: GroupPartition,
}

/// A row of the partition list.
#[derive(Debug, Serialize)]
pub struct Row<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// A thread id in ZooKeeper, a member id in Kafka.
    pub owner: Option<&'a str>,
    pub member: Option<String>,
    pub since_ms: Option<i64>,
    pub committed: Option<i64>,
    pub log_end: Option<i64>,
    pub lag: Option<i64>,
    /// The most important problem.
    pub note: Option<String>,
    /// Measured between the last two snapshots; negative after a reset.
    pub committed_per_second: Option<f64>,
    pub lag_per_second: Option<f64>,
    pub moved: Option<&'a Move>,
}

impl<'a> Row<'a> {
    /// The row for the partition `current` of the snapshot `group`. It has no rates without `previous`.
    pub fn new(
        group: &Snapshot,
        current: &'a GroupPartition,
        previous: Option<&Previous>,
        moved: Option<&'a Move>,
    ) -> Self {
        let rate = |value_of: fn(&GroupPartition) -> Option<i64>| {
            let previous = previous?;
            let change = value_of(current)? - value_of(&previous.partition)?;
            per_second(change, group.view.taken_ms - previous.taken_ms)
        };

        let problem = current.problems().find(|problem| match problem {
            // This is shown only for a group in ZooKeeper that has members.
            PartitionProblem::Unowned => group.kafka.is_none() && !group.view.members.is_empty(),
            // For a group in Kafka, the warnings above the lists already have this error.
            PartitionProblem::Unreadable(_) => group.kafka.is_none(),
            _ => true,
        });

        Self {
            topic: &current.topic,
            partition: current.partition,
            owner: current.owner_thread.as_deref(),
            member: non_empty(&current.owner_member),
            since_ms: current.thread_since_ms.or(current.since_ms),
            committed: current.committed(),
            log_end: current.log_end,
            lag: current.lag,
            note: problem.map(|problem| problem.to_string()),
            committed_per_second: rate(GroupPartition::committed),
            lag_per_second: rate(|partition| partition.lag),
            moved,
        }
    }
}

/// Formats partitions by topic, with consecutive numbers as ranges.
fn format_owned(topics: &BTreeMap<&str, Vec<i32>>) -> String {
    joined(topics.iter().map(|(topic, numbers)| format!("{topic} {}", format_ranges(numbers))), ", ")
}

/// Formats numbers in ascending order, such as `0-3 5`.
fn format_ranges(numbers: &[i32]) -> String {
    let mut sorted = numbers.to_vec();
    sorted.sort_unstable();

    let runs = sorted.chunk_by(|one, next| one + 1 == *next);
    let text = runs.map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        [only] => only.to_string(),
        [] => String::new(),
    });
    joined(text, " ")
}
