//! Reads and writes the trace context of records, and relates spans to it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use kafka_troupe_proto::kafka::records::Header;
use opentelemetry::baggage::{Baggage, BaggageExt, BaggageMetadata};
use opentelemetry::propagation::{Extractor, Injector, TextMapPropagator};
use opentelemetry::trace::{Status, TraceContextExt};
use opentelemetry::{Context, Key, KeyValue, StringValue, Value, global};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tracing::Span;
use tracing_opentelemetry::{OpenTelemetrySpanExt, SetParentError};

use super::{Consumed, attributes};

/// The longest header value that the application's propagator reads or writes. It is the limit of W3C
/// Baggage.
const MAX_VALUE_BYTES: usize = 8192;

/// A span and its baggage, either of which may be absent.
#[derive(Clone, Default)]
pub(crate) struct TraceContext(Context);

/// The record that is processed in a context, and in all contexts that descend from it.
#[derive(Debug)]
struct Processed {
    topic: String,
    partition: i32,
    offset: i64,
}

/// Sources of a context.
impl TraceContext {
    /// The context of the calling code.
    pub(crate) fn current() -> Self {
        let attached = Self(Context::current());
        if attached.has_span() {
            return attached;
        }

        // A layer `with_context_activation(false)` does not attach the context of an entered span. The
        // application may also have attached a new context that only has baggage.
        let of_span = Self::of_span(&Span::current());
        if !of_span.has_span() {
            return attached;
        }
        if attached.0.baggage().is_empty() {
            return of_span;
        }

        Self(of_span.0.with_baggage(baggage_of(attached.0.baggage().iter())))
    }

    /// The context of a span. This starts the span, so its parent, its name and its kind cannot change
    /// afterwards.
    pub(crate) fn of_span(span: &Span) -> Self {
        Self(span.context())
    }

    /// The context that the application's propagator finds in these headers.
    pub(crate) fn of_headers(headers: &[Header<'_>]) -> Self {
        if headers.is_empty() {
            return Self::default();
        }

        let headers = TextHeaders::of(headers);
        Self(with_propagator(|propagator| propagator.extract_with_context(&Context::new(), &headers)))
    }

    /// Marks this as the context in which `record` is processed.
    pub(crate) fn processing(self, record: &Consumed<'_>) -> Self {
        let Consumed { topic, partition, offset, .. } = *record;
        Self(self.0.with_value(Processed { topic: topic.to_owned(), partition, offset }))
    }

    /// The context for output of a record that is not the one that this context processes, such as a record
    /// of a batch.
    ///
    /// It has this context's span or else the input's, and the baggage of both. Baggage that came with
    /// another record is left out: if the call of record 9 emits for the deferred record 8, that output must
    /// not name the tenant of 9.
    pub(crate) fn inheriting(&self, of_input: &Self) -> Self {
        let has_own_baggage = self.0.get::<Processed>().is_none();
        let own_entries = self.0.baggage().iter().filter(|_| has_own_baggage);

        let baggage = baggage_of(of_input.0.baggage().iter().chain(own_entries));

        let with_span = if self.has_span() { self } else { of_input };
        Self(with_span.0.with_baggage(baggage))
    }
}

/// Uses of a context.
impl TraceContext {
    pub(crate) fn has_span(&self) -> bool {
        self.0.span().span_context().is_valid()
    }

    /// Whether the span belongs to this process, and its sampler keeps it.
    pub(crate) fn is_recording(&self) -> bool {
        self.0.span().is_recording()
    }

    pub(crate) fn is_processing(&self, record: &Consumed<'_>) -> bool {
        self.0.get::<Processed>().is_some_and(|processed| {
            processed.offset == record.offset
                && processed.partition == record.partition
                && processed.topic == record.topic
        })
    }

