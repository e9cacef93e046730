//! Wraps a failed record in a dead letter and sends it to the writer.

use std::fmt::Display;
use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use kafka_troupe_proto::{LetterFormat, TopicPartition, letters};

use super::{DeadLetterError, DeadLetterProblem, DeadLetterWriter, Route, WriteLetter, Written};
use crate::base::clock;
use crate::base::supervise::Slot;
use crate::data::record::{Record, TimestampType};
use crate::data::registry::LetterInFlight;
use crate::services::writer::WriterSetup;

/// The handle through which a member's streams reach its [`DeadLetterWriter`]. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DeadLetters {
    writer: Slot<DeadLetterWriter>,
    /// The writer, if it is transactional.
    transactional: Option<Arc<WriterSetup>>,
    group: Arc<str>,
    consumer_id: Arc<str>,
}

impl DeadLetters {
    /// Creates a handle whose dead letters carry the given group and consumer id.
    pub fn new(writer: Slot<DeadLetterWriter>, group: &str, consumer_id: &str) -> Self {
        Self { writer, transactional: None, group: group.into(), consumer_id: consumer_id.into() }
    }

    /// Makes letters part of the writer's transactions, if it has any.
    pub(crate) fn through(self, writer: &WriterSetup) -> Self {
        Self { transactional: writer.direct.is_some().then(|| Arc::new(writer.clone())), ..self }
    }

    /// Writes `record` to the dead-letter `topic`, with the `reason` for its failure and the number of `attempts`.
    /// Acknowledge the record only after this has succeeded.
    ///
    /// # Errors
    /// Fails if the write was not confirmed, although it may have happened. Retry after a backoff.
    pub fn write(
        &self,
        topic: &Arc<str>,
        record: &Record,
        reason: &dyn Display,
        attempts: u32,
    ) -> impl Future<Output = Result<Written, DeadLetterError>> + 'static + use<> {
        self.write_to(&Route { topic: Arc::clone(topic), ..Route::default() }, record, reason, attempts)
    }

    /// Like [`write`](Self::write), in either format or to a retry topic.
    pub(crate) fn write_to(
        &self,
        route: &Route,
        record: &Record,
        reason: &dyn Display,
        attempts: u32,
    ) -> impl Future<Output = Result<Written, DeadLetterError>> + 'static + use<> {
        let (topic, original) = (&route.topic, original(record, route.is_retried));
        let letter = DeadLetter {
            reason: shortened(reason.to_string()),
            attempts: attempts.saturating_add(original.attempts),
            group: self.group.to_string(),
            consumer_id: self.consumer_id.to_string(),
            given_up_ms: clock::millis(clock::now()),
            ..original
        };
        let lost = DeadLetterError {
            topic: Arc::clone(topic),
            partition: TopicPartition::new(letter.topic.as_str(), letter.partition),
            offset: letter.offset,
            problem: DeadLetterProblem::NotRunning,
        };
        let claim = record.claim();
        let under_way = claim.map(|claim| LetterInFlight::begin(claim, record.offset(), topic));
        let write = WriteLetter(route.clone(), letter);
        let sent = match self.transactional.as_deref().zip(claim) {
            // a commit that names a later offset has passed the record, so the letter commits on its own
            Some((writer, claim)) if claim.positions.progress(|it| it.is_cut_after(record.offset())) => {
                Err(writer.direct.as_deref().unwrap_or(writer).output.writer().send(write))
            }
            Some((writer, claim)) => Ok(write.stage(writer, claim, record.offset())),
            None => Err(self.writer.send(write)),
        };
        async move {
            let result = match sent {
                Ok(staged) => staged.map_err(|it| DeadLetterError {
                    problem: DeadLetterProblem::of(it, &lost.topic),
                    ..lost
                }),
                Err(sent) => sent.await.unwrap_or(Err(lost)),
            };
            if let (Err(error), Some(under_way)) = (&result, under_way) {
                under_way.failed(error.to_string(), !error.problem.is_transient());
            }
            result
        }
    }
}

/// The record as it was first consumed, with the attempts that it had before its current topic.
fn original(record: &Record, is_retried: bool) -> DeadLetter {
    if is_retried
        && let Some(stored) = letters::read(record.key(), record.value(), None, record.headers())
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

/// The length in bytes at which a reason is truncated, because an error message may quote the whole record.
const REASON: usize = 8 << 10;

fn shortened(mut reason: String) -> String {
    if reason.len() > REASON {
        let end = (0..=REASON).rev().find(|at| reason.is_char_boundary(*at));
        reason.truncate(end.unwrap_or_default());
        reason.push('…');
    }
    reason
}
