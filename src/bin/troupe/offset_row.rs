//! The row that a reset, an import or a copy prints for each offset, and the report of an import or a copy.

use std::fmt::Display;

use kafka_troupe::admin::{AdminError, ZooKeeperAdmin};
use kafka_troupe_proto::TopicPartition;
use serde::Serialize;

use crate::exit::{self, Failure, Outcome, finish};
use crate::output::{Column, Output, Row, or_dash};

/// One partition of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct OffsetRow {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    pub old_offset: Option<i64>,
    /// `None` if there is no offset to write.
    pub new_offset: Option<i64>,
    /// Remarks on the offset, separated by semicolons.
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
        if let Some(note) = &self.note {
            say!("{}: {}: {note}", self.group, self.key());
        }
    }

    /// Appends to the note.
    pub fn add_note(&mut self, note: impl Display) {
        self.note = match &self.note {
            Some(before) => Some(format!("{before}; {note}")),
            None => Some(note.to_string()),
        };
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

/// The result of an import or a copy.
pub struct Changes {
    pub rows: Vec<OffsetRow>,
    /// Why offsets were not set, or may not take effect.
    pub problems: Vec<String>,
    /// The failure of a write, which determines the exit code.
    pub failure: Option<Failure>,
}

impl Changes {
    /// Prints the rows and the problems.
    pub fn report(self, output: Output, dry_run: bool) -> Outcome {
        let printed = match output {
            // `ImportZkOffsets` prints nothing to stdout.
            Output::Old(_) => {
                for row in &self.rows {
                    row.report_note();
                }
                Ok(())
            }
            _ => output.print(&self.rows),
        };

        for why in &self.problems {
            say!("{why}");
        }
        if dry_run {
            say!("dry run: no offset was set; omit --dry-run to apply the changes");
        }

        finish(printed, exit::outcome(self.failure, self.problems.is_empty()))
    }
}

/// A message for each of the group's offset nodes that gets no row because it belongs to no partition.
pub async fn unrecognized_node_notes(
    zookeeper: &ZooKeeperAdmin,
    group: &str,
) -> Result<Vec<String>, AdminError> {
    let paths = zookeeper.unrecognized_offset_nodes(group).await?;
    Ok(paths.iter().map(|path| format!("{path} is left out: its name is not a partition number")).collect())
}
