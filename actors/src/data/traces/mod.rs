//! OpenTelemetry's messaging conventions: the trace context in headers, and the spans of produced records.
//!
//! Only `context.rs` uses the crates of OpenTelemetry. Without the feature `opentelemetry`, `no_context.rs`
//! takes its place.

pub(crate) mod attributes;
#[cfg(feature = "opentelemetry")]
mod context;
#[cfg(not(feature = "opentelemetry"))]
#[path = "no_context.rs"]
mod context;
mod deferral;
mod output_spans;
mod send_span;
mod sending;

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use kafka_troupe_proto::kafka::records::Header;
use tracing::Span;

pub(crate) use context::{TraceContext, header_names};
pub(crate) use deferral::{DeferringGuard, SpanDeferral, drop_deferred, lock_deferring_spans};
pub(crate) use output_spans::OutputSpans;
pub(crate) use send_span::SendSpan;
pub(crate) use sending::{begin_letter, begin_send};

/// Whether spans and headers follow OpenTelemetry's conventions. The compiler removes the code that depends
/// on this from a build without the feature.
pub(crate) const FOLLOWS_CONVENTIONS: bool = cfg!(feature = "opentelemetry");

/// What tracing needs to know of a consumed record.
pub(crate) struct Consumed<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) headers: Vec<Header<'a>>,
}

/// Warns if the process's first span shows that Troupe cannot reach the application's OpenTelemetry layer.
/// Call this with an enabled span, before its parent is set.
///
/// A layer of another version still exports the spans, but each in a trace of its own. Nothing else would
/// explain that.
pub(crate) fn expect_layer(span: &Span) {
    static IS_CHECKED: AtomicBool = AtomicBool::new(false);

    if IS_CHECKED.load(Relaxed) || IS_CHECKED.swap(true, Relaxed) {
        return;
    }

    let has_layer = TraceContext::current().set_as_parent_of(span);
    if !has_layer {
        tracing::warn!(
            "the feature opentelemetry is enabled, but the subscriber has no layer of \
             tracing-opentelemetry 0.34, so spans get no parents or links; add that layer, and run \
             `cargo tree --duplicates` to find other versions"
        );
    }
}
