//! Detects the duplicates and gaps in the batches of idempotent producers (KIP-98).

use std::collections::{BTreeMap, VecDeque};

use kafka_troupe_proto::kafka::error_code::ErrorCode;

use super::entries::{self, Sequenced};

/// Kafka's `ProducerStateEntry.NUM_BATCHES_TO_RETAIN`, which is why a producer may have five requests in
/// flight.
const RETAINED_BATCHES: usize = 5;

/// The last batches that each idempotent producer has appended to a log, by producer id and oldest first.
///
/// Unlike on a real broker, a producer never expires, and the marker of a transaction does not change its
/// epoch here.
#[derive(Clone, Default)]
pub(super) struct Producers(BTreeMap<i64, VecDeque<Appended>>);

#[derive(Clone)]
struct Appended {
    batch: Sequenced,
    offset: i64,
}

/// What to do with an entry that is not refused.
pub(super) enum Admission {
    Append,
    /// The log already has the batch at this offset, which the response reports again.
    Duplicate(i64),
}

impl Producers {
    /// Checks the epoch and sequence of an entry that would get `offset`, and remembers it if it is new.
    pub(super) fn admit(&mut self, entry: &[u8], offset: i64) -> Result<Admission, ErrorCode> {
        let Some(batch) = entries::sequenced(entry) else { return Ok(Admission::Append) };
        let retained = self.0.entry(batch.producer.id).or_default();

        // As from Kafka 2.5 (KIP-360), an unknown producer may begin at any sequence.
        if let Some(last) = retained.back() {
            // An earlier epoch is fenced (`ProducerAppendInfo.checkProducerEpoch`).
            if batch.producer.epoch < last.batch.producer.epoch {
                return Err(ErrorCode::InvalidProducerEpoch);
            }

            // A retry of a retained batch succeeds without a write (`ProducerStateEntry.findDuplicateBatch`).
            if let Some(original) = retained.iter().find(|appended| appended.batch == batch) {
                return Ok(Admission::Duplicate(original.offset));
            }

            if batch.base_sequence != expected_sequence(last.batch, batch.producer.epoch) {
                return Err(ErrorCode::OutOfOrderSequenceNumber);
            }
        }

        retained.push_back(Appended { batch, offset });
        if retained.len() > RETAINED_BATCHES {
            retained.pop_front();
        }
        Ok(Admission::Append)
    }

    /// Forgets the batches from the offset `end` on.
    pub(super) fn truncate(&mut self, end: i64) {
        for retained in self.0.values_mut() {
            retained.retain(|appended| appended.offset < end);
        }
    }
}

/// The base sequence that a batch of `epoch` must have after `last` (`ProducerAppendInfo.checkSequence`).
///
/// A new epoch starts at 0. Within an epoch there is no gap, and 0 follows `i32::MAX`.
fn expected_sequence(last: Sequenced, epoch: i16) -> i32 {
    if epoch == last.producer.epoch {
        last.base_sequence.wrapping_add(last.record_count) & i32::MAX
    } else {
        0
    }
}
