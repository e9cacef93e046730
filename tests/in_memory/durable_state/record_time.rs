//! `Changelog::record_time`, with a grace of 5 s. The test's clock begins at second 1.

use kafka_troupe::status::TimerWait;
use kafka_troupe::testkit::TestRecord;
use kafka_troupe_actors::consumer_system::actions::Action;

use super::*;

pub fn in_record_time() -> Changelog {
    Changelog::topic(CHANGELOG).record_time(secs(5))
}

async fn member_with(cluster: &TestCluster, style: Style, switch: &Switch) -> ConsumerHandle {
    start(cluster, &[ON], style.subscribe(topic(), in_record_time(), switch)).await
}

async fn member(cluster: &TestCluster, style: Style) -> ConsumerHandle {
    member_with(cluster, style, &Switch::default()).await
}

/// Appends inputs to partition 0, each with the second of its timestamp.
pub fn produce_dated(cluster: &TestCluster, inputs: &[(i64, &str)]) {
    for (second, input) in inputs {
        cluster.produce("orders", TestRecord::value(*input).partition(0).timestamp(second * 1_000));
    }
}

#[test]
fn timers_and_their_output_take_their_places_between_the_records_of_a_backlog() {
    for style in Style::ALL {
        run_with_state(async |cluster| {
            sleep(secs(100)).await;
            produce_dated(
                cluster,
                &[
                    (10, "wake clock-a 10; wake clock-b 20; wake clock-c 21"),
                    (19, "now"),
                    (24, "now"),
                    (25, "now"),
                    (21, "now"),
                    (40, "now"),
                ],
            );

            let _member = member(cluster, style).await;
            commit(cluster, &[]).await;

            let expected = "now=19 now=24 clock-a now=20 now=25 now=21 clock-b now=30 clock-c now=31 now=40";
            assert_eq!(output(cluster).join(" "), expected, "{style:?}");
        });
    }
}

