//! Failed records that wait in retry topics.

use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::TestRecord;
use kafka_troupe::{LetterFormat, Origin, Output};

use crate::exactly_once::transactions::HOURLY;
use crate::harness::*;
use crate::producing::{output, start_with};

const SOON: &str = "retry.soon";
const LATE: &str = "retry.late";

fn run_with_topics(cluster: fn() -> TestCluster, test: impl AsyncFnOnce(&TestCluster)) {
    run_timed_on(
        || cluster().topic(SOON, 1).topic(LATE, 1).topic(DEAD, 1).property("fetch.wait.max.ms", "5000"),
        test,
    );
}

fn policy(late: Duration) -> FailurePolicy {
    retry(0)
        .retry_topics([(SOON, secs(5)), (LATE, late)])
        .allow_reordering()
        .then(Then::DeadLetter(DEAD.into()))
}

/// The handlers that can have retry topics. Each is named in the output of a test that fails.
fn retrying_handlers() -> impl Iterator<Item = SyncWay> {
    let handlers = SyncWay::handlers().filter(|handler| handler.way.supports_retry_topics());
    handlers.inspect(|handler| eprintln!("{handler:?}"))
}

type Call = (Instant, String, Origin);

/// A handler that always fails for `bad`, and permanently for `invalid`.
fn failing(handler: SyncWay, policy: FailurePolicy, calls: &Recorder<Call>) -> Subscribed {
    let calls = calls.clone();
    let work = move |record: &Record| {
        calls.push((Instant::now(), format!("{} {}", record.topic(), record.text()), record.origin()));
        match &*record.text() {
            "bad" => Err("no such customer".into()),
            "invalid" => Err(HandlerError::permanent("invalid")),
            _ => Ok(()),
        }
    };
    handler.subscribe(topic().on_failure(policy), Arc::new(work))
}

#[test]
fn a_record_waits_in_each_topic_and_its_letter_names_its_origin() {
    for (handler, format) in
        retrying_handlers().zip([LetterFormat::Envelope, LetterFormat::Spring].into_iter().cycle())
    {
        run_with_topics(TestCluster::new, async |cluster| {
            let calls = Recorder::default();
            let handle =
                start(cluster, &[], failing(handler, policy(secs(40)).letters(format), &calls)).await;
            for value in ["invalid", "bad", "good"] {
                cluster.produce("orders", TestRecord::value(value).key("k").header("h", "1").timestamp(7));
                sleep(secs(1)).await;
            }
            let seen = calls.take(5).await;
            let names = Vec::from_iter(seen.iter().map(|it| &it.1));
            assert_eq!(
                names,
                ["orders invalid", "orders bad", "orders good", "retry.soon bad", "retry.late bad"]
            );
            assert_eq!([seen[3].0 - seen[1].0, seen[4].0 - seen[3].0].map(|it| it.as_secs()), [5, 40]);
            let origins = [1, 3, 4].map(|at| (&*seen[at].2.topic, seen[at].2.offset, seen[at].2.attempts));
            assert_eq!(origins, [("orders", 1, 0), ("orders", 1, 1), ("orders", 1, 2)]);
            group(cluster).until_handled(LATE).await;
            let [soon, late, dead] = [SOON, LATE, DEAD].map(|topic| cluster.records(topic).pop().unwrap());
            assert_eq!(soon.headers.len(), late.headers.len(), "headers are replaced");
            assert_eq!(dead.text() == "bad", format == LetterFormat::Spring);
            assert_eq!(dead.header("troupe_retry-topic"), Some(SOON.as_bytes()));
            let it = dead.dead_letter().unwrap();
            assert_eq!(
                (&*it.topic, it.offset, it.timestamp, it.attempts, &*it.group),
                ("orders", 1, Some(7), 3, "g")
            );
            assert_eq!((it.key(), it.value(), it.headers.len()), (&b"k"[..], &b"bad"[..], 1));
            let status = handle.status().await.unwrap();
            let letters: u64 = status.streams.iter().map(|it| it.dead_letters).sum();
            assert_eq!((letters, status.output.unwrap().retry_records), (2, 2));
        });
    }
}

