//! Begins the span of a produced record, and writes its context into the record's headers.

use kafka_troupe_proto::Outgoing;
use kafka_troupe_proto::producer::TRACE_HEADERS;
use tracing::Span;

use super::{Consumed, SendSpan, TraceContext, attributes, expect_layer, header_names};

/// The spans' target. Users name it in filters, so it is independent of the module path.
const TARGET: &str = "kafka_troupe::producer";

/// The kind of a span whose context its record carries.
const PRODUCER: &str = "producer";
/// The kind of a span whose record carries another context.
const CLIENT: &str = "client";

/// Begins the span of a record, which may be the output of `input`. Adds those trace headers with which the
/// record stays within `max_bytes`.
#[inline(never)]
pub(crate) fn begin_send(
    record: &mut Outgoing<'_>,
    input: Option<&Consumed<'_>>,
    max_bytes: usize,
) -> SendSpan {
    let explicit = explicit_context(record);
    let span = new_span(record, if explicit.is_some() { CLIENT } else { PRODUCER });

    let mut parent = TraceContext::current();
    if let Some(input) = input
        && !parent.is_processing(input)
    {
        let of_input = TraceContext::of_headers(&input.headers);
        if parent.has_span() {
            of_input.link_record_from(&span, input);
        }
        parent = parent.inheriting(&of_input);
    }
    parent.set_as_parent_of(&span);

    if let Some(explicit) = explicit {
        explicit.link_from(&span);
        return SendSpan::if_recording(span);
    }

    // If the span is disabled, the record's consumers continue the trace from the parent.
    let of_span = TraceContext::of_span(&span);
    let context = if of_span.has_span() { of_span } else { parent };
    add_headers(record, &context, max_bytes);

    SendSpan::if_recording(span)
}

/// Begins the span of the dead letter or the retry of `input`. That is a copy of the record, so it gets no
/// new context.
#[inline(never)]
pub(crate) fn begin_letter(letter: &Outgoing<'_>, input: &Consumed<'_>) -> SendSpan {
    let span = new_span(letter, CLIENT);

    let of_input = TraceContext::of_headers(&input.headers);
    of_input.set_as_parent_of(&span);
    of_input.link_record_from(&span, input);

    SendSpan::if_recording(span)
}

fn new_span(record: &Outgoing<'_>, kind: &'static str) -> Span {
    let topic = record.topic();

    // Only OpenTelemetry learns of the parent. A parent in `tracing` would stay open until the record is
    // stored.
    let span = tracing::debug_span!(
        target: TARGET,
        parent: None,
        "send",
        topic,
        otel.name = %format_args!("send {topic}"),
        otel.kind = kind,
    );
    if span.is_disabled() {
        return span;
    }

    expect_layer(&span);
    attributes::operation(&span, "send");
    attributes::topic(&span, topic);
    if record.is_tombstone() {
        attributes::tombstone(&span);
    }
    span
}

/// The context that the application has put into the record's headers. The conventions forbid changing it.
fn explicit_context(record: &Outgoing<'_>) -> Option<TraceContext> {
    let context = TraceContext::of_headers(&Vec::from_iter(record.header_list()));

    // A malformed `traceparent` counts too, because it must not get the `tracestate` of another trace.
    let [traceparent, _] = TRACE_HEADERS;
    let has_traceparent =
        record.has_header(traceparent) && header_names().iter().any(|name| name == traceparent);

    (context.has_span() || has_traceparent).then_some(context)
}

fn add_headers(record: &mut Outgoing<'_>, context: &TraceContext, max_bytes: usize) {
    for (name, value) in context.to_headers() {
        if !record.has_header(&name) && record.has_room_for_header(&name, &value, max_bytes) {
            record.add_header(name, value);
        }
    }
}
