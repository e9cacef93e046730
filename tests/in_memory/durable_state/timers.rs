//! Durable timers and expiries.

use kafka_troupe::error::SkipError;
use kafka_troupe::status::TimerWait;
use kafka_troupe_actors::consumer_system::actions::Action;

use super::*;

#[test]
fn a_timer_commits_once_without_input_also_after_a_hand_over_or_a_kill() {
    for style in Style::ALL {
        in_each(one_of(protocols(), Group::Consumer), async |cluster| {
            create_topics(cluster, 1);
            let member = async |id| {
                let subscribed = style.subscribe(topic(), on_wall_clock(), &Switch::default());
                builder(cluster, id, &[ON]).subscription(subscribed).start().await.unwrap()
            };

            let first = member("a").await;
            commit(cluster, &["wake first 10; wake second 30; wake third 60"]).await;
            sleep(secs(9)).await;
            assert!(output(cluster).is_empty());
            sleep(secs(3)).await;
            assert_eq!(output(cluster), ["first"], "{style:?}");
            first.shutdown().await;

            let second = member("b").await;
            until_promptly("the second timer", || output(cluster).len() == 2).await;
            cluster.kill(&second).await;

            let _third = member("c").await;
            sleep(secs(100)).await;
            assert_eq!(output(cluster), ["first", "second", "third"]);
            assert_eq!(stored(cluster, 0), "rang-first=1 rang-second=1 rang-third=1");
        });
    }
}

#[test]
#[ignore = "long run: more groups"]
fn a_timer_commits_once_without_input_also_after_a_hand_over_or_a_kill_in_more_groups() {
    in_more_groups(a_timer_commits_once_without_input_also_after_a_hand_over_or_a_kill);
}

#[test]
fn a_timer_counts_once_whatever_happens_to_its_commit() {
    let fates = [
        (ApiKey::EndTxn, Fate::LoseResponse),
        (ApiKey::EndTxn, Fate::Close),
        (ApiKey::EndTxn, Fate::ApplyLate(secs(40))),
        (ApiKey::EndTxn, Fate::RespondLate(secs(40))),
        (ApiKey::TxnOffsetCommit, Fate::Ignore),
        (ApiKey::Produce, Fate::LoseResponse),
    ];

    for (api, fate) in fates {
        run_with_state(async |cluster| {
            let member = start(cluster, &[ON], keeping()).await;
            commit(cluster, &["wake x 5"]).await;

            once(cluster, api, fate);
            sleep(secs(120)).await;
            assert_eq!(output(cluster), ["x"], "{api:?}, {fate:?}");
            assert_eq!(counts(&member, 0).await, "rang-x=1", "{api:?}, {fate:?}");
        });
    }
}

#[test]
fn a_timer_counts_once_if_its_stream_restarts_while_its_writes_are_late() {
    run_with_state(async |cluster| {
        let member = keeper(cluster, "a").await;
        commit(cluster, &["wake x 5"]).await;
        let stream =
            status(&member).await.actors.into_iter().find(|actor| actor.name.starts_with("stream")).unwrap();

        let writes = requests(cluster, ApiKey::Produce);
        once(cluster, ApiKey::Produce, Fate::ApplyLate(secs(5)));
        sleep(millis(6_500)).await;
        assert!(output(cluster).is_empty() && writes.count() <= 1);
        crash(&member, &stream.name);

        sleep(secs(30)).await;
        assert_eq!(
            (output(cluster), counts(&member, 0).await),
            (vec!["x".to_owned()], "rang-x=1".to_owned())
        );
    });
}

#[test]
fn the_output_of_many_due_timers_is_divided_among_small_seals() {
    run_with_state(async |cluster| {
        let inputs = Vec::from_iter((0..100).map(|number| format!("wake loud{number} 30")));
        prepare(cluster, &Vec::from_iter(inputs.iter().map(String::as_str))).await;
        sleep(secs(60)).await;

        let marks =
            || cluster.records(CHANGELOG).iter().filter(|record| record.key.as_deref() == Some(&[0])).count();
        let marks_before = marks();
        let _member = keeper(cluster, "a").await;
        until("all timers", || output(cluster).len() == 200).await;

        assert!(marks() - marks_before >= 10, "500 kB were written in {} seals", marks() - marks_before);
    });
}

