//! The spans of consumed records with the feature `opentelemetry`.

use kafka_troupe::decoder::Utf8;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::{Gather, Output, on_runtime_cloned};
use tracing::Instrument as _;

use super::exported::*;
use super::*;

/// Copies each record. Where Troupe does not poll the call, the application must enter the record's span.
fn copying_in(way: Way, out: Output) -> Work {
    Arc::new(move |record| {
        if way.runs_in_own_tasks() || way == Way::AtomicActor {
            record.process_span().in_scope(|| copy(&out, record))
        } else {
            copy(&out, record)
        }
    })
}

fn overtaking(out: Output) -> Subscribed {
    topic().in_flight(InFlight::by_key(4)).handle_async(async move |record: Record| {
        // The second record overtakes the first.
        sleep(millis(20 - 10 * record.offset() as u64)).await;
        copy(&out, &record)
    })
}

fn cloned_on_another_task(out: Output) -> Subscribed {
    let runtime = tokio::runtime::Handle::current();
    topic().handle_async(on_runtime_cloned(runtime, async move |record: Record| copy(&out, &record)))
}

/// Asserts that each of two records has one unbroken trace: producer, `process`, `send` and the output's header.
async fn assert_traces(cluster: &TestCluster, exported: &Exported, subscribe: &dyn Fn(Output) -> Subscribed) {
    for number in 0..2 {
        cluster.produce("orders", traced(number).key(number.to_string()));
    }
    let member = start_with_output(cluster, &[], subscribe).await;

    let processed: [_; 2] = exported.ended("process orders").await;
    let sent: [_; 2] = exported.ended("send invoices").await;
    member.shutdown().await;

    let output = cluster.records(OUT);
    assert_eq!(output.len(), 2);
    for record in output {
        let producer = traceparent(record.text().parse().unwrap());

        let process =
            processed.iter().find(|span| parent_of(span) == producer).expect("a child of the producer");
        assert_eq!((&process.span_kind, links_of(process)), (&SpanKind::Consumer, vec![producer]));
        assert_eq!(attribute(process, "messaging.consumer.group.name").unwrap(), "g");

        let send =
            sent.iter().find(|span| parent_of(span) == context_of(process)).expect("a child of the call");
        assert_eq!(outcome_of(send), format!("0@{}", record.offset));
        assert_carries(&record, send);
    }
}

/// Checks the traces of each handler of single records that works in this kind of group.
fn assert_traces_in(kind: Group) {
    let check = |way: Way, subscribe: &dyn Fn(Output) -> Subscribed| {
        if way.works_in(kind) {
            let cluster = || prepared_for(way, cluster_in(kind, 1), 1);
            run_traced_on(cluster, async |cluster, exported| {
                assert_traces(cluster, exported, subscribe).await;
            });
        }
    };

    for way in handler_ways().filter(|way| !way.takes_batches()) {
        check(way, &|out| SyncWay::new(way).subscribe(topic(), copying_in(way, out)));
    }
    check(Way::ByKey, &overtaking);
    check(Way::OnRuntime, &cloned_on_another_task);

    // An actor may also enter the span of a call that Troupe runs.
    for way in [Way::Attached, Way::PartitionActor] {
        check(way, &|out| SyncWay::new(way).subscribe(topic(), copying_in(Way::Mailbox, out)));
    }
}

#[test]
fn each_way_to_consume_continues_the_trace_to_its_output() {
    assert_traces_in(Group::ZooKeeper);
    assert_traces_in(Group::Cooperative);
}

#[test]
fn a_share_group_continues_the_trace_to_its_output() {
    assert_traces_in(Group::Share);
}

/// The link's attributes, as `topic-partition@offset`.
fn linked_records(span: &SpanData) -> Vec<String> {
    let position = |link: &opentelemetry::trace::Link| {
        let [topic, partition, offset] = &link.attributes[..] else { panic!("{link:?}") };
        format!("{}-{}@{}", topic.value, partition.value, offset.value)
    };
    span.links.iter().map(position).collect()
}

