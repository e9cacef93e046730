//! Computes the new offset of each partition.

use std::collections::{BTreeMap, BTreeSet};

use kafka_troupe::admin::{KafkaAdmin, LogOffsets};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::reset::{LogRange, PlannedOffset, ResetTarget, StoredOffsets};
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};

use super::target::Target;
use crate::offset_row::OffsetRow;
use crate::output::joined;

/// A group before the reset.
#[derive(Debug, Default)]
pub struct Found {
    pub exists: bool,
    /// Whether the group has moved from ZooKeeper to the brokers.
    pub is_moved: bool,
    /// The group's state, if Kafka coordinates it.
    pub state: Option<String>,
    /// Reasons why the group must not be reset, such as its members.
    pub obstacles: Vec<String>,
    /// The group's offsets. A partition whose offset znode is invalid has an entry too.
    pub stored: BTreeMap<TopicPartition, StoredOffsets>,
    /// The versions of the offset znodes.
    pub versions: BTreeMap<TopicPartition, i32>,
    /// Notes on invalid or conflicting stored offsets.
    pub notes: BTreeMap<TopicPartition, String>,
    /// The partitions whose offsets belong to durable state.
    pub with_durable_state: BTreeSet<TopicPartition>,
}

/// The problems that occurred while writing.
#[derive(Debug, Default)]
pub struct Written {
    /// Why an offset was not set, or not in every store.
    pub errors: BTreeMap<TopicPartition, String>,
    /// Signs that the group is in use (exit code 1).
    pub in_use: Vec<String>,
    /// Server failures (exit code 3).
    pub failures: Vec<String>,
}

/// The reset of one group.
#[derive(Debug)]
pub struct Plan {
    pub group: String,
    pub found: Found,
    pub rows: Vec<OffsetRow>,
    /// Reasons why the reset is refused: the obstacles in `found`, and the problems of the plan itself.
    pub refusals: Vec<String>,
    /// What the reset does or omits that its rows do not show.
    pub warnings: Vec<String>,
    pub written: Written,
}

impl Plan {
    /// Plans the reset from the current log offsets.
    pub async fn of(
        group: &str,
        found: Found,
        target: &Target,
        keys: Vec<TopicPartition>,
        kafka: &KafkaAdmin,
    ) -> Self {
        let logs = Logs::read(kafka, &keys, target).await;
        let rows: Vec<_> = keys.iter().map(|key| planned_row(group, key, &found, target, &logs)).collect();

        let mut refusals = found.obstacles.clone();
        let unknown = rows.iter().filter(|row| row.new_offset.is_none()).count();
        if unknown > 0 {
            refusals
                .push(format!("cannot determine the new offset for {unknown} of {} partitions", rows.len()));
        }

        let warnings = Vec::from_iter(durable_state_warning(&rows, &found));
        Self { group: group.to_owned(), found, rows, refusals, warnings, written: Written::default() }
    }

    /// The offsets to write.
    pub fn offsets(&self) -> Vec<(TopicPartition, i64)> {
        self.rows.iter().filter_map(|row| Some((row.key(), row.new_offset?))).collect()
    }

    /// Records the result of writing, and adds its errors to the notes of their rows.
    pub fn set_written(&mut self, written: Written) {
        for row in &mut self.rows {
            if let Some(why) = written.errors.get(&row.key()) {
                row.add_note(why);
            }
        }
        self.written = written;
    }

    /// Whether the reset creates the group, which may mean that its name is mistyped.
    pub fn creates_group(&self) -> bool {
        self.is_ok() && !self.rows.is_empty() && !self.found.exists && self.found.stored.is_empty()
    }

    /// Whether the reset succeeded or, in a dry run, is possible.
    pub fn is_ok(&self) -> bool {
        let Written { errors, in_use, failures } = &self.written;
        self.refusals.is_empty() && errors.is_empty() && in_use.is_empty() && failures.is_empty()
    }
}

/// A partition's row, with its new offset or the reason why that cannot be determined.
fn planned_row(group: &str, key: &TopicPartition, found: &Found, target: &Target, logs: &Logs) -> OffsetRow {
    let committed = found.stored.get(key).copied().unwrap_or_default().position();
    let planned = match target.of(group, key) {
        Some(target) => logs.plan(key, target, committed),
        None => Err("the file has no row for this partition".to_owned()),
    };

    let mut row = OffsetRow::new(group, key, committed);
    match planned {
        Ok(planned) => {
            row.new_offset = Some(planned.offset);
            if let Some(mark) = planned.mark {
                row.add_note(mark);
            }
        }
        Err(why) => row.add_note(why),
    }
    if let Some(note) = found.notes.get(key) {
        row.add_note(note);
    }

    row
}

/// The warning for a reset that changes the offset of a partition with durable state.
fn durable_state_warning(rows: &[OffsetRow], found: &Found) -> Option<String> {
    let changed = rows.iter().filter(|row| row.new_offset.is_some() && row.new_offset != row.old_offset);
    let with_durable_state: Vec<_> =
        changed.map(OffsetRow::key).filter(|key| found.with_durable_state.contains(key)).collect();
    if with_durable_state.is_empty() {
        return None;
    }

    Some(format!(
        "the durable state of {} does not change. After a reset backwards, a partition stops unless its \
         members get a new changelog; after one forwards, the state lacks the skipped records",
        joined(&with_durable_state, ", ")
    ))
}

/// The offsets of the logs from which the new offsets are computed.
struct Logs {
    starts: LogOffsets,
    ends: LogOffsets,
    /// The first offset at or after the target time. Empty if the target is not a time.
    at_time: LogOffsets,
}

impl Logs {
    async fn read(kafka: &KafkaAdmin, keys: &[TopicPartition], target: &Target) -> Self {
        let starts = kafka.log_offsets(keys, EARLIEST).await;
        let at_time = match target {
            Target::Rule(ResetTarget::Time(time)) => kafka.log_positions(keys, *time).await,
            Target::Rule(_) | Target::Rows(_) => LogOffsets::new(),
        };
        // The ends are read last, so that they are not below the other offsets.
        let ends = kafka.log_offsets(keys, LATEST).await;

        Self { starts, ends, at_time }
    }

    fn plan(
        &self,
        key: &TopicPartition,
        target: ResetTarget,
        committed: Option<i64>,
    ) -> Result<PlannedOffset, String> {
        let log = LogRange { start: offset_of(&self.starts, key)?, end: offset_of(&self.ends, key)? };
        let at_time = match target {
            ResetTarget::Time(_) => {
                // The log end means that no record is that recent.
                let offset = offset_of(&self.at_time, key)?;
                (offset < log.end).then_some(offset)
            }
            _ => None,
        };

        target.plan(committed, log, at_time).map_err(|why| why.to_string())
    }
}

fn offset_of(offsets: &LogOffsets, key: &TopicPartition) -> Result<i64, String> {
    match offsets.get(key) {
        Some(Ok(Some(offset))) => Ok(*offset),
        Some(Err(why)) => Err(why.clone()),
        Some(Ok(None)) | None => Err("the leader returned no offset".to_owned()),
    }
}
