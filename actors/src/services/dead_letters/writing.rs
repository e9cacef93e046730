//! Encodes a dead letter as a record, and writes the letters that a caller awaits instead of staging them in
//! an outbox.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::producer::LARGEST_RECORD;
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use kafka_troupe_proto::{LetterFormat, Outgoing, OutputProblem, TopicPartition, letters};
use prost::Message as _;

use super::{DeadLetterError, DeadLetterProblem};
use crate::base::sync::lock;
use crate::data::traces::{self, Consumed, SendSpan};
use crate::services::writer::{Buffer, Delivery, Writer, WriterState, Written};

/// The number of attempts before the sender gets an error; enough to outlast a leader change.
const MAX_ATTEMPTS: u32 = 4;

/// Where a failed record goes, and in which form.
#[derive(Clone, Debug, Default)]
pub(crate) struct Route {
    pub(crate) topic: Arc<str>,
    pub(crate) format: LetterFormat,
    /// How long the record waits before its retry. Set if `topic` is a retry topic.
    pub(crate) delay: Option<Duration>,
    /// The subscription's first retry topic.
    pub(crate) first_retry: Option<Arc<str>>,
    /// The record was read from a retry topic, so its headers name its origin.
    pub(crate) is_retried: bool,
}

/// A letter's topic, and where its record was first consumed.
#[derive(Clone)]
pub(crate) struct LetterAddress {
    pub(crate) topic: Arc<str>,
    pub(crate) delay: Option<Duration>,
    partition: TopicPartition,
    offset: i64,
}

impl LetterAddress {
    pub(crate) fn error(&self, problem: OutputProblem) -> DeadLetterError {
        let Self { topic, partition, offset, .. } = self.clone();
        let cause = Box::new(problem.clone());
        DeadLetterError { problem: DeadLetterProblem::of(problem, &topic), topic, partition, offset, cause }
    }
}

/// A dead letter or a retry. As a message, it succeeds once all in-sync replicas have the letter.
#[derive(Clone, Message)]
#[rtype(result = "Result<Written, DeadLetterError>")]
pub(crate) struct EncodedLetter {
    pub(crate) address: LetterAddress,
    pub(super) bytes: Vec<u8>,
    pub(super) span: SendSpan,
}

impl EncodedLetter {
    /// The letter gets a span in the trace of `traced_input`, if that is set.
    pub(super) fn new(
        route: &Route,
        letter: &DeadLetter,
        traced_input: Option<&Consumed<'_>>,
    ) -> Result<Self, DeadLetterError> {
        let Route { topic, format, delay, first_retry, .. } = route;

        let mut record = match format {
            LetterFormat::Spring => letters::with_origin(letter, topic),
            _ => Outgoing::to(&**topic).key(letter.key.as_ref()).value(letter.encode_to_vec()),
        };
        if let Some(delay) = delay {
            let due_ms = letter.given_up_ms + delay.as_millis() as i64;
            record = record.header(letters::DUE, due_ms.to_be_bytes());
        } else if let Some(first_retry) = first_retry {
            record = record.header(letters::RETRY_TOPIC, &**first_retry);
        }
        let record = record.timestamp(letter.given_up_ms.max(0)).letter_from(letter.partition);

        let partition = TopicPartition::new(letter.topic.as_str(), letter.partition);
        let address =
            LetterAddress { topic: Arc::clone(topic), delay: *delay, partition, offset: letter.offset };
        record.check(LARGEST_RECORD).map_err(|problem| address.error(problem))?;

        let mut bytes = Vec::new();
        let span = traced_input.map(|input| traces::begin_letter(&record, input)).unwrap_or_default();
        span.encode(&record, &mut bytes);
        Ok(Self { address, bytes, span })
    }
}

impl Handler<EncodedLetter> for Writer {
    type Result = ResponseFuture<Result<Written, DeadLetterError>>;

    fn handle(
        &mut self,
        EncodedLetter { address, bytes, span }: EncodedLetter,
        ctx: &mut Self::Context,
    ) -> Self::Result {
        let queued = QueuedLetter::enqueue(self.setup.buffer.as_ref(), &bytes, &span);
        let earlier_failures = lock(&self.setup.state).status.failures;
        self.collect(ctx);

        let state = Arc::clone(&self.setup.state);
        Box::pin(await_letter(queued, address, state, earlier_failures))
    }
}

/// A letter in the writer's buffer. Dropping this gives it up.
struct QueuedLetter {
    delivery: Delivery,
    buffer: Arc<Buffer>,
}

impl QueuedLetter {
    fn enqueue(buffer: Option<&Arc<Buffer>>, bytes: &[u8], span: &SendSpan) -> Result<Self, OutputProblem> {
        let buffer = buffer.ok_or(OutputProblem::NotRunning)?;
        let delivery = buffer.enqueue(bytes, span)?.cancelling();
        Ok(Self { delivery, buffer: Arc::clone(buffer) })
    }
}

/// Waits until a letter is stored, and reports each failed attempt. Gives up at a lasting problem, or after
/// [`MAX_ATTEMPTS`].
///
/// `seen_failures` is the writer's count of failures when the letter was queued. Those do not concern the
/// letter.
async fn await_letter(
    queued: Result<QueuedLetter, OutputProblem>,
    address: LetterAddress,
    state: Arc<Mutex<WriterState>>,
    mut seen_failures: u64,
) -> Result<Written, DeadLetterError> {
    let report = |problem| {
        let error = address.error(problem);
        lock(&state).letter_failed(&address.topic, error.to_string());
        error
    };
    let QueuedLetter { mut delivery, buffer } = queued.map_err(report)?;
    let mut attempts = 0;

    loop {
        let next_failure = buffer
            .until(|| buffer.last_failure(&address.topic).filter(|failure| failure.number > seen_failures));
        let failure = tokio::select! {
            biased;
            result = &mut delivery => {
                let written = result.map_err(|error| report(error.problem))?;
                lock(&state).letter_stored(address.delay.is_some());
                return Ok(written);
            }
            failure = next_failure => failure,
        };

        seen_failures = failure.number;
        attempts += 1;

        let is_last = attempts == MAX_ATTEMPTS || failure.problem.is_lasting();
        let error = report(failure.problem);
        if is_last {
            return Err(error);
        }
    }
}