#[test]
fn a_later_timer_replaces_the_earlier_one_and_a_cancelled_one_does_not_fire() {
    run_with_state(async |cluster| {
        let _member = keeper(cluster, "a").await;
        commit(cluster, &["wake replaced 5; wake cancelled 5; wake kept 10"]).await;
        commit(cluster, &["wake replaced 15; cancel cancelled"]).await;

        sleep(secs(20)).await;
        assert_eq!(output(cluster), ["kept", "replaced"]);
    });
}

#[test]
fn a_due_timer_waits_for_the_input_that_existed_at_its_time() {
    run_with_state(async |cluster| {
        prepare(cluster, &["wake paid 10; wake unpaid 10; keep session 10"]).await;
        produce(cluster, &["sleep 3000", "cancel paid; add session"]);
        sleep(secs(60)).await;

        let subscribed = Style::Async.subscribe(topic(), on_wall_clock(), &Switch::default());
        let _member = start(cluster, &[ON], subscribed).await;
        sleep(secs(20)).await;

        assert_eq!(stored(cluster, 0), "rang-unpaid=1 session=2");
    });
}

#[test]
fn a_restored_key_expires_and_a_plain_put_ends_the_expiry() {
    run_with_state(async |cluster| {
        prepare(cluster, &["keep short 30; keep long 3000; keep renewed 30", "add renewed"]).await;
        cluster.compact(CHANGELOG);

        let member = keeper(cluster, "a").await;
        assert_eq!(counts(&member, 0).await, "long=1 renewed=2 short=1");

        sleep(secs(35)).await;
        assert_eq!(
            (counts(&member, 0).await, stored(cluster, 0)),
            ("long=1 renewed=2".to_owned(), "long=1 renewed=2".to_owned())
        );
    });
}

#[test]
fn a_failing_timer_is_retried_and_leaves_nothing_while_records_continue() {
    for style in Style::ALL {
        for key in ["flaky", "panic"] {
            run_with_state(async |cluster| {
                let switch = Switch::default();
                let member = start(cluster, &[ON], style.subscribe(topic(), on_wall_clock(), &switch)).await;
                commit(cluster, &[&format!("wake {key} 1; wake later 2")]).await;

                sleep(secs(5)).await;
                commit(cluster, &["add a"]).await;
                assert_eq!(
                    (stored(cluster, 0), output(cluster)),
                    ("a=1".to_owned(), vec![]),
                    "{style:?}, {key}"
                );
                assert!(state_status(&member, 0).await.unwrap().failing_timer.is_some(), "{style:?}, {key}");

                switch.store(true, SeqCst);
                until("both timers", || output(cluster) == [key, "later"]).await;
                until_healthy(&member).await;
            });
        }
    }
}

#[test]
fn health_names_a_failing_timer_and_the_call_that_skips_it() {
    run_with_state(async |cluster| {
        let member = keeper(cluster, "a").await;
        commit(cluster, &["wake flaky 1; wake later 2"]).await;

        let why = failure(&member, FaultKind::TimerFailed).await;
        assert_mentions(&why, &["timer alarm of key \"flaky\"", "the switch is off"]);
        let (_, advised) = why.split_once("skip_timer(\"orders\", 0, ").unwrap();
        let number: u32 = advised.split(')').next().unwrap().parse().unwrap();

        let refusal = member.skip_timer("orders", 0, number ^ 1).await.unwrap_err();
        assert!(matches!(refusal, SkipError::TimerNotFailing { .. }), "{refusal}");

        member.skip_timer("orders", 0, number).await.unwrap();
        until("the later timer", || output(cluster) == ["later"]).await;
        until_healthy(&member).await;

        // The same through the dashboard's preview and action.
        commit(cluster, &["wake flaky 1; wake last 2"]).await;
        failure(&member, FaultKind::TimerFailed).await;
        let preview = member.blocking_record(orders(0), 2).await.unwrap();

        member.act(orders(0), Action::SkipTimer(preview.timer.unwrap())).await.unwrap();
        until("the last timer", || output(cluster) == ["later", "last"]).await;
    });
}

#[test]
fn overdue_timers_hold_up_neither_commits_nor_records_nor_a_shutdown() {
    const TIMERS: usize = 5_000;

    run_with_state(async |cluster| {
        let inputs = Vec::from_iter((0..TIMERS).map(|number| format!("wake {number} 30")));
        prepare(cluster, &Vec::from_iter(inputs.iter().map(String::as_str))).await;
        sleep(secs(60)).await;

        let slow = Style::Async.subscribe(topic(), on_wall_clock(), &Switch::default());
        let member = start(cluster, &[ON], slow).await;
        until_promptly("a first commit of timers", || !output(cluster).is_empty()).await;

        commit(cluster, &["add a"]).await;
        assert!(member.shutdown().await.is_complete());
        assert!(output(cluster).len() < TIMERS / 2, "{}", output(cluster).len());

        let _successor = keeper(cluster, "b").await;
        sleep(secs(20)).await;
        let mut fired = output(cluster);
        assert_eq!(fired.len(), TIMERS);

        fired.sort();
        fired.dedup();
        assert_eq!(fired.len(), TIMERS);
    });
}

