//! Delivery to an existing actor, through its mailbox or attached to its context.

use super::existing::Existing;
use crate::harness::*;

impl Supervised for Script {}

#[derive(Message)]
#[rtype(result = "()")]
pub struct End;

impl Handler<End> for Script {
    type Result = ();

    fn handle(&mut self, _: End, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

fn numbers(count: u32) -> Vec<String> {
    (0..count).map(|number| number.to_string()).collect()
}

/// A mailbox holds 16 messages.
#[test]
fn a_burst_larger_than_the_mailbox_is_handled_completely_and_in_order() {
    for limit in [InFlight::one(), InFlight::window(64)] {
        run(async |cluster| {
            let script = Script::always(Action::Sleep(millis(1)));
            let (seen, existing) = (script.seen.clone(), script.start());
            let burst = numbers(200);
            produce_batch(cluster, &burst.iter().map(String::as_str).collect::<Vec<_>>());
            let subscription = topic().in_flight(limit);
            let handle = start(cluster, &[], subscription.send_to(existing.clone().recipient())).await;
            assert_eq!(seen.take(200).await, burst);
            assert!(existing.connected());
            assert_eq!(shut_down(cluster, &handle).await, Some(200));
        });
    }
}

#[test]
fn batches_can_be_sent_to_an_actor() {
    run(async |cluster| {
        let (seen, sink) = Recorder::pair();
        let make = sync(move |batch: RecordBatch, _| {
            batch.records().for_each(|record| sink.push(record.text().into_owned()));
            Ok(())
        });
        let (existing, burst) = (make().start(), numbers(100));
        burst.iter().for_each(|value| produce(cluster, &[value]));
        let handle = start(cluster, &[], topic().send_batches_to(7, existing.recipient())).await;
        assert_eq!(seen.take(100).await, burst);
        assert_eq!(shut_down(cluster, &handle).await, Some(100));
    });
}

#[test]
fn a_closed_mailbox_stops_the_stream_and_skips_nothing() {
    let policies = |way| [(way, retry(3)), (way, retry(0).then(Then::Skip))];
    for (way, policy) in Existing::all().flat_map(policies) {
        run(async |cluster| {
            cluster.create_topic("orders", 2);
            let script = Script::always(Action::Sleep(millis(1)));
            let (seen, existing) = (script.seen.clone(), script.start());
            produce(cluster, &["0"]);
            let subscription = topic().on_failure(policy);
            let handle = start(cluster, &[], way.subscribe(subscription, &existing)).await;
            assert_eq!(seen.next().await, "0");
            sleep(secs(1)).await;
            existing.send(End).await.unwrap();
            produce(cluster, &["1"]);
            produce_to(cluster, 1, &["other"]);
            sleep(secs(20)).await;
            let now = status(&handle).await;
            let mut halted: Vec<_> = now.halted.iter().map(|it| (it.partition, &*it.reason)).collect();
            halted.sort_unstable();
            assert_eq!(halted, [(0, "failed"), (1, "failed")]);
            assert!(now.streams[0].stopped.contains("its mailbox is closed"), "{}", now.streams[0].stopped);
            assert_eq!(now.streams[0].skipped, 0);
            assert_eq!(shut_down(cluster, &handle).await, Some(1));
            assert_eq!(seen.closed().await, [""; 0]);
        });
    }
}

#[test]
fn a_panic_of_a_supervised_actor_skips_nothing() {
    for way in Existing::all().filter(Existing::is_sequential) {
        run(async |cluster| {
            let script = Script::on("panic", Action::Panic);
            let (seen, existing) = (script.seen.clone(), Supervisor::start(move |_| script));
            produce_batch(cluster, &["0", "panic", "2"]);
            let subscription = topic().on_failure(retry(0).then(Then::Skip));
            let handle = start(cluster, &[], way.subscribe(subscription, &existing)).await;
            // a panic unwinds the supervisor too, so its mailbox is closed then
            assert_eq!(seen.take(2).await, ["0", "panic"]);
            sleep(secs(20)).await;
            assert_eq!(status(&handle).await.streams[0].skipped, 0);
            assert_eq!(shut_down(cluster, &handle).await, Some(1));
        });
    }
}

#[test]
fn an_attached_actor_gets_retries_in_order_and_outlives_the_member() {
    run(async |cluster| {
        let script = Script::on("1", Action::Fail);
        let existing = script.clone().start();
        produce_batch(cluster, &["0", "1", "2"]);
        let subscription = topic().on_failure(retry(2).then(Then::Skip));
        let handle = start(cluster, &[], subscription.attach_to(existing.clone())).await;
        assert_eq!(script.seen.take(5).await, ["0", "1", "1", "1", "2"]);
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
        sleep(secs(1)).await;
        assert!(existing.connected() && script.stopped.count() == 0);
    });
}

#[test]
fn an_actor_that_its_supervisor_restarts_is_attached_again() {
    run(async |cluster| {
        let script = Script::default();
        let (seen, existing) = (script.seen.clone(), Supervisor::start(move |_| script));
        let handle = start(cluster, &[], topic().attach_to(existing.clone())).await;
        for value in ["0", "1", "2"] {
            produce(cluster, &[value]);
            assert_eq!(seen.next().await, value);
            existing.send(End).await.unwrap();
        }
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
    });
}

#[test]
fn an_actor_that_ignores_the_attach_message_is_reported() {
    struct Deaf;

    impl Actor for Deaf {
        type Context = Context<Self>;
    }

    impl Handler<Attach<Self>> for Deaf {
        type Result = ();

        fn handle(&mut self, _: Attach<Self>, _: &mut Context<Self>) {}
    }

    impl Handler<Record> for Deaf {
        type Result = HandlerResult;

        fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
            panic!("{record:?} was delivered")
        }
    }

    run(async |cluster| {
        produce(cluster, &["0"]);
        let handle = start(cluster, &[], topic().attach_to(Deaf.start())).await;
        sleep(secs(60)).await;
        assert!(status(&handle).await.streams[0].handler_ending.is_some());
        assert!(!handle.health().await.is_ready());
        assert_eq!(shut_down(cluster, &handle).await, Some(0));
    });
}

#[test]
fn an_attached_actor_cannot_have_several_records_in_flight() {
    run(async |cluster| {
        let subscribed = topic().in_flight(InFlight::window(2)).attach_to(Script::default().start());
        let error = builder(cluster, "a", &[]).subscription(subscribed).start().await.err().unwrap();
        assert_mentions(&error.to_string(), &["topic orders", "attach_to", "remove in_flight"]);
    });
}

/// Copies each record to `invoices`, and panics at the record with offset `fatal`.
struct Copier {
    output: kafka_troupe::Output,
    fatal: Option<i64>,
}

impl Actor for Copier {
    type Context = Context<Self>;
}

impl Handler<Record> for Copier {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        assert_ne!(Some(record.offset()), self.fatal);
        copy(&self.output, &record)
    }
}

