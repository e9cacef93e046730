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

/// A reader that shows progress and counts errors.
pub struct Reading {
    reader: PartitionReader,
    progress: Progress,
    purpose: Purpose,
    unread: u64,
}

impl Reading {
    /// With `committed`, the records of aborted transactions are omitted, and a partition ends at its first open
    /// transaction.
    pub async fn start(
        admin: &KafkaAdmin,
        wanted: Vec<(TopicPartition, StartAt)>,
        purpose: Purpose,
        committed: bool,
    ) -> Self {
        let (follow, prints) = (purpose == Purpose::Follow, purpose != Purpose::Process);
        let mut options = PartitionReadOptions::default();
        options.until = if follow { ReadUntil::Forever } else { ReadUntil::LogEnd };
        options.retry_in_background = prints;
        options.read.read_committed = committed;
        let reader = admin.read_partitions(wanted, options).await;
        if !follow {
            say_open_transactions(&reader);
        }
        let is_known = !follow && reader.unavailable().next().is_none();
        let bar = if prints { Progress::beside_results } else { Progress::of };
        let progress = bar("records read", is_known.then(|| total(&reader)));
        Self { reader, progress, purpose, unread: 0 }
    }

    /// Starts again, with the same end offsets and a new progress bar.
    pub fn rewind(&mut self, what: &'static str) {
        let starts: Vec<_> = self.reader.progress().map(|(key, it)| (key.clone(), it.start)).collect();
        for (key, start) in starts {
            self.reader.seek(&key.topic, key.partition, start);
        }
        self.progress = Progress::of(what, Some(total(&self.reader)));
    }

    /// Returns the next record, and reports errors. Clears the progress bar at the end.
    pub async fn next(&mut self) -> Option<Record> {
        loop {
            let error = match self.reader.next().await {
                Some(Ok(record)) => {
                    self.progress.add(1);
                    return Some(record);
                }
                Some(Err(error)) => error,
                None => {
                    self.progress.clear();
                    return None;
                }
            };
            self.skip(&error);
            // endless retries would keep the other partitions' results from being printed
            if self.purpose != Purpose::Follow && matches!(error, PartitionReadError::Unavailable { .. }) {
                self.reader.leave(&error.partition());
            }
        }
    }

    fn skip(&mut self, error: &PartitionReadError) {
        let resume_at = error.resume_at().filter(|_| self.purpose != Purpose::Process);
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
}

/// The partitions of a topic that must exist. `role` introduces its name in the error.
pub async fn partitions(admin: &KafkaAdmin, role: &str, topic: &str) -> Result<Vec<TopicPartition>, Failure> {
    let missing =
        || Failure::No(format!("{role} {topic:?} does not exist: check the name, or create the topic"));
    let known = admin.topics_including([topic]).await?.remove(topic).ok_or_else(missing)?;
    Ok(known.partitions.iter().map(|it| TopicPartition::new(topic, *it)).collect())
}

/// Names the partitions in which a reader that has just started will end before an open transaction.
pub fn say_open_transactions(reader: &PartitionReader) {
    for (key, progress) in reader.progress().filter(|(_, it)| it.log_end < it.high_watermark) {
        say!(
            "{key} has an open transaction at offset {}; all records from there on are left out",
            progress.log_end
        );
    }
}

fn total(reader: &PartitionReader) -> u64 {
    reader.progress().map(|(_, it)| it.log_end.abs_diff(it.start)).sum()
}
