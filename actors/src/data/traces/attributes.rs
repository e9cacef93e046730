//! The attributes of OpenTelemetry's semantic conventions for Kafka.
//!
//! They bypass a span's fields, which every log line in the span would repeat. Keys and values of records may
//! be personal data, and are left out.

use tracing::Span;

use super::context::{set_attribute, set_error_status};

/// Names the operation of a span: `send`, `receive` or `process`.
pub(crate) fn operation(span: &Span, operation: &'static str) {
    set_attribute(span, "messaging.system", || "kafka");
    set_attribute(span, "messaging.operation.name", || operation);
    set_attribute(span, "messaging.operation.type", || operation);
}

pub(crate) fn group(span: &Span, group: &str) {
    set_attribute(span, "messaging.consumer.group.name", || group.to_owned());
}

pub(crate) fn topic(span: &Span, topic: &str) {
    set_attribute(span, TOPIC, || topic.to_owned());
}

pub(crate) fn partition(span: &Span, partition: i32) {
    set_attribute(span, PARTITION, || partition.to_string());
}

pub(crate) fn offset(span: &Span, offset: i64) {
    set_attribute(span, OFFSET, || offset);
}

pub(crate) fn tombstone(span: &Span) {
    set_attribute(span, "messaging.kafka.message.tombstone", || true);
}

pub(crate) fn batch_size(span: &Span, records: usize) {
    set_attribute(span, "messaging.batch.message_count", || i64::try_from(records).unwrap_or(i64::MAX));
}

/// Marks a span as failed. `error_type` must be one of a few values, because back ends group spans by it.
pub(crate) fn failure(span: &Span, error_type: &str, description: &str) {
    set_attribute(span, "error.type", || error_type.to_owned());
    set_error_status(span, description);
}

// The link to a record has these attributes too.
pub(super) const TOPIC: &str = "messaging.destination.name";
pub(super) const PARTITION: &str = "messaging.destination.partition.id";
pub(super) const OFFSET: &str = "messaging.kafka.offset";
