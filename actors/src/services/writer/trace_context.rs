//! Passes the trace context on to a produced record.

use kafka_troupe_proto::Outgoing;
use kafka_troupe_proto::producer::TRACE_HEADERS;

use crate::data::record::{Header, Record};
use crate::data::traces::{self, Conventions, SendSpan};

/// Adds the trace headers to a record without an input, whose size limit is `max_bytes`. Returns its span.
#[inline]
pub(crate) fn begin(record: &mut Outgoing<'_>, conventions: Conventions, max_bytes: usize) -> SendSpan {
    if conventions.is_on() {
        return traces::begin_send(record, None, max_bytes);
    }

    add_w3c_headers(record, std::iter::empty());
    SendSpan::default()
}

/// Like [`begin`], for the output of `input`.
#[inline]
pub(super) fn begin_output<'a, T>(
    record: &mut Outgoing<'a>,
    input: &'a Record<T>,
    conventions: Conventions,
    max_bytes: usize,
) -> SendSpan {
    if conventions.is_on() {
        return traces::begin_send(record, Some(&input.for_tracing()), max_bytes);
    }

    add_w3c_headers(record, input.headers());
    SendSpan::default()
}

/// Adds the context of the current span, or else that in the `input`'s headers, unless the record has its
/// own.
#[inline]
fn add_w3c_headers<'a>(record: &mut Outgoing<'a>, input: impl Iterator<Item = Header<'a>>) {
    let [traceparent, _] = TRACE_HEADERS;
    if record.has_header(traceparent) {
        return;
    }

    let mut input_values = [None; 2];
    for header in input {
        let index = TRACE_HEADERS.iter().position(|name| header.key.eq_ignore_ascii_case(name.as_bytes()));
        if let Some(index) = index {
            input_values[index] = header.value;
        }
    }

    #[cfg(feature = "opentelemetry")]
    if let Some(mut context) = of_current_span() {
        for name in TRACE_HEADERS {
            if let Some(value) = context.remove(name)
                && !value.is_empty()
            {
                record.add_header(name, value);
            }
        }
        return;
    }

    for (name, value) in TRACE_HEADERS.into_iter().zip(input_values) {
        if value.is_some() {
            record.add_header(name, value);
        }
    }
}

#[cfg(feature = "opentelemetry")]
fn of_current_span() -> Option<std::collections::HashMap<String, String>> {
    use opentelemetry::propagation::TextMapPropagator;
    use tracing_opentelemetry::OpenTelemetrySpanExt;

    let span = tracing::Span::current();
    if span.is_disabled() {
        return None;
    }

    let mut headers = std::collections::HashMap::new();
    opentelemetry_sdk::propagation::TraceContextPropagator::new()
        .inject_context(&span.context(), &mut headers);
    (!headers.is_empty()).then_some(headers)
}
