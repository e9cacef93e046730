//! The spans of produced records with the feature `opentelemetry`.

use kafka_troupe::producer::Outgoing;
use kafka_troupe::{Flush, Output, PartitionClaim};
use tracing::Instrument as _;

use super::exported::*;
use super::*;

const SEND: &str = "send invoices";

fn outage(cluster: &TestCluster, lasts: bool) {
    cluster.brokers().refuse_produce(OUT, lasts.then_some(ErrorCode::NotEnoughReplicas));
}

/// Text that does not compress.
fn noise(length: usize) -> String {
    let mut random = fastrand::Rng::with_seed(1);
    std::iter::repeat_with(|| random.alphanumeric()).take(length).collect()
}

#[test]
fn a_send_has_a_span_whose_context_its_record_carries() {
    run_traced(async |cluster, exported| {
        cluster.create_topic(OUT, 3);
        let producer = cluster.producer().await;

        let tombstone = Outgoing::to(OUT).partition(2).key("secret");
        producer.send(tombstone).instrument(tracing::info_span!("request")).await.unwrap();

        // The span has ended before the send returns.
        let [send, request] = exported.all().try_into().unwrap();
        assert_eq!((&*send.name, &send.span_kind), (SEND, &SpanKind::Producer));
        assert_eq!(parent_of(&send), context_of(&request));
        assert_carries(&cluster.records(OUT)[0], &send);

        let expected = [
            "destination.name=invoices",
            "destination.partition.id=2",
            "kafka.message.tombstone=true",
            "kafka.offset=0",
            "operation.name=send",
            "operation.type=send",
            "system=kafka",
        ];
        assert_eq!(attributes_of(&send), expected);
    });
}

#[test]
fn a_span_lasts_until_its_record_is_stored_and_does_not_hold_its_parent_open() {
    run_traced(async |cluster, exported| {
        let producer = cluster.producer().await;
        outage(cluster, true);

        drop(producer.enqueue(Outgoing::to(OUT)).instrument(tracing::info_span!("request")).await.unwrap());
        drop(producer.try_enqueue(Outgoing::to(OUT)).unwrap());
        sleep(secs(5)).await;
        assert_eq!((exported.named("request").len(), exported.named(SEND).len()), (1, 0));

        outage(cluster, false);
        producer.flush().await.unwrap();
        assert_eq!(Vec::from_iter(exported.named(SEND).iter().map(outcome_of)), ["0@0", "0@1"]);
    });
}

#[test]
fn a_failed_send_has_the_type_of_its_error() {
    run_traced(async |cluster, exported| {
        let producer = cluster.producer().await;
        cluster.brokers().set_max_message_bytes(OUT, 500);

        let outcome = async |record| {
            let error = producer.send(record).await.unwrap_err();
            let span = exported.all().pop().expect("a span");
            assert_eq!(span.status, Status::error(error.problem.to_string()));
            outcome_of(&span)
        };
        assert_eq!(outcome(Outgoing::to("missing")).await, "UNKNOWN_TOPIC_OR_PARTITION");
        assert_eq!(outcome(Outgoing::to(OUT).value(noise(900))).await, "MESSAGE_TOO_LARGE");
        assert_eq!(outcome(Outgoing::to(OUT).value(vec![0; 2 << 20])).await, "too_large");
        assert_eq!(outcome(Outgoing::to(OUT).partition(-1)).await, "invalid");

        outage(cluster, true);
        assert_eq!(outcome(Outgoing::to(OUT)).await, "NOT_ENOUGH_REPLICAS");

        producer.close(secs(1)).await.unwrap();
        assert_eq!(outcome(Outgoing::to(OUT)).await, "closed");
    });
}

#[test]
fn the_send_of_an_output_ends_when_it_is_stored_or_cancelled() {
    run_traced(async |cluster, exported| {
        let member = start_with_output(cluster, &[], copying).await;
        let out = member.output().await.unwrap();

        out.send(Outgoing::to(OUT)).await.unwrap();
        outage(cluster, true);
        assert!(timeout(secs(1), out.send(Outgoing::to(OUT))).await.is_err());

        assert_eq!(exported.ended(SEND).await.each_ref().map(outcome_of), ["0@0", "abandoned"]);
    });
}

#[test]
fn an_explicit_context_is_kept_and_linked() {
    run_traced(async |cluster, exported| {
        let producer = cluster.producer().await;
        producer.send(Outgoing::to(OUT).header("TraceParent", traceparent(7))).await.unwrap();
        producer.send(Outgoing::to(OUT).header("traceparent", "malformed")).await.unwrap();

        let headers = Vec::from_iter(cluster.records(OUT).iter().map(headers_of));
        assert_eq!(
            headers,
            [[format!("TraceParent: {}", traceparent(7))], ["traceparent: malformed".into()]]
        );

        let sent: [_; 2] = exported.ended(SEND).await;
        assert_eq!(sent.each_ref().map(links_of), [vec![traceparent(7)], vec![]]);
        assert!(sent.iter().all(|span| span.span_kind == SpanKind::Client));
    });
}

