//! A partition that has work and settles none is failing, whatever the reason, unless it waits on purpose.

use kafka_troupe::Gather;
use kafka_troupe::producer::Outgoing;

use crate::harness::*;
use crate::state::counter::{Count, Counter, Store};

const ONCE: Property = ("troupe.exactly.once", "true");

/// Asserts that the member is failing in each of the next 40 s, and returns its last reasons.
async fn keeps_failing(member: &ConsumerHandle) -> Vec<String> {
    let mut reasons = Vec::new();
    for second in 0..40 {
        let Health::Failing { why } = member.health().await else { panic!("not failing after {second} s") };
        reasons = why;
        sleep(secs(1)).await;
    }
    reasons
}

async fn stays_ready(member: &ConsumerHandle, seconds: u64) {
    for second in 0..seconds {
        let health = member.health().await;
        assert!(health.is_ready(), "after {second} s: {health:?}");
        sleep(secs(1)).await;
    }
}

/// Starts a member with transactions, which copies each record to the topic that its value names.
async fn copying(cluster: &TestCluster) -> ConsumerHandle {
    let builder = builder(cluster, "a", &[ONCE]);
    let out = builder.output();
    let copy = async move |record: Record| out.emit(&record, Outgoing::to(record.text()).value("copy"));
    builder.subscription(topic().handle_async(copy)).start().await.unwrap()
}

#[test]
fn transactions_that_keep_timing_out_are_reported_with_their_cause() {
    in_each(protocols(), async |cluster| {
        cluster.create_topic("invoices", 1);
        let member = copying(cluster).await;
        let is_write = |api| api == ApiKey::Produce.code();
        cluster
            .brokers()
            .set_script(move |it| if is_write(it.api) { Fate::RespondLate(secs(12)) } else { Fate::Respond });
        produce(cluster, &["invoices"]);
        sleep(secs(50)).await;
        let why = keeps_failing(&member).await.concat();
        assert_mentions(&why, &["orders-0", "aborted", "transaction.timeout.ms"]);
        cluster.brokers().set_script(|_| Fate::Respond);
        recovers(&member).await;
        assert_eq!((committed(cluster, 0), cluster.records("invoices").len()), (Some(1), 1));
    });
}

#[test]
fn each_partition_of_a_blocked_transaction_names_the_topic_that_blocks_it() {
    run_in(Group::Cooperative, async |cluster| {
        for (topic, partitions) in [("orders", 2), ("good", 1), ("short", 1)] {
            cluster.create_topic(topic, partitions);
        }
        cluster.brokers().refuse_produce("short", Some(ErrorCode::NotEnoughReplicas));
        produce_to(cluster, 0, &["short"]);
        produce_to(cluster, 1, &["good"]);
        let member = copying(cluster).await;
        for _ in 0..90 {
            produce_to(cluster, 1, &["good"]);
            sleep(secs(1)).await;
            if let Health::Failing { why } = member.health().await {
                why.iter().for_each(|line| assert_mentions(line, &["short", "NotEnoughReplicas"]));
            }
        }
        keeps_failing(&member).await;
    });
}

#[test]
fn restarts_of_the_stream_and_new_claims_clear_neither_the_report_nor_its_cause() {
    in_each(owning_groups(), async |cluster| {
        let script = Script::always(Action::FailTransiently);
        let member = start(cluster, &[], topic().handle(script.factory())).await;
        produce(cluster, &["order"]);
        for round in 0..8 {
            sleep(secs(10)).await;
            match round % 2 {
                0 => crash(&member, "stream-queue/orders-0"),
                _ => cluster.expire_session(&member).await,
            }
        }
        sleep(secs(20)).await;
        crash(&member, "stream-queue/orders-0");
        assert_mentions(&keeps_failing(&member).await.concat(), &["orders-0", "order must wait"]);
        script.set("order", Action::Succeed);
        recovers(&member).await;
    });
}

#[test]
fn a_partition_behind_the_retried_batch_of_another_names_its_cause() {
    run_in(Group::Cooperative, async |cluster| {
        cluster.create_topic("orders", 2);
        let insert = async |_| HandlerResult::Err(HandlerError::transient("the database is down"));
        let member = start(cluster, &[], topic().handle_gathered_async(Gather::records(2), insert)).await;
        produce_batch(cluster, &["one", "two"]);
        sleep(secs(10)).await;
        produce_to(cluster, 1, &["three"]);
        sleep(secs(60)).await;
        let [_, waiting] = status(&member).await.retried.try_into().unwrap();
        assert_eq!(waiting.partition, 1);
        assert_mentions(&waiting.why, &["retries records of orders-0", "the database is down"]);
    });
}

