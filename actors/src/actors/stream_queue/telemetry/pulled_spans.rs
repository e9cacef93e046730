//! The spans of records that the application receives or processes outside a handler's call.

use std::sync::Arc;

use tracing::{Span, field};

use super::handler_span::Spanned;
use super::messaging;
use crate::data::record::Record;
use crate::data::record::batch::RecordBatch;
use crate::data::registry::OwnedPartition;
use crate::data::traces::{FOLLOWS_CONVENTIONS, attributes, expect_layer};

/// The target of the spans `receive`. Users name it in filters, so it is independent of the module path.
const TARGET: &str = "kafka_troupe::pull";

impl<T> Record<T> {
    /// Returns the span in which to process this record. Work inside it joins the record's trace, and sees
    /// its baggage. The span is disabled unless the subscriber enables the target `kafka_troupe::handler` at
    /// `debug`.
    ///
    /// Use it for a pulled record, for a record of a batch, and with `send_to` or `pull_with_replies`. Each
    /// use creates a span, except with the feature `opentelemetry` while a handler's call with this record is
    /// running. Then it returns the span of that call, which gets the result of your reply. To mark a new
    /// span as failed, log an `error` inside it. The span of one record of a batch is in that record's trace,
    /// and links to the current span.
    ///
    /// With that feature, the span reads the record's context with the global propagator. A malformed header
    /// is ignored, even if the propagator panics at it, and so is a value above 8,192 bytes.
    ///
    /// ```no_run
    /// use futures_util::StreamExt as _;
    /// use tracing::Instrument as _;
    /// # async fn store(_: &kafka_troupe::Record) -> std::io::Result<()> { Ok(()) }
    /// # async fn run(mut stream: kafka_troupe::pull::KafkaStream) -> anyhow::Result<()> {
    /// while let Some(record) = stream.next().await.transpose()? {
    ///     store(&record).instrument(record.process_span()).await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn process_span(&self) -> Span {
        process_span(self, self.claim())
    }
}

impl<T: 'static> RecordBatch<T> {
    /// Returns the span in which to process this batch, after a pull or with `send_batches_to`. It links to
    /// the traces of up to 128 records. Otherwise this works like [`Record::process_span`].
    ///
    /// Each link of a batch's span names its record's topic, partition and offset.
    pub fn process_span(&self) -> Span {
        process_span(self, self.source().map(|(claim, _)| claim))
    }
}

fn process_span(message: &dyn Spanned, claim: Option<&Arc<OwnedPartition>>) -> Span {
    if !super::handler_span::is_wanted() {
        return Span::none();
    }
    if let Some(span) = message.delivery().and_then(|delivery| delivery.span_of_call()) {
        return span;
    }

    let span = message.span();
    messaging::process(&span, claim.and_then(|claim| claim.settings.named_group()));
    message.follow_conventions(&span);
    span
}

/// Whether pulls have the spans `receive`.
#[inline(always)]
pub(crate) fn is_wanted() -> bool {
    FOLLOWS_CONVENTIONS && tracing::span_enabled!(target: TARGET, tracing::Level::DEBUG)
}

/// Marks the moment at which a pull returns this record.
#[cold]
pub(crate) fn record_received(record: Record) {
    let Some(claim) = record.claim() else { return };
    let span = receive_span(claim, record.offset());

    messaging::record(&span, &record);
    messaging::link(&span, &mut std::iter::once(record));
}

/// Marks the moment at which a pull returns this batch.
#[cold]
pub(crate) fn batch_received(batch: &RecordBatch) {
    let Some((claim, _)) = batch.source() else { return };
    let span = receive_span(claim, batch.first_offset());

    messaging::batch(&span, batch.len(), Some(batch.topic()), Some(batch.partition()));
    messaging::link(&span, &mut batch.records());
}

fn receive_span(claim: &OwnedPartition, offset: i64) -> Span {
    let topic = &*claim.topic_partition.topic;
    let partition = claim.topic_partition.partition;

    let span = tracing::debug_span!(
        target: TARGET,
        "receive",
        topic,
        partition,
        offset,
        otel.kind = "client",
        otel.name = field::Empty,
    );
    if span.is_disabled() {
        return span;
    }

    expect_layer(&span);
    messaging::name(&span, "receive", Some(topic));
    attributes::operation(&span, "receive");
    if let Some(group) = claim.settings.named_group() {
        attributes::group(&span, group);
    }
    span
}
