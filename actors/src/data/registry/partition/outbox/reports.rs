//! What an outbox tells the status and the operator about output that is not stored.

use std::sync::Arc;
use std::time::SystemTime;

use kafka_troupe_proto::health::GRACE;

use super::{Oldest, Outbox, OutputReport, Retried, UnwrittenLetter};
use crate::base::clock;

/// The report on output that is late without a failure of its own.
const NO_RESPONSE: &str = "its output is not stored: no response yet";

impl Outbox {
    /// Whether the record that [`report`](Self::report) describes is a letter.
    pub(crate) fn reports_letter(&self) -> bool {
        if let Some(failure) = &self.failure {
            return failure.letter.is_some();
        }

        let first_unstored = self.progress.released().numbers().start;
        self.letter(first_unstored).is_some()
    }

    /// The letter that has failed, or else the first that is not stored, with its input.
    pub(in super::super) fn unwritten_letter(&self) -> Option<(i64, UnwrittenLetter)> {
        let failure = self.failure.as_deref();
        let (input, note) = match failure {
            Some(failure) => (failure.report.offset, failure.letter.as_ref()?),
            None => {
                let mut inputs = self.progress.released().letters().values();
                inputs.find_map(|input| Some((*input, self.letters.get(input)?)))?
            }
        };

        let letter = UnwrittenLetter {
            topic: Arc::clone(note.topic()),
            since: self.writable_since(note.since()),
            why: failure.map(|failure| failure.report.why.clone()),
            is_lasting: self.lasting_failure().is_some(),
        };
        Some((input, letter))
    }

    /// Since when the writer could store a letter that was `staged` then. A transaction takes it only once
    /// the earlier records have finished, and that wait is no fault of its topic.
    fn writable_since(&self, staged: SystemTime) -> SystemTime {
        match self.first_unstored {
            Some(first) if self.is_transactional() => staged.max(clock::now() - first.since.elapsed()),
            _ => staged,
        }
    }

    /// Whether the commit stays where it is until an operator intervenes.
    pub(crate) fn is_blocked(&self) -> bool {
        let Some(failure) = self.lasting_failure() else { return false };

        let first_unstored = self.progress.released().numbers().start;
        failure.number == first_unstored && !failure.is_discarded_total()
    }

    /// The report on output that cannot be stored until an operator intervenes, also after it has aborted a
    /// transaction.
    pub(crate) fn lasting_report(&self) -> Option<Retried> {
        let failure = match self.failure.as_deref() {
            Some(failure) => failure,
            None => &self.abort_cause.as_ref()?.failure,
        };

        let awaits_operator = failure.problem.is_lasting() && !failure.is_given_up;
        awaits_operator.then(|| failure.health_report())
    }

    /// Whether the first unstored record is itself the reason why it is not stored, and cannot be discarded
    /// alone.
    pub(crate) fn is_input_rejected(&self) -> bool {
        let Some(failure) = self.lasting_failure() else { return false };

        self.is_blocked()
            && failure.problem.is_of_record()
            && !failure.is_discardable()
            && !failure.is_of_state
            && self.is_of_reported_input(failure)
    }

    /// Whether the reported problem lies in the output of one input, and not in its topic or the brokers.
    pub(crate) fn blames_record(&self) -> bool {
        let Some(failure) = &self.failure else { return false };
        failure.problem.is_of_record() && failure.total_from.is_none()
    }

    /// Whether an attempt to store a record has failed. If not, late output has only had no response.
    pub(crate) fn has_failure(&self) -> bool {
        self.failure.is_some()
    }

    /// Why output is not stored, and whether that makes the member fail.
    pub(crate) fn report(&self) -> Option<OutputReport> {
        if let Some(total) = self.rejected_total() {
            return Some(OutputReport { wait: total, is_failing: true });
        }

        let Oldest { record: number, since } = self.first_unstored?;
        let is_late = since.elapsed() >= GRACE;

        if let Some(failure) = self.failure.as_deref() {
            let needs_operator = failure.problem.is_lasting() && !failure.is_discarded_total();
            return Some(OutputReport {
                wait: failure.health_report(),
                is_failing: needs_operator || is_late,
            });
        }

        if !is_late {
            return None;
        }
        let input = self.progress.released().input_of(number)?;
        let wait = Retried::waiting(input, since, NO_RESPONSE);
        Some(OutputReport { wait, is_failing: true })
    }
}