#[test]
fn a_wait_of_an_hour_is_healthy_and_delays_neither_rebalance_nor_shutdown() {
    let cluster = || TestCluster::without_zookeeper(1);
    run_with_topics(cluster, async |cluster| {
        let calls = Recorder::default();
        let member = async |id| {
            start(
                cluster,
                &[("consumer.id", id)],
                failing(SyncWay::new(Way::Closure), policy(secs(3_600)), &calls),
            )
            .await
        };
        produce(cluster, &["bad"]);
        let a = member("a").await;
        let failed = calls.take(2).await[1].0;
        sleep(secs(100)).await;
        let (status, key) = (a.status().await.unwrap(), TopicPartition::new(LATE, 0));
        assert_eq!((status.delayed[&key], status.time_lags[&key]), (secs(3_500), secs(0)));
        assert!(status.retried.is_empty() && Health::of(&status) == Health::Healthy);
        let b = member("b").await;
        settled(cluster, 2).await;
        for member in [a, b] {
            assert!(timeout(secs(1), member.shutdown()).await.unwrap().cut_off.is_empty());
        }
        tokio::time::sleep_until(failed + secs(3_570)).await;
        let _fresh = member("c").await;
        assert_eq!(calls.next().await.0 - failed, secs(3_600));
    });
}

#[test]
fn a_backlog_from_before_the_start_is_delivered_as_each_record_is_due() {
    for handler in retrying_handlers() {
        run_with_topics(TestCluster::new, async |cluster| {
            // the test clock starts at one second, and the last writer's clock is far ahead
            let (calls, began) = (Recorder::default(), Instant::now());
            for timestamp in [1_000, 31_000, 36_000, i64::MAX] {
                cluster.produce(LATE, TestRecord::value("x").timestamp(timestamp));
            }
            sleep(secs(50)).await;
            let _member = start(cluster, &[LARGEST], failing(handler, policy(secs(40)), &calls)).await;
            assert_eq!(
                Vec::from_iter(calls.take(4).await.iter().map(|it| (it.0 - began).as_secs())),
                [50, 70, 75, 90]
            );
        });
    }
}

#[test]
fn waiting_records_that_fill_the_stream_do_not_hide_one_that_is_due() {
    run_with_topics(TestCluster::new, async |cluster| {
        cluster.create_topic(LATE, 2);
        sleep(secs(1_000)).await;
        let (calls, properties) =
            (Recorder::default(), [("troupe.queued.max.bytes", "4000"), ("fetch.message.max.bytes", "4000")]);
        cluster.produce(LATE, TestRecord::value([0; 5_000]).partition(0).timestamp(1_000_000));
        let _member =
            start(cluster, &properties, failing(SyncWay::new(Way::Closure), policy(secs(900)), &calls)).await;
        sleep(secs(20)).await;
        cluster.produce(LATE, TestRecord::value("due").partition(1).timestamp(1));
        assert_eq!(calls.next().await.1, "retry.late due");
    });
}

