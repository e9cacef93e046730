//! The application's propagator. It is global, so each of these tests has a process of its own.

use kafka_troupe::Output;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::TestRecord;
use opentelemetry::baggage::BaggageExt as _;
use opentelemetry::propagation::text_map_propagator::FieldIter;
use opentelemetry::propagation::{Extractor, Injector, TextMapCompositePropagator, TextMapPropagator};
use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt as _, TraceFlags, TraceId, TraceState};
use opentelemetry::{Context as OtelContext, KeyValue, global};
use opentelemetry_sdk::propagation::{BaggagePropagator, TraceContextPropagator};

use super::exported::*;
use super::*;

/// An application's own propagator, for B3's header `b3: TRACE-SPAN-1`. It panics on a malformed value.
#[derive(Debug)]
struct B3([String; 1]);

impl TextMapPropagator for B3 {
    fn inject_context(&self, context: &OtelContext, injector: &mut dyn Injector) {
        let span = context.span().span_context().clone();
        if span.is_valid() {
            injector.set("b3", format!("{}-{}-1", span.trace_id(), span.span_id()));
        }
    }

    fn extract_with_context(&self, context: &OtelContext, extractor: &dyn Extractor) -> OtelContext {
        let Some(value) = extractor.get("b3") else { return context.clone() };

        let trace = TraceId::from_hex(&value[..32]).unwrap();
        let span = SpanId::from_hex(&value[33..49]).unwrap();
        context.with_remote_span_context(SpanContext::new(
            trace,
            span,
            TraceFlags::SAMPLED,
            true,
            TraceState::NONE,
        ))
    }

    fn fields(&self) -> FieldIter<'_> {
        FieldIter::new(&self.0)
    }
}

fn use_b3() {
    global::set_text_map_propagator(B3(["b3".to_owned()]));
}

/// The value of `b3` that names the same span as this `traceparent`.
fn as_b3(traceparent: &str) -> String {
    format!("{}-1", &traceparent[3..52])
}

fn use_w3c_with_baggage() {
    let both = TextMapCompositePropagator::new(vec![
        Box::new(TraceContextPropagator::new()),
        Box::new(BaggagePropagator::new()),
    ]);
    global::set_text_map_propagator(both);
}

fn tenant() -> String {
    OtelContext::current().baggage().get("tenant").map_or("none".to_owned(), ToString::to_string)
}

/// The baggage of each output record, with its entries sorted.
async fn baggage_of_output(cluster: &TestCluster, records: usize) -> Vec<String> {
    until("the output is stored", || cluster.records(OUT).len() == records).await;

    let baggage = |headers: Vec<String>| {
        let values = headers.iter().filter_map(|header| header.strip_prefix("baggage: "));
        let mut entries = Vec::from_iter(values.flat_map(|value| value.split(',')));
        entries.sort_unstable();
        entries.join(",")
    };
    cluster.records(OUT).iter().map(headers_of).map(baggage).collect()
}

#[test]
fn the_global_propagator_reads_and_writes_the_context() {
    in_own_process(|| {
        use_b3();

        run_traced(async |cluster, exported| {
            cluster.produce("orders", traced(1).header("b3", as_b3(&traceparent(2))));
            let _member = start_with_output(cluster, &[], copying).await;

            let [process] = exported.ended("process orders").await;
            let [send] = exported.ended("send invoices").await;
            assert_eq!(parent_of(&process), traceparent(2));
            assert_eq!(headers_of(&cluster.records(OUT)[0]), [format!("b3: {}", as_b3(&context_of(&send)))]);
        });
    });
}

#[test]
fn a_propagator_that_panics_fails_no_record() {
    in_own_process(|| {
        use_b3();

        run_traced(async |cluster, exported| {
            cluster.produce("orders", TestRecord::value("x").header("b3", "short"));
            let _member = start_with_output(cluster, &[], copying).await;

            let [process] = exported.ended("process orders").await;
            let [send] = exported.ended("send invoices").await;
            assert!(is_root(&process));
            assert_eq!((outcome_of(&process), outcome_of(&send)), ("0@0".into(), "0@0".into()));
        });
    });
}

