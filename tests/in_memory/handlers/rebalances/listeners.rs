//! Rebalance listeners: how they choose start positions, and flushes that fail.

use kafka_troupe::error::SeekError;
use kafka_troupe::messages::{BeforeReleasingPartitions, BeforeStartingPartitions};
use tokio::sync::{mpsc, oneshot};

use crate::harness::*;

/// A message to the listener, which replies when the sender is dropped.
type Call<M> = (M, oneshot::Sender<()>);

/// Starts a member, and returns its stream and a function that waits for the listener's next start. `flush` handles
/// the releases.
pub async fn listening(
    builder: Builder,
    flush: fn(&BeforeReleasingPartitions),
) -> (ConsumerHandle, KafkaStream, impl AsyncFnMut() -> Call<BeforeStartingPartitions>) {
    let (starts, mut calls) = mpsc::unbounded_channel();
    let listener = listener(move |notice| {
        let (reply, replied) = oneshot::channel();
        match notice {
            Notice::Start(starting) => drop(starts.send((starting, reply))),
            Notice::Release(releasing) => flush(&releasing),
            Notice::Loss(_) => {}
        }
        async { replied.await.unwrap_or(()) }
    });
    let (handle, stream) = pull_from(builder.rebalance_listener(listener), "orders").await;
    (handle, stream, async move || timeout(PATIENCE, calls.recv()).await.expect("a start in time").unwrap())
}

/// Runs a test in each kind of group. `orders-0` holds the records `0` to `4`, and no timer commits.
fn with_five_records(test: impl AsyncFn(&TestCluster)) {
    let check = |cluster: &dyn Fn() -> TestCluster| {
        run_on(
            || with_properties(cluster(), &[LARGEST, DAILY_COMMIT]),
            async |cluster| {
                produce(cluster, &["0", "1", "2", "3", "4"]);
                test(cluster).await;
            },
        );
    };

    for kind in owning_groups() {
        check(&|| bootstrapped(kind, 1));
    }
    check(&|| bootstrapped(Group::ZooKeeper, 1).property("offsets.storage", "kafka"));
}

#[test]
fn a_seek_while_the_listener_is_asked_sets_the_first_record_and_is_committed() {
    with_five_records(async |cluster| {
        // without a stored offset, then backwards, then forwards
        for (stored, target) in [(None, 2), (Some(2), 1), (Some(1), 3)] {
            let (handle, mut stream, mut starts) = listening(builder(cluster, "a", &[]), |_| {}).await;
            let (starting, reply) = starts().await;
            assert_eq!(starting.partitions[&orders(0)], stored);
            handle.seek("orders", 0, target).await.unwrap();
            drop(reply);
            assert_eq!(next(&mut stream).await, target.to_string());
            until("the seek is committed", || committed(cluster, 0) == Some(target)).await;
            drop(stream);
            handle.shutdown().await;
        }
    });
}

#[test]
fn a_seek_to_an_offset_of_a_deleted_topic_skips_nothing_of_its_successor() {
    run(async |cluster| {
        produce(cluster, &["old"; 3]);
        let (handle, mut stream) = pull(cluster, &[]).await;
        take(&mut stream, 3).await;
        stream.ack();
        handle.shutdown().await;
        cluster.delete_topic("orders");
        cluster.create_topic("orders", 1);
        produce(cluster, &["0", "1", "2", "3", "4"]);
        let (_handle, mut stream, mut starts) = listening(builder(cluster, "a", &[]), |_| {}).await;
        starts().await.0.seek(&orders(0), 3).unwrap();
        assert_eq!(next(&mut stream).await, "0");
    });
}

#[test]
fn a_member_that_saw_a_recreation_ignores_seeks_until_it_has_progressed_in_the_new_log() {
    for properties in [&[][..], &[NO_AUTO_COMMIT]] {
        with_five_records(async |cluster| {
            let (handle, mut stream, mut starts) = listening(builder(cluster, "a", properties), |_| {}).await;
            starts().await.0.seek(&orders(0), 5).unwrap();
            sleep(secs(1)).await;
            cluster.delete_topic("orders");
            sleep(secs(15)).await;
            cluster.create_topic("orders", 1);
            produce(cluster, &["0", "1", "2", "3", "4", "5"]);
            // the first claim of the new log ends before it delivers a record
            for first in [None, Some("0"), Some("5")] {
                starts().await.0.seek(&orders(0), 5).unwrap();
                if let Some(first) = first {
                    assert_eq!(next(&mut stream).await, first, "{properties:?}");
                    stream.ack();
                }
                sleep(secs(1)).await;
                crash(&handle, "rebalance-coordinator");
            }
        });
    }
}

