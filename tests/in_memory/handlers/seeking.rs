//! Seeks, and the unreadable batches that they skip.

use std::time::UNIX_EPOCH;

use kafka_troupe::testkit::TestRecord;
use kafka_troupe_actors::ConsumeError;
use kafka_troupe_actors::consumer_system::SeekError;
use kafka_troupe_actors::testkit::Spoilt;
use kafka_troupe_proto::schemas::status::v1::UnreadablePartition;

use crate::harness::*;

/// Batches of 2, 2 and 1 records, the second of them damaged.
fn with_damage(cluster: &TestCluster) {
    for values in [&["0", "1"][..], &["2", "3"], &["4"]] {
        produce_batch(cluster, values);
    }
    cluster.brokers().damage(&orders(0), 2);
}

/// A member that has read and acknowledged the first three records, of a ZooKeeper that takes its time.
async fn having_read_three_slowly(cluster: &TestCluster, id: &str) -> (ConsumerHandle, KafkaStream) {
    cluster.zookeeper().set_pace(Arc::new(|| millis(4)));
    produce(cluster, &["0", "1", "2"]);
    let (handle, mut stream) = pull_from(builder(cluster, id, &[]), "orders").await;
    assert_eq!(take(&mut stream, 3).await, ["0", "1", "2"]);
    stream.ack();
    (handle, stream)
}

async fn error(stream: &mut KafkaStream) -> ConsumeError {
    let item = timeout(PATIENCE, stream.next()).await.expect("an item in time").unwrap();
    item.expect_err("it cannot be read")
}

async fn unreadable(handle: &ConsumerHandle) -> Vec<UnreadablePartition> {
    handle.status().await.unwrap().snapshot.streams.remove(0).unreadable
}

#[test]
fn a_pulled_stream_stops_at_a_damaged_batch_until_a_seek_skips_it() {
    run(async |cluster| {
        with_damage(cluster);
        let (handle, mut stream) = pull(cluster, &[]).await;
        assert_eq!(next(&mut stream).await, "0");
        assert_eq!(next(&mut stream).await, "1");
        let error_met = error(&mut stream).await;
        assert_eq!((&*error_met.topic, error_met.partition), ("orders", 0));
        assert_eq!((error_met.offset, error_met.resume_at), (2, 4));
        assert_eq!(error(&mut stream).await, error_met, "it is met again, and nothing is skipped");
        handle.seek("orders", 0, error_met.resume_at).await.unwrap();
        assert_eq!(committed(cluster, 0), Some(4));
        assert_eq!(next(&mut stream).await, "4");
        assert_delivered(cluster, &mut stream, "5").await;
        assert_eq!(unreadable(&handle).await, []);
        assert_eq!(shut_down(cluster, &handle).await, Some(5), "the last one is not acknowledged");
    });
}

#[test]
fn a_handler_continues_when_a_damaged_batch_is_repaired() {
    run(async |cluster| {
        with_damage(cluster);
        let (seen, make) = recording();
        let handle = start(cluster, &[], topic().handle(make)).await;
        assert_eq!(seen.take(2).await, ["0", "1"]);
        sleep(secs(100)).await;
        assert!(seen.unread().is_empty(), "nothing is delivered past what cannot be read");
        let met = unreadable(&handle).await.remove(0);
        assert_eq!((&*met.topic, met.partition, met.offset, met.resume_at), ("orders", 0, 2, 4));
        assert!(met.why.contains("checksum"), "{}", met.why);
        // after 1, 3, 7, 15, 31, 61 and 91 s
        assert!((7..=8).contains(&met.attempts), "{} attempts", met.attempts);
        assert_eq!(committed(cluster, 0), Some(2));
        cluster.brokers().damage(&orders(0), 2);
        assert_eq!(seen.take(3).await, ["2", "3", "4"]);
        assert_eq!(unreadable(&handle).await, []);
        assert_eq!(shut_down(cluster, &handle).await, Some(5));
    });
}

#[test]
fn an_unreadable_batch_blocks_only_its_partition() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        with_damage(cluster);
        cluster.brokers().damage(&orders(0), 0);
        let (handle, mut stream) = pull(cluster, &[]).await;
        assert_eq!(error(&mut stream).await.offset, 0);
        cluster.brokers().append(&orders(1), &["other"]);
        assert_eq!(next(&mut stream).await, "other");
        handle.shutdown().await;
    });
}