#[test]
fn unsuitable_retry_topics_are_refused_or_reported_at_the_start() {
    run_with_topics(TestCluster::new, async |cluster| {
        for (subscription, name, delay, why) in [
            (topic().in_flight(InFlight::by_key(2)), SOON, secs(1), "allow_reordering"),
            (Subscription::matching(TopicFilter::white_list("o.*").unwrap()), SOON, secs(1), "by name"),
            (topic(), "orders", secs(1), "already uses"),
            (topic(), DEAD, secs(1), "already uses"),
            (topic(), "a b", secs(1), "topic's name"),
            (topic(), SOON, Duration::MAX, "365 days"),
        ] {
            let policy = retry(0).retry_topics([(name, delay)]).then(Then::DeadLetter(DEAD.into()));
            let builder = builder(cluster, "a", &[])
                .subscription(subscription.on_failure(policy).handle(recording().1));
            assert_mentions(&builder.start().await.unwrap_err().to_string(), &[name, why]);
        }
        let (log, _guard) = Log::begin();
        [SOON, LATE]
            .iter()
            .for_each(|topic| cluster.brokers().set_topic_config(topic, "retention.ms", "40000"));
        [SOON, DEAD].iter().for_each(|topic| cluster.brokers().set_cleanup_policy(topic, "compact"));
        let _member =
            start(cluster, &[], failing(SyncWay::new(Way::Closure), policy(secs(40)), &Recorder::default()))
                .await;
        sleep(secs(5)).await;
        let errors = Vec::from_iter(log.lines().filter(|it| it.contains("ERROR")));
        let has = |topic, text| errors.iter().any(|it| it.contains(topic) && it.contains(text));
        assert!(
            errors.len() == 3
                && has(LATE, "retention.ms")
                && has(SOON, "compacted")
                && has(DEAD, "compacted"),
            "{errors:?}"
        );
    });
}

#[test]
fn the_output_of_a_retried_record_has_its_own_origin() {
    run_with_topics(
        || TestCluster::new().topic(OUT, 1),
        async |cluster| {
            cluster.produce("orders", TestRecord::value("x").header("h", "1"));
            let subscribe = |out: Output| {
                topic().on_failure(policy(secs(40))).handle_async(async move |record| {
                    anyhow::ensure!(record.topic() == SOON);
                    Ok(out.emit(&record, Outgoing::to(OUT).headers(record.headers()))?)
                })
            };
            let _member = start_with(cluster, &[], subscribe).await;
            until("the retry has emitted", || output(cluster).len() == 1).await;
            assert_eq!(cluster.records(OUT)[0].headers, [("h".into(), Some("1".into()))]);
        },
    );
}

#[test]
fn the_retries_of_another_group_are_reported_and_not_handled() {
    for handler in retrying_handlers() {
        run_with_topics(TestCluster::new, async |cluster| {
            for group in ["other", "g", "other", "", "other"] {
                cluster.produce(
                    SOON,
                    TestRecord::value(group).header("kafka_dlt-original-consumer-group", group),
                );
            }
            cluster.group("other").commit(SOON, 0, 5);

            let calls = Recorder::default();
            let member = start(cluster, &[], failing(handler, policy(secs(40)), &calls)).await;
            group(cluster).until_handled(SOON).await;
            assert_eq!(
                Vec::from_iter(calls.all().into_iter().map(|it| it.1)),
                ["retry.soon g", "retry.soon "]
            );
            let stream = status(&member).await.streams.into_iter().find(|it| it.skipped == 3).unwrap();
            assert_mentions(&stream.last_skipped.unwrap().why, &["\"other\"", "its own retry topics"]);
        });
    }
}

#[test]
fn a_member_without_transactions_handles_no_aborted_retry() {
    run_with_topics(
        || TestCluster::without_zookeeper(1),
        async |cluster| {
            let killed = start(
                cluster,
                &HOURLY,
                failing(SyncWay::new(Way::Closure), policy(secs(900)), &Recorder::default()),
            )
            .await;
            sleep(secs(1)).await;
            produce(cluster, &["bad"]);
            sleep(secs(1)).await;
            cluster.kill(&killed).await;
            assert_eq!(cluster.brokers().abort_transactions(), 1);
            let calls = Recorder::default();
            let member = builder(cluster, "b", &[]).subscription(failing(
                SyncWay::new(Way::Closure),
                policy(secs(900)),
                &calls,
            ));
            let _member = member.start().await.unwrap();
            sleep(secs(70)).await;
            assert_eq!(
                Vec::from_iter(calls.all().into_iter().map(|it| it.1)),
                ["orders bad", "retry.soon bad"]
            );
        },
    );
}