#[test]
fn a_seek_reaches_the_listener_of_an_added_member() {
    with_five_records(async |cluster| {
        cluster.create_topic("more", 1);
        let (first, _stream) = pull_from(builder(cluster, "a", &[]), "more").await;
        let (_added, mut stream, mut starts) = listening(first.subscribe(), |_| {}).await;
        let call = starts().await;
        first.seek("orders", 0, 2).await.unwrap();
        drop(call);
        assert_eq!(next(&mut stream).await, "2");
        drop(stream);
        first.shutdown().await;
    });
}

#[test]
fn the_message_seeks_without_a_handle_until_the_partition_has_started() {
    with_five_records(async |cluster| {
        let (handle, mut stream, mut starts) =
            listening(builder(cluster, "a", &[NO_AUTO_COMMIT]), |_| {}).await;
        let (starting, reply) = starts().await;
        assert!(matches!(starting.seek(&orders(0), -1), Err(SeekError::Negative { .. })));
        assert!(matches!(starting.seek(&orders(1), 0), Err(SeekError::NotOwned(_))));
        starting.seek(&orders(0), 3).unwrap();
        drop(reply);
        assert_eq!(next(&mut stream).await, "3");
        assert!(matches!(starting.seek(&orders(0), 0), Err(SeekError::NotOwned(_))));
        assert_eq!(next(&mut stream).await, "4");
        drop(stream);
        assert_eq!(shut_down(cluster, &handle).await, None, "commits are left to the application");
    });
}

#[test]
fn a_cancelled_start_discards_its_seek_and_refuses_later_ones() {
    with_five_records(async |cluster| {
        for is_lost in [true, false] {
            let (handle, mut stream, mut starts) = listening(builder(cluster, "a", &[]), |_| {}).await;
            let (cancelled, reply) = starts().await;
            cancelled.seek(&orders(0), 4).unwrap();
            let stored = cancelled.partitions[&orders(0)];
            match is_lost {
                true => cluster.expire_session(&handle).await,
                false => crash(&handle, "rebalance-coordinator"),
            }
            let (starting, second_reply) = starts().await;
            assert_eq!(starting.partitions[&orders(0)], stored);
            if is_lost {
                starting.seek(&orders(0), 1).unwrap();
            }
            assert!(matches!(cancelled.seek(&orders(0), 3), Err(SeekError::NotOwned(_))));
            drop((reply, second_reply));
            assert_eq!(next(&mut stream).await, "1");
            drop(stream);
            assert_eq!(shut_down(cluster, &handle).await, Some(1));
        }
    });
}

#[test]
fn a_failed_flush_commits_nothing_for_its_partitions() {
    let all: fn(&BeforeReleasingPartitions) = |it| it.fail("the disk is full");
    let one: fn(&BeforeReleasingPartitions) = |it| it.fail_partition(&orders(0), "the disk is full");
    for (flush, other) in [(all, 0), (one, 1)] {
        with_five_records(async |cluster| {
            cluster.create_topic("orders", 2);
            produce_to(cluster, 1, &["other"]);
            let builder = builder(cluster, "a", &[("auto.offset.reset", "smallest")]);
            let (handle, mut stream, starts) = listening(builder, flush).await;
            drop(starts);
            take(&mut stream, 6).await;
            stream.ack();
            crash(&handle, "rebalance-coordinator");
            assert!(take(&mut stream, 6 - other).await.contains(&"0".to_owned()), "the records come again");
            stream.ack();
            let calls = status(&handle).await.listener.unwrap();
            assert_eq!((calls.failed, &*calls.failing), (1, ""));
            assert_mentions(&calls.last_error, &["the disk is full"]);
            assert_eq!(shut_down(cluster, &handle).await, Some(0));
            assert_eq!(committed(cluster, 1), Some(other as i64));
        });
    }
}

#[test]
fn a_listener_that_panics_at_a_release_prevents_no_commit() {
    with_five_records(async |cluster| {
        let builder = builder(cluster, "a", &[("auto.offset.reset", "smallest")]);
        let (handle, mut stream, _) = listening(builder, |_| panic!("told to panic")).await;
        take(&mut stream, 5).await;
        stream.ack();
        assert_eq!(shut_down(cluster, &handle).await, Some(5));
    });
}