#[test]
fn without_automatic_commit_a_seek_is_stored_by_the_next_commit() {
    run(async |cluster| {
        produce(cluster, &["0", "1", "2"]);
        let (handle, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
        assert_eq!(take(&mut stream, 3).await, ["0", "1", "2"]);
        stream.ack();
        assert_eq!(handle.commit().await.unwrap().all(), Ok(1));
        handle.seek("orders", 0, 1).await.unwrap();
        assert_eq!(committed(cluster, 0), Some(3));
        assert_eq!(handle.commit().await.unwrap().all(), Ok(1));
        assert_eq!(committed(cluster, 0), Some(1));
        assert_eq!(next(&mut stream).await, "1");
        handle.shutdown().await;
    });
}

#[test]
fn an_invalid_seek_fails_and_changes_nothing() {
    run(async |cluster| {
        produce(cluster, &["0"]);
        let (handle, mut stream) = pull(cluster, &[]).await;
        assert_eq!(next(&mut stream).await, "0");
        stream.ack();
        let negative = handle.seek("orders", 0, -1).await;
        assert!(matches!(negative, Err(SeekError::Negative { offset: -1, .. })), "{negative:?}");
        for (topic, partition) in [("orders", 1), ("other", 0)] {
            let not_ours = handle.seek(topic, partition, 0).await;
            assert!(matches!(not_ours, Err(SeekError::NotOwned(_))), "{not_ours:?}");
        }
        assert_delivered(cluster, &mut stream, "1").await;
        handle.shutdown().await;
        let ended = handle.seek("orders", 0, 0).await;
        assert!(matches!(ended, Err(SeekError::NotRunning(_))), "{ended:?}");
    });
}

#[test]
fn a_seek_beyond_the_log_follows_the_reset_policy() {
    run(async |cluster| {
        produce(cluster, &["0"]);
        let (handle, mut stream) = pull(cluster, &[EARLIEST]).await;
        assert_eq!(next(&mut stream).await, "0");
        stream.ack();
        handle.seek("orders", 0, 1000).await.unwrap();
        assert_eq!(next(&mut stream).await, "0");
        handle.shutdown().await;
    });
}

#[test]
fn a_seek_by_time_finds_the_first_record_since_then_or_the_log_end() {
    run(async |cluster| {
        for time in [1000, 2000, 3000] {
            cluster.produce("orders", TestRecord::value(time.to_string()).timestamp(time));
        }
        let config = cluster.config("g").auto_offset_reset(kafka_troupe::config::OffsetReset::Largest);
        let (handle, mut stream) = pull_from(cluster.builder(config.build().unwrap()), "orders").await;
        until("the partition has a position", || committed(cluster, 0).is_some()).await;
        let seek = async |topic, time| handle.seek_to_time(topic, 0, UNIX_EPOCH + millis(time)).await;
        assert_eq!(seek("orders", 1000).await.unwrap(), 0);
        assert_eq!(seek("orders", 1001).await.unwrap(), 1);
        assert_eq!(next(&mut stream).await, "2000");
        stream.ack();
        assert_eq!(seek("orders", 3001).await.unwrap(), 3);
        assert_delivered(cluster, &mut stream, "new").await;
        assert_mentions(&seek("other", 0).await.unwrap_err().to_string(), &["other-0", "no such topic"]);
        handle.shutdown().await;
    });
}

#[test]
fn a_seek_by_time_is_refused_on_brokers_that_know_only_segment_times() {
    run(async |cluster| {
        cluster.brokers().set_generation(0, Generation::Kafka0_8_2);
        let (handle, _stream) = pull(cluster, &[]).await;
        until("the partition has a position", || committed(cluster, 0).is_some()).await;
        let refused = handle.seek_to_time("orders", 0, UNIX_EPOCH).await.unwrap_err();
        assert_mentions(&refused.to_string(), &["orders-0", "Kafka 0.10.1", "use an offset"]);
        handle.shutdown().await;
    });
}

#[test]
fn a_seek_reaches_the_added_member_that_owns_the_partition() {
    run(async |cluster| {
        cluster.create_topic("more", 1);
        let more = TopicPartition::new("more", 0);
        cluster.brokers().append(&more, &["0", "1"]);
        let (handle, _stream) = pull(cluster, &[]).await;
        let (_added, mut stream) = pull_from(handle.subscribe(), "more").await;
        assert_eq!(take(&mut stream, 2).await, ["0", "1"]);
        stream.ack();
        handle.seek("more", 0, 1).await.unwrap();
        assert_eq!(next(&mut stream).await, "1");
        handle.shutdown().await;
    });
}

#[test]
fn a_seek_waits_for_the_record_in_flight_and_drops_queued_records() {
    run(async |cluster| {
        produce_batch(cluster, &["0", "1", "2", "3"]);
        let script = Script::on("0", Action::Sleep(secs(2)));
        let handle = start(cluster, &[], topic().handle(script.factory())).await;
        sleep(secs(1)).await;
        handle.seek("orders", 0, 3).await.unwrap();
        assert_eq!(script.done.unread()[0], "0");
        script.done.reaches(2).await;
        assert_eq!(script.done.all(), ["0", "3"]);
        assert_eq!(shut_down(cluster, &handle).await, Some(4));
    });
}

#[test]
fn a_seek_that_cannot_be_stored_leaves_the_position_as_it_was() {
    run(async |cluster| {
        produce(cluster, &["0", "1"]);
        let (handle, mut stream) = pull(cluster, &[]).await;
        assert_eq!(take(&mut stream, 2).await, ["0", "1"]);
        stream.ack();
        let session = cluster.zookeeper().sessions_of("a")[0];
        cluster.zookeeper().suspend(session);
        let refused = handle.seek("orders", 0, 0).await;
        assert!(matches!(refused, Err(SeekError::NotStored { offset: 0, .. })), "{refused:?}");
        cluster.zookeeper().reconnect(session);
        assert_delivered(cluster, &mut stream, "2").await;
        handle.shutdown().await;
    });
}

#[test]
fn a_seek_is_atomic_when_an_actor_panics() {
    let mut done = Vec::new();
    for child in ["offset-committer", "stream-queue/orders-0", "fetcher-manager", "zk-session"] {
        for delay in (0..30).step_by(3) {
            run(async |cluster| done.push(is_sought_while_one_dies(cluster, child, delay).await));
        }
    }
    assert!(done.contains(&true) && done.contains(&false), "{done:?}");
}

async fn is_sought_while_one_dies(cluster: &TestCluster, child: &str, delay: u64) -> bool {
    let (handle, mut stream) = having_read_three_slowly(cluster, "a").await;
    let sought = {
        let handle = handle.clone();
        actix::spawn(async move { handle.seek("orders", 0, 1).await })
    };
    sleep(millis(delay)).await;
    crash(&handle, child);
    let sought = sought.await.unwrap();
    produce(cluster, &["3"]);
    let first = next(&mut stream).await;
    match &sought {
        Ok(()) => assert_eq!(first, "1", "{child} after {delay} ms"),
        // the committer died with the answer
        Err(SeekError::NotStored { .. }) => assert!(["1", "3"].contains(&&*first), "{first}"),
        Err(error) => panic!("{error}"),
    }
    let rest: &[&str] = if first == "1" { &["2", "3"] } else { &[] };
    for value in rest {
        assert_eq!(next(&mut stream).await, *value, "{child} after {delay} ms");
    }
    stream.ack();
    until_async_promptly("a commit succeeds", async || {
        handle.commit().await.is_ok_and(|it| it.all().is_ok())
    })
    .await;
    assert_eq!(committed(cluster, 0), Some(4), "{child} after {delay} ms");
    handle.shutdown().await;
    sought.is_ok()
}

#[test]
fn a_seek_is_atomic_during_a_rebalance() {
    let mut done = Vec::new();
    for delay in (0..400).step_by(10) {
        run(async |cluster| done.push(is_sought_before_it_moves(cluster, delay).await));
    }
    assert!(done.contains(&true) && done.contains(&false), "{done:?}");
}

async fn is_sought_before_it_moves(cluster: &TestCluster, delay: u64) -> bool {
    let (first, stream) = having_read_three_slowly(cluster, "b").await;
    // this member sorts first, so it gets the partition
    let builder = builder(cluster, "a", &[]).subscription(Subscription::topic("orders").pull());
    let second = actix::spawn(async move { builder.start().await.unwrap() });
    sleep(millis(delay)).await;
    let sought = first.seek("orders", 0, 1).await;
    let second = second.await.unwrap();
    produce(cluster, &["3"]);
    let mut both = futures_util::stream::select(stream, second.streams("orders").remove(0));
    let mut seen = Vec::new();
    while seen.last().is_none_or(|last| last != "3") {
        let record = timeout(PATIENCE, both.next()).await.expect("a record in time").unwrap();
        seen.push(record.unwrap().text().into_owned());
    }
    match &sought {
        Ok(()) => {
            seen.dedup();
            assert_eq!(seen, ["1", "2", "3"], "after {delay} ms");
        }
        Err(SeekError::NotOwned(_)) => assert_eq!(seen, ["3"], "after {delay} ms"),
        Err(error) => panic!("{error}"),
    }
    until("the second owns it", || owner(cluster, 0).as_deref() == Some("g_a-0")).await;
    second.shutdown().await;
    first.shutdown().await;
    sought.is_ok()
}

/// The fetcher cannot determine the batch's extent, so no stream receives it.
#[test]
fn a_corrupt_batch_header_is_reported_and_a_seek_skips_it() {
    for spoilt in [Spoilt::Format, Spoilt::Size] {
        run(async |cluster| {
            for values in [&["0", "1"][..], &["2", "3"], &["4"]] {
                produce_batch(cluster, values);
            }
            cluster.brokers().spoil(&orders(0), 2, spoilt);
            let (handle, mut stream) = pull(cluster, &[]).await;
            assert_eq!(take(&mut stream, 2).await, ["0", "1"]);
            stream.ack();
            assert!(timeout(secs(10), stream.next()).await.is_err(), "{spoilt:?}");
            let waiting = handle.status().await.unwrap().snapshot.waiting;
            let why = waiting.first().map(|it| it.why.clone()).unwrap_or_default();
            assert!(why.contains("fetch at offset 2"), "{spoilt:?}: {waiting:?}");
            handle.seek("orders", 0, 4).await.unwrap();
            assert_eq!(next(&mut stream).await, "4", "{spoilt:?}");
            handle.shutdown().await;
        });
    }
}