#[test]
fn the_output_of_a_failed_attempt_is_discarded_and_that_of_its_retry_waits_for_the_brokers() {
    for cluster in [TestCluster::new, share_group] {
        run_traced_on(cluster, async |cluster, exported| {
            cluster.produce("orders", traced(0));
            outage(cluster, true);

            let has_failed = AtomicBool::new(false);
            let subscribe = |out: Output| {
                topic().on_failure(retry(1)).handle_async(async move |record| {
                    copy(&out, &record)?;
                    if has_failed.swap(true, SeqCst) { Ok(()) } else { HandlerResult::Err("once".into()) }
                })
            };
            let _member = start_with_output(cluster, &[], subscribe).await;

            let [failed, succeeded] = exported.ended("process orders").await;
            sleep(secs(5)).await;
            let [discarded] = exported.ended(SEND).await;
            assert_eq!(
                (outcome_of(&discarded), parent_of(&discarded)),
                ("discarded".into(), context_of(&failed))
            );

            outage(cluster, false);
            let [_, stored] = exported.ended(SEND).await;
            assert_eq!((outcome_of(&stored), parent_of(&stored)), ("0@0".into(), context_of(&succeeded)));
            assert_carries(&cluster.records(OUT)[0], &stored);
        });
    }
}

#[test]
fn each_span_names_its_own_record_when_partitions_share_batches_and_calls_overtake_each_other() {
    run_traced(async |cluster, exported| {
        cluster.create_topic("orders", 3);
        cluster.create_topic(OUT, 2);
        for number in 0..30 {
            cluster.produce("orders", traced(number).partition(number as i32 % 3));
        }

        let subscribe = |out: Output| {
            topic().in_flight(InFlight::window(30)).handle_async(async move |record: Record| {
                for partition in 0..2 {
                    out.emit(&record, Outgoing::to(OUT).partition(partition).value(record.value()))?;
                    sleep(millis(10 - record.offset() as u64)).await;
                }
                HandlerResult::Ok(())
            })
        };
        let _member = start_with_output(cluster, &[], subscribe).await;

        let sent: [_; 60] = exported.ended(SEND).await;
        for record in cluster.records(OUT) {
            let location = format!("{}@{}", record.partition, record.offset);
            assert_carries(&record, sent.iter().find(|span| outcome_of(span) == location).expect(&location));
        }
    });
}

#[test]
fn output_that_a_shutdown_leaves_behind_ends_with_its_last_error() {
    run_traced(async |cluster, exported| {
        cluster.produce("orders", traced(0));
        outage(cluster, true);

        // A record that the application keeps must not keep the span open.
        let (kept, sink) = Recorder::<Record>::pair();
        let subscribe = |out: Output| {
            topic().handle_async(async move |record: Record| {
                sink.push(record.clone());
                copy(&out, &record)
            })
        };
        let member = start_with_output(cluster, &[], subscribe).await;
        kept.reaches(1).await;
        member.shutdown().await;

        assert_eq!(Vec::from_iter(exported.named(SEND).iter().map(outcome_of)), ["NOT_ENOUGH_REPLICAS"]);
    });
}

#[test]
fn rejected_output_has_its_error_and_the_dead_letter_a_span_in_the_same_trace() {
    let exactly_once = || broker_group().property("troupe.exactly.once", "true");

    for cluster in [TestCluster::new, share_group, exactly_once] {
        run_traced_on(cluster, async |cluster, exported| {
            cluster.brokers().set_max_message_bytes(OUT, 500);
            cluster.produce("orders", traced(0));

            let subscribe = |out: Output| {
                let policy = retry(0).rejected_output(Then::DeadLetter(DEAD.into()));
                topic()
                    .on_failure(policy)
                    .handle_async(async move |record| out.emit(&record, Outgoing::to(OUT).value(noise(900))))
            };
            let _member = start_with_output(cluster, &[], subscribe).await;

            let [letter] = exported.ended("send dead").await;
            assert_eq!(outcome_of(&letter), format!("0@{}", cluster.records(DEAD)[0].offset));
            assert_eq!((parent_of(&letter), letter.span_kind), (traceparent(0), SpanKind::Client));

            // A rejection aborts a transaction. The record is then handled again, and its letter replaces that output.
            until("the span of the output has ended", || !exported.named(SEND).is_empty()).await;
            let mut outcomes = Vec::from_iter(exported.named(SEND).iter().map(outcome_of));
            outcomes.retain(|outcome| outcome != "discarded");
            assert_eq!(outcomes, ["MESSAGE_TOO_LARGE"]);
        });
    }
}

