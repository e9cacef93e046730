//! Encodes a dead letter as a record, in smaller forms if the topic's size limit requires it, and submits it.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::producer::{LARGEST_RECORD, Packing};
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use kafka_troupe_proto::{Compression, LetterFormat, Outgoing, OutputProblem, TopicPartition, letters};
use prost::Message as _;

use super::{DeadLetterError, DeadLetterProblem, Written};
use crate::base::sync::lock;
use crate::clients::brokers::MEMORY;
use crate::data::registry::OwnedPartition;
use crate::services::writer::{Submission, Writer, WriterSetup};

/// The number of attempts before the sender gets an error; enough to outlast a leader change.
const TRIES: u32 = 4;
/// A letter of fewer bytes gains too little from compression.
const SMALL: usize = 1024;
const GZIP_WINDOW: usize = 32 << 10;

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

/// Writes a failed record. Succeeds once all in-sync replicas have it.
#[derive(Message)]
#[rtype(result = "Result<Written, DeadLetterError>")]
pub(super) struct WriteLetter(pub(super) Route, pub(super) DeadLetter);

/// The forms of a letter's record, in the order in which they are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    /// Compressed unless it is small or has message format 0: Kafka 0.8 cannot compact compressed messages.
    Usual,
    Compressed,
    /// A compressed envelope that is keyed by its position. The original key is then stored once: gzip's window of 32 KiB
    /// cannot remove the second copy of a longer key.
    ShortKey,
}

impl Handler<WriteLetter> for Writer {
    type Result = ResponseFuture<Result<Written, DeadLetterError>>;

    fn handle(&mut self, write: WriteLetter, ctx: &mut Self::Context) -> Self::Result {
        Box::pin(write.run(ctx.address(), self.setup.clone()))
    }
}

impl WriteLetter {
    async fn run(self, writer: Addr<Writer>, setup: WriterSetup) -> Result<Written, DeadLetterError> {
        let Self(Route { topic, .. }, letter) = &self;
        let (partition, offset) =
            (TopicPartition::new(letter.topic.as_str(), letter.partition), letter.offset);
        let failed = |problem| {
            let problem = DeadLetterProblem::of(problem, topic);
            let error =
                DeadLetterError { topic: Arc::clone(topic), partition: partition.clone(), offset, problem };
            if setup.client.cluster.is_news(topic, &error.problem.to_string(), MEMORY) {
                tracing::warn!(why = %error, "dead letter not written yet; retrying");
            }
            let letters = &mut lock(&setup.ledger).letters;
            (letters.failures, letters.last_error) = (letters.failures + 1, error.to_string());
            error
        };
        let (mut form, mut tries) = (Form::Usual, 0);
        let mut submission = self.submit(form, &writer).map_err(failed)?;
        let written = loop {
            match (submission.attempt().await, self.smaller(form)) {
                (Ok(written), _) => break written,
                (Err(OutputProblem::TooLarge { .. }), Some(smaller)) => {
                    drop(submission);
                    (form, submission) = (smaller, self.submit(smaller, &writer).map_err(failed)?);
                }
                (Err(problem), _) => {
                    tries += 1;
                    let is_last =
                        tries == TRIES || problem.is_lasting() || problem == OutputProblem::NotRunning;
                    let error = failed(problem);
                    if is_last {
                        return Err(error);
                    }
                }
            }
        };
        self.count(&setup, written, form);
        Ok(written)
    }

    /// Adds the letter to the output of the record at `input`, which a transaction commits. Its form is final.
    pub(super) fn stage(
        &self,
        setup: &WriterSetup,
        claim: &Arc<OwnedPartition>,
        input: i64,
    ) -> Result<Written, OutputProblem> {
        let has_long_key = self.1.key.as_ref().is_some_and(|key| key.len() > GZIP_WINDOW);
        let form = if has_long_key { Form::ShortKey } else { Form::Usual };
        let (record, epoch) = (self.record(form)?, claim.evidence.epoch_before(input + 1));
        setup.output.stage(claim, |it| it.stage_letter(input, epoch, |out| record.encode(out)))?;
        let written = Written { partition: self.1.partition, offset: None };
        self.count(setup, written, form);
        Ok(written)
    }

    fn count(&self, setup: &WriterSetup, written: Written, form: Form) {
        let Self(Route { topic, delay, .. }, DeadLetter { topic: source, partition, offset, .. }) = self;
        let partition = TopicPartition::new(source.as_str(), *partition);
        let mut ledger = lock(&setup.ledger);
        ledger.letters.last_error.clear();
        if delay.is_some() {
            ledger.status.retry_records += 1;
        } else {
            ledger.letters.written += 1;
            tracing::info!(%topic, ?written, %partition, offset, ?form, "dead letter written");
        }
    }

    /// A key that is unique to the failed record, so a compacted topic accepts the letter and keeps it.
    fn position(&self) -> String {
        format!("{}-{}@{}", self.1.topic, self.1.partition, self.1.offset)
    }

    /// The form to try after the broker has refused `form` as too large.
    fn smaller(&self, form: Form) -> Option<Form> {
        let has_long_key = || self.1.key.as_ref().is_some_and(|key| key.len() > self.position().len());
        match form {
            Form::Usual => Some(Form::Compressed),
            Form::Compressed if self.0.format == LetterFormat::Envelope && has_long_key() => {
                Some(Form::ShortKey)
            }
            _ => None,
        }
    }

    fn record(&self, form: Form) -> Result<Outgoing<'_>, OutputProblem> {
        let Self(Route { topic, format, delay, first_retry, .. }, letter) = self;
        let envelope =
            || Outgoing::to(&**topic).value(letter.encode_to_vec()).partition_modulo(letter.partition);
        let record = match format {
            LetterFormat::Spring => letters::with_origin(letter, topic),
            _ if form == Form::ShortKey => envelope().key(self.position()),
            _ => envelope().key(letter.key.as_ref()),
        };
        let record = match (delay, first_retry) {
            (Some(delay), _) => {
                record.header(letters::DUE, (letter.given_up_ms + delay.as_millis() as i64).to_be_bytes())
            }
            (None, Some(first)) => record.header(letters::RETRY_TOPIC, &**first),
            (None, None) => record,
        };
        let record = record.timestamp(letter.given_up_ms.max(0));
        record.check(LARGEST_RECORD).map(|()| record)
    }

    fn submit(&self, form: Form, writer: &Addr<Writer>) -> Result<Submission, OutputProblem> {
        let mut encoded = Vec::new();
        self.record(form)?.encode(&mut encoded);
        let is_plain = form == Form::Usual && self.1.encoded_len() < SMALL;
        let codec = if is_plain { Compression::None } else { Compression::Gzip };
        Ok(Submission::new(
            writer.clone(),
            encoded,
            Packing { codec, from_magic: (form == Form::Usual).into() },
        ))
    }
}
