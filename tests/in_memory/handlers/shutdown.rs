//! Shutdowns at awkward moments.

use crate::harness::*;

#[track_caller]
fn assert_group_is_empty(cluster: &TestCluster) {
    for topic in cluster.zookeeper().children("/consumers/g/owners") {
        assert_eq!(cluster.zookeeper().children(&format!("/consumers/g/owners/{topic}")), [""; 0], "{topic}");
    }
    assert_eq!(group(cluster).members(), [""; 0]);
}

fn all() -> TopicFilter {
    TopicFilter::white_list(".*").unwrap()
}

#[test]
fn a_topic_created_during_a_shutdown_does_not_delay_it() {
    run_timed(async |cluster| {
        for moment in 0..60u64 {
            let slow = Script::always(Action::Sleep(millis(30)));
            let builder = builder(cluster, "a", &[])
                .subscription(Subscription::matching(all()).streams(2).handle(slow.factory()));
            let handle = builder.start().await.unwrap();
            produce(cluster, &["record"]);
            let name = format!("new-{moment}");
            let (brokers, topic) = (cluster.brokers().clone(), name.clone());
            let appears = async move {
                sleep(millis(moment)).await;
                brokers.create_topic(&topic, 2);
                brokers.append(&TopicPartition::new(topic.as_str(), 0), &["first"]);
            };
            let stops = async {
                sleep(millis(30)).await;
                let began = Instant::now();
                let outcome = handle.shutdown().await;
                (outcome, began.elapsed())
            };
            let ((outcome, took), ()) = tokio::join!(stops, appears);
            assert!(outcome.is_complete(), "{moment}: {outcome:?}");
            assert!(took < secs(10), "{moment}: {took:?}");
            assert_group_is_empty(cluster);
            cluster.delete_topic(&name);
        }
    });
}

/// The bound is two rebalance backoffs plus the connection timeout, at any moment of a rebalance.
#[test]
fn a_shutdown_without_zookeeper_returns_in_bounded_time() {
    run_timed(async |cluster| {
        for moment in 0..40u64 {
            let name = format!("m{moment}");
            let handle = builder(cluster, &name, &[])
                .subscription(Subscription::topic("orders").pull())
                .start()
                .await
                .unwrap();
            let other = format!("/consumers/g/ids/g_other-{moment}");
            sleep(millis(500)).await;
            // trigger a rebalance, then disconnect
            cluster.zookeeper().put(
                &other,
                br#"{"version":1,"subscription":{"orders":1},"pattern":"static","timestamp":"1"}"#,
            );
            sleep(millis(moment * 50)).await;
            cluster.zookeeper().sessions_of(&name).into_iter().for_each(|id| cluster.zookeeper().suspend(id));
            sleep(millis(moment * 100)).await;
            let began = Instant::now();
            let outcome = handle.shutdown().await;
            let most = millis(2 * 2_000 + 6_000);
            assert!(began.elapsed() <= most, "{moment}: {:?}", began.elapsed());
            assert!(!outcome.is_complete(), "{moment}: ZooKeeper was unreachable");
            cluster.zookeeper().sessions_of(&name).into_iter().for_each(|id| cluster.zookeeper().expire(id));
            cluster.zookeeper().remove(&other);
        }
    });
}

#[test]
fn every_wildcard_stream_ends_exactly_once() {
    run(async |cluster| {
        for topic in ["one", "two", "three"] {
            cluster.create_topic(topic, 2);
            cluster.produce(topic, "record");
        }
        let pulling = builder(cluster, "p", &[])
            .subscription(Subscription::matching(all()).streams(2).pull())
            .start()
            .await
            .unwrap();
        let waiting = pulling.matching_streams().into_iter().map(|mut stream| {
            actix::spawn(async move {
                while stream.next().await.is_some() {}
                for _ in 0..3 {
                    assert!(stream.next().await.is_none(), "the stream stays ended");
                }
            })
        });
        let waiting: Vec<_> = waiting.collect();
        // a filter that matches nothing, too
        let none = TopicFilter::white_list("no-such").unwrap();
        let idle = builder(cluster, "i", &[])
            .subscription(Subscription::matching(none).pull())
            .start()
            .await
            .unwrap();
        let mut idle_stream = idle.matching_streams().remove(0);
        let slow = Script::always(Action::Sleep(millis(30)));
        let builder = builder(cluster, "h", &[])
            .subscription(Subscription::matching(all()).streams(2).handle(slow.factory()));
        let handling = builder.start().await.unwrap();
        sleep(secs(3)).await;
        for member in [pulling, idle, handling] {
            assert!(member.shutdown().await.is_complete());
        }
        for stream in waiting {
            timeout(PATIENCE, stream).await.unwrap().unwrap();
        }
        assert!(timeout(PATIENCE, idle_stream.next()).await.unwrap().is_none());
        slow.stopped.reaches(2).await;
        sleep(secs(10)).await;
        assert_eq!(slow.stopped.count(), 2, "and once");
        assert_group_is_empty(cluster);
    });
}

