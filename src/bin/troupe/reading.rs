//! Reads partitions without a group, with a progress bar.

use kafka_troupe::admin::{
    KafkaAdmin, PartitionReadError, PartitionReadOptions, PartitionReader, ReadUntil, StartAt,
};
use kafka_troupe::{Record, TopicPartition};

use crate::exit::Failure;
use crate::output::progress::Progress;

/// Decides where reading ends, and what follows an error.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Ends at the log ends, and skips what is unreadable.
    Print,
    /// Like `Print`, but waits for new records.
    Follow,
    /// Ends at the log ends. A partition stops at its first error, so that no record is skipped.
    Process,
}

/// What is read of transactions, as with `isolation.level`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// The records of aborted transactions are omitted, and a partition ends at its first open transaction.
    ReadCommitted,
    ReadUncommitted,
}

/// A reader that shows progress and counts errors.
pub struct Reading {
    reader: PartitionReader,
    progress: Progress,
    purpose: Purpose,
    /// The number of read errors, except those that are being retried.
    errors: u64,
}

impl Reading {
    /// Starts to read the `wanted` partitions.
    pub async fn start(
        admin: &KafkaAdmin,
        wanted: Vec<(TopicPartition, StartAt)>,
        purpose: Purpose,
        isolation: Isolation,
    ) -> Self {
        let follows = purpose == Purpose::Follow;
        let prints = purpose != Purpose::Process;

        let mut options = PartitionReadOptions::default();
        options.until = if follows { ReadUntil::Forever } else { ReadUntil::LogEnd };
        options.retry_in_background = prints;
        options.read.read_committed = isolation == Isolation::ReadCommitted;

        let reader = admin.read_partitions(wanted, options).await;
        if !follows {
            say_open_transactions(&reader);
        }

        let is_total_known = !follows && reader.unavailable().next().is_none();
        let total = is_total_known.then(|| total_offsets(&reader));
        let new_bar = if prints { Progress::beside_results } else { Progress::of };
        let progress = new_bar("records read", total);

        Self { reader, progress, purpose, errors: 0 }
    }

    /// Starts again, with the same end offsets and a new progress bar.
    pub fn rewind(&mut self, label: &'static str) {
        let starts: Vec<_> =
            self.reader.progress().map(|(key, progress)| (key.clone(), progress.start)).collect();
        for (key, start) in starts {
            self.reader.seek(&key.topic, key.partition, start);
        }

        self.progress = Progress::of(label, Some(total_offsets(&self.reader)));
    }

    /// Returns the next record, and reports errors. Clears the progress bar at the end.
    pub async fn next(&mut self) -> Option<Record> {
        while let Some(result) = self.reader.next().await {
            match result {
                Ok(record) => {
                    self.progress.add(1);
                    return Some(record);
                }
                Err(error) => self.handle_error(&error),
            }
        }

        self.progress.clear();
        None
    }

    /// Reports and counts an error, and skips what is unreadable if the purpose allows that.
    fn handle_error(&mut self, error: &PartitionReadError) {
        let may_skip = self.purpose != Purpose::Process;
        let resume_at = error.resume_at().filter(|_| may_skip);

        let resumption = resume_at.map_or(String::new(), |offset| format!("; resuming at {offset}"));
        self.progress.beside(|| say!("{error}{resumption}"));

        if !matches!(error, PartitionReadError::Retrying { .. }) {
            self.errors += 1;
        }

        if let Some(offset) = resume_at {
            let TopicPartition { topic, partition, .. } = error.partition();
            self.reader.seek(&topic, partition, offset);
        }

        // Endless retries would keep the other partitions' results from being printed.
        if self.purpose != Purpose::Follow && matches!(error, PartitionReadError::Unavailable { .. }) {
            self.reader.leave(&error.partition());
        }
    }

    /// The failure to exit with, if a read error has left any records unread.
    pub fn failure(&self) -> Option<Failure> {
        if self.errors == 0 {
            return None;
        }
        Some(Failure::work(format!("the output is incomplete: {} read errors, see above", self.errors)))
    }
}

/// The partitions of a topic that must exist. In the error, `role` precedes its name, as in `--topic "x"`.
pub async fn partitions(admin: &KafkaAdmin, role: &str, topic: &str) -> Result<Vec<TopicPartition>, Failure> {
    let mut topics = admin.topics_including([topic]).await?;
    let Some(known) = topics.remove(topic) else {
        let why = format!("{role} {topic:?} does not exist: check the name, or create the topic");
        return Err(Failure::No(why));
    };

    Ok(known.partitions.iter().map(|partition| TopicPartition::new(topic, *partition)).collect())
}

/// Names the partitions in which a reader that has just started will end before an open transaction.
pub fn say_open_transactions(reader: &PartitionReader) {
    for (key, progress) in reader.progress() {
        if progress.log_end < progress.high_watermark {
            say!(
                "{key} has an open transaction at offset {}; all records from there on are left out",
                progress.log_end
            );
        }
    }
}

/// The number of offsets between the reader's start and end, in all partitions together.
fn total_offsets(reader: &PartitionReader) -> u64 {
    reader.progress().map(|(_, progress)| progress.log_end.abs_diff(progress.start)).sum()
}