#[test]
fn a_handler_sees_the_baggage_and_passes_on_what_it_makes_of_it() {
    in_own_process(|| {
        use_w3c_with_baggage();

        for cluster in [TestCluster::new, share_group] {
            run_traced_on(cluster, async |cluster, _| {
                cluster.produce("orders", traced(0).header("baggage", "tenant=a,plan=free"));
                cluster.produce("orders", TestRecord::value("without a trace").header("baggage", "tenant=b"));
                cluster.produce("orders", traced(2));

                let (tenants, sink) = Recorder::pair();
                let subscribe = |out: Output| {
                    topic().handle_async(async move |record: Record| {
                        sleep(millis(1)).await;
                        sink.push(tenant());

                        copy(&out, &record)?;
                        out.emit(&record, Outgoing::to(OUT).header("baggage", "explicit=1"))?;

                        let _cleared = OtelContext::current().with_cleared_baggage().attach();
                        copy(&out, &record)
                    })
                };
                let _member = start_with_output(cluster, &[], subscribe).await;

                let expected = [
                    ["plan=free,tenant=a", "explicit=1", ""],
                    ["tenant=b", "explicit=1", ""],
                    ["", "explicit=1", ""],
                ];
                assert_eq!(baggage_of_output(cluster, 9).await, expected.concat());
                assert_eq!(tenants.all(), ["a", "b", "none"]);
                assert!(cluster.records(OUT).iter().all(|record| record.header("traceparent").is_some()));
            });
        }
    });
}

#[test]
fn an_attached_context_without_a_span_replaces_the_baggage_and_keeps_the_trace() {
    in_own_process(|| {
        use_w3c_with_baggage();

        run_traced(async |cluster, exported| {
            cluster.produce("orders", traced(0).header("baggage", "tenant=a,plan=free"));

            let subscribe = |out: Output| {
                topic().handle_async(async move |record: Record| {
                    let _own = OtelContext::new().with_baggage([KeyValue::new("tenant", "b")]).attach();
                    copy(&out, &record)?;

                    let _empty = OtelContext::new().attach();
                    copy(&out, &record)
                })
            };
            let _member = start_with_output(cluster, &[], subscribe).await;

            assert_eq!(baggage_of_output(cluster, 2).await, ["tenant=b", "plan=free,tenant=a"]);

            let [process] = exported.ended("process orders").await;
            let sent: [_; 2] = exported.ended("send invoices").await;
            assert!(sent.iter().all(|span| parent_of(span) == context_of(&process)));
        });
    });
}

#[test]
fn the_advice_of_the_page_changes_and_clears_the_baggage() {
    // Evaluates an expression, which the page must show word for word.
    macro_rules! advised {
        ($code:expr) => {{
            let code = stringify!($code).replace(char::is_whitespace, "");
            assert_mentions(&manual::PAGE.replace(' ', ""), &[&format!("`{code}`")]);
            $code
        }};
    }

    in_own_process(|| {
        use opentelemetry::Context;
        use_w3c_with_baggage();

        run_traced(async |cluster, _| {
            cluster.produce("orders", traced(0).header("baggage", "tenant=a,plan=free"));

            let subscribe = |out: Output| {
                topic().handle_async(async move |record: Record| {
                    let guard = advised!(Context::current().with_cleared_baggage()).attach();
                    copy(&out, &record)?;
                    drop(guard);

                    let _guard =
                        advised!(Context::current().with_baggage([KeyValue::new("tenant", "b")])).attach();
                    copy(&out, &record)
                })
            };
            let _member = start_with_output(cluster, &[], subscribe).await;

            assert_eq!(baggage_of_output(cluster, 2).await, ["", "tenant=b"]);
        });
    });
}

