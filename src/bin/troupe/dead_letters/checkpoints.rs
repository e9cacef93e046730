//! How far a group's letters have been redriven, stored as the offsets of a separate group.

use std::collections::BTreeMap;
use std::fmt::Display;

use kafka_troupe::admin::{KafkaAdmin, StartAt};
use kafka_troupe::proto::kafka::list_offsets::{EARLIEST, LATEST};
use kafka_troupe::{Record, TopicPartition};

use super::partitions;
use crate::exit::Failure;

/// A partition, its next offset, and the checksum of the record before that offset (empty if unknown). The checksum
/// reveals a log that was truncated or recreated and has grown again.
pub type Checkpoint = (TopicPartition, i64, String);

/// The checkpoint after a record.
pub fn after(record: &Record) -> Checkpoint {
    let bytes = record.key().into_iter().chain(record.value()).flatten();
    let sum = bytes.fold(record.timestamp().unwrap_or(0), |sum, it| sum.wrapping_mul(31) ^ i64::from(*it));
    (TopicPartition::new(record.topic(), record.partition()), record.offset() + 1, format!("{sum:x}"))
}

pub struct Checkpoints {
    group: String,
    pub is_first_run: bool,
    by_partition: BTreeMap<i32, Checkpoint>,
}

impl Checkpoints {
    /// Reads the stored progress, and compares it with the logs.
    pub async fn load(admin: &KafkaAdmin, topic: &str, group: &str) -> Result<Self, Failure> {
        let (keys, group) = (partitions(admin, "--topic", topic).await?, format!("troupe-redrive.{group}"));
        let mut stored = admin.committed(&group, Some(&keys)).await?;
        let bounds = [admin.log_offsets(&keys, EARLIEST).await, admin.log_offsets(&keys, LATEST).await];
        let mut loaded = Self { group, is_first_run: stored.is_empty(), by_partition: BTreeMap::new() };
        for key in keys {
            let unavailable = |why| Failure::work(format!("{key}: {why}"));
            let [start, end] = bounds.each_ref().map(|it| it[&key].clone().map_err(unavailable));
            let (start, end) = (start?.unwrap_or(0), end?.unwrap_or(0));
            let (offset, checksum) =
                stored.remove(&key).map_or((start, String::new()), |it| (it.offset, it.metadata));
            if offset > end {
                return Err(loaded.replaced(&key, offset));
            }
            if offset < start {
                say!(
                    "warning: offsets {offset} to {} of {key} were deleted before they were redriven",
                    start - 1
                );
            }
            loaded.set(if offset > start { (key, offset, checksum) } else { (key, start, String::new()) });
        }
        Ok(loaded)
    }

    /// Reading starts one record early where there is a checksum to verify.
    pub fn starts(&self) -> Vec<(TopicPartition, StartAt)> {
        let start = |(key, offset, sum): &Checkpoint| {
            (key.clone(), StartAt::Offset(offset - i64::from(!sum.is_empty())))
        };
        self.by_partition.values().map(start).collect()
    }

    /// Whether an earlier run has finished this record. Fails if that run saw another record at its offset.
    pub fn is_finished(&self, record: &Record) -> Result<bool, Failure> {
        let stored @ (key, offset, _) = &self.by_partition[&record.partition()];
        match record.offset() < *offset {
            true if after(record) != *stored => Err(self.replaced(key, *offset)),
            is_finished => Ok(is_finished),
        }
    }

    pub fn set(&mut self, checkpoint: Checkpoint) {
        self.by_partition.insert(checkpoint.0.partition, checkpoint);
    }

    pub async fn commit(&self, admin: &KafkaAdmin) -> Result<(), Failure> {
        let failed = |why| Failure::work(format!("cannot store the progress in group {}: {why}", self.group));
        let answers = admin
            .commit_with_metadata(&self.group, &Vec::from_iter(self.by_partition.values().cloned()))
            .await;
        answers.map_err(|error| error.to_string()).and_then(|it| it.into_values().collect()).map_err(failed)
    }

    /// The command that moves a partition's checkpoint.
    pub fn reset_command(&self, key: &TopicPartition, to: impl Display) -> String {
        let TopicPartition { topic, partition, .. } = key;
        format!("`troupe groups reset --group {} --topic {topic}:{partition} {to} --execute`", self.group)
    }

    fn replaced(&self, key: &TopicPartition, offset: i64) -> Failure {
        Failure::No(format!(
            "{key} was truncated or recreated after it was redriven up to offset {offset}. To redrive all its \
             letters, first run {}",
            self.reset_command(key, "--to-earliest")
        ))
    }
}