#[test]
fn a_record_handled_just_before_the_shutdown_is_committed() {
    run_timed(async |cluster| {
        produce_batch(cluster, &["x"; 400]);
        let mut before = 0;
        for moment in 0..70u64 {
            let slow = Script::always(Action::Sleep(millis(30)));
            let handle = start(cluster, &[DAILY_COMMIT], topic().handle(slow.factory())).await;
            slow.seen.reaches(1).await;
            sleep(millis(moment)).await;
            assert!(handle.shutdown().await.is_complete());
            let done = slow.done.count();
            assert_eq!(done, slow.seen.count(), "none is cut off");
            before += done;
            assert_eq!(committed(cluster, 0), Some(before as i64), "{moment}");
            assert_group_is_empty(cluster);
        }
    });
}

#[test]
fn a_second_shutdown_waits_for_the_first_and_a_third_returns_at_once() {
    run_timed(async |cluster| {
        let slow = Script::always(Action::Sleep(secs(2)));
        let handle = start(cluster, &[], topic().handle(slow.factory())).await;
        produce(cluster, &["record"]);
        slow.seen.reaches(1).await;
        let began = Instant::now();
        let second = async {
            sleep(millis(500)).await;
            let outcome = handle.shutdown().await;
            assert_eq!(slow.done.count(), 1, "it has waited as well");
            outcome
        };
        let (first, second) = tokio::join!(handle.shutdown(), second);
        assert!(first.is_complete());
        assert_eq!(first, second);
        assert!(began.elapsed() < secs(3), "{:?}", began.elapsed());
        let ended = Instant::now();
        assert_eq!(handle.shutdown().await, first);
        assert_eq!(ended.elapsed(), Duration::ZERO);
        assert_eq!(committed(cluster, 0), Some(1));
        assert_group_is_empty(cluster);
    });
}

/// Shuts down a member whose handler hangs at offset 1.
fn check_cut_off(
    limit: Duration,
    shutdown: impl AsyncFnOnce(ConsumerHandle) -> kafka_troupe::ShutdownOutcome,
) {
    run_timed(async |cluster| {
        produce(cluster, &["handled", "stuck"]);
        let script = Script::on("stuck", Action::Block);
        let handle = start(cluster, &[DAILY_COMMIT], topic().handle(script.factory())).await;
        script.seen.reaches(2).await;
        let began = Instant::now();
        let outcome = shutdown(handle).await;
        assert!(began.elapsed() <= limit, "{:?}", began.elapsed());
        assert_eq!(outcome.cut_off.len(), 1, "{outcome:?}");
        assert!(outcome.cut_off[0].starts_with("orders-0: the record at offset 1 "), "{outcome:?}");
        assert_eq!(committed(cluster, 0), Some(1));
        assert_group_is_empty(cluster);
    });
}

#[test]
fn a_handler_that_misses_the_deadline_is_cut_off_and_reported() {
    for deadline in [secs(1), secs(8)] {
        check_cut_off(deadline, async |handle| handle.shutdown_within(deadline).await);
    }
}

#[test]
fn a_second_shutdown_can_shorten_the_deadline_but_not_extend_it() {
    for (second, limit) in [(500, 1_000), (60_000, 4_500)] {
        check_cut_off(millis(limit), async |handle| {
            let hurry = async {
                sleep(millis(400)).await;
                handle.shutdown_within(millis(second)).await
            };
            let (outcome, hurried) = tokio::join!(handle.shutdown(), hurry);
            assert_eq!(outcome, hurried);
            outcome
        });
    }
}

/// A signal and the end of the runtime both shut down within `troupe.shutdown.timeout.ms`.
#[test]
fn the_default_shutdown_timeout_leaves_handlers_their_whole_drain_timeout() {
    for is_running_already in [false, true] {
        run_in(Group::Cooperative, async |cluster| {
            let slow = Script::always(Action::Sleep(millis(19_900)));
            let handle = start(cluster, &[], topic().handle(slow.factory())).await;
            produce(cluster, &["record"]);
            slow.seen.reaches(1).await;
            if is_running_already {
                handle
                    .address()
                    .send(kafka_troupe::messages::Shutdown { within: None, why: "a test" })
                    .await
                    .unwrap();
                sleep(millis(10)).await;
            }
            assert_eq!(handle.shutdown_within(handle.config().shutdown_timeout).await.cut_off, [""; 0]);
            assert_eq!(committed(cluster, 0), Some(1));
        });
    }
}

#[test]
fn ended_waits_for_the_end_without_causing_it() {
    run(async |cluster| {
        produce(cluster, &["stuck"]);
        let script = Script::always(Action::Block);
        let member = start(cluster, &[], topic().handle(script.factory())).await;

        timeout(secs(20), member.ended()).await.unwrap_err();
        assert_eq!(group(cluster).members().len(), 1);

        let (ended, _) = tokio::join!(member.ended(), member.shutdown_within(secs(2)));
        assert_mentions(&ended.unwrap_err().to_string(), &["offset 0 is still being handled"]);

        script.unblock();
        let member = start(cluster, &[], topic().handle(script.factory())).await;
        let outcome = member.shutdown().await;
        assert_eq!(member.ended().await.unwrap(), outcome);
    });
}
