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

use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::kafka::records::Header;
use tracing::Span;

pub(crate) use context::{TraceContext, header_names};
pub(crate) use deferral::{DeferringGuard, SpanDeferral, drop_deferred, lock_deferring_spans};
pub(crate) use output_spans::OutputSpans;
pub(crate) use send_span::SendSpan;
pub(crate) use sending::{begin_letter, begin_send};

/// The value of `troupe.opentelemetry.conventions`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Conventions {
    is_requested: bool,
}

impl Conventions {
    pub(crate) fn of(config: &ConsumerConfig) -> Self {
        static HAS_WARNED: AtomicBool = AtomicBool::new(false);

        let conventions = Self { is_requested: config.opentelemetry_conventions };
        if conventions.is_requested && !conventions.is_on() && !HAS_WARNED.swap(true, Relaxed) {
            tracing::warn!(
                "troupe.opentelemetry.conventions has no effect; enable the feature opentelemetry of \
                 kafka-troupe"
            );
        }
        conventions
    }

    /// Without the feature this is a constant, so the compiler removes the code that depends on it.
    #[inline(always)]
    pub(crate) fn is_on(self) -> bool {
        cfg!(feature = "opentelemetry") && self.is_requested
    }
}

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
            "troupe.opentelemetry.conventions is set, but the subscriber has no layer of \
             tracing-opentelemetry 0.34, so spans get no parents or links; add that layer, and run \
             `cargo tree --duplicates` to find other versions"
        );
    }
}