fn copy(output: &kafka_troupe::Output, record: &Record) -> HandlerResult {
    Ok(output.emit(record, kafka_troupe::producer::Outgoing::to("invoices").value(record.value()))?)
}

/// Runs on the real clock, because other threads cannot follow the paused one. Each request takes 5 ms.
fn copies_each_record_once(test: impl AsyncFnOnce(Builder) -> ConsumerHandle) {
    System::new().block_on(async {
        let cluster = &TestCluster::without_zookeeper(1).topic("orders", 1).topic("invoices", 1);
        cluster.brokers().set_pace(Arc::new(|| millis(5)));
        let values = numbers(3_000);
        for batch in values.chunks(100) {
            produce_batch(cluster, &batch.iter().map(String::as_str).collect::<Vec<_>>());
        }

        let member = test(builder(cluster, "a", &[("troupe.exactly.once", "true")])).await;
        group(cluster).until_committed("orders").await;

        let copies: Vec<_> =
            cluster.records("invoices").iter().map(kafka_troupe::testkit::StoredRecord::text).collect();
        assert_eq!(copies, values);
        member.shutdown().await;
    });
}

#[test]
fn an_actor_on_another_thread_that_ends_amid_a_batch_loses_and_repeats_no_output() {
    copies_each_record_once(async |builder| {
        let output = builder.output();
        let copier = |fatal| {
            let output = output.clone();
            Copier::start_in_arbiter(&Arbiter::new().handle(), move |_| Copier { output, fatal }).recipient()
        };

        let first = copier(Some(1_550));
        let subscribed = topic().in_flight(InFlight::window(256)).send_to(first.clone());
        let member = builder.subscription(subscribed).start().await.unwrap();

        until_promptly("the actor has ended", || !first.connected()).await;
        member.replace_recipient("orders", copier(None)).await.unwrap();
        member
    });
}

#[test]
fn batches_of_calls_on_another_runtime_lose_and_repeat_no_output() {
    let runtime = tokio::runtime::Runtime::new().unwrap();

    copies_each_record_once(async |builder| {
        let output = builder.output();
        let handler =
            kafka_troupe::on_runtime_cloned(runtime.handle().clone(), async move |record: Record| {
                tokio::task::yield_now().await;
                copy(&output, &record)
            });

        let subscribed = topic().in_flight(InFlight::window(256)).handle_async(handler);
        builder.subscription(subscribed).start().await.unwrap()
    });
}
