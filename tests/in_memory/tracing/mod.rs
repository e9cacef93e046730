//! What a subscriber of `tracing` sees of a rebalance, a fetch, a commit and a handler.

mod captured;
mod closing;
mod consuming;
mod exported;
mod manual;
mod producing;
mod propagators;
#[expect(dead_code, reason = "its function `run` needs real servers, and is only compiled")]
mod set_up;

use std::collections::BTreeSet;

use captured::{Captured, Span};
use kafka_troupe_proto::kafka::records::NewRecord;
use opentelemetry::trace::{SpanKind, Status};
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::Layer;
use tracing_subscriber::layer::SubscriberExt;

use crate::harness::*;

/// Logs before and after a sleep, which is shorter for later records.
async fn log_twice(record: Record) -> HandlerResult {
    let offset = record.offset();
    tracing::info!("{offset} begins");
    sleep(millis(10 - offset as u64)).await;
    tracing::info!("{offset} ends");
    Ok(())
}

/// A handler that logs each call, and whose first call may fail.
fn logging<M>(fails_once: bool) -> Factory<M> {
    let fails = AtomicBool::new(fails_once);
    sync(move |_, _| {
        tracing::info!("in flight");
        if fails.swap(false, SeqCst) { Err("not yet".into()) } else { Ok(()) }
    })
}

fn place(span: &Span) -> (&str, &str, &str) {
    (span.field("topic"), span.field("partition"), span.field("offset"))
}

#[test]
fn rebalances_fetches_commits_and_handlers_have_spans_with_their_context() {
    run(async |cluster| {
        let (captured, _guard) = Captured::begin(LevelFilter::DEBUG);
        produce(cluster, &["one"]);
        let handle = start(cluster, &[], topic().handle(logging(true))).await;
        group(cluster).until_handled("orders").await;
        assert_eq!(handle.commit().await.unwrap().all(), Ok(1));
        handle.shutdown().await;

        let rebalance = captured.ended("rebalance").remove(0);
        assert_eq!(rebalance.target, "kafka_troupe::rebalance");
        for (field, value) in
            [("group", "g"), ("consumer_id", "g_a"), ("claimed", "1"), ("outcome", "stable")]
        {
            assert_eq!(rebalance.field(field), value, "{field}");
        }
        assert!(!rebalance.field("why").is_empty() && rebalance.field("generation") != "0");
        assert!(rebalance.events.iter().any(|event| event.contains("rebalance planned")), "{rebalance:?}");

        assert_eq!(captured.ended("connect")[0].field("broker"), "0");
        let fetches = captured.ended("fetch");
        assert_eq!(
            (fetches[0].target.as_str(), fetches[0].field("from")),
            ("kafka_troupe::fetch", "orders-0@0")
        );
        assert_ne!(fetches[0].field("bytes"), "0");

        let handled = captured.ended("handle");
        assert_eq!(handled.len(), 2, "{handled:?}");
        for span in &handled {
            assert_eq!((span.target.as_str(), place(span)), ("kafka_troupe::handler", ("orders", "0", "0")));
            assert_eq!(span.events, ["in flight"]);
        }
        assert_eq!(handled[0].field("error"), "not yet");
        assert!(!handled[1].fields.contains_key("error"));

        let commit = captured.ended("commit").into_iter().find(|span| span.field("offsets") == "orders-0@1");
        let commit = commit.expect("the commit of what was handled");
        assert_eq!((commit.target.as_str(), commit.field("written")), ("kafka_troupe::commit", "1"));
        assert!(!commit.field("why").is_empty());
    });
}

#[test]
fn events_after_an_await_stay_in_the_span_of_their_record() {
    for limit in [InFlight::one(), InFlight::window(3)] {
        run(async |cluster| {
            let (captured, _guard) = Captured::begin(LevelFilter::DEBUG);
            (0..3).for_each(|_| produce(cluster, &["x"]));
            let handle = start(cluster, &[], topic().in_flight(limit).handle_async(log_twice)).await;
            group(cluster).until_handled("orders").await;
            handle.shutdown().await;
            let handled = captured.ended("handle");
            assert_eq!(handled.len(), 3, "{handled:?}");
            for (offset, span) in handled.iter().enumerate() {
                assert_eq!(place(span), ("orders", "0", &*offset.to_string()));
                assert_eq!(span.events, [format!("{offset} begins"), format!("{offset} ends")], "{limit:?}");
            }
        });
    }
}

#[test]
fn a_batch_has_one_span() {
    run(async |cluster| {
        let (captured, _guard) = Captured::begin(LevelFilter::DEBUG);
        produce_batch(cluster, &["a", "b", "c"]);
        let handle = start(cluster, &[], topic().handle_batches(500, logging(false))).await;
        group(cluster).until_handled("orders").await;
        handle.shutdown().await;
        let batches = captured.ended("handle_batch");
        assert_eq!((batches.len(), place(&batches[0])), (1, ("orders", "0", "0")));
        assert_eq!((batches[0].field("records"), &*batches[0].events), ("3", &["in flight".to_owned()][..]));
    });
}

