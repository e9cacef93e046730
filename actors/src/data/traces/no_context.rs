//! Takes the place of `context.rs` without the feature `opentelemetry`. No context then has a span or
//! baggage.

use kafka_troupe_proto::kafka::records::Header;
use tracing::Span;

use super::Consumed;

#[derive(Clone)]
pub(crate) struct TraceContext;

impl TraceContext {
    pub(crate) fn current() -> Self {
        Self
    }

    pub(crate) fn of_span(_: &Span) -> Self {
        Self
    }

    pub(crate) fn of_headers(_: &[Header<'_>]) -> Self {
        Self
    }

    pub(crate) fn processing(self, record: &Consumed<'_>) -> Self {
        // No other code reads these fields in this build.
        let _position = (record.topic, record.partition, record.offset);
        self
    }

    pub(crate) fn inheriting(&self, _: &Self) -> Self {
        Self
    }

    pub(crate) fn has_span(&self) -> bool {
        false
    }

    pub(crate) fn is_recording(&self) -> bool {
        false
    }

    pub(crate) fn is_processing(&self, _: &Consumed<'_>) -> bool {
        false
    }

    pub(crate) fn set_as_parent_of(&self, _: &Span) -> bool {
        false
    }

    pub(crate) fn link_from(&self, _: &Span) {}

    pub(crate) fn link_record_from(&self, _: &Span, _: &Consumed<'_>) {}

    pub(crate) fn to_headers(&self) -> Vec<(String, String)> {
        Vec::new()
    }
}

pub(crate) fn header_names() -> Vec<String> {
    Vec::new()
}

pub(super) fn set_attribute<V>(_: &Span, _: &'static str, _: impl FnOnce() -> V) {}

pub(super) fn set_error_status(_: &Span, _: &str) {}
