//! Records that handlers emit, and the commits that wait for them.

mod attempts;
mod faults;
mod producer;
pub mod progress;
mod refusals;
mod rejections;
mod request_sizes;

use kafka_troupe::Output;
use kafka_troupe::error::OutputProblem;
use kafka_troupe::producer::{Outgoing, Partitioner};
use kafka_troupe::testkit::TestRecord;

use crate::harness::*;

/// Runs a test with one partition each of `orders` and `invoices`.
pub fn run_pipeline(test: impl AsyncFnOnce(&TestCluster)) {
    run_on(|| TestCluster::new().topic(OUT, 1), test);
}

pub async fn start_with(
    cluster: &TestCluster,
    properties: &[Property<'_>],
    subscribe: impl FnOnce(Output) -> Subscribed,
) -> (ConsumerHandle, Output) {
    let builder = builder(cluster, "a", properties);
    let out = builder.output();
    (builder.subscription(subscribe(out.clone())).start().await.unwrap(), out)
}

pub fn copy(out: &Output, record: &Record) -> HandlerResult {
    Ok(out.emit(record, Outgoing::to(OUT).key(record.key()).value(record.value()))?)
}

pub fn copying(out: Output) -> Subscribed {
    topic().handle_async(async move |record| copy(&out, &record))
}

pub fn output(cluster: &TestCluster) -> Vec<String> {
    cluster.records(OUT).iter().map(kafka_troupe::testkit::StoredRecord::text).collect()
}

/// Begins or ends a transient failure of all writes to `invoices`.
pub fn outage(cluster: &TestCluster, lasts: bool) {
    cluster.brokers().refuse_produce(OUT, lasts.then_some(ErrorCode::NotEnoughReplicas));
}

pub async fn problems(handle: &ConsumerHandle) -> String {
    let Health::Failing { why } = handle.health().await else { panic!("the member is not failing") };
    why.join("; ")
}

#[test]
fn a_record_keeps_all_its_fields_with_every_codec() {
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        run(async |cluster| {
            cluster.create_topic(OUT, 3);
            let (handle, out) = start_with(cluster, &[("compression.type", codec)], copying).await;
            cluster.brokers().set_max_message_bytes(OUT, if codec == "none" { usize::MAX } else { 10_000 });
            let long = "ab".repeat(40_000);
            let first =
                Outgoing::to(OUT).partition(2).value(&long).header("h", "1").header("h", None::<&str>);
            let second = Outgoing::to(OUT).partition(2).key("").timestamp(7);
            let (first, second) = tokio::try_join!(biased; out.send(first), out.send(second)).unwrap();
            assert_eq!((first.partition, first.offset, second.offset), (2, Some(0), Some(1)));
            let [first, second] = cluster.records(OUT).try_into().unwrap();
            assert!(first.key.is_none() && first.text() == long && first.timestamp >= 1_000, "{codec}");
            assert_eq!(first.headers, [("h".into(), Some("1".into())), ("h".into(), None)]);
            assert_eq!((second.key, second.value, second.timestamp), (Some("".into()), None, 7));
            let status = handle.status().await.unwrap().output.unwrap();
            assert_eq!((status.records, status.unstored_records, status.is_idempotent), (2, 0, Some(true)));
        });
    }
}

#[test]
fn keys_follow_the_partitioner_and_other_records_avoid_a_partition_without_a_leader() {
    for (name, partitioner) in
        [("murmur2_random", Partitioner::Murmur2), ("consistent_random", Partitioner::Crc32)]
    {
        run(async |cluster| {
            cluster.create_topic(OUT, 5);
            let (_handle, out) = start_with(cluster, &[("partitioner", name)], copying).await;
            let send = async |key: Option<&str>| {
                out.send(Outgoing::to(OUT).key(key).value([0; 17_000])).await.unwrap().partition
            };
            for key in ["a", "b", "foobar", "ü"] {
                assert_eq!(
                    send(Some(key)).await,
                    partitioner.partition_of(key.as_bytes(), 5.try_into().unwrap())
                );
            }
            assert_eq!(send(Some("")).await == send(Some("")).await, partitioner == Partitioner::Murmur2);
            cluster.brokers().set_leader(&TopicPartition::new(OUT, 3), None);
            // the metadata and the sequence numbers of an idle topic are forgotten
            sleep(secs(61)).await;
            let mut spread = futures_util::future::join_all([None; 4].map(send)).await;
            spread.sort_unstable();
            assert_eq!((spread, cluster.records(OUT).len()), (vec![0, 1, 2, 4], 10));
        });
    }
}

#[test]
fn output_lingers_until_an_input_partition_has_emitted_enough() {
    run_pipeline(async |cluster| {
        let _member = start_with(cluster, &[("troupe.output.linger.ms", "10000")], copying).await;
        let large = "x".repeat(300_000);
        // the count begins again after each send
        for (value, wait, stored) in
            [("x", 3, 0), (&large, 3, 0), (&large, 2, 3), (&large, 1, 3), ("x", 12, 5)]
        {
            produce(cluster, &[value]);
            sleep(secs(wait)).await;
            assert_eq!(output(cluster).len(), stored);
        }
    });
}

