//! A policy can limit the share of records that it gives up, and without a limit the log shows their rate.

use kafka_troupe::Gather;
use kafka_troupe::error::StartError;
use kafka_troupe::producer::Outgoing;
use kafka_troupe_actors::consumer_system::actions::Action as Click;

use crate::harness::*;
use crate::state::counter::Store;

fn lettering() -> FailurePolicy {
    retry(0).then(to_letters()).give_up_at_once()
}

fn to_letters() -> Then {
    Then::DeadLetter("dead".into())
}

fn judge(record: &Record) -> HandlerResult {
    if record.text() == "bad" { Err(HandlerError::at(record, "the row is bad")) } else { Ok(()) }
}

fn assert_stops_at_the_limit(way: Way, subscribe: &dyn Fn(Subscription) -> Subscribed) {
    // Calls on another task fail together, and any of them can be the one that the stop names.
    let failing_together = if matches!(way, Way::OnRuntimeByKey | Way::MailboxByKey) { 4 } else { 1 };

    for (once, then) in [("false", Then::Skip), ("false", to_letters()), ("true", to_letters())] {
        if !allows_exactly_once(way, once == "true") {
            continue;
        }

        run_way_in(Group::Cooperative, way, async |cluster| {
            // three scattered records stay below the limit
            let values = (0..100).map(|n| if n >= 60 || n % 20 == 0 { "bad" } else { "good" });
            produce_batch(cluster, &Vec::from_iter(values));
            let topic = topic().on_failure(retry(0).then(then).give_up_at_once().give_up_at_most(3, 20));
            let member = start(cluster, &[("troupe.exactly.once", once)], subscribe(topic)).await;
            for (offset, given_up) in [(63, 6), (66, 9), (69, 12)] {
                sleep(secs(10)).await;
                let (halt, stream) = (halted(&member).await, status(&member).await.streams.remove(0));
                assert_eq!(stream.skipped + stream.dead_letters, given_up, "exactly once {once}");
                assert!((offset..offset + failing_together).contains(&halt.offset), "{halt:?}");
                assert_mentions(&halt.why, &["is bad", "at most 3 of 20 records"]);
                // the message advises a retry, which an operator or the application can make
                match offset {
                    63 => _ = member.act(orders(0), Click::Retry(halt.offset)).await.unwrap(),
                    66 => member.resume([orders(0)]).await.unwrap(),
                    _ => {}
                }
            }
        });
    }
}

#[test]
fn a_bad_release_stops_its_partition_at_the_limit_and_a_resume_begins_the_count_again() {
    for way in handler_ways() {
        assert_stops_at_the_limit(way, &|topic| {
            let mut consumer = consumer_of(way, Arc::new(judge));
            consumer.batch_size = 7;
            consumer.gather = Gather::records(7);
            consumer.subscribe(topic)
        });
    }

    assert_stops_at_the_limit(Way::Actor, &|topic| {
        topic.in_flight(InFlight::by_key(8)).handle(Script::on("bad", Action::Fail).factory())
    });
    assert_stops_at_the_limit(Way::PartitionActor, &|topic| {
        let deferring = Store::default();
        deferring.set("bad", Action::Fail);
        deferring.subscribe(topic.flush_after(secs(1)))
    });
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