#[test]
fn a_record_stays_in_its_trace_through_a_retry_topic() {
    run_traced(async |cluster, exported| {
        cluster.create_topic("retries", 1);
        cluster.produce("orders", traced(0));

        let policy = retry(0).retry_topics([("retries", secs(1))]).then(Then::DeadLetter(DEAD.into()));
        let failing = topic().on_failure(policy).handle_async(async |_| HandlerResult::Err("no".into()));
        let _member = start(cluster, &[], failing).await;

        let steps = [
            ("process orders", "_OTHER"),
            ("send retries", "0@0"),
            ("process retries", "_OTHER"),
            ("send dead", "0@0"),
        ];
        for (name, outcome) in steps {
            let [span] = exported.ended(name).await;
            assert_eq!((parent_of(&span), outcome_of(&span)), (traceparent(0), outcome.into()), "{name}");
        }

        let mut headers = headers_of(&cluster.records("retries")[0]);
        headers.retain(|header| header.starts_with("traceparent"));
        assert_eq!(headers, [format!("traceparent: {}", traceparent(0))]);
    });
}

#[test]
fn a_span_in_a_transaction_ends_with_its_commit_or_its_abort() {
    let hourly = [
        ("troupe.exactly.once", "true"),
        ("troupe.transaction.interval.ms", "3600000"),
        ("transaction.timeout.ms", "7200000"),
    ];

    run_traced_on(broker_group, async |cluster, exported| {
        let member = start_with_output(cluster, &hourly, copying).await;
        group(cluster).until_owned("orders").await;
        cluster.produce("orders", traced(0));
        sleep(secs(2)).await;
        assert_eq!(
            (member.status().await.unwrap().output.unwrap().records, exported.named(SEND).len()),
            (1, 0)
        );

        once(cluster, ApiKey::EndTxn, Fate::Refuse(90));
        assert!(member.commit().await.unwrap().all().is_err());
        sleep(secs(2)).await;
        assert_eq!(exported.ended(SEND).await.each_ref().map(outcome_of), ["aborted"]);

        // The final commit follows the end of the claim.
        member.shutdown().await;
        let [_, committed] = exported.named(SEND).try_into().unwrap();
        let [record] = cluster.records(OUT).try_into().unwrap();
        assert_eq!(outcome_of(&committed), format!("0@{}", record.offset));
        assert_carries(&record, &committed);
    });
}

/// Emits a total without an input and one with an input for each record. Its first call fails afterwards.
struct Totals {
    claim: PartitionClaim,
    out: Output,
    has_failed: Arc<AtomicBool>,
}

impl Actor for Totals {
    type Context = Context<Self>;
}

impl Handler<Record> for Totals {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.claim.emit(&self.out, Outgoing::to(OUT))?;
        self.out.emit_total(&record, Outgoing::to(OUT))?;

        if self.has_failed.swap(true, SeqCst) { Ok(()) } else { Err("once".into()) }
    }
}

impl Handler<Flush> for Totals {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

#[test]
fn the_totals_of_a_partitions_actor_have_spans() {
    run_traced(async |cluster, exported| {
        cluster.produce("orders", traced(0));

        let has_failed = Arc::new(AtomicBool::new(false));
        let subscribe = |out: Output| {
            topic().on_failure(retry(1)).handle_partitions(async move |claim| {
                anyhow::Ok(Totals { claim, out: out.clone(), has_failed: Arc::clone(&has_failed) })
            })
        };
        let _member = start_with_output(cluster, &[], subscribe).await;

        let outcomes = exported.ended(SEND).await.each_ref().map(outcome_of);
        assert_eq!(outcomes, ["discarded", "discarded", "0@0", "0@1"]);
    });
}

#[test]
fn without_send_spans_a_record_carries_the_context_of_its_call_or_else_of_its_input() {
    for targets in [&[HANDLER_SPANS][..], &[]] {
        run(async |cluster| {
            let exported = Exported::of(targets);
            cluster.create_topic(OUT, 1);
            cluster.produce("orders", traced(0));
            let _member = start_with_output(cluster, &[], copying).await;
            until("the output is stored", || cluster.records(OUT).len() == 1).await;

            assert_eq!(exported.all().len(), targets.len());
            let expected = exported.named("process orders").first().map_or(traceparent(0), context_of);
            assert_eq!(headers_of(&cluster.records(OUT)[0]), [format!("traceparent: {expected}")]);
        });
    }
}
