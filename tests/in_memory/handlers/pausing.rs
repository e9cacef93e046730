//! Paused partitions and topics deliver nothing, and lose or repeat nothing when they resume.

use kafka_troupe_actors::consumer_system::PauseError;

use crate::harness::*;

#[test]
fn a_pause_affects_only_its_partition() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 2);
        let (handle, seen) = scripted(cluster, FailurePolicy::default(), &Script::default()).await;
        produce(cluster, &["0"]);
        assert_eq!(seen.next().await, "0");
        handle.pause([orders(0)]).await.unwrap();
        produce(cluster, &["1", "2"]);
        produce_to(cluster, 1, &["other"]);
        assert_eq!(seen.next().await, "other");
        let fetches = cluster.brokers().fetches(&orders(0));
        sleep(secs(105)).await;
        assert_eq!(seen.settled().await, [""; 0]);
        assert_eq!(cluster.brokers().fetches(&orders(0)), fetches, "it is not fetched");
        let halted = halted(&handle).await;
        assert_eq!((halted.partition, &*halted.reason, halted.offset, halted.attempts), (0, "paused", 1, 0));
        assert_eq!(status(&handle).await.partitions[0].halted, ["paused"]);
        handle.resume([orders(0)]).await.unwrap();
        assert_eq!(seen.take(2).await, ["1", "2"]);
        assert_eq!(status(&handle).await.halted, []);
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
    });
}

#[test]
fn the_record_in_flight_during_a_pause_is_acknowledged_and_not_repeated() {
    for resumed_before_it_is_done in [true, false] {
        run(async |cluster| {
            let script = Script::on("1", Action::Block);
            produce_batch(cluster, &["0", "1", "2"]);
            produce(cluster, &["3", "4"]);
            let (handle, seen) = scripted(cluster, FailurePolicy::default(), &script).await;
            assert_eq!(seen.take(2).await, ["0", "1"]);
            handle.pause([orders(0)]).await.unwrap();
            if resumed_before_it_is_done {
                handle.resume([orders(0)]).await.unwrap();
            }
            assert_eq!(seen.settled().await, [""; 0]);
            script.unblock();
            if !resumed_before_it_is_done {
                assert_eq!(seen.settled().await, [""; 0]);
                assert_eq!(committed(cluster, 0), Some(2), "what was in flight is acknowledged");
                handle.resume([orders(0)]).await.unwrap();
            }
            assert_eq!(seen.take(3).await, ["2", "3", "4"]);
            assert_eq!(seen.settled().await, [""; 0]);
            assert_eq!(shut_down(cluster, &handle).await, Some(5));
        });
    }
}

#[test]
fn a_pause_ends_the_backoff_of_a_failed_record() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 2);
        let script = Script::on("bad", Action::Fail);
        let policy = FailurePolicy::retry(5).backoff(secs(50), secs(50));
        let (handle, seen) = scripted(cluster, policy, &script).await;
        produce(cluster, &["bad", "1"]);
        assert_eq!(seen.take(1).await, ["bad"]);
        produce_to(cluster, 1, &["other"]);
        assert_eq!(seen.take(1).await, ["other"]);
        let paused = Instant::now();
        handle.pause([orders(0)]).await.unwrap();
        script.set("bad", Action::Succeed);
        handle.resume([orders(0)]).await.unwrap();
        assert_eq!(seen.take(2).await, ["bad", "1"]);
        assert!(paused.elapsed() < secs(1), "after {:?}", paused.elapsed());
        assert_eq!(shut_down(cluster, &handle).await, Some(2));
    });
}

#[test]
fn pauses_at_any_moment_neither_lose_nor_repeat_a_record() {
    for step in 1..12 {
        run_timed(async |cluster| {
            cluster.brokers().set_pace(Arc::new(|| millis(2)));
            let (handle, seen) = scripted(cluster, FailurePolicy::default(), &Script::default()).await;
            until("the partition starts", || committed(cluster, 0).is_some()).await;
            let all: Vec<_> = (0..60).map(|value| value.to_string()).collect();
            for (number, value) in all.iter().enumerate() {
                produce(cluster, &[value]);
                sleep(millis(1)).await;
                match number % step {
                    0 => handle.pause([orders(0)]).await.unwrap(),
                    half if half == step / 2 => handle.resume([orders(0)]).await.unwrap(),
                    _ => {}
                }
            }
            handle.resume([orders(0)]).await.unwrap();
            assert_eq!(seen.settled().await, all, "every {step}");
            assert_eq!(shut_down(cluster, &handle).await, Some(60));
        });
    }
}

#[test]
fn a_pulled_stream_pauses_and_resumes() {
    run(async |cluster| {
        produce_batch(cluster, &["0", "1", "2"]);
        let (handle, mut stream) = pull(cluster, &[]).await;
        assert_eq!(next(&mut stream).await, "0");
        handle.pause([orders(0)]).await.unwrap();
        assert!(timeout(secs(10), stream.next()).await.is_err(), "it is paused");
        handle.resume([orders(0)]).await.unwrap();
        assert_eq!(next(&mut stream).await, "1");
        // while a record is out
        handle.pause([orders(0)]).await.unwrap();
        handle.resume([orders(0)]).await.unwrap();
        sleep(secs(1)).await;
        assert_eq!(next(&mut stream).await, "2");
        stream.ack();
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
    });
}

#[test]
fn a_topic_recreated_during_a_pause_is_read_from_its_beginning() {
    run(async |cluster| {
        produce_batch(cluster, &["0", "1", "2"]);
        let (handle, mut stream) = pull(cluster, &[]).await;
        assert_eq!(next(&mut stream).await, "0");
        stream.ack();
        handle.pause([orders(0)]).await.unwrap();
        cluster.delete_topic("orders");
        cluster.create_topic("orders", 1);
        produce_batch(cluster, &["new 0", "new 1", "new 2"]);
        sleep(secs(30)).await;
        handle.resume([orders(0)]).await.unwrap();
        sleep(secs(30)).await;
        assert_eq!(take(&mut stream, 3).await, ["new 0", "new 1", "new 2"]);
        handle.shutdown().await;
    });
}

