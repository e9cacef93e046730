//! How far a group's letters have been redriven, stored as the offsets of a separate group.

use std::collections::BTreeMap;
use std::fmt::Display;

use kafka_troupe::admin::{AdminError, KafkaAdmin, LogOffsets, StartAt};
use kafka_troupe::{Record, TopicPartition};
use kafka_troupe_proto::escaping::shell_word;
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};

use super::checkpoint::Checkpoint;
use super::{partition_of, partitions};
use crate::exit::Failure;
use crate::servers::Servers;

/// The progress of a group's redrives is committed under this prefix and the group's name.
const GROUP_PREFIX: &str = "troupe-redrive.";

/// The commits with which `groups reset` sets `offsets`: each offset, and its metadata.
///
/// A reset clears the metadata, unless it moves a redrive's [`Checkpoint`] forward past a failed letter. The
/// metadata then stays, so that the later letters that it lists as finished are not written again.
pub async fn commits_of_reset(
    admin: &KafkaAdmin,
    group: &str,
    offsets: &[(TopicPartition, i64)],
) -> Result<Vec<(TopicPartition, i64, String)>, AdminError> {
    let mut stored =
        if group.starts_with(GROUP_PREFIX) { admin.committed(group, None).await? } else { BTreeMap::new() };

    let mut commits = Vec::new();
    for (key, offset) in offsets {
        let previous = stored.remove(key);
        let kept = previous.filter(|previous| {
            previous.offset <= *offset && Checkpoint::skips_letter(&previous.metadata, *offset)
        });
        let metadata = kept.map(|kept| kept.metadata).unwrap_or_default();
        commits.push((key.clone(), *offset, metadata));
    }

    Ok(commits)
}

/// One group's progress in each partition of a dead-letter topic.
pub struct Checkpoints {
    /// The group that stores the progress: `troupe-redrive.GROUP`.
    group: String,
    /// The connection flags of the command line.
    server_flags: String,
    /// Whether no earlier run has stored progress for the topic.
    pub is_first_run: bool,
    by_partition: BTreeMap<TopicPartition, Checkpoint>,
}

impl Checkpoints {
    /// Reads the stored progress, and compares it with the logs.
    pub async fn load(
        servers: &Servers,
        admin: &KafkaAdmin,
        topic: &str,
        group: &str,
    ) -> Result<Self, Failure> {
        let keys = partitions(admin, "--topic", topic).await?;
        let group = format!("{GROUP_PREFIX}{group}");
        let mut stored = admin.committed(&group, Some(&keys)).await?;
        let log_starts = admin.log_offsets(&keys, EARLIEST).await;
        let log_ends = admin.log_offsets(&keys, LATEST).await;

        let mut loaded = Self {
            group,
            server_flags: servers.flags(),
            is_first_run: stored.is_empty(),
            by_partition: BTreeMap::new(),
        };
        for key in keys {
            let log_start = log_offset(&log_starts, &key)?;
            let log_end = log_offset(&log_ends, &key)?;
            let checkpoint = match stored.remove(&key) {
                Some(committed) => Checkpoint::decode(committed.offset, &committed.metadata),
                None => Checkpoint::at(log_start),
            };

            if checkpoint.end > log_end {
                return Err(loaded.log_replaced(&key, checkpoint.end));
            }
            let offset = checkpoint.offset();
            if offset < log_start {
                say!(
                    "warning: offsets {offset} to {} of {key} were deleted before they were redriven",
                    log_start - 1
                );
            }

            loaded.by_partition.insert(key, checkpoint.skip_to(log_start));
        }

        Ok(loaded)
    }

    /// Where reading starts in each partition.
    pub fn starts(&self) -> Vec<(TopicPartition, StartAt)> {
        self.by_partition
            .iter()
            .map(|(key, checkpoint)| (key.clone(), StartAt::Offset(checkpoint.read_from())))
            .collect()
    }

    /// Whether an earlier run has finished this record. Fails if that run saw another record at its offset.
    pub fn is_finished(&self, record: &Record) -> Result<bool, Failure> {
        let key = partition_of(record);
        let checkpoint = &self.by_partition[&key];
        if checkpoint.contradicts(record) {
            return Err(self.log_replaced(&key, checkpoint.end));
        }

        Ok(checkpoint.is_finished(record.offset()))
    }

    /// Finishes the record's partition up to the record, except for the offsets `failed`.
    pub fn finish(&mut self, record: &Record, failed: &[i64]) {
        self.by_partition.entry(partition_of(record)).or_default().finish(record, failed);
    }

    /// Stores the checkpoints of all partitions. Fails if any of them is rejected.
    pub async fn commit(&self, admin: &KafkaAdmin) -> Result<(), Failure> {
        let failed = |why| Failure::work(format!("cannot store the progress in group {}: {why}", self.group));
        let commits: Vec<_> = self
            .by_partition
            .iter()
            .map(|(key, checkpoint)| (key.clone(), checkpoint.offset(), checkpoint.metadata()))
            .collect();

        match admin.commit_with_metadata(&self.group, &commits).await {
            Ok(answers) => answers.into_values().try_for_each(|answer| answer.map_err(failed)),
            Err(error) => Err(failed(error.to_string())),
        }
    }

    /// The command that moves a partition's checkpoint.
    pub fn reset_command(&self, key: &TopicPartition, to: impl Display) -> String {
        let TopicPartition { topic, partition, .. } = key;
        let (servers, group) = (&self.server_flags, shell_word(&self.group));

        format!("`troupe groups reset {servers} --group {group} --topic {topic}:{partition} {to} --execute`")
    }

    /// The failure for a log that no longer has the records that were redriven up to `offset`.
    fn log_replaced(&self, key: &TopicPartition, offset: i64) -> Failure {
        Failure::No(format!(
            "{key} was truncated or recreated after it was redriven up to offset {offset}. To redrive all \
             its letters, first run {}",
            self.reset_command(key, "--to-earliest")
        ))
    }
}

/// A partition's log start or log end, or 0 if its leader returned none.
fn log_offset(offsets: &LogOffsets, key: &TopicPartition) -> Result<i64, Failure> {
    match &offsets[key] {
        Ok(offset) => Ok(offset.unwrap_or(0)),
        Err(why) => Err(Failure::work(format!("{key}: {why}"))),
    }
}
