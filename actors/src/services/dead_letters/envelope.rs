//! Wraps a failed record in a dead letter and sends it to the writer.

use std::sync::Arc;

use bytes::Bytes;
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use kafka_troupe_proto::{LetterFormat, OutputProblem, letters};

use super::{DeadLetterError, EncodedLetter, Route};
use crate::base::clock;
use crate::base::supervise::Slot;
use crate::data::record::{Record, TimestampType};
use crate::data::registry::{LetterNote, OwnedPartition};
use crate::data::traces::FOLLOWS_CONVENTIONS;
use crate::services::writer::{Collector, Output, Writer, Written};

/// The length in bytes at which a reason is truncated, because an error message may quote the whole record.
pub(crate) const MAX_REASON_BYTES: usize = 8 << 10;

/// The handle through which a member's streams reach its [`Writer`]. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct DeadLetters {
    /// Takes the letters that are output of claims.
    collector: Arc<Collector>,
    /// Takes the letters that a caller awaits.
    writer: Slot<Writer>,
    group: Arc<str>,
    consumer_id: Arc<str>,
}

impl DeadLetters {
    /// The letters go where the member's output goes.
    pub(crate) fn new(output: &Output, group: &str, consumer_id: &str) -> Self {
        Self {
            collector: Arc::clone(output.collector()),
            writer: output.buffer().writer().clone(),
            group: group.into(),
            consumer_id: consumer_id.into(),
        }
    }

    /// Builds the letter of a record that has failed `attempts` times in its current topic.
    pub(crate) fn encode(
        &self,
        route: &Route,
        record: &Record,
        reason: &str,
        attempts: u32,
    ) -> Result<EncodedLetter, DeadLetterError> {
        let original = original(record, route.is_retried);
        let letter = DeadLetter {
            reason: letters::shortened(reason, MAX_REASON_BYTES),
            attempts: attempts.saturating_add(original.attempts),
            group: self.group.to_string(),
            consumer_id: self.consumer_id.to_string(),
            given_up_ms: clock::millis(clock::now()),
            ..original
        };

        let traced_input = FOLLOWS_CONVENTIONS.then(|| record.for_tracing());
        EncodedLetter::new(route, &letter, traced_input.as_ref())
    }

    /// Writes a letter that is no output of a claim, and waits until it is stored.
    pub(crate) async fn write_encoded(&self, letter: EncodedLetter) -> Result<Written, DeadLetterError> {
        let not_running = letter.address.error(OutputProblem::NotRunning);
        self.writer.send(letter).await.unwrap_or(Err(not_running))
    }

    /// Makes a letter the output of its record, unless that has a letter already. Returns `false` if a
    /// transaction has passed the record, so that the letter must be written alone.
    pub(crate) fn stage(
        &self,
        claim: &Arc<OwnedPartition>,
        letter: &EncodedLetter,
        note: Arc<dyn LetterNote>,
    ) -> bool {
        let input = note.input().offset;
        let epoch = claim.evidence.epoch_before(input + 1);
        let is_awaited = claim.waits_for_letters();

        if claim.has_earlier_letter(&*note) {
            let (partition, why) = (&claim.topic_partition, note.reason());
            tracing::info!(%partition, offset = input, why, "the record has a dead letter already");
            claim.give_up(input);
            return true;
        }

        // The application's store lacks this record, and the replay would drop its letter.
        if claim.is_replayed(input) && !claim.settings.has_partition_actors {
            return false;
        }

        claim.positions.with(|outbox| {
            outbox.bind_letters(self.collector.id(), || self.collector.bind(claim));
            let is_staged = outbox.stage_letter(input, epoch, &letter.bytes, note, is_awaited);

            // A replay drops the letter.
            if letter.span.is_open() && is_staged && input >= outbox.progress.replayed() {
                outbox.begin_spans().staged(&letter.span);
            }
            is_staged
        })
    }
}

/// The record as it was first consumed, with the attempts that it had before its current topic.
fn original(record: &Record, is_retried: bool) -> DeadLetter {
    let no_timestamp = None;
    if is_retried
        && let Some(stored) = letters::read(record.key(), record.value(), no_timestamp, record.headers())
        && stored.format == LetterFormat::Spring
    {
        return stored.letter;
    }

    DeadLetter {
        topic: record.topic().to_owned(),
        partition: record.partition(),
        offset: record.offset(),
        timestamp: record.timestamp(),
        log_append_time: record.timestamp_type() == TimestampType::LogAppend,
        key: record.key().map(Bytes::copy_from_slice),
        value: record.value_bytes(),
        headers: record.headers().map(letters::owned).collect(),
        ..DeadLetter::default()
    }
}
