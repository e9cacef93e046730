//! The rows of the three tables, and their JSON.

use std::fmt;

use serde::Serialize;

use super::super::Coordination;
use crate::output::{Row, or_dash};

/// Where an offset is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Store {
    ZooKeeper,
    Kafka,
    /// Both stores have the same offset.
    Both,
}

/// `--offsets`: a partition, or a member that has none.
#[derive(Clone, Debug, Serialize)]
pub struct PartitionRow {
    pub group: String,
    pub coordination: Coordination,
    /// None in the row of a member without partitions.
    pub topic: Option<String>,
    pub partition: Option<i32>,
    /// The committed offset. With two stores, the larger one, from which the group resumes.
    pub committed: Option<i64>,
    pub offset_store: Option<Store>,
    pub committed_zookeeper: Option<i64>,
    pub committed_kafka: Option<i64>,
    pub log_end: Option<i64>,
    /// Never below 0.
    pub lag: Option<i64>,
    /// The owner: a thread id in ZooKeeper, a member id in Kafka.
    pub owner: Option<String>,
    pub member: Option<String>,
    pub client_host: Option<String>,
    /// When the owner got the partition.
    pub since: Option<String>,
    /// The partition's problems.
    pub note: Option<String>,
}

impl Row for PartitionRow {
    const HEAD: &'static [&'static str] = &[
        "GROUP",
        "COORDINATION",
        "TOPIC",
        "PARTITION",
        "CURRENT-OFFSET",
        "STORE",
        "LOG-END-OFFSET",
        "LAG",
        "OWNER",
        "HOST",
        "SINCE",
        "NOTE",
    ];

    fn cells(&self) -> Vec<String> {
        vec![
            self.group.clone(),
            self.coordination.to_string(),
            or_dash(self.topic.as_ref()),
            or_dash(self.partition),
            or_dash(self.committed),
            or_dash(self.offset_store.map(|store| match store {
                Store::ZooKeeper => "zookeeper",
                Store::Kafka => "kafka",
                Store::Both => "both",
            })),
            or_dash(self.log_end),
            or_dash(self.lag),
            or_dash(self.owner.as_ref().or(self.member.as_ref())),
            or_dash(self.client_host.as_ref()),
            or_dash(self.since.as_ref()),
            or_dash(self.note.as_ref()),
        ]
    }
}

/// The partitions of one topic that a member owns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Owned {
    pub topic: String,
    pub partitions: Vec<i32>,
}

/// `--members`: a member.
#[derive(Clone, Debug, Serialize)]
pub struct MemberRow {
    pub group: String,
    pub coordination: Coordination,
    pub member: String,
    pub client_id: Option<String>,
    pub client_host: Option<String>,
    pub instance: Option<String>,
    /// In ZooKeeper: topics with their streams, or a filter.
    pub subscription: Option<String>,
    pub streams: Option<u32>,
    pub owned: usize,
    pub partitions: Vec<Owned>,
    pub since: Option<String>,
    pub note: Option<String>,
}

impl Row for MemberRow {
    const HEAD: &'static [&'static str] = &[
        "GROUP",
        "COORDINATION",
        "MEMBER",
        "CLIENT-ID",
        "HOST",
        "INSTANCE",
        "SUBSCRIPTION",
        "STREAMS",
        "#PARTITIONS",
        "PARTITIONS",
        "SINCE",
        "NOTE",
    ];

    fn cells(&self) -> Vec<String> {
        let partitions: Vec<_> = self.partitions.iter().map(Owned::to_string).collect();
        vec![
            self.group.clone(),
            self.coordination.to_string(),
            self.member.clone(),
            or_dash(self.client_id.as_ref()),
            or_dash(self.client_host.as_ref()),
            or_dash(self.instance.as_ref()),
            or_dash(self.subscription.as_ref()),
            or_dash(self.streams),
            self.owned.to_string(),
            or_dash((!partitions.is_empty()).then(|| partitions.join(" "))),
            or_dash(self.since.as_ref()),
            or_dash(self.note.as_ref()),
        ]
    }
}

impl From<(&str, Vec<i32>)> for Owned {
    fn from((topic, partitions): (&str, Vec<i32>)) -> Self {
        Self { topic: topic.to_owned(), partitions }
    }
}

impl fmt::Display for Owned {
    /// As Kafka's tools write it: `orders(0,1)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers: Vec<_> = self.partitions.iter().map(ToString::to_string).collect();
        write!(f, "{}({})", self.topic, numbers.join(","))
    }
}

/// `--state`: a group.
#[derive(Clone, Debug, Serialize)]
pub struct StateRow {
    pub group: String,
    pub coordination: Coordination,
    pub r#type: Option<String>,
    pub state: Option<String>,
    pub assignor: Option<String>,
    pub members: Option<usize>,
    pub partitions: usize,
    /// The sum of the known lags.
    pub lag: Option<i64>,
    pub note: Option<String>,
}

impl Row for StateRow {
    const HEAD: &'static [&'static str] =
        &["GROUP", "COORDINATION", "TYPE", "STATE", "ASSIGNOR", "#MEMBERS", "#PARTITIONS", "LAG", "NOTE"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.group.clone(),
            self.coordination.to_string(),
            or_dash(self.r#type.as_ref()),
            or_dash(self.state.as_ref()),
            or_dash(self.assignor.as_ref()),
            or_dash(self.members),
            self.partitions.to_string(),
            or_dash(self.lag),
            or_dash(self.note.as_ref()),
        ]
    }
}
