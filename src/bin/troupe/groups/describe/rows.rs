//! The rows of the three tables, and their JSON.

use serde::Serialize;

use super::super::Coordination;
use super::super::snapshot::non_empty;
use crate::output::{Column, Row, joined, or_dash};

/// Where an offset is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Store {
    ZooKeeper,
    Kafka,
    /// Both stores have the same offset.
    Both,
    /// The offset is a share group's start offset.
    Share,
}

impl Store {
    fn name(self) -> &'static str {
        match self {
            Self::ZooKeeper => "zookeeper",
            Self::Kafka => "kafka",
            Self::Both => "both",
            Self::Share => "share",
        }
    }
}

/// `--offsets`: a partition, or a member that has none.
#[derive(Clone, Debug, Serialize)]
pub struct PartitionRow {
    pub group: String,
    pub coordination: Coordination,
    /// `None` in the row of a member without partitions.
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
    /// The members that read a partition of a share group, which has no owner.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared_by: Option<Vec<String>>,
    pub client_host: Option<String>,
    /// When the owner got the partition.
    pub since: Option<String>,
    /// The partition's problems.
    pub note: Option<String>,
}

impl Row for PartitionRow {
    const COLUMNS: &[Column<Self>] = &[
        ("GROUP", |row| row.group.clone()),
        ("COORDINATION", |row| row.coordination.to_string()),
        ("TOPIC", |row| or_dash(row.topic.as_ref())),
        ("PARTITION", |row| or_dash(row.partition)),
        ("CURRENT-OFFSET", |row| or_dash(row.committed)),
        ("STORE", |row| or_dash(row.offset_store.map(Store::name))),
        ("LOG-END-OFFSET", |row| or_dash(row.log_end)),
        ("LAG", |row| or_dash(row.lag)),
        ("OWNER", |row| match row.shared_by.as_deref() {
            Some([only]) => only.clone(),
            Some(all @ [_, ..]) => format!("{} members", all.len()),
            _ => or_dash(row.owner.as_ref().or(row.member.as_ref())),
        }),
        ("HOST", |row| or_dash(row.client_host.as_ref())),
        ("SINCE", |row| or_dash(row.since.as_ref())),
        ("NOTE", |row| or_dash(row.note.as_ref())),
    ];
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
    /// The number of partitions that the member owns.
    pub owned: usize,
    pub partitions: Vec<Owned>,
    pub since: Option<String>,
    pub note: Option<String>,
}

impl Row for MemberRow {
    const COLUMNS: &[Column<Self>] = &[
        ("GROUP", |row| row.group.clone()),
        ("COORDINATION", |row| row.coordination.to_string()),
        ("MEMBER", |row| row.member.clone()),
        ("CLIENT-ID", |row| or_dash(row.client_id.as_ref())),
        ("HOST", |row| or_dash(row.client_host.as_ref())),
        ("INSTANCE", |row| or_dash(row.instance.as_ref())),
        ("SUBSCRIPTION", |row| or_dash(row.subscription.as_ref())),
        ("STREAMS", |row| or_dash(row.streams)),
        ("#PARTITIONS", |row| row.owned.to_string()),
        ("PARTITIONS", |row| row.assignment(" ")),
        ("SINCE", |row| or_dash(row.since.as_ref())),
        ("NOTE", |row| or_dash(row.note.as_ref())),
    ];
}

impl MemberRow {
    /// The member's partitions as Kafka's tools write them, `orders(0,1)`, with `separator` between topics.
    pub fn assignment(&self, separator: &str) -> String {
        let topics = self
            .partitions
            .iter()
            .map(|owned| format!("{}({})", owned.topic, joined(&owned.partitions, ",")));
        or_dash(non_empty(&joined(topics, separator)))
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
    const COLUMNS: &[Column<Self>] = &[
        ("GROUP", |row| row.group.clone()),
        ("COORDINATION", |row| row.coordination.to_string()),
        ("TYPE", |row| or_dash(row.r#type.as_ref())),
        ("STATE", |row| or_dash(row.state.as_ref())),
        ("ASSIGNOR", |row| or_dash(row.assignor.as_ref())),
        ("#MEMBERS", |row| or_dash(row.members)),
        ("#PARTITIONS", |row| row.partitions.to_string()),
        ("LAG", |row| or_dash(row.lag)),
        ("NOTE", |row| or_dash(row.note.as_ref())),
    ];
}
