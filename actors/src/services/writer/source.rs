//! Where a writer gets its records, and reports their outcomes.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::producer::{Batch, Ticket};
use kafka_troupe_proto::{OutputProblem, TopicPartition};

use super::WriterState;

/// Supplies a writer with records. Each source of a writer sees all outcomes, and knows its own records by
/// their [senders](Ticket::sender). The [`WriterState`] is always locked before a source's own state.
pub(crate) trait Source: Send + Sync {
    /// Moves the waiting records into the producer. Returns how soon to call again, even without an
    /// announcement.
    fn collect(&self, writer: &mut WriterState) -> Option<Duration>;

    /// The producer has taken the outcomes of a request. The broker reads no further request for the time of
    /// `throttle`.
    fn answered(&self, writer: &mut WriterState, has_failed: bool, throttle: Duration);

    /// The brokers have stored a batch, at `offset` if they have named it.
    fn stored(
        &self,
        writer: &mut WriterState,
        batch: &Batch,
        partition: &TopicPartition,
        offset: Option<i64>,
    );

    /// An attempt at these records has failed. The producer retries those that the source does not drop.
    fn failed(&self, writer: &mut WriterState, topic: &Arc<str>, tickets: &[Ticket], problem: &OutputProblem);

    /// A failed attempt may have stored this batch.
    fn in_doubt(&self, _: &Batch) {}

    /// The writer has performed all effects of the producer. Returns how soon to [collect](Self::collect).
    fn polled(&self, _: &mut WriterState) -> Option<Duration> {
        None
    }
}
