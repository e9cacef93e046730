//! `commit_after`: commits by record count.

use kafka_troupe_actors::chaos::Vanish;

use super::*;

/// Appends `each` records to every partition, in batches of 10.
fn fill(cluster: &TestCluster, topic: &str, partitions: i32, each: usize) {
    (0..each / 10).for_each(|_| fill_with(cluster, topic, partitions, &["x"; 10]));
}

/// Starts a member that takes 1 ms per record and commits `after` that many. Also returns the handled values.
async fn counting(
    cluster: &TestCluster,
    commits: Property<'_>,
    after: u32,
    streams: u32,
) -> (ConsumerHandle, Recorder) {
    let script = Script::always(Action::Sleep(millis(1)));
    let builder = builder(cluster, "a", &[commits]).commit_after(after);
    (
        builder
            .subscription(Subscription::topic("orders").streams(streams).handle(script.factory()))
            .start()
            .await
            .unwrap(),
        script.done,
    )
}

/// Checks that the count alone gets `offset` committed.
async fn check_commit(cluster: &TestCluster, after: u32, subscribed: Subscribed, offset: i64) {
    let builder = builder(cluster, "a", &[DAILY_COMMIT]).commit_after(after);
    let handle = builder.subscription(subscribed).start().await.unwrap();
    until("the offset is committed", || committed(cluster, 0) == Some(offset)).await;
    handle.shutdown().await;
}

/// The slow first record holds back the acknowledgement of the others.
#[test]
fn records_in_flight_count_once_they_are_acknowledged() {
    run_timed(async |cluster| {
        fill(cluster, "orders", 1, 40);
        fill_with(cluster, "orders", 1, &["x"; 5]);
        let subscribed = topic().in_flight(InFlight::window(20)).handle_async(async |record| {
            sleep(millis(if record.offset() == 0 { 1_000 } else { 1 })).await;
            anyhow::Ok(())
        });
        check_commit(cluster, 10, subscribed, 45).await;
    });
}

#[test]
fn skipped_records_count() {
    run(async |cluster| {
        fill(cluster, "orders", 1, 10);
        let skipping = topic().on_failure(retry(0).then(Then::Skip).give_up_at_once());
        check_commit(cluster, 10, skipping.handle(Script::always(Action::Fail).factory()), 10).await;
    });
}

#[test]
fn records_before_the_failure_in_a_batch_count() {
    run(async |cluster| {
        fill(cluster, "orders", 1, 10);
        let make = sync(|batch: RecordBatch, _| {
            batch.try_for_each(|record| if record.offset() == 7 { Err("it is bad".into()) } else { Ok(()) })
        });
        check_commit(cluster, 7, topic().handle_batches(500, make), 7).await;
    });
}

#[test]
fn the_count_spans_all_partitions_and_streams() {
    run(async |cluster| {
        let written = observe_writes(cluster);
        fill(cluster, "orders", 4, 50);
        let (handle, handled) = counting(cluster, DAILY_COMMIT, 20, 4).await;
        handled.reaches(200).await;
        let values: Vec<_> = (0..4).map(|partition| written(&format!("orders/{partition}"))).collect();
        for values in values {
            // each handles one of four
            let steps: Vec<_> = values.windows(2).map(|pair| pair[1] - pair[0]).collect();
            assert!(values[0] == 0 && steps.iter().all(|step| (4..=6).contains(step)), "{values:?}");
            // at most one commit's share of the 50 is uncommitted
            assert!(values.len() >= 9 && values.last() >= Some(&44), "{values:?}");
        }
        handle.shutdown().await;
    });
}

#[test]
fn pulled_records_are_committed_at_each_multiple_of_the_count() {
    run_timed(async |cluster| {
        let written = observe_writes(cluster);
        fill(cluster, "orders", 1, 40);
        let (handle, mut stream) =
            pull_from(builder(cluster, "a", &[DAILY_COMMIT]).commit_after(8), "orders").await;
        for _ in 0..40 {
            next(&mut stream).await;
            // lets the commit be done
            sleep(millis(1)).await;
        }
        assert_eq!(written("orders/0"), [0, 8, 16, 24, 32], "the last is in flight");
        stream.ack();
        until("the last is stored", || committed(cluster, 0) == Some(40)).await;
        assert_eq!(written("orders/0"), [0, 8, 16, 24, 32, 40]);
        handle.shutdown().await;
    });
}

