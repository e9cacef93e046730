//! The rows of the two lists, and their JSON.

use std::collections::BTreeMap;

use kafka_troupe::proto::schemas::group::v1::{GroupMember, GroupPartition};
use kafka_troupe::proto::schemas::group::{PartitionProblem, per_second};
use serde::Serialize;

use super::super::snapshot::{Snapshot, non_empty};
use crate::output::joined;

#[derive(Debug, Serialize)]
pub struct Member<'a> {
    pub id: &'a str,
    /// The subscription in ZooKeeper; the client id and host in Kafka.
    pub about: String,
    /// The time of the registration, which Kafka does not report.
    pub since_ms: Option<i64>,
    pub note: Option<String>,
    pub owned: usize,
    /// The owned partitions: `orders 0-3 5, returns 1`.
    #[serde(skip)]
    pub owns: String,
}

impl<'a> Member<'a> {
    pub fn new(group: &Snapshot, member: &'a GroupMember) -> Self {
        let about = match (group.kafka_member(&member.id), &*member.pattern) {
            (Some(client), _) => {
                let instance = client.instance.as_ref().map(|it| format!(", instance {it}"));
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
            owns: owns(&owned),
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
    /// `before` is the time of the previous snapshot, and the partition in it.
    pub fn new(
        group: &Snapshot,
        now: &'a GroupPartition,
        before: Option<&(i64, GroupPartition)>,
        moved: Option<&'a Move>,
    ) -> Self {
        let rate = |of: fn(&GroupPartition) -> Option<i64>| {
            let (taken_ms, before) = before?;
            per_second(of(now)? - of(before)?, group.view.taken_ms - taken_ms)
        };
        let problem = now.problems().find(|problem| match problem {
            PartitionProblem::Unowned => group.kafka.is_none() && !group.view.members.is_empty(),
            // for a group in Kafka, the warnings above the lists already have this error
            PartitionProblem::Unreadable(_) => group.kafka.is_none(),
            _ => true,
        });
        Self {
            topic: &now.topic,
            partition: now.partition,
            owner: now.owner_thread.as_deref(),
            member: non_empty(&now.owner_member),
            since_ms: now.thread_since_ms.or(now.since_ms),
            committed: now.committed(),
            log_end: now.log_end,
            lag: now.lag,
            note: problem.map(|it| it.to_string()),
            committed_per_second: rate(GroupPartition::committed),
            lag_per_second: rate(|it| it.lag),
            moved,
        }
    }
}

/// Formats partitions by topic, with consecutive numbers as ranges.
fn owns(topics: &BTreeMap<&str, Vec<i32>>) -> String {
    joined(topics.iter().map(|(topic, numbers)| format!("{topic} {}", runs(numbers))), ", ")
}

fn runs(numbers: &[i32]) -> String {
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