#[test]
fn output_has_the_baggage_of_its_own_input_outside_the_span_of_that_input() {
    in_own_process(|| {
        use_w3c_with_baggage();

        run_traced(async |cluster, _| {
            cluster.produce("orders", traced(0).header("baggage", "tenant=a"));
            cluster.produce("orders", traced(1).header("baggage", "tenant=b,plan=free"));

            let subscribe = |out: Output| {
                topic().handle_batches_async(9, async move |batch: RecordBatch| {
                    let [first, second] = Vec::from_iter(batch.records()).try_into().unwrap();
                    let _own = OtelContext::current_with_baggage([KeyValue::new("step", "bill")]).attach();

                    copy(&out, &first)?;
                    copy(&out, &second)?;
                    second.process_span().in_scope(|| copy(&out, &first))
                })
            };
            let _member = start_with_output(cluster, &[], subscribe).await;

            let expected = ["step=bill,tenant=a", "plan=free,step=bill,tenant=b", "tenant=a"];
            assert_eq!(baggage_of_output(cluster, 3).await, expected);
        });
    });
}

#[test]
fn baggage_is_passed_on_without_any_subscriber() {
    in_own_process(|| {
        use_w3c_with_baggage();

        run(async |cluster| {
            cluster.create_topic(OUT, 1);
            cluster.produce("orders", traced(0).header("baggage", "tenant=a"));
            let _member = start_with_output(cluster, &[], copying).await;

            assert_eq!(baggage_of_output(cluster, 1).await, ["tenant=a"]);
            assert_eq!(cluster.records(OUT)[0].header("traceparent"), Some(traceparent(0).as_bytes()));
        });
    });
}

#[test]
fn malformed_and_huge_headers_fail_no_record() {
    in_own_process(|| {
        use_w3c_with_baggage();

        run_traced(async |cluster, _| {
            let huge_state =
                Vec::from_iter((0..32).map(|key| format!("k{key}={}", "v".repeat(256)))).join(",");
            let inputs = [
                traced(0).header("baggage", b"\xff=\xfe".to_vec()).header("tracestate", "no pair"),
                traced(1).header("baggage", ";;;,=,%ff=%ff"),
                traced(2).header("baggage", "a=".repeat(250_000)).header("tracestate", huge_state),
                // This is valid, but leaves no room in the output.
                traced(3).header("baggage", format!("tenant={}", "a".repeat(1_000))),
            ];
            for input in inputs {
                cluster.produce("orders", input);
            }
            let _member =
                start_with_output(cluster, &[("troupe.output.record.max.bytes", "1000")], copying).await;

            assert_eq!(baggage_of_output(cluster, 4).await, [""; 4]);
            for (number, record) in cluster.records(OUT).iter().enumerate() {
                let [header] = headers_of(record).try_into().unwrap();
                assert!(
                    header.starts_with(&format!("traceparent: {}", &traceparent(number)[..36])),
                    "{header}"
                );
            }
        });
    });
}

#[test]
fn a_broker_without_headers_gets_the_record_without_its_context() {
    in_own_process(|| {
        use_w3c_with_baggage();

        run_traced(async |cluster, exported| {
            cluster.brokers().set_generation(0, Generation::Kafka0_9);
            let producer = cluster.producer().await;

            let _baggage = OtelContext::current_with_baggage([KeyValue::new("tenant", "a")]).attach();
            producer.send(Outgoing::to(OUT).key("k").value("v")).await.unwrap();
            let error = producer.send(Outgoing::to(OUT).header("own", "1")).await.unwrap_err();

            let [record] = cluster.records(OUT).try_into().unwrap();
            assert_eq!((record.text(), record.key), ("v".to_owned(), Some("k".into())));
            assert_mentions(&error.to_string(), &["headers need"]);
            assert_eq!(outcome_of(&exported.named("send invoices")[0]), "0@0");
        });
    });
}
