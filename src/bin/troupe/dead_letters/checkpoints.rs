//! How far a group's letters have been redriven, stored as the offsets of a separate group.

use std::collections::BTreeMap;
use std::fmt::Display;

use kafka_troupe::admin::{AdminError, KafkaAdmin, StartAt};
use kafka_troupe::proto::kafka::list_offsets::{EARLIEST, LATEST};
use kafka_troupe::{Record, TopicPartition};

use super::checkpoint::Checkpoint;
use super::{partition_of, partitions};
use crate::exit::Failure;

const GROUP_PREFIX: &str = "troupe-redrive.";

/// The offsets and metadata that `groups reset` commits. When it skips a rejected letter, the later letters that were
/// stored stay finished. Any other reset clears the metadata.
pub async fn commits_of_reset(
    admin: &KafkaAdmin,
    group: &str,
    offsets: &[(TopicPartition, i64)],
) -> Result<Vec<(TopicPartition, i64, String)>, AdminError> {
    let mut stored =
        if group.starts_with(GROUP_PREFIX) { admin.committed(group, None).await? } else { BTreeMap::new() };
    let commits = offsets.iter().map(|(key, offset)| {
        let kept = stored
            .remove(key)
            .filter(|it| it.offset <= *offset && Checkpoint::skips_letter(&it.metadata, *offset));
        (key.clone(), *offset, kept.map(|it| it.metadata).unwrap_or_default())
    });
    Ok(commits.collect())
}

pub struct Checkpoints {
    group: String,
    pub is_first_run: bool,
    by_partition: BTreeMap<TopicPartition, Checkpoint>,
}

impl Checkpoints {
    /// Reads the stored progress, and compares it with the logs.
    pub async fn load(admin: &KafkaAdmin, topic: &str, group: &str) -> Result<Self, Failure> {
        let (keys, group) = (partitions(admin, "--topic", topic).await?, format!("{GROUP_PREFIX}{group}"));
        let mut stored = admin.committed(&group, Some(&keys)).await?;
        let bounds = [admin.log_offsets(&keys, EARLIEST).await, admin.log_offsets(&keys, LATEST).await];
        let mut loaded = Self { group, is_first_run: stored.is_empty(), by_partition: BTreeMap::new() };
        for key in keys {
            let unavailable = |why| Failure::work(format!("{key}: {why}"));
            let [start, end] = bounds.each_ref().map(|it| it[&key].clone().map_err(unavailable));
            let (start, end) = (start?.unwrap_or(0), end?.unwrap_or(0));
            let checkpoint = stored
                .remove(&key)
                .map_or(Checkpoint::at(start), |it| Checkpoint::decode(it.offset, &it.metadata));
            if checkpoint.end > end {
                return Err(loaded.replaced(&key, checkpoint.end));
            }
            let offset = checkpoint.offset();
            if offset < start {
                say!(
                    "warning: offsets {offset} to {} of {key} were deleted before they were redriven",
                    start - 1
                );
            }
            loaded.by_partition.insert(key, checkpoint.skip_to(start));
        }
        Ok(loaded)
    }

    pub fn starts(&self) -> Vec<(TopicPartition, StartAt)> {
        self.by_partition.iter().map(|(key, it)| (key.clone(), StartAt::Offset(it.read_from()))).collect()
    }

    /// Whether an earlier run has finished this record. Fails if that run saw another record at its offset.
    pub fn is_finished(&self, record: &Record) -> Result<bool, Failure> {
        let key = partition_of(record);
        let checkpoint = &self.by_partition[&key];
        if checkpoint.contradicts(record) {
            return Err(self.replaced(&key, checkpoint.end));
        }
        Ok(checkpoint.is_finished(record.offset()))
    }

    /// Finishes the record's partition up to the record, except for the offsets `failed`.
    pub fn finish(&mut self, record: &Record, failed: &[i64]) {
        self.by_partition.entry(partition_of(record)).or_default().finish(record, failed);
    }

    pub async fn commit(&self, admin: &KafkaAdmin) -> Result<(), Failure> {
        let failed = |why| Failure::work(format!("cannot store the progress in group {}: {why}", self.group));
        let commits = self.by_partition.iter().map(|(key, it)| (key.clone(), it.offset(), it.metadata()));
        let answers = admin.commit_with_metadata(&self.group, &Vec::from_iter(commits)).await;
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
