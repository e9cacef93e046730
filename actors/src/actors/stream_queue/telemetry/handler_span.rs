//! Creates the tracing span of a handler call, which names the record.
//!
//! While no subscriber enables the debug level, this costs one load of a static and one comparison.

use tracing::{Span, field};

use super::messaging;
use super::running_calls::{DeliveryId, RunningCall};
use crate::data::observed;
use crate::data::record::batch::RecordBatch;
use crate::data::record::{Gathered, HandlerResult, Record, RecordId};
use crate::data::traces::{FOLLOWS_CONVENTIONS, expect_layer};

/// The spans' target. Users name it in filters, so it is independent of the module path.
const TARGET: &str = "kafka_troupe::handler";

/// A record or batch that can be traced.
pub(crate) trait Spanned {
    /// Creates a span with the topic, partition and offset.
    fn span(&self) -> Span;

    /// Names a new span by the conventions, and relates it to the records' traces.
    fn follow_conventions(&self, span: &Span);

    /// Identifies this delivery, if the application can ask it for its `process_span`.
    fn delivery(&self) -> Option<DeliveryId>;

    /// Lists the records, for a simulation.
    fn ids(&self) -> Vec<RecordId>;
}

impl<T> Spanned for Record<T> {
    fn span(&self) -> Span {
        let span = tracing::debug_span!(
            target: TARGET,
            "handle",
            topic = self.topic(),
            partition = self.partition(),
            offset = self.offset(),
            error = field::Empty,
            otel.kind = field::Empty,
            otel.name = field::Empty,
        );
        messaging::record(&span, self);
        span
    }

    fn follow_conventions(&self, span: &Span) {
        messaging::name(span, "process", Some(self.topic()));
        messaging::continue_trace(span, &self.undecoded());
    }

    fn delivery(&self) -> Option<DeliveryId> {
        Some(DeliveryId { shared: self.shared(), offset: self.offset(), is_batch: false })
    }

    fn ids(&self) -> Vec<RecordId> {
        vec![self.id()]
    }
}

impl<T: 'static> Spanned for RecordBatch<T> {
    fn span(&self) -> Span {
        let span = tracing::debug_span!(
            target: TARGET,
            "handle_batch",
            topic = self.topic(),
            partition = self.partition(),
            offset = self.first_offset(),
            records = self.len(),
            error = field::Empty,
            otel.kind = field::Empty,
            otel.name = field::Empty,
        );
        messaging::batch(&span, self.len(), Some(self.topic()), Some(self.partition()));
        span
    }

    fn follow_conventions(&self, span: &Span) {
        messaging::name(span, "process", Some(self.topic()));
        messaging::link(span, &mut self.undecoded());
    }

    fn delivery(&self) -> Option<DeliveryId> {
        Some(DeliveryId { shared: self.shared(), offset: self.first_offset(), is_batch: true })
    }

    fn ids(&self) -> Vec<RecordId> {
        self.undecoded().map(|record| record.id()).collect()
    }
}

impl<T> Spanned for Gathered<T> {
    fn span(&self) -> Span {
        let topic = shared_topic(self);
        let span = tracing::debug_span!(
            target: TARGET,
            "handle_gathered",
            topic,
            records = self.len(),
            error = field::Empty,
            otel.kind = field::Empty,
            otel.name = field::Empty,
        );
        messaging::batch(&span, self.len(), topic, None);
        span
    }

    fn follow_conventions(&self, span: &Span) {
        messaging::name(span, "process", shared_topic(self));
        messaging::link(span, &mut self.iter().map(Record::undecoded));
    }

    fn delivery(&self) -> Option<DeliveryId> {
        None
    }

    fn ids(&self) -> Vec<RecordId> {
        self.iter().map(Record::id).collect()
    }
}

/// The topic of a gathered batch, if all its records have the same.
fn shared_topic<T>(batch: &Gathered<T>) -> Option<&str> {
    let first_topic = batch.first().map(Record::topic);
    first_topic.filter(|topic| batch.iter().all(|record| record.topic() == *topic))
}

/// Whether a subscriber has enabled these spans, or a simulation observes the calls.
#[inline(always)]
pub(crate) fn is_wanted() -> bool {
    tracing::span_enabled!(target: TARGET, tracing::Level::DEBUG) || observed::is_wanted()
}

/// Completes the new span of a call. Under the conventions, the message leads to the span until the result is
/// dropped.
pub(crate) fn describe(span: &Span, message: &dyn Spanned, group: &str) -> Option<RunningCall> {
    if !FOLLOWS_CONVENTIONS || span.is_disabled() {
        return None;
    }

    expect_layer(span);
    messaging::process(span, Some(group).filter(|group| !group.is_empty()));
    message.follow_conventions(span);
    message.delivery().map(|delivery| RunningCall::begin(delivery, span))
}

/// Records the handler's error in the span.
pub(crate) fn note(span: &Span, result: &HandlerResult) {
    if let Err(error) = result {
        span.record("error", field::display(format_args!("{error:#}")));
        messaging::failure(span, error);
    }
}
