//! The spans that OpenTelemetry exports, and records with a trace context.

use kafka_troupe::Output;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::{StoredRecord, TestRecord};
use opentelemetry::trace::{SpanContext, TracerProvider as _};
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::filter::Targets;

use super::*;

pub(super) const HANDLER_SPANS: &str = "kafka_troupe::handler";
pub(super) const PRODUCER_SPANS: &str = "kafka_troupe::producer";
pub(super) const PULL_SPANS: &str = "kafka_troupe::pull";

/// The exporter of this thread's subscriber.
pub(super) struct Exported {
    exporter: InMemorySpanExporter,
    _guard: DefaultGuard,
}

impl Exported {
    /// Exports the spans of records, and those of the test.
    pub(super) fn begin() -> Self {
        Self::of(&[HANDLER_SPANS, PRODUCER_SPANS, PULL_SPANS])
    }

    /// Exports the spans of these targets, and those of the test.
    pub(super) fn of(targets: &[&str]) -> Self {
        let exporter = InMemorySpanExporter::default();
        // The limit lies above Troupe's, so that a test sees the latter.
        let provider = SdkTracerProvider::builder()
            .with_simple_exporter(exporter.clone())
            .with_max_links_per_span(1000)
            .build();

        let enabled = targets.iter().chain(&["in_memory"]).map(|target| (*target, LevelFilter::DEBUG));
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
        let subscriber = tracing_subscriber::registry().with(layer.with_filter(Targets::from_iter(enabled)));

        Self { exporter, _guard: set_subscriber(subscriber) }
    }

    /// All spans that have ended, in that order.
    pub(super) fn all(&self) -> Vec<SpanData> {
        self.exporter.get_finished_spans().unwrap()
    }

    pub(super) fn named(&self, name: &str) -> Vec<SpanData> {
        self.all().into_iter().filter(|span| span.name == name).collect()
    }

    /// Waits until `N` spans of this name have ended, and asserts that there are no more.
    pub(super) async fn ended<const N: usize>(&self, name: &str) -> [SpanData; N] {
        until(&format!("{N} spans `{name}` have ended"), || self.named(name).len() >= N).await;

        let spans = self.named(name);
        spans.try_into().unwrap_or_else(|spans| panic!("more than {N} spans `{name}`: {spans:#?}"))
    }
}

/// Runs a test whose spans are exported, in a ZooKeeper group.
pub(super) fn run_traced(test: impl AsyncFnOnce(&TestCluster, &Exported)) {
    run_traced_on(TestCluster::new, test);
}

pub(super) fn run_traced_on(
    cluster: impl FnOnce() -> TestCluster,
    test: impl AsyncFnOnce(&TestCluster, &Exported),
) {
    let cluster = || cluster().topic(OUT, 1).topic(DEAD, 1);

    run_on(cluster, async |cluster| test(cluster, &Exported::begin()).await);
}

pub(super) fn broker_group() -> TestCluster {
    Group::Cooperative.cluster(1)
}

pub(super) fn share_group() -> TestCluster {
    Group::Share.cluster(1)
}

pub(super) async fn start_with_output(
    cluster: &TestCluster,
    properties: &[Property<'_>],
    subscribe: impl FnOnce(Output) -> Subscribed,
) -> ConsumerHandle {
    let builder = builder(cluster, "a", properties);
    let subscribed = subscribe(builder.output());
    builder.subscription(subscribed).start().await.unwrap()
}

pub(super) fn copy(out: &Output, record: &Record) -> HandlerResult {
    Ok(out.emit(record, Outgoing::to(OUT).value(record.value()))?)
}

pub(super) fn copying(out: Output) -> Subscribed {
    topic().handle_async(async move |record| copy(&out, &record))
}

/// The `traceparent` of a producer's span, in a trace of its own for each number.
pub(super) fn traceparent(number: usize) -> String {
    format!("00-{:032x}-{:016x}-01", 0xabc000 + number, 0xdef000 + number)
}

/// A record with this number as its value, from the span [`traceparent`].
pub(super) fn traced(number: usize) -> TestRecord {
    TestRecord::value(number.to_string()).header("traceparent", traceparent(number))
}

fn as_traceparent(context: &SpanContext) -> String {
    format!("00-{}-{}-01", context.trace_id(), context.span_id())
}

/// The `traceparent` that names this span.
pub(super) fn context_of(span: &SpanData) -> String {
    as_traceparent(&span.span_context)
}

/// The `traceparent` that names this span's parent.
pub(super) fn parent_of(span: &SpanData) -> String {
    format!("00-{}-{}-01", span.span_context.trace_id(), span.parent_span_id)
}

pub(super) fn is_root(span: &SpanData) -> bool {
    span.parent_span_id == opentelemetry::trace::SpanId::INVALID
}

/// The `traceparent` of each linked span.
pub(super) fn links_of(span: &SpanData) -> Vec<String> {
    span.links.iter().map(|link| as_traceparent(&link.span_context)).collect()
}

/// The span's attributes of the conventions, as sorted `key=value` without the prefix `messaging.`.
pub(super) fn attributes_of(span: &SpanData) -> Vec<String> {
    let all = span.attributes.iter().map(|attribute| format!("{}={}", attribute.key, attribute.value));
    let of_conventions = all.filter(|text| text.starts_with("messaging.") || text.starts_with("error.type"));

    let mut attributes = Vec::from_iter(of_conventions.map(|text| text.replace("messaging.", "")));
    attributes.sort();
    attributes
}

pub(super) fn attribute(span: &SpanData, key: &str) -> Option<String> {
    let found = span.attributes.iter().find(|attribute| attribute.key.as_str() == key);
    found.map(|attribute| attribute.value.to_string())
}

/// `partition@offset` for the span of a stored record, and otherwise its `error.type`.
pub(super) fn outcome_of(span: &SpanData) -> String {
    let error_type = attribute(span, "error.type");
    assert_eq!(matches!(span.status, Status::Error { .. }), error_type.is_some(), "{span:#?}");

    error_type.unwrap_or_else(|| {
        let partition = attribute(span, "messaging.destination.partition.id").expect("a partition");
        let offset = attribute(span, "messaging.kafka.offset").expect("an offset");
        format!("{partition}@{offset}")
    })
}

/// The headers of a record as `name: value`.
pub(super) fn headers_of(record: &StoredRecord) -> Vec<String> {
    let text = |value: &Option<bytes::Bytes>| {
        String::from_utf8_lossy(value.as_deref().unwrap_or_default()).into_owned()
    };
    record.headers.iter().map(|(name, value)| format!("{name}: {}", text(value))).collect()
}

#[track_caller]
pub(super) fn assert_carries(record: &StoredRecord, span: &SpanData) {
    assert_eq!(headers_of(record), [format!("traceparent: {}", context_of(span))]);
}

/// Runs `test` in a new process, so that it may set the global propagator or subscriber. `test` must be a closure that is
/// written directly in the test function, whose name is taken from the closure's type.
pub(super) fn in_own_process<F: FnOnce()>(test: F) {
    const IS_CHILD: &str = "TROUPE_TEST_IN_OWN_PROCESS";
    if std::env::var_os(IS_CHILD).is_some() {
        return test();
    }

    let (_crate, path) = std::any::type_name::<F>().split_once("::").unwrap();
    let name = path.trim_end_matches("::{{closure}}");

    let mut child = std::process::Command::new(std::env::current_exe().unwrap());
    let output = child.args(["--exact", name]).env(IS_CHILD, "1").output().unwrap();

    let report = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && report.contains(" 1 passed"), "{report}");
}