#[test]
fn timers_wait_while_the_partition_is_paused_or_its_topic_is_deleted() {
    run_with_state(async |cluster| {
        let member = keeper(cluster, "a").await;
        commit(cluster, &["wake paused 5; wake deleted 40"]).await;

        member.pause([orders(0)]).await.unwrap();
        sleep(secs(20)).await;
        assert!(output(cluster).is_empty());

        let timer = state_status(&member, 0).await.unwrap().due_timer.unwrap();
        assert_eq!((&*timer.name, timer.is_expiry, timer.waits_for), ("alarm", false, TimerWait::Resume));
        assert!((secs(14)..secs(18)).contains(&timer.overdue), "{timer:?}");

        member.resume([orders(0)]).await.unwrap();
        until_promptly("the first timer", || output(cluster) == ["paused"]).await;

        cluster.delete_topic("orders");
        sleep(secs(60)).await;
        assert_eq!(output(cluster), ["paused"]);
    });
}

/// Gives each partition an expiry in each of the next 40 seconds.
fn produce_steady_expiries(cluster: &TestCluster, partitions: i32) {
    let input = Vec::from_iter((1..=40).map(|second| format!("keep k{second} {second}"))).join("; ");
    (0..partitions).for_each(|partition| produce_to(cluster, partition, &[&input]));
}

#[test]
fn the_requests_for_steady_expiries_do_not_grow_with_the_partitions() {
    run_on(
        || TestCluster::without_zookeeper(1),
        async |cluster| {
            create_topics(cluster, 24);
            cluster.brokers().set_script(|_| Fate::RespondLate(millis(2)));
            let _member = keeper(cluster, "a").await;
            produce_steady_expiries(cluster, 24);
            commit(cluster, &[]).await;
            sleep(secs(5)).await;

            let dials = cluster.brokers().dials();
            for api in [ApiKey::ListOffsets, ApiKey::Metadata] {
                let seen = requests(cluster, api);
                sleep(secs(10)).await;
                assert!((5..=90).contains(&seen.count()), "{api:?}: {}", seen.count());
            }
            assert!(
                cluster.brokers().dials() <= dials + 2,
                "{} new connections",
                cluster.brokers().dials() - dials
            );

            assert!(!stored(cluster, 23).contains("k22="), "{}", stored(cluster, 23));
        },
    );
}

#[test]
fn a_leader_that_does_not_list_its_offsets_delays_only_the_timers_of_its_partitions() {
    run_on(
        || with_long_poll(TestCluster::without_zookeeper(2)),
        async |cluster| {
            create_topics(cluster, 2);
            (0..2).for_each(|partition| cluster.brokers().set_leader(&orders(partition), Some(partition)));
            let _member = keeper(cluster, "a").await;

            produce_to(cluster, 0, &["wake held 5"]);
            produce_to(cluster, 1, &["wake free 6"]);
            commit(cluster, &[]).await;

            cluster.brokers().set_script(|request| {
                let is_ignored = request.broker == 0 && request.api == ApiKey::ListOffsets.code();
                if is_ignored { Fate::Ignore } else { Fate::Respond }
            });
            sleep(secs(9)).await;
            assert_eq!(output(cluster), ["free"]);
        },
    );
}

#[test]
fn many_slow_timers_do_not_keep_the_other_partitions_of_their_stream_waiting() {
    run_with_state(async |cluster| {
        create_topics(cluster, 2);
        let _member = keeper(cluster, "a").await;
        let timers = Vec::from_iter((0..600).map(|number| format!("wake blocking-{number} 5"))).join("; ");
        commit(cluster, &[&timers]).await;

        until_promptly("the first timers", || !output(cluster).is_empty()).await;
        let fired = output(cluster).len();
        produce_to(cluster, 1, &["emit other"]);

        until("all output", || output(cluster).len() == 601).await;
        let position = output(cluster).iter().position(|line| line == "other").unwrap();
        assert!(position < 300, "{fired} timers had fired, and the record came after {position}");
    });
}
