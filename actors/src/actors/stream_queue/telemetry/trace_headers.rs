//! Continues the producer's trace in the handler's span (W3C Trace Context).

use opentelemetry::Context;
use opentelemetry::propagation::{Extractor, TextMapPropagator};
use opentelemetry::trace::TraceContextExt;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

use crate::data::record::Record;

/// A record's UTF-8 headers, such as `traceparent` and `tracestate`. If a key repeats, the last value wins, as in
/// Kafka's `lastHeader`.
struct TextHeaders<'a>(Vec<(&'a str, &'a str)>);

impl<'a> TextHeaders<'a> {
    fn of<T>(record: &'a Record<T>) -> Self {
        let text = |bytes: &'a [u8]| std::str::from_utf8(bytes).ok();
        let pairs = record.headers().filter_map(|header| Some((text(header.key)?, text(header.value?)?)));
        Self(pairs.collect())
    }
}

impl Extractor for TextHeaders<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.iter().rev().find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, value)| *value)
    }

    fn keys(&self) -> Vec<&str> {
        self.0.iter().map(|(key, _)| *key).collect()
    }
}

/// Sets the span's parent from the record's headers, if they name one. Call this before entering the span.
pub(crate) fn continue_trace<T>(span: &Span, record: &Record<T>) {
    let headers = TextHeaders::of(record);
    let parent = TraceContextPropagator::new().extract_with_context(&Context::new(), &headers);

    if parent.span().span_context().is_valid() {
        // This fails if no OpenTelemetry layer is installed.
        let _ = span.set_parent(parent);
    }
}
