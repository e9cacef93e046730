//! The output of a share group's records. It has no offset to hold back, so it goes through the buffer of
//! `Output::send`.
//!
//! Such an input is *locked*: the broker has acquired it for this member until it is acknowledged or its lock
//! expires.

use std::sync::atomic::Ordering::Relaxed;

use kafka_troupe_proto::{Outgoing, OutputProblem};

use super::{Output, OutputError};
use crate::data::record::Record;
use crate::data::record::locked::Staged;
use crate::data::traces::SendSpan;
use crate::services::writer::Delivery;

/// An encoded record, with the output that must write it.
pub(crate) struct Emitted {
    output: Output,
    topic: String,
    encoded: Vec<u8>,
    /// Stays open across repeated writes.
    span: SendSpan,
}

impl Output {
    pub(super) fn emit_locked(
        &self,
        input: &Record,
        record: &Outgoing<'_>,
        span: &SendSpan,
    ) -> Result<(), OutputError> {
        self.stage_locked(input, record, span)
            .map_err(|problem| OutputError::in_span(record.topic(), problem, span))
    }

    fn stage_locked(
        &self,
        input: &Record,
        record: &Outgoing<'_>,
        span: &SendSpan,
    ) -> Result<(), OutputProblem> {
        record.check(self.0.record_max_bytes)?;
        if !self.0.is_running.load(Relaxed) {
            return Err(OutputProblem::NotRunning);
        }
        if self.0.transactional_writer.is_some() {
            let why = "a record of a share group cannot join a transaction; use the Output of its own member";
            return Err(OutputProblem::Invalid { why });
        }

        let mut encoded = Vec::with_capacity(record.encoded_limit());
        record.encode(&mut encoded);
        let emitted = Box::new(Emitted {
            output: self.clone(),
            topic: record.topic().to_owned(),
            encoded,
            span: span.clone(),
        });

        let is_staged = match input.locked() {
            Some(locked) => locked.stage(input.offset(), emitted),
            None => false,
        };
        if !is_staged {
            let why = "the call that received the input has ended; emit before the handler returns, or use \
                       Output::send";
            return Err(OutputProblem::Invalid { why });
        }
        Ok(())
    }
}

impl Emitted {
    pub(crate) fn of(staged: Staged) -> Self {
        *staged.downcast().expect("only emit stages output")
    }

    pub(crate) fn bytes(&self) -> usize {
        self.encoded.len()
    }

    /// Queues the record. Dropping the result gives it up.
    pub(crate) fn write(&self) -> Result<Delivery, OutputError> {
        let queued = self.output.buffer().enqueue(&self.encoded, &self.span);
        queued
            .map(Delivery::cancelling)
            .map_err(|problem| OutputError::in_span(&self.topic, problem, &self.span))
    }

    /// Why the record is not stored yet.
    pub(crate) fn delay(&self) -> String {
        let why = match self.output.buffer().last_failure(&self.topic) {
            Some(failure) => failure.problem.to_string(),
            None => "no response yet".to_owned(),
        };
        format!("cannot write to topic {}: {why}", self.topic)
    }
}
