//! Follows the spans of a claim's output through its outbox.
//!
//! An outbox reorders and drops its records as plain bytes, and numbers them only when they are released. So
//! a span is known by its record's [`fingerprint`] until a writer takes that record, and by the record's
//! number from then on.

use std::collections::BTreeMap;
use std::mem::take;

use kafka_troupe_proto::OutputProblem;
use kafka_troupe_proto::producer::encoded_records;
use kafka_troupe_proto::progress::Taken;

use super::SendSpan;
use super::send_span::fingerprint;

/// The open spans of one claim's output, dead letters and retries.
#[derive(Default)]
pub(crate) struct OutputSpans {
    /// The spans of the records that no writer has taken, by fingerprint.
    staged: BTreeMap<u64, Vec<SendSpan>>,
    /// The spans of the taken records that are not stored, by number.
    taken: BTreeMap<u64, SendSpan>,
    /// With transactions: the spans of the records that are stored and not committed.
    uncommitted: Vec<SendSpan>,
    /// The transaction with the taken records was given up. It can still turn out to have committed.
    is_aborted: bool,
    /// The spans whose outcomes are known. They are dropped once the outbox is unlocked.
    ended: Vec<SendSpan>,
}

impl OutputSpans {
    /// Keeps a span if its record was encoded into the outbox.
    pub(crate) fn staged(&mut self, span: &SendSpan) {
        if let Some(fingerprint) = span.fingerprint() {
            self.staged.entry(fingerprint).or_default().push(span.clone());
        }
    }

    /// The outbox has dropped this encoded record before any writer took it.
    pub(crate) fn dropped(&mut self, encoded: &[u8]) {
        let span = self.remove_staged(encoded);
        self.ended.extend(span);
    }

    pub(crate) fn taken(&mut self, taken: &Taken) {
        let records = taken.blocks.iter().flat_map(|block| encoded_records(block));

        for (number, encoded) in taken.numbers.clone().zip(records) {
            if let Some(span) = self.remove_staged(encoded) {
                span.sent();
                self.taken.insert(number, span);
            }
        }
    }

    fn remove_staged(&mut self, encoded: &[u8]) -> Option<SendSpan> {
        if self.staged.is_empty() {
            return None;
        }

        let fingerprint = fingerprint(encoded);
        let spans = self.staged.get_mut(&fingerprint)?;
        let span = spans.pop();

        if spans.is_empty() {
            self.staged.remove(&fingerprint);
        }
        span
    }

    pub(crate) fn failed(&mut self, number: u64, problem: &OutputProblem) {
        if let Some(span) = self.taken.get(&number) {
            span.failed(problem);
        }
    }

    /// The writer has dropped the record with this number, after its topic rejected it.
    pub(crate) fn given_up(&mut self, number: u64) {
        self.ended.extend(self.taken.remove(&number));
    }

    pub(crate) fn stored(
        &mut self,
        number: u64,
        partition: i32,
        offset: Option<i64>,
        is_transactional: bool,
    ) {
        let Some(span) = self.taken.remove(&number) else { return };

        if is_transactional {
            span.stored_in_transaction(partition, offset);
            self.uncommitted.push(span);
        } else {
            span.stored(partition, offset);
            self.ended.push(span);
        }
    }

    pub(crate) fn committed(&mut self) {
        self.is_aborted = false;

        for span in self.uncommitted.drain(..) {
            span.committed();
            self.ended.push(span);
        }
    }

    pub(crate) fn aborted(&mut self) {
        self.is_aborted = true;

        for span in self.taken.values() {
            span.aborted();
        }
    }

    /// The claim has ended. With transactions, its final commit can still store its output, unless there was
    /// an abort.
    pub(crate) fn claim_ended(&mut self, is_transactional: bool) {
        if is_transactional && !self.is_aborted {
            return;
        }

        self.ended.append(&mut self.uncommitted);
        self.ended.extend(take(&mut self.taken).into_values());
        self.ended.extend(take(&mut self.staged).into_values().flatten());
    }

    pub(crate) fn take_ended(&mut self) -> Vec<SendSpan> {
        take(&mut self.ended)
    }
}
