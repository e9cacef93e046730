//! A policy can limit the share of records that it gives up, and without a limit the log shows their rate.

use kafka_troupe::actors::consumer_system::actions::Action as Click;
use kafka_troupe::{Gather, Outgoing, StartError};

use crate::harness::*;
use crate::state::counter::Store;

fn lettering() -> FailurePolicy {
    retry(0).then(to_letters())
}

fn to_letters() -> Then {
    Then::DeadLetter("dead".into())
}

fn on_brokers(test: impl AsyncFnOnce(&TestCluster)) {
    run_on(|| TestCluster::without_zookeeper(1).topic("dead", 1).property(LONG_POLL.0, LONG_POLL.1), test);
}

fn judge(record: &Record) -> HandlerResult {
    if record.text() == "bad" { Err(HandlerError::at(record, "the row is bad")) } else { Ok(()) }
}

#[test]
fn a_bad_release_stops_its_partition_at_the_limit_and_a_resume_begins_the_count_again() {
    for mode in ["closure", "by key", "batches", "gathered", "actors"] {
        for (once, then) in [("false", Then::Skip), ("false", to_letters()), ("true", to_letters())] {
            on_brokers(async |cluster| {
                // three scattered records stay below the limit
                let values = (0..100).map(|n| if n >= 60 || n % 20 == 0 { "bad" } else { "good" });
                produce_batch(cluster, &Vec::from_iter(values));
                let topic = topic().on_failure(retry(0).then(then).give_up_at_most(3, 20));
                let script = Script::on("bad", Action::Fail);
                let subscribed = match mode {
                    "closure" => topic.handle_async(async |it| judge(&it)),
                    "by key" => topic.in_flight(InFlight::by_key(8)).handle(script.factory()),
                    "batches" => {
                        topic.handle_batches_async(7, async |it| it.records().try_for_each(|it| judge(&it)))
                    }
                    "gathered" => topic
                        .handle_gathered_async(Gather::records(7), async |it| it.iter().try_for_each(judge)),
                    _ => {
                        let store = Store::default();
                        store.set("bad", Action::Fail);
                        store.subscribe(topic.flush_after(secs(1)))
                    }
                };
                let member = start(cluster, &[("troupe.exactly.once", once)], subscribed).await;
                for (offset, given_up) in [(63, 6), (66, 9), (69, 12)] {
                    sleep(secs(10)).await;
                    let (halt, stream) = (halted(&member).await, status(&member).await.streams.remove(0));
                    assert_eq!(
                        (halt.offset, stream.skipped + stream.dead_letters),
                        (offset, given_up),
                        "{mode} {once}"
                    );
                    assert_mentions(&halt.why, &["is bad", "at most 3 of 20 records"]);
                    // the message advises a retry, which an operator or the application can make
                    match offset {
                        63 => member.act(orders(0), Click::Retry(offset)).await.unwrap(),
                        66 => member.resume([orders(0)]).await.unwrap(),
                        _ => {}
                    }
                }
            });
        }
    }
}

#[test]
fn records_of_a_retry_topic_count_in_the_partition_from_which_they_came() {
    on_brokers(async |cluster| {
        cluster.create_topic("later", 1);
        produce_batch(cluster, &Vec::from_iter((0..200).map(|n| if n % 20 == 0 { "bad" } else { "good" })));
        let policy = lettering().retry_topics([("later", secs(1))]).give_up_at_most(2, 20);
        let member =
            start(cluster, &[], topic().on_failure(policy).handle_async(async |it| judge(&it))).await;
        sleep(secs(10)).await;
        assert_eq!((cluster.records("dead").len(), member.health().await), (10, Health::Healthy));
        produce_batch(cluster, &["bad"; 10]);
        sleep(secs(10)).await;
        assert_eq!((cluster.records("dead").len(), halted(&member).await.topic), (12, "later".to_owned()));
    });
}

#[test]
fn rejected_output_counts_against_the_limit() {
    on_brokers(async |cluster| {
        cluster.create_topic("invoices", 1);
        cluster.brokers().set_max_message_bytes("invoices", 10);
        produce(cluster, &["order"; 6]);
        let builder = builder(cluster, "a", &[]);
        let (out, policy) = (builder.output(), retry(0).rejected_output(Then::Skip).give_up_at_most(2, 20));
        let copy = async move |it: Record| out.emit(&it, Outgoing::to("invoices").value("too large"));
        let member =
            builder.subscription(topic().on_failure(policy).handle_async(copy)).start().await.unwrap();
        for offset in [2, 4] {
            sleep(secs(30)).await;
            assert_eq!((skipped(&member).await.0, committed(cluster, 0)), (offset as u64, Some(offset)));
            assert!(!member.health().await.is_ready());
            member.act(orders(0), Click::Retry(offset)).await.unwrap();
        }
    });
}

#[test]
fn a_limit_that_is_no_share_is_refused() {
    on_brokers(async |cluster| {
        for (records, of) in [(0, 10), (10, 10), (1000, 10)] {
            let subscribed =
                topic().on_failure(lettering().give_up_at_most(records, of)).handle(recording().1);
            let started = builder(cluster, "a", &[]).subscription(subscribed).start().await;
            assert!(matches!(started, Err(StartError::Subscription(why)) if why.contains("is no share")));
        }
    });
}

#[test]
fn without_a_limit_a_warning_gives_the_rate_and_the_cause() {
    on_brokers(async |cluster| {
        let (log, _logging) = Log::begin();
        produce_batch(cluster, &["bad"; 300]);
        let _member =
            start(cluster, &[], topic().on_failure(lettering()).handle_async(async |it| judge(&it))).await;
        sleep(secs(100)).await;
        let [line] =
            Vec::from_iter(log.lines().filter(|it| it.contains("being given up"))).try_into().unwrap();
        assert_mentions(
            &line,
            &["WARN", "dead_letters=300", "per_second=10.0", "the row is bad", "give_up_at_most"],
        );
    });
}
