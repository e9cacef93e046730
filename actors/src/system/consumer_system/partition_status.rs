//! Describes the owned partitions, from the registry alone.

use kafka_troupe_proto::health::{GRACE, discard_advice, skip_advice};
use kafka_troupe_proto::schemas::status::v1::{self as status, StatusSnapshot};

use super::Parts;
use crate::base::clock::millis;
use crate::data::registry::{NO_OFFSET, OwnedPartition, TopicRegistry};

pub(super) fn describe(registry: &TopicRegistry, partition: &OwnedPartition) -> status::OwnedPartition {
    let (records, bytes) = registry.counted_of(partition);
    let unfetched = partition.problems.fetch_failure();
    let known = |offset: i64| Some(offset).filter(|offset| *offset != NO_OFFSET);

    // a record is not finished while the partition waits for its letter
    let handled = partition.positions.handled();
    let awaited_letter = partition.positions.with(|outbox| outbox.first_awaited_unstored_letter());
    let acked = awaited_letter.map_or(handled, |input| input.min(handled));

    status::OwnedPartition {
        topic: partition.topic_partition.topic.to_string(),
        partition: partition.topic_partition.partition,
        thread: partition.thread.to_string(),
        owned_since_ms: millis(partition.owned_since),
        fetched: partition.positions.fetched(),
        delivered: partition.positions.delivered(),
        acked,
        committed: known(partition.commits.committed()),
        high_watermark: known(partition.log.high_watermark()),
        lag: partition.lag(),
        records,
        bytes,
        unfetched_since_ms: unfetched.as_ref().map_or(0, |(since, _)| millis(*since)),
        unfetched: unfetched.map_or_else(String::new, |(_, why)| why),
        committed_ms: partition.commits.committed_ms(),
        halted: partition.halts().iter().map(|(reason, _)| reason.as_str().to_owned()).collect(),
    }
}

pub(super) fn describe_halts(partition: &OwnedPartition) -> Vec<status::HaltedPartition> {
    let halts = partition.halts().into_iter();
    halts
        .map(|(reason, halt)| status::HaltedPartition {
            topic: partition.topic_partition.topic.to_string(),
            partition: partition.topic_partition.partition,
            reason: reason.as_str().to_owned(),
            offset: halt.offset.unwrap_or_else(|| partition.positions.acked()),
            since_ms: millis(halt.since),
            why: halt.why,
            attempts: halt.attempts,
        })
        .collect()
}

pub(super) fn describe_retried(parts: &Parts, partition: &OwnedPartition) -> Option<status::RetriedRecord> {
    let limit = parts.config.handler_stuck;
    let of_handler = partition.retried().map(|it| (!limit.is_zero() && it.began.elapsed() >= limit, it));
    let overdue =
        partition.overdue_acknowledgement().filter(|it| !limit.is_zero() && it.began.elapsed() >= limit);
    let of_handler = of_handler.or(overdue.map(|it| (true, it)));
    let of_output = partition.positions.with(|outbox| {
        let ((mut report, is_stuck), key) =
            (outbox.report().filter(|_| !outbox.reports_letter())?, &partition.topic_partition);
        if outbox.rejected_total().is_some() {
            report.why =
                format!("{}; {}", report.why, discard_advice(&key.topic, key.partition, report.offset));
        } else if outbox.blames_record() {
            report.why = format!("{}; {}", report.why, skip_advice(&key.topic, key.partition, report.offset));
        }
        Some((is_stuck, report))
    });
    let of_decoder = partition.problems.first_wait().map(|it| (it.began.elapsed() >= GRACE, it));
    of_decoder.into_iter().chain(of_handler).chain(of_output).max_by_key(|(is_stuck, _)| *is_stuck).map(
        |(is_stuck, retried)| status::RetriedRecord {
            topic: partition.topic_partition.topic.to_string(),
            partition: partition.topic_partition.partition,
            offset: retried.offset,
            attempts: retried.attempts,
            since_ms: millis(retried.since),
            why: retried.why,
            is_stuck,
        },
    )
}

/// Adds the pending dead letters from the registry, so that they show even if the writer does not respond.
pub(super) fn describe_unwritten(snapshot: &mut StatusSnapshot, registry: &TopicRegistry) {
    let unwritten: Vec<_> = registry.all().iter().flat_map(|partition| unwritten(partition)).collect();
    if !unwritten.is_empty() {
        snapshot.dead_letters.get_or_insert_default().unwritten = unwritten;
    }
}

fn unwritten(partition: &OwnedPartition) -> Vec<status::UnwrittenLetter> {
    let (letters, key) = (partition.unwritten_letters().into_iter(), &partition.topic_partition);
    let blames_record = partition.positions.with(|it| it.blames_record());
    letters
        .map(|(offset, letter)| status::UnwrittenLetter {
            topic: partition.topic_partition.topic.to_string(),
            partition: partition.topic_partition.partition,
            offset,
            dead_letter_topic: letter.topic.to_string(),
            since_ms: millis(letter.since),
            why: match letter.why {
                Some(why) if blames_record => {
                    format!("{why}; {}", skip_advice(&key.topic, key.partition, offset))
                }
                why => why.unwrap_or_default(),
            },
            lasting: letter.is_lasting,
        })
        .collect()
}
