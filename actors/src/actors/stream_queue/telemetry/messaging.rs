//! Describes consumed records in their spans, by OpenTelemetry's conventions for messaging (feature
//! `opentelemetry`).

use tracing::{Span, field};

use crate::actors::stream_queue::errors::cause::TimedOut;
use crate::data::record::{ErrorKind, HandlerError, Record};
use crate::data::traces::{TraceContext, attributes};

/// The most links of a batch's span. OpenTelemetry's SDK keeps as many by default.
const MAX_LINKS: usize = 128;

/// Marks the span as the processing of records, by a member of `group` if there is one.
pub(super) fn process(span: &Span, group: Option<&str>) {
    if cfg!(feature = "opentelemetry") {
        span.record("otel.kind", "consumer");
    }

    attributes::operation(span, "process");
    if let Some(group) = group {
        attributes::group(span, group);
    }
}

/// Gives the span the name under which it is exported, such as `process orders`.
pub(super) fn name(span: &Span, operation: &str, topic: Option<&str>) {
    if !cfg!(feature = "opentelemetry") {
        return;
    }

    match topic {
        Some(topic) => span.record("otel.name", field::display(format_args!("{operation} {topic}"))),
        None => span.record("otel.name", operation),
    };
}

/// Identifies one record.
pub(super) fn record<T>(span: &Span, record: &Record<T>) {
    attributes::topic(span, record.topic());
    attributes::partition(span, record.partition());
    attributes::offset(span, record.offset());
    if record.value().is_none() {
        attributes::tombstone(span);
    }
}

/// Describes a batch, with the topic and the partition if all its records share them.
pub(super) fn batch(span: &Span, records: usize, topic: Option<&str>, partition: Option<i32>) {
    if let Some(topic) = topic {
        attributes::topic(span, topic);
    }
    if let Some(partition) = partition {
        attributes::partition(span, partition);
    }
    attributes::batch_size(span, records);
}

/// Makes the span a child of the record's context, with its baggage. A record without a context begins a
/// trace.
pub(super) fn continue_trace(span: &Span, record: &Record) {
    let record = record.for_tracing();

    let parent = TraceContext::of_headers(&record.headers).processing(&record);
    parent.set_as_parent_of(span);
    parent.link_record_from(span, &record);

    // The span that would have been the parent, such as that of a batch, stays reachable through a link.
    TraceContext::current().link_from(span);
}

/// Links the span to the context of each record that has one, up to [`MAX_LINKS`].
pub(super) fn link(span: &Span, records: &mut dyn Iterator<Item = Record>) {
    let mut links = 0;

    for record in records {
        let record = record.for_tracing();
        let context = TraceContext::of_headers(&record.headers);
        if !context.has_span() {
            continue;
        }

        context.link_record_from(span, &record);
        links += 1;
        if links == MAX_LINKS {
            break;
        }
    }
}

/// Classifies the handler's error.
pub(super) fn failure(span: &Span, error: &HandlerError) {
    let error_type = match error.kind() {
        _ if error.is::<TimedOut>() => "timeout",
        _ if error.decode_error().is_some() => "decode",
        Some(ErrorKind::Permanent) => "permanent",
        Some(ErrorKind::Transient) => "transient",
        None => "_OTHER",
    };

    // The span's field `error` has the description.
    attributes::failure(span, error_type, "");
}
