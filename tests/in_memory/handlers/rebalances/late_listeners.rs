//! A rebalance listener that reads the start offset from a database, and is late or fails.

use crate::harness::*;

/// How long the database is down. The member waits 30 s for its listener.
const OUTAGE: Duration = secs(40);

#[derive(Clone, Copy, Debug)]
enum Answer {
    Seek(i64),
    NoSeek,
    Panic,
}

/// Starts a member on 400 records. Returns it with the offsets that it delivers.
async fn listening(
    cluster: &TestCluster,
    properties: &[Property<'_>],
    delay: Duration,
    answer: Answer,
) -> (ConsumerHandle, Recorder<i64>) {
    produce_batch(cluster, &["x"; 400]);

    let slow = listener(move |notice| async move {
        let Notice::Start(start) = notice else { return };
        sleep(delay).await;
        match answer {
            Answer::Seek(offset) => start.seek(&orders(0), offset).unwrap(),
            Answer::NoSeek => {}
            Answer::Panic => panic!("the database is gone"),
        }
    });

    let (rows, sink) = Recorder::pair();
    let store = sync(move |record: Record, _| {
        sink.push(record.offset());
        Ok(())
    });
    let builder = builder(cluster, "a", properties).rebalance_listener(slow);
    (builder.subscription(topic().handle(store)).start().await.unwrap(), rows)
}

#[test]
fn a_reset_waits_for_a_late_listener_and_its_seek_is_accepted() {
    let earliest_by_hand = [NO_AUTO_COMMIT];

    for properties in [&[LARGEST, NO_AUTO_COMMIT][..], &[LARGEST], &earliest_by_hand] {
        in_each(one_of(owning_groups(), Group::ZooKeeper), async |cluster| {
            let (member, rows) = listening(cluster, properties, OUTAGE, Answer::Seek(200)).await;

            assert_mentions(&fault_with(&member, "rebalance listener").await, &["Listener", "orders-0"]);
            sleep(secs(5)).await;
            assert_eq!((rows.count(), committed(cluster, 0)), (0, None), "{properties:?}");

            assert_eq!(rows.settled().await, Vec::from_iter(200..400), "{properties:?}");
            recovers(&member).await;
        });
    }
}

#[test]
#[ignore = "long run: more groups"]
fn a_reset_waits_for_a_late_listener_and_its_seek_is_accepted_in_more_groups() {
    in_more_groups(a_reset_waits_for_a_late_listener_and_its_seek_is_accepted);
}

#[test]
fn a_late_seek_is_committed_with_transactions() {
    on_brokers(async |cluster| {
        let (_member, rows) = listening(cluster, &[LARGEST, EXACTLY_ONCE], OUTAGE, Answer::Seek(200)).await;

        assert_eq!(rows.take(200).await, Vec::from_iter(200..400));
        group(cluster).until_committed("orders").await;
    });
}

#[test]
fn a_reset_of_a_committed_offset_that_is_out_of_range_waits_too() {
    run(async |cluster| {
        group(cluster).commit("orders", 0, 1_000);
        let (_member, rows) = listening(cluster, &[LARGEST], OUTAGE, Answer::Seek(200)).await;

        sleep(OUTAGE).await;
        assert_eq!(rows.settled().await, Vec::from_iter(200..400));
    });
}

#[test]
fn a_late_reply_without_a_seek_skips_no_record_that_arrived_during_the_wait() {
    run(async |cluster| {
        let (member, rows) = listening(cluster, &[LARGEST], secs(60), Answer::NoSeek).await;
        sleep(secs(35)).await;
        produce(cluster, &["during the wait"]);

        fault_with(&member, "the offset reset waits for rebalance listener").await;
        assert_eq!(rows.count(), 0);
        assert_eq!(rows.next().await, 400);
        recovers(&member).await;
    });
}

#[test]
fn a_partition_that_can_skip_nothing_starts_without_the_listener() {
    for (stored, properties) in [(Some(100), &[LARGEST, NO_AUTO_COMMIT][..]), (None, &[])] {
        run(async |cluster| {
            stored.inspect(|offset| group(cluster).commit("orders", 0, *offset));
            let (_member, rows) = listening(cluster, properties, secs(3_600), Answer::NoSeek).await;

            sleep(secs(35)).await;
            assert_eq!(rows.all(), Vec::from_iter(stored.unwrap_or(0)..400));
        });
    }
}

#[test]
fn a_late_seek_in_a_running_partition_recovers_records_and_repeats_none_for_nothing() {
    for (target, again) in [(50, 50..400), (100, 0..0), (200, 0..0)] {
        run(async |cluster| {
            group(cluster).commit("orders", 0, 100);
            let (member, rows) = listening(cluster, &[], OUTAGE, Answer::Seek(target)).await;

            assert_eq!(rows.take(300).await, Vec::from_iter(100..400));
            assert_eq!(rows.settled().await, Vec::from_iter(again.clone()));
            assert_eq!(member.health().await, Health::Healthy);
        });
    }
}

#[test]
fn a_listener_that_panics_keeps_the_partition_waiting_until_a_restart_or_a_seek() {
    for (delay, restarts) in [(secs(0), true), (OUTAGE, true), (secs(0), false)] {
        in_each(one_of(owning_groups(), Group::Consumer), async |cluster| {
            let (member, rows) = listening(cluster, &[LARGEST], delay, Answer::Panic).await;

            let reasons = fault_with(&member, "restart the process, or seek").await;
            assert_mentions(&reasons, &["Listener", "panicked or stopped"]);
            assert_eq!((rows.count(), committed(cluster, 0)), (0, None));

            if restarts {
                member.shutdown().await;
                let (_member, rows) = listening(cluster, &[LARGEST], secs(0), Answer::Seek(200)).await;
                assert_eq!(rows.settled().await, Vec::from_iter(200..800));
            } else {
                member.seek("orders", 0, 200).await.unwrap();
                assert_eq!(rows.settled().await, Vec::from_iter(200..400));
            }
        });
    }
}

#[test]
#[ignore = "long run: more groups"]
fn a_listener_that_panics_keeps_the_partition_waiting_until_a_restart_or_a_seek_in_more_groups() {
    in_more_groups(a_listener_that_panics_keeps_the_partition_waiting_until_a_restart_or_a_seek);
}
