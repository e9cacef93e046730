//! Passes W3C Trace Context on to a produced record.

use kafka_troupe_proto::Outgoing;
use kafka_troupe_proto::producer::TRACE_HEADERS;

use crate::data::record::Header;

/// Adds the context of the current span, or else that in the `input`'s headers, unless the record has its own.
#[inline]
pub(crate) fn add<'a>(record: &mut Outgoing<'a>, input: impl Iterator<Item = Header<'a>>) {
    if record.has_header(TRACE_HEADERS[0]) {
        return;
    }
    let mut values = [None; 2];
    for header in input {
        if let Some(at) = TRACE_HEADERS.iter().position(|it| header.key.eq_ignore_ascii_case(it.as_bytes())) {
            values[at] = header.value;
        }
    }
    #[cfg(feature = "opentelemetry")]
    if let Some(mut context) = of_current_span() {
        let values = TRACE_HEADERS.into_iter().filter_map(|name| Some((name, context.remove(name)?)));
        return values
            .filter(|(_, value)| !value.is_empty())
            .for_each(|(name, value)| record.add_header(name, value));
    }
    TRACE_HEADERS
        .into_iter()
        .zip(values)
        .filter(|it| it.1.is_some())
        .for_each(|(name, value)| record.add_header(name, value));
}

#[cfg(feature = "opentelemetry")]
fn of_current_span() -> Option<std::collections::HashMap<String, String>> {
    use opentelemetry::propagation::TextMapPropagator;
    use tracing_opentelemetry::OpenTelemetrySpanExt;

    let span = Some(tracing::Span::current()).filter(|span| !span.is_disabled())?;
    let mut headers = std::collections::HashMap::new();
    opentelemetry_sdk::propagation::TraceContextPropagator::new()
        .inject_context(&span.context(), &mut headers);
    (!headers.is_empty()).then_some(headers)
}
