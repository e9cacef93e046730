//! Tells the spans of a claim's output what happens to their records.

use kafka_troupe_proto::progress::Taken;

use super::Outbox;
use crate::data::traces::{OutputSpans, SendSpan};

impl Outbox {
    /// The spans of the output, if any record of this claim has had one.
    #[inline(always)]
    pub(crate) fn spans(&mut self) -> Option<&mut OutputSpans> {
        if cfg!(feature = "opentelemetry") { self.spans.as_deref_mut() } else { None }
    }

    /// Prepares for records with spans. Call this before such a record is staged, because it may be dropped
    /// at once.
    #[cold]
    pub(crate) fn begin_spans(&mut self) -> &mut OutputSpans {
        self.progress.keep_dropped();
        self.spans.get_or_insert_default()
    }

    /// Takes released records from the machine, like `Progress::take`, and numbers their spans.
    pub(super) fn take_released(&mut self, end: Option<u64>) -> Taken {
        let taken = self.progress.take(end);

        if self.is_transactional() {
            let released = self.progress.released();
            let last_result = taken.numbers.clone().rfind(|number| !released.letters().contains_key(number));
            let last_input = last_result.and_then(|number| released.input_of(number));
            self.output_end = self.output_end.max(last_input.map_or(0, |input| input + 1));
        }

        if let Some(spans) = self.spans() {
            spans.taken(&taken);
        }
        taken
    }

    /// Notes the location of records that are stored one after another, from `first_offset` on.
    #[cold]
    pub(crate) fn locate_spans(&mut self, numbers: &[u64], partition: i32, first_offset: Option<i64>) {
        let is_transactional = self.is_transactional();
        let Some(spans) = self.spans() else { return };

        for (&number, index) in numbers.iter().zip(0..) {
            let offset = first_offset.map(|first| first.saturating_add(index));
            spans.stored(number, partition, offset, is_transactional);
        }
    }

    /// Removes the spans whose outcomes are known, so that the caller can end them outside the outbox's lock.
    #[cold]
    pub(super) fn take_ended_spans(&mut self) -> Vec<SendSpan> {
        let is_transactional = self.is_transactional();
        let is_retired = self.is_retired();
        let dropped = self.progress.take_dropped();
        let Some(spans) = self.spans() else { return Vec::new() };

        for record in &dropped {
            spans.dropped(record);
        }
        if is_retired {
            spans.claim_ended(is_transactional);
        }
        spans.take_ended()
    }
}
