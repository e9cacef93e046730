//! Passes W3C Trace Context on to a produced record.

use kafka_troupe_proto::Outgoing;
use kafka_troupe_proto::producer::TRACE_HEADERS;

use crate::data::record::Header;

/// Adds the context of the current span, or else that in the `input`'s headers, unless the record has its own.
#[inline]
pub(crate) fn add<'a>(record: &mut Outgoing<'a>, input: impl Iterator<Item = Header<'a>>) {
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
