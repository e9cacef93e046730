//! A handler that awaits a commit never deadlocks, whatever happens to its partition.

use super::*;

/// A member whose handler commits each record after `takes`, with the first one in flight.
async fn committing(
    cluster: &TestCluster,
    id: &str,
    takes: Duration,
    more: &[(&str, &str)],
) -> (ConsumerHandle, Outcomes) {
    let builder = builder(cluster, id, &[&[NO_AUTO_COMMIT], more].concat());
    let ((outcomes, sink), (deliveries, delivered)) = (Outcomes::pair(), Recorder::pair());
    let offsets = builder.offsets();
    let subscribed = topic().handle_async(async move |record| {
        delivered.push(());
        sleep(takes).await;
        sink.push(offsets.commit_record(&record).await);
        anyhow::Ok(())
    });
    let handle = builder.subscription(subscribed).start().await.unwrap();
    deliveries.next().await;
    (handle, outcomes)
}

/// Moves the partition while a record is in flight. Returns that record's commit and the new owner's first value.
async fn moved_after(
    cluster: &TestCluster,
    delay: u64,
    drain: &str,
) -> (Result<CommittedOffset, CommitError>, String) {
    cluster.zookeeper().set_pace(Arc::new(|| millis(4)));
    produce(cluster, &["0"]);
    let limit = [("troupe.drain.timeout.ms", drain)];
    let (first, outcomes) = committing(cluster, "b", secs(1), &limit).await;
    sleep(millis(delay)).await;
    // this member sorts first, so it gets the partition
    let (second, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
    until_promptly("the second owns it", || owner(cluster, 0).as_deref() == Some("g_a-0")).await;
    produce(cluster, &["1"]);
    let (outcome, begins) = (outcomes.next().await, next(&mut stream).await);
    second.shutdown().await;
    first.shutdown().await;
    (outcome, begins)
}

#[test]
fn a_commit_during_a_revocation_is_kept() {
    for delay in (0..1_100).step_by(50) {
        run(async |cluster| {
            let (outcome, begins) = moved_after(cluster, delay, "3000").await;
            assert_eq!(stored(outcome), (1, true), "after {delay} ms");
            assert_eq!(begins, "1", "after {delay} ms");
        });
    }
}

#[test]
fn a_commit_after_the_drain_timeout_fails_as_not_owned() {
    run(async |cluster| {
        let (outcome, begins) = moved_after(cluster, 100, "300").await;
        assert_eq!(outcome, Err(CommitError::NotOwned(orders(0))));
        assert_eq!(begins, "0");
    });
}

#[test]
fn a_shutdown_waits_for_a_handler_that_waits_for_its_commit() {
    run_timed(async |cluster| {
        cluster.zookeeper().set_pace(Arc::new(|| millis(4)));
        produce(cluster, &["0"]);
        let (handle, outcomes) = committing(cluster, "a", secs(1), &[]).await;
        sleep(millis(500)).await;
        let began = Instant::now();
        handle.shutdown().await;
        assert!(began.elapsed() < secs(1), "{:?}", began.elapsed());
        assert_eq!(stored(outcomes.unread().remove(0)), (1, true));
        assert_eq!(committed(cluster, 0), Some(1));
    });
}

#[test]
fn a_commit_that_is_too_late_for_the_shutdown_fails_promptly() {
    let mut gone = 0;
    for takes in (100..400).step_by(5) {
        run_timed(async |cluster| {
            cluster.zookeeper().set_pace(Arc::new(|| millis(4)));
            produce(cluster, &["0"]);
            let limit = [("troupe.drain.timeout.ms", "300")];
            let (handle, outcomes) = committing(cluster, "a", millis(takes), &limit).await;
            let began = Instant::now();
            handle.shutdown().await;
            let outcome = outcomes.next().await;
            assert!(began.elapsed() < secs(1), "{takes} ms: {:?}", began.elapsed());
            match outcome {
                Ok(_) => assert_eq!(committed(cluster, 0), Some(1), "{takes} ms"),
                Err(CommitError::NotOwned(_) | CommitError::NotRunning) => gone += 1,
                Err(error) => panic!("{takes} ms: {error}"),
            }
        });
    }
    assert!((1..60).contains(&gone), "{gone} of 60 came too late");
}

#[test]
fn a_seek_waits_for_a_handler_that_waits_for_its_commit() {
    run_timed(async |cluster| {
        cluster.zookeeper().set_pace(Arc::new(|| millis(4)));
        produce_batch(cluster, &["0", "1", "2", "3"]);
        let (handle, outcomes) = committing(cluster, "a", secs(1), &[("auto.commit.enable", "true")]).await;
        sleep(millis(500)).await;
        let began = Instant::now();
        handle.seek("orders", 0, 3).await.unwrap();
        assert!(began.elapsed() < secs(1), "{:?}", began.elapsed());
        assert_eq!(stored(outcomes.unread().remove(0)), (1, true));
        assert_eq!(committed(cluster, 0), Some(3), "the seek came after it");
        assert_eq!(stored(outcomes.next().await), (4, true));
        handle.shutdown().await;
    });
}

#[test]
fn a_record_from_before_a_seek_cannot_commit_past_the_new_position() {
    run(async |cluster| {
        produce(cluster, &["0", "1", "2"]);
        let (handle, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
        assert_eq!(take(&mut stream, 2).await, ["0", "1"]);
        let old = next_record(&mut stream).await;
        stream.ack();
        handle.seek("orders", 0, 0).await.unwrap();
        let partition = orders(0);
        let refused = CommitError::NotDelivered { partition, delivered: 0, offset: 3 };
        assert_eq!(handle.offsets().commit_record(&old).await, Err(refused));
        assert_eq!(next(&mut stream).await, "0");
        handle.shutdown().await;
    });
}

#[test]
fn a_commit_survives_a_committer_panic() {
    for delay in (0..40).step_by(2) {
        run_timed(async |cluster| {
            cluster.zookeeper().set_pace(Arc::new(|| millis(4)));
            produce_batch(cluster, &["0", "1"]);
            let (handle, outcomes) = committing(cluster, "a", millis(500), &[]).await;
            sleep(millis(490 + delay)).await;
            crash(&handle, "offset-committer");
            assert_eq!(outcomes.next().await.unwrap().offset, 1, "after {delay} ms");
            assert_eq!(stored(outcomes.next().await), (2, true), "after {delay} ms");
            assert_eq!(committed(cluster, 0), Some(2), "after {delay} ms");
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_commit_times_out_while_the_committer_is_down() {
    run_timed(async |cluster| {
        produce(cluster, &["0"]);
        let (handle, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
        assert_eq!(next(&mut stream).await, "0");
        stream.ack();
        let crashing = keep_committer_down(handle.clone());
        sleep(millis(10)).await;
        let began = Instant::now();
        assert_eq!(handle.commit().await, Err(CommitError::NotRunning));
        assert_eq!(began.elapsed().as_secs(), 10);
        crashing.abort();
        assert_eq!(handle.commit().await.unwrap().all(), Ok(1));
        handle.shutdown().await;
    });
}

#[test]
fn continuous_explicit_commits_do_not_starve_the_automatic_commit() {
    run(async |cluster| {
        cluster.zookeeper().set_pace(Arc::new(|| millis(4)));
        fill_with(cluster, "busy", 3, &["x"; 1000]);
        produce(cluster, &["0", "1"]);
        let interval = millis(100);
        let builder = builder(cluster, "a", &[("auto.commit.interval.ms", "100")]);
        let offsets = builder.offsets();
        let (outcomes, sink) = Outcomes::pair();
        let busy = Subscription::topic("busy").streams(3).handle_async(async move |record| {
            sink.push(offsets.commit_record(&record).await);
            anyhow::Ok(())
        });
        let builder = builder.subscription(busy).subscription(topic().pull());
        let handle = builder.start().await.unwrap();
        let mut stream = handle.streams("orders").remove(0);
        assert_eq!(take(&mut stream, 2).await, ["0", "1"]);
        sleep(4 * interval).await;
        assert_eq!(committed(cluster, 0), Some(1));
        for committed in outcomes.all() {
            assert!(committed.unwrap().offset < 1000, "they are busy all the time");
        }
        handle.shutdown().await;
    });
}
