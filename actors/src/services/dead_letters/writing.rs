//! Encodes a dead letter as a record, and writes one that is no output of a claim.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::producer::LARGEST_RECORD;
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use kafka_troupe_proto::{LetterFormat, Outgoing, OutputProblem, TopicPartition, letters};
use prost::Message as _;

use super::{DeadLetterError, DeadLetterProblem, Written};
use crate::base::sync::lock;
use crate::services::writer::{Source, Writer};

/// The number of attempts before the sender gets an error; enough to outlast a leader change.
const TRIES: u32 = 4;

/// Where a failed record goes, and in which form.
#[derive(Clone, Debug, Default)]
pub(crate) struct Route {
    pub(crate) topic: Arc<str>,
    pub(crate) format: LetterFormat,
    /// Set if `topic` is a retry topic.
    pub(crate) delay: Option<Duration>,
    /// The subscription's first retry topic.
    pub(crate) first_retry: Option<Arc<str>>,
    /// The record was read from a retry topic, so its headers name its origin.
    pub(crate) is_retried: bool,
}

/// A letter's topic, and where its record was first consumed.
#[derive(Clone)]
pub(crate) struct Address {
    pub(crate) topic: Arc<str>,
    pub(crate) delay: Option<Duration>,
    partition: TopicPartition,
    offset: i64,
}

impl Address {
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
    pub(crate) address: Address,
    pub(super) bytes: Vec<u8>,
}

impl EncodedLetter {
    pub(super) fn new(route: &Route, letter: &DeadLetter) -> Result<Self, DeadLetterError> {
        let Route { topic, format, delay, first_retry, .. } = route;
        let record = match format {
            LetterFormat::Spring => letters::with_origin(letter, topic),
            _ => Outgoing::to(&**topic).key(letter.key.as_ref()).value(letter.encode_to_vec()),
        };
        let record = match (delay, first_retry) {
            (Some(delay), _) => {
                record.header(letters::DUE, (letter.given_up_ms + delay.as_millis() as i64).to_be_bytes())
            }
            (None, Some(first)) => record.header(letters::RETRY_TOPIC, &**first),
            (None, None) => record,
        };
        let record = record.timestamp(letter.given_up_ms.max(0)).letter_from(letter.partition);
        let partition = TopicPartition::new(letter.topic.as_str(), letter.partition);
        let address = Address { topic: Arc::clone(topic), delay: *delay, partition, offset: letter.offset };
        record.check(LARGEST_RECORD).map_err(|problem| address.error(problem))?;
        let mut bytes = Vec::new();
        record.encode(&mut bytes);
        Ok(Self { address, bytes })
    }
}

impl Handler<EncodedLetter> for Writer {
    type Result = ResponseFuture<Result<Written, DeadLetterError>>;

    fn handle(
        &mut self,
        EncodedLetter { address, bytes }: EncodedLetter,
        ctx: &mut Self::Context,
    ) -> Self::Result {
        let buffer = self.setup.buffer.clone().ok_or(OutputProblem::NotRunning);
        let queued = buffer.and_then(|buffer| Ok((buffer.enqueue(&bytes)?.cancelling(), buffer)));
        let earlier = lock(&self.setup.ledger).status.failures;
        self.collect(ctx);
        let ledger = Arc::clone(&self.setup.ledger);
        Box::pin(async move {
            let report = |problem| {
                let error = address.error(problem);
                lock(&ledger).letter_failed(&address.topic, error.to_string());
                error
            };
            let (mut delivery, buffer) = queued.map_err(report)?;
            let (mut seen, mut tries) = (earlier, 0);
            loop {
                let failure = buffer.until(|| buffer.trouble(&address.topic).filter(|it| it.number > seen));
                let trouble = tokio::select! {
                    biased;
                    result = &mut delivery => {
                        let written = result.map_err(|it| report(it.problem))?;
                        lock(&ledger).letter_stored(address.delay.is_some());
                        return Ok(written);
                    }
                    trouble = failure => trouble,
                };
                (seen, tries) = (trouble.number, tries + 1);
                let is_last = tries == TRIES || trouble.problem.is_lasting();
                let error = report(trouble.problem);
                if is_last {
                    return Err(error);
                }
            }
        })
    }
}

/// Gives a writer that no member has started a further source, unless it has that one.
#[derive(Message)]
#[rtype(result = "()")]
pub(super) struct AddSource(pub(super) Arc<dyn Source>);

impl Handler<AddSource> for Writer {
    type Result = ();

    fn handle(&mut self, AddSource(source): AddSource, _: &mut Self::Context) {
        if !self.setup.sources.iter().any(|it| Arc::ptr_eq(it, &source)) {
            self.setup.sources.push(source);
        }
    }
}