#[test]
fn at_info_level_only_rebalances_have_spans() {
    run(async |cluster| {
        let (captured, _guard) = Captured::begin(LevelFilter::INFO);
        produce(cluster, &["one"]);
        let handle = start(cluster, &[], topic().handle(logging(false))).await;
        group(cluster).until_handled("orders").await;
        handle.shutdown().await;
        assert_eq!(captured.ended("rebalance")[0].field("outcome"), "stable");
        for name in ["handle", "fetch", "connect", "commit"] {
            assert!(captured.ended(name).is_empty(), "{name}");
        }
    });
}

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const PRODUCER: &str = "00f067aa0ba902b7";

type Headers<'a> = &'a [(&'a str, Option<&'a [u8]>)];

/// The spans of the handler that OpenTelemetry exports for records with these headers.
fn exported(headers: &[Headers<'_>]) -> Vec<SpanData> {
    exported_by(topic().handle_async(log_twice), headers)
}

fn exported_by(subscribed: Subscribed, headers: &[Headers<'_>]) -> Vec<SpanData> {
    let mut handled = Vec::new();
    run(async |cluster| {
        let exporter = InMemorySpanExporter::default();
        let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
        let tracer = opentelemetry::trace::TracerProvider::tracer(&provider, "test");
        let layer = tracing_opentelemetry::layer().with_tracer(tracer).with_filter(LevelFilter::DEBUG);
        let _guard = set_subscriber(tracing_subscriber::registry().with(layer));
        for headers in headers {
            let record = NewRecord { value: Some(b"x"), headers, ..NewRecord::default() };
            cluster.brokers().append_record(&orders(0), &record).unwrap();
        }
        let handle = start(cluster, &[], subscribed).await;
        group(cluster).until_handled("orders").await;
        handle.shutdown().await;
        handled = exporter.get_finished_spans().unwrap();
        handled.retain(|span| span.name.starts_with("process"));
    });
    handled
}

#[test]
fn a_handler_continues_the_trace_in_the_record_headers() {
    let traceparent = format!("00-{TRACE}-{PRODUCER}-01");
    let spans = exported(&[
        &[("traceparent", Some(traceparent.as_bytes())), ("tracestate", Some(b"vendor=kept"))],
        &[("other", Some(b"x"))],
    ]);
    assert_eq!(spans.len(), 2);
    let context = &spans[0].span_context;
    assert_eq!(
        (context.trace_id().to_string(), spans[0].parent_span_id.to_string()),
        (TRACE.into(), PRODUCER.into())
    );
    assert!(spans[0].parent_span_is_remote);
    assert_eq!(context.trace_state().get("vendor"), Some("kept"));
    assert_eq!(spans[0].span_kind, SpanKind::Consumer);
    // the handler's events before and after its sleep
    let told: Vec<_> = spans[0].events.iter().map(|event| event.name.as_ref()).collect();
    assert_eq!(told, ["0 begins", "0 ends"]);
    assert_ne!(spans[1].span_context.trace_id().to_string(), TRACE);
    assert_eq!(spans[1].parent_span_id, opentelemetry::trace::SpanId::INVALID);
}

#[test]
fn exported_spans_have_the_messaging_attributes() {
    let attributes = |span: &SpanData| {
        let all = span.attributes.iter().map(|it| format!("{}={}", it.key, it.value));
        BTreeSet::from_iter(all.filter(|it| it.starts_with("messaging.") || it.starts_with("error.")))
    };
    let common = [
        "messaging.system=kafka",
        "messaging.operation.name=process",
        "messaging.operation.type=process",
        "messaging.consumer.group.name=g",
        "messaging.destination.name=orders",
        "messaging.destination.partition.id=0",
    ];
    for (subscribed, own) in [
        (topic().handle(logging(true)), "messaging.kafka.offset=0"),
        (topic().in_flight(InFlight::window(2)).handle(logging(true)), "messaging.kafka.offset=0"),
        (topic().handle_batches(5, logging(true)), "messaging.batch.message_count=1"),
    ] {
        let [failed, handled] = exported_by(subscribed, &[&[]]).try_into().unwrap();
        let mut expected = BTreeSet::from_iter(common.into_iter().chain([own]).map(String::from));
        assert_eq!((attributes(&handled), &handled.span_kind), (expected.clone(), &SpanKind::Consumer));
        expected.insert("error.type=_OTHER".into());
        assert_eq!(
            (attributes(&failed), failed.status, handled.status),
            (expected, Status::error(""), Status::Unset)
        );
    }
}

#[test]
fn invalid_trace_headers_start_a_new_trace() {
    let (zeros, short) = (format!("00-{}-{PRODUCER}-01", "0".repeat(32)), format!("00-{TRACE}-{PRODUCER}"));
    let wrong: [Headers<'_>; 5] = [
        &[("traceparent", None)],
        &[("traceparent", Some(b"\xff\xfe"))],
        &[("traceparent", Some(b""))],
        &[("traceparent", Some(zeros.as_bytes()))],
        &[("traceparent", Some(short.as_bytes()))],
    ];
    let spans = exported(&wrong);
    assert_eq!(spans.len(), wrong.len());
    for span in spans {
        assert_eq!(span.parent_span_id, opentelemetry::trace::SpanId::INVALID);
        assert_ne!(span.span_context.trace_id().to_string(), TRACE);
    }
}