fn batch_ways() -> impl Iterator<Item = Way> {
    handler_ways().filter(|way| way.takes_batches())
}

/// Copies batches of up to 500 records. An actor that gets them through its mailbox enters their span.
fn copying_batches(way: Way, out: Output) -> Subscribed {
    // shown if the test fails
    eprintln!("way: {way:?}");

    if way == Way::BatchMailbox {
        let make = sync(move |batch: RecordBatch, _| {
            batch.process_span().in_scope(|| batch.try_for_each(|record| copy(&out, record)))
        });
        return topic().send_batches_to(500, make().start().recipient());
    }

    let handler =
        SyncWay { batch_size: 500, gather: Gather::records(500).wait(secs(1)), ..SyncWay::new(way) };
    handler.subscribe(topic(), copying_in(way, out))
}

#[test]
fn a_batch_links_to_each_record_that_has_a_context() {
    for way in batch_ways() {
        run_traced(async |cluster, exported| {
            for record in [traced(0), "without a context".into(), traced(2)] {
                cluster.produce("orders", record);
            }
            let _member = start_with_output(cluster, &[], |out| copying_batches(way, out)).await;

            let [batch] = exported.ended("process orders").await;
            assert!(is_root(&batch));
            assert_eq!(attribute(&batch, "messaging.batch.message_count").unwrap(), "3");
            assert_eq!(links_of(&batch), [traceparent(0), traceparent(2)]);
            assert_eq!(linked_records(&batch), ["orders-0@0", "orders-0@2"]);

            // Each output leads back to its own input.
            let sent: [_; 3] = exported.ended("send invoices").await;
            assert!(sent.iter().all(|span| parent_of(span) == context_of(&batch)));
            assert_eq!(sent.each_ref().map(links_of), [vec![traceparent(0)], vec![], vec![traceparent(2)]]);
        });
    }
}

#[test]
fn a_batch_has_at_most_128_links() {
    for way in batch_ways() {
        run_traced(async |cluster, exported| {
            cluster.produce("orders", "without a context");
            for number in 0..130 {
                cluster.produce("orders", traced(number));
            }
            let _member = start_with_output(cluster, &[], |out| copying_batches(way, out)).await;

            let [batch] = exported.ended("process orders").await;
            assert_eq!(attribute(&batch, "messaging.batch.message_count").unwrap(), "131");
            assert_eq!(links_of(&batch), Vec::from_iter((0..128).map(traceparent)));
        });
    }
}

#[test]
fn a_batch_of_several_topics_names_them_in_its_links() {
    run_traced(async |cluster, exported| {
        cluster.produce("orders", traced(0));
        cluster.produce(OUT, traced(1));

        let gather = Gather::records(2).wait(secs(30));
        let both =
            Subscription::topics(["orders", OUT]).handle_gathered_async(gather, async |_| anyhow::Ok(()));
        let _member = start(cluster, &[], both).await;

        let [batch] = exported.ended("process").await;
        assert_eq!(
            BTreeSet::from_iter(linked_records(&batch)),
            ["invoices-0@0".into(), "orders-0@0".into()].into()
        );
    });
}

#[test]
fn a_record_of_a_batch_can_be_processed_in_its_own_trace() {
    run_traced(async |cluster, exported| {
        cluster.produce("orders", traced(0));
        let subscribe = |out: Output| {
            topic().handle_batches_async(9, async move |batch| {
                batch.try_for_each(|record| record.process_span().in_scope(|| copy(&out, record)))
            })
        };
        let _member = start_with_output(cluster, &[], subscribe).await;

        let [record, batch] = exported.ended("process orders").await;
        let [send] = exported.ended("send invoices").await;
        assert_eq!((parent_of(&record), parent_of(&send)), (traceparent(0), context_of(&record)));
        assert_eq!(links_of(&record), [traceparent(0), context_of(&batch)]);
    });
}