#[test]
fn a_send_that_cannot_succeed_names_the_cause_promptly() {
    run_pipeline(async |cluster| {
        for (key, cure) in [("compression.type", "zstd"), ("partitioner", "consistent_random")] {
            let builder =
                builder(cluster, "a", &[(key, "x")]).subscription(Subscription::topic("orders").pull());
            let early = builder.output().send(Outgoing::to(OUT)).await;
            assert_eq!(early.unwrap_err().problem, OutputProblem::NotRunning);
            assert_mentions(&builder.start().await.unwrap_err().to_string(), &[key, "\"x\"", cure]);
            // a member without an output does not read the property
            pull(cluster, &[(key, "x")]).await.0.shutdown().await;
        }
        let (handle, out) = start_with(cluster, &[], copying).await;
        cluster.brokers().set_max_message_bytes(OUT, 500);
        for (record, cause) in [
            (Outgoing::to("missing"), "topic missing: the topic is unknown"),
            (Outgoing::to("a\nb"), r"a\nb: a topic's name must"),
            (Outgoing::to(OUT).partition(1), "choose one below 1"),
            (Outgoing::to(OUT).partition(-1), "partition is negative"),
            (Outgoing::to(OUT).timestamp(-1), "timestamp is negative"),
            (Outgoing::to(OUT).value([0; 500]), "raise the topic's max.message.bytes"),
            (Outgoing::to(OUT).value(vec![0; 1 << 20]).key("k"), "has 1048577 bytes"),
        ] {
            assert_mentions(
                &timeout(secs(2), out.send(record)).await.unwrap().unwrap_err().to_string(),
                &[cause],
            );
        }
        outage(cluster, true);
        assert_mentions(&out.send(Outgoing::to(OUT)).await.unwrap_err().to_string(), &["NotEnoughReplicas"]);
        assert_eq!(handle.status().await.unwrap().output.unwrap().unstored_records, 0);
        let (pending, _) = tokio::join!(out.send(Outgoing::to(OUT)), handle.shutdown());
        assert_eq!((pending.unwrap_err().problem, output(cluster).len()), (OutputProblem::NotRunning, 0));
    });
}

#[test]
fn old_brokers_and_a_denied_producer_id_cost_only_idempotence_and_headers() {
    for generation in [Generation::Kafka0_9, Generation::Kafka1_1] {
        run_pipeline(async |cluster| {
            let (log, _guard) = Log::begin();
            cluster.brokers().set_generation(0, generation);
            let is_init = |api| api == ApiKey::InitProducerId.code();
            cluster
                .brokers()
                .set_script(move |it| if is_init(it.api) { Fate::Refuse(31) } else { Fate::Respond });
            let (handle, out) = start_with(cluster, &[], copying).await;
            out.send(Outgoing::to(OUT).value("traced").header("traceparent", "t")).await.unwrap();
            match out.send(Outgoing::to(OUT).header("h", "1")).await {
                Ok(_) => assert_eq!(generation, Generation::Kafka1_1),
                Err(error) => assert_mentions(&format!("{generation:?} {error}"), &["0_9", "headers need"]),
            }
            assert_eq!(handle.status().await.unwrap().output.unwrap().is_idempotent, Some(false));
            assert_eq!(log.lines().filter(|it| it.contains("without idempotence")).count(), 1);
        });
    }
}

#[test]
fn output_continues_the_trace_of_its_input() {
    use tracing_subscriber::layer::SubscriberExt as _;
    const PARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    for has_spans in [false, true] {
        run_pipeline(async |cluster| {
            let provider = opentelemetry_sdk::trace::SdkTracerProvider::default();
            let tracer = opentelemetry::trace::TracerProvider::tracer(&provider, "test");
            let layer = tracing_opentelemetry::layer().with_tracer(tracer);
            let _guard = has_spans.then(|| set_subscriber(tracing_subscriber::registry().with(layer)));
            let input = TestRecord::value("x").header("traceparent", PARENT).header("tracestate", "a=b");
            cluster.produce("orders", input.header("other", ""));
            let _member = start_with(cluster, &[], copying).await;
            until("the output is stored", || output(cluster).len() == 1).await;
            let record = cluster.records(OUT).remove(0);
            let parent = str::from_utf8(record.header("traceparent").unwrap()).unwrap();
            assert_eq!((&parent[..36], parent == PARENT), (&PARENT[..36], !has_spans));
            assert_eq!((record.header("tracestate"), record.headers.len()), (Some(&b"a=b"[..]), 2));
        });
    }
}

#[test]
fn old_brokers_give_each_record_of_compressed_output_its_own_offset() {
    for generation in [Generation::Kafka0_9, Generation::Kafka0_10] {
        for codec in ["gzip", "snappy", "lz4"] {
            run_pipeline(async |cluster| {
                cluster.brokers().set_generation(0, generation);
                let (_member, out) = start_with(cluster, &[("compression.type", codec)], copying).await;

                // Only a value that shrinks is compressed.
                let values = ["a", "b", "c", "d"].map(|letter| letter.repeat(1_000));
                for together in values.chunks(2) {
                    let send = |value: &String| out.send(Outgoing::to(OUT).partition(0).value(value.clone()));
                    tokio::try_join!(send(&together[0]), send(&together[1])).unwrap();
                }

                let records = cluster.records(OUT);
                assert_eq!(Vec::from_iter(records.iter().map(|record| record.offset)), [0, 1, 2, 3]);
                assert_eq!(output(cluster), values);
            });
        }
    }
}
