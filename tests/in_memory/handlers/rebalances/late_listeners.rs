//! A rebalance listener that reads the start offset from a database, and is late or fails.

use crate::harness::*;

/// How long the database is down. Health reports the wait after 30 s.
const OUTAGE: Duration = secs(40);

#[derive(Clone, Copy, Debug)]
enum Answer {
    Seek(i64),
    NoSeek,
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
        }
    });
    start_with(builder(cluster, "a", properties).rebalance_listener(slow)).await
}

async fn start_with(builder: Builder) -> (ConsumerHandle, Recorder<i64>) {
    let (rows, sink) = Recorder::pair();
    let store = sync(move |record: Record, _| {
        sink.push(record.offset());
        Ok(())
    });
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

        fault_with(&member, "holds up orders-0").await;
        assert_eq!(rows.count(), 0);
        assert_eq!(rows.next().await, 400);
        recovers(&member).await;
    });
}

/// A handler that had stored record 100 would take 50 to 99 for repeats.
#[test]
fn a_partition_with_a_committed_offset_waits_too() {
    for (answer, first) in [(Answer::Seek(50), 50), (Answer::Seek(200), 200), (Answer::NoSeek, 100)] {
        run(async |cluster| {
            group(cluster).commit("orders", 0, 100);
            let (member, rows) = listening(cluster, &[], OUTAGE, answer).await;

            sleep(OUTAGE - secs(1)).await;
            assert_eq!(rows.count(), 0);
            assert_eq!(rows.settled().await, Vec::from_iter(first..400));
            assert_eq!(member.health().await, Health::Healthy);
        });
    }
}

/// A panic in the future of the reply leaves the actor alive.
#[test]
fn a_listener_that_outlives_its_panic_is_asked_again() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 5]);
        let is_down = Arc::new(AtomicBool::new(true));
        let database_is_down = Arc::clone(&is_down);

        let failing = listener(move |notice| {
            let is_down = database_is_down.load(SeqCst);
            async move {
                let Notice::Start(start) = notice else { return };
                if is_down {
                    start.seek(&orders(0), 4).unwrap();
                    panic!("the database is gone");
                }
            }
        });
        let (member, rows) = start_with(builder(cluster, "a", &[]).rebalance_listener(failing)).await;
        assert_mentions(&fault_with(&member, "is retried for orders-0").await, &["Listener", "panicked"]);

        is_down.store(false, SeqCst);
        assert_eq!(rows.settled().await, [0, 1, 2, 3, 4], "the seek of a failed call is discarded");
        recovers(&member).await;
    });
}

#[test]
fn a_listener_whose_mailbox_has_closed_ends_the_member() {
    in_each(one_of(owning_groups(), Group::Consumer), async |cluster| {
        produce_batch(cluster, &["x"; 5]);
        let dying = listener(|_| -> std::future::Ready<()> { panic!("the database is gone") });
        let (member, rows) = start_with(builder(cluster, "a", &[LARGEST]).rebalance_listener(dying)).await;

        until_async("the member ends", async || !member.health().await.is_live()).await;
        let why = member.shutdown().await.cut_off.concat();
        assert_mentions(&why, &["Listener", "panicked or stopped", "restart the process"]);
        assert_eq!((rows.count(), committed(cluster, 0)), (0, None));
    });
}

#[test]
#[ignore = "long run: more groups"]
fn a_listener_whose_mailbox_has_closed_ends_the_member_in_more_groups() {
    in_more_groups(a_listener_whose_mailbox_has_closed_ends_the_member);
}
