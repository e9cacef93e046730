//! The status, metrics, logs and spans of a stream.

pub(super) mod handler_span;
mod messaging;
pub(super) mod meter;
pub(super) mod report;
#[cfg(feature = "opentelemetry")]
mod trace_headers;