#[test]
fn without_further_input_a_timer_fires_twice_the_grace_after_its_time() {
    run_with_state(async |cluster| {
        let began = Instant::now();
        let _member = member(cluster, Style::Sync).await;
        produce_dated(cluster, &[(1, "wake clock 30")]);

        until_promptly("the timer", || !output(cluster).is_empty()).await;
        assert!((40..43).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
        assert_eq!(output(cluster), ["clock", "now=31"]);
    });
}

#[test]
fn a_call_sees_no_value_that_has_expired_by_its_time_and_a_question_does() {
    run_with_state(async |cluster| {
        sleep(secs(20)).await;
        let inputs = [
            (10, "keep a 10; keep b until 21; add c"),
            (19, "read a; list"),
            (20, "read a; list"),
            (21, "list"),
            (19, "read a"),
        ];
        produce_dated(cluster, &inputs);

        let member = member(cluster, Style::Sync).await;
        assert_eq!(counts(&member, 0).await, "a=1 b=1 c=1");

        until("the expiries", || stored(cluster, 0) == "c=1").await;
        assert_eq!(output(cluster), ["a=1", "a=1 b=1 c=1", "a=0", "b=1 c=1", "c=1", "a=1"]);
    });
}

#[test]
fn an_existing_changelog_keeps_its_deadlines_and_a_record_after_an_expiry_is_no_duplicate() {
    run_with_state(async |cluster| {
        prepare(cluster, &["keep seen until 30"]).await;
        sleep(secs(60)).await;
        produce_dated(cluster, &[(29, "read seen"), (35, "read seen")]);

        let _member = member(cluster, Style::Sync).await;
        commit(cluster, &[]).await;
        assert_eq!(output(cluster), ["seen=1", "seen=0"]);
    });
}

#[test]
fn expired_keys_make_room_for_a_backlog_as_health_advises() {
    run_once(async |cluster| {
        let fill = |second, prefix: &str| {
            let inputs = Vec::from_iter(
                (0..600).map(|number| format!("keep {prefix}{number:03} until {}", second + 12)),
            );
            produce_dated(cluster, &Vec::from_iter(inputs.iter().map(|input| (second, &**input))));
        };
        // 600 keys take 60% of this
        let limited = || on_wall_clock().max_bytes(153_000);
        let deploy = async |changelog| {
            start(cluster, &[ON], Style::Sync.subscribe(topic(), changelog, &Switch::default())).await
        };

        fill(0, "a");
        let first = deploy(limited()).await;
        commit(cluster, &[]).await;
        first.shutdown().await;

        sleep(secs(15)).await;
        fill(15, "b");
        let standing = deploy(limited()).await;
        let why = failure(&standing, FaultKind::RecordRetried).await;
        assert!(why.find("raise Changelog::max_bytes") < why.find("Changelog::record_time"), "{why}");
        assert_mentions(&why, &["raise Changelog::max_bytes"]);

        let timer = state_status(&standing, 0).await.unwrap().due_timer.unwrap();
        assert_eq!((&*timer.name, timer.is_expiry, timer.waits_for), ("counts", true, TimerWait::Input));
        standing.shutdown().await;

        let _member = deploy(limited().record_time(secs(1))).await;
        commit(cluster, &[]).await;
    });
}

#[test]
fn a_backlog_of_a_hundred_lifetimes_needs_the_memory_of_one_and_few_seals() {
    for command in ["keep", "wake"] {
        run_once(async |cluster| {
            sleep(secs(2_100)).await;
            let records = (0..2_000).map(|second| {
                let input = format!("{command} k{second:04} 20; delete rang-k{:04}", (second - 25).max(0));
                TestRecord::value(input).timestamp(second * 1_000)
            });
            records.for_each(|record| _ = cluster.produce("orders", record));

            // a running member has the 30 keys of a lifetime and twice the grace
            let changelog = in_record_time().max_bytes(30 * 160);
            let _member =
                start(cluster, &[ON], Style::Sync.subscribe(topic(), changelog, &Switch::default())).await;
            commit(cluster, &[]).await;

            let marks = cluster
                .records(CHANGELOG)
                .iter()
                .filter(|record| record.key.as_deref() == Some(&[0]))
                .count();
            assert!(marks < 100, "{command}: {marks} seals");
        });
    }
}

#[test]
fn a_record_from_the_future_or_without_a_timestamp_fires_nothing_and_is_reported() {
    let (log, _guard) = Log::begin();

    run_with_state(async |cluster| {
        sleep(secs(100)).await;
        produce_dated(cluster, &[(10, "wake x 10; keep a 10"), (31_000_000, "read a; now")]);
        cluster.produce("orders", TestRecord::value("read a; now").timestamp(-1));
        produce_dated(cluster, &[(30, "read a")]);

        let member = member(cluster, Style::Sync).await;
        commit(cluster, &[]).await;

        let output = output(cluster);
        let is_wall_clock = |text: &str| text.strip_prefix("now=10").is_some_and(|rest| rest.len() == 1);
        assert!(is_wall_clock(&output[1]) && is_wall_clock(&output[3]), "{output:?}");
        assert_eq!([0, 2, 4, 5].map(|index| &*output[index]), ["a=1", "a=1", "x", "a=0"]);
        assert_eq!(state_status(&member, 0).await.unwrap().untimed_records, 2);
    });
    assert_mentions(&log.warnings().concat(), &["ahead by more than the grace", "it has no timestamp"]);
}

#[test]
fn a_record_waits_for_a_failing_timer_until_that_succeeds_or_is_skipped() {
    for style in Style::ALL {
        for (key, is_skipped) in [("flaky", false), ("panic", false), ("flaky", true)] {
            run_with_state(async |cluster| {
                sleep(secs(100)).await;
                produce_dated(
                    cluster,
                    &[(10, &format!("wake {key} 1")), (15, "emit before"), (16, "emit after")],
                );

                let switch = Switch::default();
                let skipping = topic().on_failure(retry(0).then(Then::Skip));
                let member =
                    start(cluster, &[ON], style.subscribe(skipping, in_record_time(), &switch)).await;
                fault_with(&member, "skip_timer(").await;
                assert_eq!((output(cluster), committed(cluster, 0)), (vec!["before".to_owned()], Some(2)));

                if is_skipped {
                    let preview = member.blocking_record(orders(0), 2).await.unwrap();
                    member.act(orders(0), Action::SkipTimer(preview.timer.unwrap())).await.unwrap();
                } else {
                    switch.store(true, SeqCst);
                }
                commit(cluster, &[]).await;

                let fired = if is_skipped { "" } else { key };
                assert_eq!(output(cluster).concat(), format!("before{fired}after"), "{style:?}");
                until_healthy(&member).await;
            });
        }
    }
}

#[test]
fn a_timer_that_repeats_without_end_can_be_paused_moved_and_skipped() {
    for interval in [0, 1] {
        run_with_state(async |cluster| {
            sleep(secs(1_000_000)).await;
            produce_dated(
                cluster,
                &[(0, &format!("wake slow-every-{interval} 1")), (1_000_000, "add today")],
            );

            let first = member(cluster, Style::Async).await;
            let why = failure(&first, FaultKind::TimerFailed).await;
            assert_mentions(
                &why,
                &["slow-every", "keeps setting a timer that is already due", "skip_timer("],
            );

            first.pause([orders(0)]).await.unwrap();
            sleep(secs(3)).await;
            let calls = output(cluster).len();
            sleep(secs(10)).await;
            assert_eq!(output(cluster).len(), calls);

            first.resume([orders(0)]).await.unwrap();
            until("further calls", || output(cluster).len() > calls).await;
            assert!(timeout(secs(5), first.shutdown()).await.unwrap().is_complete());

            let second = member(cluster, Style::Async).await;
            failure(&second, FaultKind::TimerFailed).await;
            let number = state_status(&second, 0).await.unwrap().failing_timer.unwrap();
            sleep(secs(5)).await;
            assert_eq!(committed(cluster, 0), Some(1));

            second.skip_timer("orders", 0, number).await.unwrap();
            commit(cluster, &[]).await;
            until_healthy(&second).await;
        });
    }
}

#[test]
fn a_record_that_waits_for_many_slow_timers_is_no_failure() {
    run_with_state(async |cluster| {
        sleep(secs(100)).await;
        let timers = Vec::from_iter((0..160).map(|number| format!("wake slow{number} 1"))).join("; ");
        produce_dated(cluster, &[(10, &timers), (50, "emit last")]);

        let member = member(cluster, Style::Async).await;
        while committed(cluster, 0) != Some(2) {
            let health = member.health().await;
            assert!(!matches!(health, Health::Failing { .. }), "{health:?}");
            sleep(secs(1)).await;
        }
        assert_eq!(output(cluster)[160], "last");
    });
}

#[test]
fn the_timers_before_a_record_that_fails_stay_fired_once() {
    for style in Style::ALL {
        for failure in ["flaky", "panic"] {
            run_with_state(async |cluster| {
                sleep(secs(100)).await;
                let failing = format!("add lost; emit lost; {failure}");
                produce_dated(cluster, &[(10, "wake x 1; keep a 1"), (20, &failing), (21, "emit last")]);

                let skipping = topic().on_failure(retry(1).then(Then::Skip));
                let _member =
                    start(cluster, &[ON], style.subscribe(skipping, in_record_time(), &Switch::default()))
                        .await;
                commit(cluster, &[]).await;

                assert_eq!(output(cluster), ["x", "last"], "{style:?}, {failure}");
                assert_eq!(stored(cluster, 0), "rang-x=1");
            });
        }
    }
}

#[test]
fn a_record_that_waits_for_timers_does_not_hold_up_the_recreation_of_its_topic() {
    run_with_state(async |cluster| {
        sleep(secs(100)).await;
        let timers = Vec::from_iter((0..40).map(|number| format!("wake slow{number} 1"))).join("; ");
        produce_dated(cluster, &[(10, &timers), (50, "emit old")]);

        let _member = member(cluster, Style::Async).await;
        until_promptly("a first timer", || !output(cluster).is_empty()).await;
        cluster.delete_topic("orders");
        cluster.create_topic("orders", 1);
        produce_dated(cluster, &[(100, "emit new")]);

        until("the new record", || output(cluster).contains(&"new".to_owned())).await;
        assert_eq!(output(cluster).iter().filter(|text| text.starts_with("slow")).count(), 40);
    });
}
