//! Follows `docs/tracing.md`.

use super::exported::*;
use super::*;

pub(super) const PAGE: &str = include_str!("../../../docs/tracing.md");

/// The version of a crate that a manifest's dependencies require.
fn required<'a>(manifest: &'a str, name: &str) -> &'a str {
    let mut requirements = manifest.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(" = "));
    let requirement = requirements.find(|requirement| !requirement.starts_with('[')).expect(name);

    requirement.split('"').nth(1).expect(name)
}

fn required_by_troupe(name: &str) -> &'static str {
    required(include_str!("../../../actors/Cargo.toml"), name)
}

#[test]
fn the_page_states_the_versions_of_the_manifest() {
    for name in ["opentelemetry", "opentelemetry_sdk", "tracing-opentelemetry"] {
        assert_eq!(required(PAGE, name), required_by_troupe(name), "{name}");
    }
}

#[test]
fn the_example_of_the_page_exports_one_trace_with_baggage() {
    let (_, example) = include_str!("set_up.rs").split_once("\n\n").unwrap();
    assert!(PAGE.contains(&example.replace("pub ", "")), "set_up.rs differs from the page");

    in_own_process(|| {
        let exporter = InMemorySpanExporter::default();
        let provider = set_up::set_up_tracing(exporter.clone());

        run(async |cluster| {
            cluster.create_topic(OUT, 1);
            cluster.produce("orders", traced(0).header("baggage", "tenant=acme"));

            let config = cluster.config("g").build().unwrap();
            let member = set_up::bill(cluster.builder(config)).start().await.unwrap();
            group(cluster).until_handled("orders").await;
            member.shutdown().await;
            provider.force_flush().unwrap();

            let mut spans = exporter.get_finished_spans().unwrap();
            spans.retain(|span| span.name != "rebalance");
            let [process, send] = spans.try_into().unwrap();
            assert_eq!((&*process.name, parent_of(&process)), ("process orders", traceparent(0)));
            assert_eq!((&*send.name, parent_of(&send)), ("send invoices", context_of(&process)));

            let [invoice] = cluster.records(OUT).try_into().unwrap();
            let headers = [format!("traceparent: {}", context_of(&send)), "baggage: tenant=acme".to_owned()];
            assert_eq!(
                (invoice.text(), headers_of(&invoice)),
                ("invoice for acme".to_owned(), headers.into())
            );
        });
    });
}

/// Troupe finds the layer by a downcast, which fails for a layer of another version just as it does without one.
#[test]
fn a_subscriber_without_the_layer_gets_one_warning() {
    in_own_process(|| {
        run(async |cluster| {
            let (captured, _guard) = Captured::begin(LevelFilter::DEBUG);
            let producer = cluster.config("g").bootstrap_servers("broker-0:9092").build_producer().unwrap();
            let producer = cluster.producer_with(producer).await.unwrap();

            // The subscriber keeps the events of spans.
            tracing::info_span!("caller").in_scope(|| {
                for _ in 0..2 {
                    drop(producer.try_enqueue(kafka_troupe::producer::Outgoing::to("orders")).unwrap());
                }
            });
            producer.flush().await.unwrap();

            let [warning] = captured.ended("caller").remove(0).events.try_into().unwrap();
            let cause =
                format!("no layer of tracing-opentelemetry {}", required_by_troupe("tracing-opentelemetry"));
            assert_mentions(&warning, &[&cause, "cargo tree --duplicates"]);
            assert_mentions(PAGE, &[&cause, "cargo tree --duplicates"]);
        });
    });
}
