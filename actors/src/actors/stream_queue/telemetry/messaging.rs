//! Adds the attributes of OpenTelemetry's semantic conventions for Kafka to handler spans (feature `opentelemetry`).
//!
//! The attributes bypass the span's fields, which every log line in the span would repeat.

use tracing::Span;

use crate::actors::stream_queue::delivery::answer::TimedOut;
use crate::data::record::{ErrorKind, HandlerError, Record};

/// Marks the span as the processing of records by a member of `group`.
pub(crate) fn operation(span: &Span, group: &str) {
    if cfg!(feature = "opentelemetry") {
        span.record("otel.kind", "consumer");
    }
    set(span, "messaging.system", || "kafka");
    set(span, "messaging.operation.name", || "process");
    set(span, "messaging.operation.type", || "process");
    set(span, "messaging.consumer.group.name", || group.to_owned());
}

/// Identifies one record. Its key and value may be personal data, and are left out.
pub(crate) fn record<T>(span: &Span, record: &Record<T>) {
    destination(span, Some(record.topic()), Some(record.partition()));
    set(span, "messaging.kafka.offset", || record.offset());
    if record.value().is_none() {
        set(span, "messaging.kafka.message.tombstone", || true);
    }
}

/// Describes a batch, with the topic and the partition if all its records share them.
pub(crate) fn batch(span: &Span, records: usize, topic: Option<&str>, partition: Option<i32>) {
    destination(span, topic, partition);
    set(span, "messaging.batch.message_count", || i64::try_from(records).unwrap_or(i64::MAX));
}

fn destination(span: &Span, topic: Option<&str>, partition: Option<i32>) {
    if let Some(topic) = topic {
        set(span, "messaging.destination.name", || topic.to_owned());
    }
    if let Some(partition) = partition {
        set(span, "messaging.destination.partition.id", || partition.to_string());
    }
}

/// Classifies the handler's error.
pub(crate) fn failure(span: &Span, error: &HandlerError) {
    set(span, "error.type", || match error.kind() {
        _ if error.is::<TimedOut>() => "timeout",
        _ if error.decode_error().is_some() => "decode",
        Some(ErrorKind::Permanent) => "permanent",
        Some(ErrorKind::Transient) => "transient",
        None => "_OTHER",
    });
    #[cfg(feature = "opentelemetry")]
    tracing_opentelemetry::OpenTelemetrySpanExt::set_status(span, opentelemetry::trace::Status::error(""));
}

#[cfg(feature = "opentelemetry")]
fn set<V: Into<opentelemetry::Value>>(span: &Span, key: &'static str, value: impl FnOnce() -> V) {
    tracing_opentelemetry::OpenTelemetrySpanExt::set_attribute(span, key, value());
}

#[cfg(not(feature = "opentelemetry"))]
fn set<V>(_: &Span, _: &'static str, _: impl FnOnce() -> V) {}