#[test]
fn a_stream_that_nobody_pulls_is_reported() {
    run(async |cluster| {
        let (log, _logging) = Log::begin();
        let (member, mut stream) = pull(cluster, &[]).await;
        stays_ready(&member, 60).await;
        produce(cluster, &["order"]);
        stays_ready(&member, 44).await;
        assert_eq!(status(&member).await.retried, []);
        stays_ready(&member, 4).await;
        assert_mentions(
            &status(&member).await.retried[0].why,
            &["the application does not pull stream orders-0"],
        );
        assert_eq!(log.warnings().len(), 1, "{:?}", log.warnings());
        next(&mut stream).await;
        stream.ack();
        assert_eq!(status(&member).await.retried, [], "the report ends before the next check");
    });
}

#[test]
fn an_actor_that_keeps_losing_its_deferred_records_is_reported() {
    run(async |cluster| {
        let store = Store::default();
        store.set("ask", Action::Panic);
        let member = start(cluster, &[], store.subscribe(topic())).await;
        let (asking, cluster) = (member.clone(), cluster.clone());
        actix::spawn(async move {
            loop {
                produce(&cluster, &["order"]);
                sleep(secs(20)).await;
                let _ = asking.ask_partition::<Counter>("orders", 0).send(Count).await;
            }
        });
        sleep(secs(110)).await;
        assert_mentions(&keeps_failing(&member).await[0], &["orders-0", "its actor has restarted"]);
        assert_kinds(&member, &[FaultKind::NoProgress]).await;
        store.set("ask", Action::Succeed);
        recovers(&member).await;
    });
}

#[test]
fn a_pause_a_deferral_a_gathering_batch_and_a_retry_that_is_not_due_are_no_stall() {
    for wait in ["pause", "deferral", "gathering", "retry", "call"] {
        run(async |cluster| {
            cluster.create_topic("later", 1);
            let long = secs(200);
            let subscribed = match wait {
                "deferral" => Store::default().subscribe(topic().flush_after(long)),
                "gathering" => {
                    topic().handle_gathered_async(Gather::records(500).wait(long), async |_| anyhow::Ok(()))
                }
                "retry" => topic().on_failure(retry(0).retry_topics([("later", long)])).handle_async(
                    async |it: Record| if it.topic() == "later" { Ok(()) } else { Err("not yet") },
                ),
                "call" => topic().handle(Script::always(Action::Sleep(long)).factory()),
                _ => topic().handle(Script::default().factory()),
            };
            let stuck = ("troupe.handler.stuck.ms", if wait == "call" { "0" } else { "30000" });
            let member = start(cluster, &[stuck], subscribed).await;
            group(cluster).until_owned("orders").await;
            if wait == "pause" {
                member.pause([orders(0)]).await.unwrap();
            }
            produce(cluster, &["one", "two"]);
            stays_ready(&member, 300).await;
        });
    }
}

#[test]
fn partitions_that_wait_for_the_turns_of_a_slow_handler_are_no_stall() {
    for width in [1, 2] {
        run(async |cluster| {
            cluster.create_topic("orders", 12);
            (0..12).for_each(|partition| produce_to(cluster, partition, &["slow"; 4]));
            let script = Script::always(Action::Sleep(secs(20)));
            let subscribed = topic().in_flight(InFlight::by_key(width)).handle(script.factory());
            stays_ready(&start(cluster, &[], subscribed).await, 400).await;
            assert!(script.done.count() >= 19);
        });
    }
}

#[test]
fn a_long_replay_and_a_seek_backwards_are_no_stall() {
    for once in ["false", "true"] {
        run_in(Group::Cooperative, async |cluster| {
            let store = Store { defers: false, ..Store::default() };
            store.set("slow", Action::Sleep(secs(2)));
            produce_batch(cluster, &["slow"; 60]);
            group(cluster).commit("orders", 0, 55);
            store.save(0, (0, 0));
            let member = start(cluster, &[(ONCE.0, once)], store.subscribe(topic())).await;
            stays_ready(&member, 100).await;
            for _ in 0..2 {
                member.seek("orders", 0, 0).await.unwrap();
                stays_ready(&member, 70).await;
            }
            assert!(store.handled.count() > 110);
        });
    }
}
