//! Finds where the last records of a partition begin.
//!
//! An offset need not hold a record. After one transaction with one record, the log ends at 2, and offset 1
//! is the commit marker. Aborted and compacted records leave such offsets too. So ever longer ends of the log
//! are read, until one has enough records.

use std::collections::VecDeque;

use kafka_troupe::TopicPartition;
use kafka_troupe::admin::{KafkaAdmin, PartitionReadError, PartitionReadOptions, ReadUntil, StartAt};

/// By how much each search goes further back than the one before.
const GROWTH: u64 = 4;

/// The start from which the last `count` records are read, or all if there are fewer.
pub async fn start_of_last(
    count: u64,
    key: &TopicPartition,
    admin: &KafkaAdmin,
    options: &PartitionReadOptions,
) -> StartAt {
    if count == 0 {
        return StartAt::Latest;
    }

    // With `read_committed` in the client too, the search would wait for the open transactions.
    let admin = admin.clone().with_read_committed(false);
    let mut options = options.clone();
    options.until = ReadUntil::LogEnd;

    let mut span = count;
    loop {
        if let Some(start) = search(count, span, key, &admin, options.clone()).await {
            return start;
        }
        span = span.saturating_mul(GROWTH);
    }
}

/// Reads the last `span` offsets. Returns `None` if they have too few records, and the log has more offsets.
async fn search(
    count: u64,
    span: u64,
    key: &TopicPartition,
    admin: &KafkaAdmin,
    options: PartitionReadOptions,
) -> Option<StartAt> {
    let mut reader = admin.read_partitions([(key.clone(), StartAt::BeforeEnd(span))], options).await;
    let mut last_offsets = VecDeque::new();

    while let Some(read) = reader.next().await {
        match read {
            Ok(record) => last_offsets.push_back(record.offset()),
            Err(error @ PartitionReadError::Retrying { .. }) => say!("{error}"),
            // The read that prints the records meets this error too, and reports it.
            Err(_) => return Some(StartAt::BeforeEnd(span)),
        }

        if last_offsets.len() as u64 > count {
            last_offsets.pop_front();
        }
    }

    if last_offsets.len() as u64 == count {
        return last_offsets.pop_front().map(StartAt::Offset);
    }
    let is_whole_log = reader.progress().all(|(_, read)| read.log_end.abs_diff(read.start) < span);
    is_whole_log.then_some(StartAt::Earliest)
}