#[test]
fn each_pull_has_a_receive_span_and_its_loop_works_in_the_trace_of_the_record() {
    for way in Way::ALL.into_iter().filter(|way| !way.has_failure_policy() && !way.takes_batches()) {
        run_traced(async |cluster, exported| {
            // One batch, so that the later records take the fast path, and the blocking pull does not wait.
            let parents = [0, 1, 2].map(traceparent);
            let producer = cluster.producer().await;
            for parent in &parents {
                let record = Outgoing::to("orders").value("x").header("traceparent", parent);
                drop(producer.try_enqueue(record).unwrap());
            }
            producer.flush().await.unwrap();

            let subscribed =
                SyncWay::new(way).subscribe(topic(), Arc::new(|_| unreachable!("the test pulls")));
            let member = start(cluster, &[], subscribed).await;
            let mut stream = member.streams("orders").remove(0);
            for _ in 0..2 {
                let record = next_record(&mut stream).await;
                let work = async {
                    sleep(millis(1)).await;
                    drop(tracing::info_span!("work"));
                };
                work.instrument(record.process_span()).await;
            }
            let record = stream.blocking().next().unwrap().unwrap();
            record.process_span().in_scope(|| drop(tracing::info_span!("work")));

            let received: [_; 3] = exported.ended("receive orders").await;
            let processed: [_; 3] = exported.ended("process orders").await;
            let work: [_; 3] = exported.ended("work").await;
            for (offset, parent) in parents.into_iter().enumerate() {
                let expected = |operation| {
                    [
                        "consumer.group.name=g".to_owned(),
                        "destination.name=orders".to_owned(),
                        "destination.partition.id=0".to_owned(),
                        format!("kafka.offset={offset}"),
                        format!("operation.name={operation}"),
                        format!("operation.type={operation}"),
                        "system=kafka".to_owned(),
                    ]
                };
                assert_eq!(attributes_of(&received[offset]), expected("receive"));
                assert_eq!(attributes_of(&processed[offset]), expected("process"));

                assert_eq!(received[offset].span_kind, SpanKind::Client);
                assert_eq!(links_of(&received[offset]), [parent.as_str()]);
                assert_eq!(parent_of(&processed[offset]), parent);
                assert_eq!(parent_of(&work[offset]), context_of(&processed[offset]));
            }
        });
    }
}

#[test]
fn a_pulled_batch_links_to_its_records() {
    run_traced(async |cluster, exported| {
        for number in 0..2 {
            cluster.produce("orders", traced(number));
        }
        let (_member, mut stream) = pull(cluster, &[]).await;

        let batch = stream.next_batch(9).instrument(tracing::info_span!("caller")).await.unwrap().unwrap();
        drop(batch.process_span());

        let [caller] = exported.ended("caller").await;
        let [received] = exported.ended("receive orders").await;
        let [processed] = exported.ended("process orders").await;
        assert_eq!(parent_of(&received), context_of(&caller));
        for span in [received, processed] {
            assert_eq!(links_of(&span), [traceparent(0), traceparent(1)]);
            assert_eq!(attribute(&span, "messaging.batch.message_count").unwrap(), "2");
        }
    });
}

#[test]
fn a_decoded_stream_has_receive_spans_only_for_the_records_that_it_returns() {
    run_traced(async |cluster, exported| {
        cluster.produce("orders", traced(0));
        cluster.produce("orders", b"\xff".to_vec());
        let member = start(cluster, &[], topic().decoder(Utf8).pull()).await;
        let mut stream = member.decoded_streams::<String>("orders").unwrap().remove(0);

        assert_eq!(stream.next().await.unwrap().unwrap().decoded(), "0");
        assert!(stream.next().await.unwrap().is_err());

        let [received] = exported.ended("receive orders").await;
        assert_eq!(links_of(&received), [traceparent(0)]);
    });
}