    /// Makes a span that has not started a child of this context, or a root if that has no span. The span
    /// gets the baggage in both cases. Returns `false` if the subscriber has no OpenTelemetry layer of
    /// Troupe's version.
    pub(crate) fn set_as_parent_of(&self, span: &Span) -> bool {
        !matches!(span.set_parent(self.0.clone()), Err(SetParentError::LayerNotFound))
    }

    /// Links `span` to this context's span, if there is one.
    pub(crate) fn link_from(&self, span: &Span) {
        span.add_link(self.0.span().span_context().clone());
    }

    /// Like [`link_from`](Self::link_from), for the context of `record`. The link names that record.
    pub(crate) fn link_record_from(&self, span: &Span, record: &Consumed<'_>) {
        if !self.has_span() {
            return;
        }

        let position = vec![
            KeyValue::new(attributes::TOPIC, record.topic.to_owned()),
            KeyValue::new(attributes::PARTITION, record.partition.to_string()),
            KeyValue::new(attributes::OFFSET, record.offset),
        ];
        span.add_link_with_attributes(self.0.span().span_context().clone(), position);
    }

    /// The names and values of the headers with which the application's propagator passes this context on.
    pub(crate) fn to_headers(&self) -> Vec<(String, String)> {
        with_propagator(|propagator| {
            let mut headers = NewHeaders(Vec::new());
            propagator.inject_context(&self.0, &mut headers);
            headers.0
        })
    }
}

/// Copies these entries. If a key repeats, the last value wins.
fn baggage_of<'a>(entries: impl Iterator<Item = (&'a Key, &'a (StringValue, BaggageMetadata))>) -> Baggage {
    let mut baggage = Baggage::new();
    for (key, (value, metadata)) in entries {
        baggage.insert_with_metadata(key.clone(), value.clone(), metadata.clone());
    }
    baggage
}

/// The names of the headers that the application's propagator uses.
pub(crate) fn header_names() -> Vec<String> {
    with_propagator(|propagator| propagator.fields().map(str::to_owned).collect())
}

/// Calls `work` with the global propagator, or with that of W3C Trace Context if the application has set
/// none.
///
/// Headers come from other programs, and must not fail their record. So a propagator that panics yields the
/// default value.
fn with_propagator<T: Default>(work: impl Fn(&dyn TextMapPropagator) -> T) -> T {
    let choose = |global: &dyn TextMapPropagator| {
        let is_set = global.fields().next().is_some();
        if is_set { work(global) } else { work(&TraceContextPropagator::new()) }
    };

    catch_unwind(AssertUnwindSafe(|| global::get_text_map_propagator(choose))).unwrap_or_default()
}

pub(super) fn set_attribute<V: Into<Value>>(span: &Span, key: &'static str, value: impl FnOnce() -> V) {
    span.set_attribute(key, value());
}

pub(super) fn set_error_status(span: &Span, description: &str) {
    span.set_status(Status::error(description.to_owned()));
}

/// The names and values of a record's UTF-8 headers. If a name repeats, the last value wins, as in Kafka's
/// `lastHeader`.
struct TextHeaders<'a>(Vec<(&'a str, &'a str)>);

impl<'a> TextHeaders<'a> {
    fn of(headers: &[Header<'a>]) -> Self {
        let text = |bytes: &'a [u8]| std::str::from_utf8(bytes).ok();

        let pairs = headers.iter().filter_map(|header| {
            let value = header.value.filter(|value| value.len() <= MAX_VALUE_BYTES)?;
            Some((text(header.key)?, text(value)?))
        });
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

/// The names and values of the headers that a propagator has set, in that order.
struct NewHeaders(Vec<(String, String)>);

impl Injector for NewHeaders {
    fn set(&mut self, key: &str, value: String) {
        self.0.retain(|(name, _)| !name.eq_ignore_ascii_case(key));

        if (1..=MAX_VALUE_BYTES).contains(&value.len()) {
            self.0.push((key.to_owned(), value));
        }
    }
}
