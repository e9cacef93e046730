//! The row that a reset, an import or a copy prints for each offset.

use std::fmt::Display;

use kafka_troupe::admin::{AdminError, ZooKeeperAdmin};
use kafka_troupe::proto::TopicPartition;
use serde::Serialize;

use crate::output::{Column, Row, or_dash};

/// One partition of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct OffsetRow {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    pub old_offset: Option<i64>,
    /// `None` if there is no offset to write.
    pub new_offset: Option<i64>,
    pub note: Option<String>,
}

impl OffsetRow {
    pub fn new(group: &str, key: &TopicPartition, old_offset: Option<i64>) -> Self {
        Self {
            group: group.to_owned(),
            topic: key.topic.to_string(),
            partition: key.partition,
            old_offset,
            new_offset: None,
            note: None,
        }
    }

    pub fn key(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }

    /// Writes the note to stderr, for formats that have no column for it.
    pub fn report_note(&self) {
        self.note.iter().for_each(|note| say!("{}: {}: {note}", self.group, self.key()));
    }

    /// Appends to the note.
    pub fn add(&mut self, note: impl Display) {
        self.note = Some(match self.note.take() {
            Some(before) => format!("{before}; {note}"),
            None => note.to_string(),
        });
    }
}

impl Row for OffsetRow {
    const COLUMNS: &[Column<Self>] = &[
        ("GROUP", |row| row.group.clone()),
        ("TOPIC", |row| row.topic.clone()),
        ("PARTITION", |row| row.partition.to_string()),
        ("OLD-OFFSET", |row| or_dash(row.old_offset)),
        ("NEW-OFFSET", |row| or_dash(row.new_offset)),
        ("NOTE", |row| or_dash(row.note.as_ref())),
    ];
}

/// A message for each of the group's offset nodes that gets no row because it belongs to no partition.
pub async fn left_out(zookeeper: &ZooKeeperAdmin, group: &str) -> Result<Vec<String>, AdminError> {
    let paths = zookeeper.unrecognized_offset_nodes(group).await?;
    Ok(paths.iter().map(|path| format!("{path} is left out: its name is not a partition number")).collect())
}