#[test]
fn a_pause_survives_actor_panics() {
    for child in ["stream-queue/orders-0", "fetcher-manager", "rebalance-coordinator", "broker-fetchers"] {
        run(async |cluster| {
            produce(cluster, &["0"]);
            let (handle, seen) = scripted(cluster, FailurePolicy::default(), &Script::default()).await;
            assert_eq!(seen.next().await, "0");
            handle.pause([orders(0)]).await.unwrap();
            produce(cluster, &["1"]);
            crash(&handle, child);
            assert_eq!(seen.settled().await, [""; 0], "{child}");
            handle.resume([orders(0)]).await.unwrap();
            // the stream panics before it hears of it
            crash(&handle, child);
            assert_eq!(seen.next().await, "1", "{child}");
            assert_eq!(seen.settled().await, [""; 0], "{child}");
            assert_eq!(shut_down(cluster, &handle).await, Some(2), "{child}");
        });
    }
}

#[test]
fn the_next_owner_of_a_paused_partition_handles_it() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        let (first, seen) = scripted(cluster, FailurePolicy::default(), &Script::default()).await;
        produce_to(cluster, 1, &["0"]);
        assert_eq!(seen.next().await, "0");
        first.pause([orders(0), orders(1)]).await.unwrap();
        produce_to(cluster, 1, &["1"]);
        // this member sorts last, so it gets the second partition
        let (second, mut stream) = pull_from(builder(cluster, "b", &[]), "orders").await;
        assert_eq!(next(&mut stream).await, "1");
        stream.ack();
        assert_eq!(first.pause([orders(1)]).await, Err(PauseError::NotOwned(vec![orders(1)])));
        second.shutdown().await;
        until("the first owns it again", || owner(cluster, 1).as_deref() == Some("g_a-0")).await;
        produce_to(cluster, 1, &["2"]);
        assert_eq!(seen.next().await, "2", "a pause ends with the claim");
        assert_eq!(halted(&first).await.partition, 0);
        first.shutdown().await;
        assert_eq!(committed(cluster, 1), Some(3));
    });
}

#[test]
fn a_topic_pause_covers_partitions_claimed_later() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        produce_to(cluster, 1, &["0"]);
        let (handle, seen) = scripted(cluster, FailurePolicy::default(), &Script::default()).await;
        assert_eq!(seen.next().await, "0");
        handle.pause_topic("orders").await.unwrap();
        let (second, stream) = pull_from(builder(cluster, "b", &[]), "orders").await;
        until_promptly("the second owns its share", || owner(cluster, 1).as_deref() == Some("g_b-0")).await;
        drop(stream);
        second.shutdown().await;
        until("the first owns it again", || owner(cluster, 1).as_deref() == Some("g_a-0")).await;
        produce(cluster, &["1"]);
        produce_to(cluster, 1, &["2"]);
        assert_eq!(seen.settled().await, [""; 0]);
        let reasons: Vec<_> = status(&handle).await.halted.into_iter().map(|it| it.reason).collect();
        assert_eq!(reasons, ["topic_paused", "topic_paused"]);
        handle.pause([orders(0)]).await.unwrap();
        handle.resume_topic("orders").await.unwrap();
        assert_eq!(seen.take(1).await, ["2"]);
        assert_eq!(seen.settled().await, [""; 0], "one is paused by itself");
        handle.resume([orders(0)]).await.unwrap();
        assert_eq!(seen.take(1).await, ["1"]);
        handle.shutdown().await;
    });
}

#[test]
fn a_topic_pause_covers_added_members() {
    run(async |cluster| {
        let (handle, mut stream) = pull(cluster, &[]).await;
        cluster.create_topic("more", 1);
        handle.pause_topic("more").await.unwrap();
        cluster.produce("more", "0");
        let (_added, mut more) = pull_from(handle.subscribe(), "more").await;
        assert!(timeout(secs(10), more.next()).await.is_err(), "it is paused");
        handle.resume_topic("more").await.unwrap();
        assert_eq!(next(&mut more).await, "0");
        handle.pause([TopicPartition::new("more", 0)]).await.unwrap();
        cluster.produce("more", "1");
        assert_delivered(cluster, &mut stream, "2").await;
        assert!(timeout(secs(10), more.next()).await.is_err(), "it is paused");
        handle.resume([TopicPartition::new("more", 0)]).await.unwrap();
        assert_eq!(next(&mut more).await, "1");
        let unknown = TopicPartition::new("none", 0);
        assert_eq!(handle.resume([unknown.clone()]).await, Err(PauseError::NotOwned(vec![unknown])));
        handle.shutdown().await;
        assert_eq!(handle.pause([orders(0)]).await, Err(PauseError::NotRunning));
    });
}

#[test]
fn a_partition_paused_before_its_start_still_gets_a_position() {
    run(async |cluster| {
        produce(cluster, &["old"]);
        let (handle, mut stream) = pull(cluster, &[LARGEST]).await;
        handle.pause_topic("orders").await.unwrap();
        timeout(PATIENCE, until("a position is committed", || committed(cluster, 0).is_some()))
            .await
            .unwrap();
        produce(cluster, &["new"]);
        assert!(timeout(secs(10), stream.next()).await.is_err(), "it is paused");
        handle.resume_topic("orders").await.unwrap();
        assert_eq!(next(&mut stream).await, "new");
        handle.shutdown().await;
    });
}
