//! Computes the new offset of each partition.

use std::collections::{BTreeMap, BTreeSet};

use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::proto::TopicPartition;
use kafka_troupe::proto::group::reset::{LogRange, ResetTarget, StoredOffsets};
use kafka_troupe::proto::kafka::list_offsets::{EARLIEST, LATEST};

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
    pub busy: Vec<String>,
    pub stored: BTreeMap<TopicPartition, StoredOffsets>,
    /// The versions of the offset znodes.
    pub versions: BTreeMap<TopicPartition, i32>,
    /// Notes on invalid or conflicting stored offsets.
    pub odd: BTreeMap<TopicPartition, String>,
    /// The partitions whose offsets belong to durable state.
    pub with_state: BTreeSet<TopicPartition>,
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
    /// Reasons why the reset is refused.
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
        let logs = Logs::ask(kafka, &keys, target).await;
        let row = |key: &TopicPartition| {
            let stored = found.stored.get(key).copied().unwrap_or_default();
            let planned = match target.of(group, key) {
                Some(target) => logs.plan(key, target, stored.position()),
                None => Err("the file has no row for this partition".to_owned()),
            };
            let mut row = OffsetRow::new(group, key, stored.position());
            match planned {
                Ok((offset, mark)) => {
                    row.new_offset = Some(offset);
                    mark.into_iter().for_each(|mark| row.add(mark));
                }
                Err(why) => row.add(why),
            }
            found.odd.get(key).into_iter().for_each(|odd| row.add(odd));
            row
        };
        let rows: Vec<OffsetRow> = keys.iter().map(row).collect();
        let unknown = rows.iter().filter(|row| row.new_offset.is_none()).count();
        let unknown = (unknown > 0)
            .then(|| format!("cannot determine the new offset for {unknown} of {} partitions", rows.len()));
        let refusals = found.busy.iter().cloned().chain(unknown).collect();

        let is_moved = |row: &&OffsetRow| row.new_offset.is_some() && row.new_offset != row.old_offset;
        let moved = rows.iter().filter(is_moved).map(OffsetRow::key);
        let with_state = Vec::from_iter(moved.filter(|key| found.with_state.contains(key)));

        let warnings = Vec::from_iter((!with_state.is_empty()).then(|| {
            format!(
                "the durable state of {} does not change. After a reset backwards, a partition stops unless its members get a \
                 new changelog; after one forwards, the state lacks the skipped records",
                joined(&with_state, ", ")
            )
        }));
        Self { group: group.to_owned(), found, rows, refusals, warnings, written: Written::default() }
    }

    /// The offsets to write.
    pub fn offsets(&self) -> Vec<(TopicPartition, i64)> {
        self.rows.iter().filter_map(|row| Some((row.key(), row.new_offset?))).collect()
    }

    /// Records the result of writing.
    pub fn note(&mut self, written: Written) {
        for row in &mut self.rows {
            written.errors.get(&row.key()).into_iter().for_each(|why| row.add(why));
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

/// An offset or an error for each partition.
type Asked = BTreeMap<TopicPartition, Result<Option<i64>, String>>;

struct Logs {
    starts: Asked,
    ends: Asked,
    /// The first offset at or after the target time.
    at_time: Asked,
}

impl Logs {
    async fn ask(kafka: &KafkaAdmin, keys: &[TopicPartition], target: &Target) -> Self {
        let starts = kafka.log_offsets(keys, EARLIEST).await;
        let at_time = match target {
            Target::Rule(ResetTarget::Time(time)) => kafka.log_positions(keys, *time).await,
            Target::Rule(_) | Target::Rows(_) => Asked::new(),
        };
        // read the ends last, so that they are not below the other offsets
        Self { starts, at_time, ends: kafka.log_offsets(keys, LATEST).await }
    }

    fn plan(
        &self,
        key: &TopicPartition,
        target: ResetTarget,
        committed: Option<i64>,
    ) -> Result<(i64, Option<String>), String> {
        let log = LogRange { start: offset_of(&self.starts, key)?, end: offset_of(&self.ends, key)? };
        let at_time = match target {
            // the log end means that no record is that recent
            ResetTarget::Time(_) => Some(offset_of(&self.at_time, key)?).filter(|offset| *offset < log.end),
            _ => None,
        };
        let planned = target.plan(committed, log, at_time).map_err(|why| why.to_string())?;
        Ok((planned.offset, planned.mark.map(|mark| mark.to_string())))
    }
}

fn offset_of(asked: &Asked, key: &TopicPartition) -> Result<i64, String> {
    match asked.get(key) {
        Some(Ok(Some(offset))) => Ok(*offset),
        Some(Err(why)) => Err(why.clone()),
        Some(Ok(None)) | None => Err("the leader returned no offset".to_owned()),
    }
}