/// Each stream reports its count in steps.
#[test]
fn unevenly_loaded_streams_never_exceed_the_count() {
    run(async |cluster| {
        let written = observe_writes(cluster);
        fill_with(cluster, "orders", 4, &["x"; 9]);
        for _ in 0..39 {
            cluster.brokers().append(&orders(3), &["x"; 10]);
        }
        let (handle, handled) = counting(cluster, DAILY_COMMIT, 320, 4).await;
        handled.reaches(426).await;
        let by_count = 27 + written("orders/3")[1];
        assert!((300..=320).contains(&by_count), "{by_count}");
        handle.shutdown().await;
    });
}

/// A commit takes as long as ten records.
#[test]
fn slow_commits_do_not_pile_up() {
    run(async |cluster| {
        let written = observe_writes(cluster);
        // so that a commit is one write
        cluster.zookeeper().put("/consumers/g/offsets/orders", b"");
        cluster.zookeeper().set_pace(Arc::new(|| millis(5)));
        fill(cluster, "orders", 1, 500);
        let (handle, handled) = counting(cluster, DAILY_COMMIT, 1, 1).await;
        handled.reaches(500).await;
        let asked = actor(&handle, "offset-committer").await.handled;
        assert!((40..70).contains(&asked), "it was asked {asked} times");
        handle.shutdown().await;
        let values = written("orders/0");
        assert!((40..=70).contains(&values.len()), "{} commits", values.len());
        assert!(values.is_sorted() && values.last() == Some(&500), "{values:?}");
    });
}

#[test]
fn an_added_member_inherits_the_count_and_commits_at_each_multiple() {
    run(async |cluster| {
        let written = observe_writes(cluster);
        fill(cluster, "more", 1, 30);
        let builder = builder(cluster, "a", &[DAILY_COMMIT])
            .commit_after(10)
            .subscription(Subscription::topic("orders").pull());
        let handle = builder.start().await.unwrap();
        let script = Script::always(Action::Sleep(millis(1)));
        handle
            .subscribe()
            .subscription(Subscription::topic("more").handle(script.factory()))
            .start()
            .await
            .unwrap();
        script.done.reaches(30).await;
        handle.shutdown().await;
        assert_eq!(written("more/0"), [0, 10, 20, 30]);
    });
}

#[test]
fn a_commit_by_count_survives_a_committer_panic() {
    for delay in (0..30).step_by(3) {
        run_timed(async |cluster| {
            cluster.zookeeper().set_pace(Arc::new(|| millis(4)));
            fill(cluster, "orders", 1, 20);
            let (handle, handled) = counting(cluster, DAILY_COMMIT, 10, 1).await;
            handled.reaches(9).await;
            sleep(millis(delay)).await;
            crash(&handle, "offset-committer");
            until("every record is committed", || committed(cluster, 0) == Some(20)).await;
            handle.shutdown().await;
        });
    }
}

/// The bound is the count, plus the records acknowledged during a commit, plus the one in flight.
#[test]
fn redelivery_after_a_crash_stays_within_the_documented_bound() {
    const RECORDS: u32 = 25;
    let mut most = 0;
    for moment in (30..400).step_by(7) {
        run_timed(async |cluster| {
            cluster.zookeeper().put("/consumers/g/offsets/orders", b"");
            // a commit takes as long as 8 records
            cluster.zookeeper().set_pace(Arc::new(|| millis(4)));
            fill(cluster, "orders", 1, 500);
            let (handle, handled) = counting(cluster, DAILY_COMMIT, RECORDS, 1).await;
            handled.reaches(moment).await;
            handle.address().do_send(Vanish);
            cluster.zookeeper().vanish("a");
            sleep(millis(100)).await;
            let again = handled.count() as i64 - committed(cluster, 0).unwrap();
            assert!(again <= i64::from(RECORDS) + 8 + 1, "{again} of {}", handled.count());
            most = most.max(again);
        });
    }
    assert!(most >= i64::from(RECORDS), "the crash never came at a bad moment: {most}");
}

/// The start position, seeks and the final offset are committed too.
#[test]
fn the_count_replaces_the_interval_when_automatic_commits_are_off() {
    run(async |cluster| {
        let written = observe_writes(cluster);
        fill(cluster, "orders", 1, 30);
        let (handle, handled) = counting(cluster, NO_AUTO_COMMIT, 20, 1).await;
        handled.reaches(30).await;
        sleep(secs(100)).await;
        assert_eq!(written("orders/0"), [0, 20], "no commit by time");
        handle.seek("orders", 0, 25).await.unwrap();
        handled.reaches(35).await;
        handle.shutdown().await;
        assert_eq!(written("orders/0"), [0, 20, 25, 30]);
    });
}
