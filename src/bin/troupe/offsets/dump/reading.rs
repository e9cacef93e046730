//! Reads all of `__consumer_offsets`, or the partition of one group.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use kafka_troupe::admin::{
    KafkaAdmin, PartitionReadError, PartitionReadOptions, PartitionReader, ReadUntil, StartAt,
};
use kafka_troupe::proto::kafka::offsets_topic::{OFFSETS_TOPIC, partition_for_group};
use kafka_troupe::{Record, TopicPartition};

use crate::exit::Failure;
use crate::output::progress::Progress;

/// A reader that shows progress and counts errors.
pub struct Reading {
    reader: PartitionReader,
    progress: Progress,
    /// The partition, if only one is read.
    only: Option<i32>,
    /// Whether reading stops at the log end.
    ends: bool,
    unread: u64,
}

impl Reading {
    /// Starts at the earliest offsets. Returns `None` if the topic does not exist. With `committed`, the records
    /// of aborted transactions are omitted, and a partition ends at its first open transaction.
    pub async fn open(
        admin: &KafkaAdmin,
        group: Option<&str>,
        follow: bool,
        committed: bool,
    ) -> Result<Option<Self>, Failure> {
        let topics = admin.topics_including([OFFSETS_TOPIC]).await?;
        let partitions = topics.get(OFFSETS_TOPIC).map_or(&[][..], |topic| &topic.partitions);
        let count = u32::try_from(partitions.len()).ok().and_then(NonZeroU32::new);
        let Some(count) = count else { return Ok(None) };
        let only = group.map(|group| partition_for_group(group, count));
        let wanted = partitions.iter().filter(|it| only.is_none_or(|only| only == **it));
        let wanted = wanted.map(|it| (TopicPartition::new(OFFSETS_TOPIC, *it), StartAt::Earliest));
        let mut options = PartitionReadOptions::default();
        options.until = if follow { ReadUntil::Forever } else { ReadUntil::LogEnd };
        options.retry_in_background = true;
        let wanted: Vec<_> = wanted.collect();
        let mut reader = admin.read_partitions(wanted.clone(), options.clone()).await;
        if committed {
            // the high watermarks are read first, so that later records are not mistaken for hidden ones
            let ends: BTreeMap<_, _> = reader.progress().map(|(key, it)| (key.clone(), it.log_end)).collect();
            options.read.read_committed = true;
            reader = admin.read_partitions(wanted, options).await;
            for (key, stable) in reader.progress().map(|(key, it)| (key, it.log_end)) {
                if ends.get(key).is_some_and(|end| stable < *end) {
                    say!(
                        "{key} has an open transaction at offset {stable}; all records from there on are left out"
                    );
                }
            }
        }
        let total = reader.progress().map(|(_, it)| it.log_end.abs_diff(it.start)).sum();
        let is_known = !follow && reader.unavailable().next().is_none();
        let progress = Progress::beside_results("records read", is_known.then_some(total));
        Ok(Some(Self { reader, progress, only, ends: !follow, unread: 0 }))
    }

    /// Returns the next record. Unreadable ones are reported and skipped.
    pub async fn next(&mut self) -> Option<Record> {
        loop {
            let error = match self.reader.next().await? {
                Ok(record) => {
                    self.progress.add(1);
                    return Some(record);
                }
                Err(error) => error,
            };
            self.skip(&error);
            // endless retries would keep the other partitions' results from being printed
            if self.ends && matches!(error, PartitionReadError::Unavailable { .. }) {
                self.reader.leave(&error.partition());
            }
        }
    }

    fn skip(&mut self, error: &PartitionReadError) {
        let resume_at = error.resume_at();
        let more = resume_at.map_or(String::new(), |offset| format!("; resuming at {offset}"));
        self.progress.beside(|| say!("{error}{more}"));
        self.unread += u64::from(!matches!(error, PartitionReadError::Retrying { .. }));
        if let Some(offset) = resume_at {
            let TopicPartition { topic, partition, .. } = error.partition();
            self.reader.seek(&topic, partition, offset);
        }
    }

    /// The failure to exit with, if anything was skipped.
    pub fn unread(&self) -> Option<Failure> {
        (self.unread > 0).then(|| {
            Failure::work(format!("the output is incomplete: {} read errors, see above", self.unread))
        })
    }

    /// The name of the topic or partition, for messages.
    pub fn place(&self) -> String {
        self.only.map_or(OFFSETS_TOPIC.to_owned(), |partition| format!("{OFFSETS_TOPIC}-{partition}"))
    }
}
