//! Members recover from actors that panic, handlers that stop and lost sessions.

use crate::harness::*;

#[test]
fn a_pending_pull_survives_a_panic_of_its_queue() {
    run(async |cluster| {
        let (handle, mut stream) = pull(cluster, &[]).await;
        assert_delivered(cluster, &mut stream, "before").await;
        assert!(timeout(secs(1), stream.next()).await.is_err(), "nothing is there to pull");
        crash(&handle, "stream-queue/orders-0");
        assert!(timeout(secs(1), stream.next()).await.is_err(), "nothing is there to pull");
        assert_delivered(cluster, &mut stream, "after").await;
        handle.shutdown().await;
        assert!(stream.next().await.is_none());
    });
}

#[test]
fn a_pending_pull_ends_when_the_system_panics() {
    run(async |cluster| {
        let (handle, mut stream) = pull(cluster, &[]).await;
        assert_delivered(cluster, &mut stream, "before").await;
        stream.ack();
        crash(&handle, "consumer-system");
        assert!(timeout(PATIENCE, stream.next()).await.unwrap().is_none());
    });
}

#[test]
fn an_owner_node_deleted_while_no_session_actor_runs_is_claimed_again() {
    run_timed(async |cluster| {
        let (handle, _stream) = pull(cluster, &[]).await;
        until("it owns the partition", || owner(cluster, 0).is_some()).await;
        sleep(secs(5)).await;
        crash(&handle, "zk-session");
        sleep(millis(50)).await;
        cluster.zookeeper().remove("/consumers/g/owners/orders/0");
        timeout(PATIENCE, until("it is claimed again", || owner(cluster, 0).is_some())).await.unwrap();
        handle.shutdown().await;
    });
}

#[test]
fn a_coordinator_restarted_without_a_connection_forgets_none_of_its_nodes() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        let (first, _stream) = pull(cluster, &[]).await;
        until("it owns both", || (0..2).all(|partition| owner(cluster, partition).is_some())).await;
        let session = cluster.zookeeper().sessions_of("a")[0];
        cluster.zookeeper().suspend(session);
        crash(&first, "rebalance-coordinator");
        sleep(secs(2)).await;
        cluster.zookeeper().reconnect(session);
        let second = builder(cluster, "b", &[]).subscription(topic().pull()).start().await.unwrap();
        until("the second owns its share", || owner(cluster, 1).as_deref() == Some("g_b-0")).await;
        assert_eq!(owner(cluster, 0).as_deref(), Some("g_a-0"));
        second.shutdown().await;
        first.shutdown().await;
    });
}

#[test]
fn the_first_stored_position_survives_a_restart_of_the_actor_that_awaited_it() {
    // With lag, the first write is still unanswered when the restarted actor chooses a position.
    let cases =
        [("fetcher-manager", false), ("stream-queue/orders-0", false), ("stream-queue/orders-0", true)];
    for (child, lags) in cases {
        run_timed(async |cluster| {
            produce(cluster, &["long ago"]);
            // so that storing is one write
            cluster.zookeeper().put("/consumers/g/offsets/orders", b"");
            cluster.zookeeper().set_pace(Arc::new(|| millis(10)));
            let ((claims, claimed), (commits, stored)) = (Recorder::pair(), Recorder::pair());
            cluster.zookeeper().observe(move |path, _| match path {
                "/consumers/g/owners/orders/0" => claimed.push(()),
                OFFSET => stored.push(()),
                _ => {}
            });
            let (handle, mut stream) = pull(cluster, &[LARGEST]).await;
            let session = cluster.zookeeper().sessions_of("a")[0];
            if lags {
                claims.next().await;
                sleep(millis(25)).await;
                cluster.zookeeper().lag(session);
            }
            commits.next().await;
            crash(&handle, child);
            produce(cluster, &["after that"]);
            sleep(millis(500)).await;
            cluster.zookeeper().catch_up(session);
            assert_eq!(next(&mut stream).await, "after that", "{child}");
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_cut_off_member_stops_delivering_and_its_successor_resumes_at_its_commit() {
    run_timed(async |cluster| {
        let (seen, make) = recording();
        let first = start(cluster, &[], topic().handle(make)).await;
        produce(cluster, &["one"]);
        assert_eq!(seen.next().await, "one");
        assert_eq!(first.commit().await.unwrap().all(), Ok(1));
        let cut = Instant::now();
        cluster.zookeeper().cut_off(cluster.zookeeper().sessions_of("a")[0]);
        // its lease (2/3 of 6 s) is over, its session is not
        sleep(secs(5)).await;
        produce(cluster, &["two"]);
        let (seen_second, make) = recording();
        let second = builder(cluster, "b", &[]).subscription(topic().handle(make)).start().await.unwrap();
        assert_eq!(seen_second.next().await, "two");
        assert!(cut.elapsed() >= secs(6), "before the session timeout of the first");
        assert!(seen.unread().is_empty(), "delivered without a lease");
        second.shutdown().await;
        first.shutdown().await;
    });
}

/// Otherwise the pending failure would explain every stop, and the handler would restart in a tight loop.
#[test]
fn a_handler_that_stops_during_a_retry_backoff_is_restarted_with_a_delay() {
    run(async |cluster| {
        let (starts, sink) = Recorder::pair();
        let make = on_start(sync(|_: Record, _| Err("not now".into())), move |ctx| {
            sink.push(());
            ctx.run_later(millis(20), |_, ctx| ctx.stop());
        });
        let member = start(cluster, &[], topic().handle(make)).await;
        produce(cluster, &["x"]);
        sleep(secs(10)).await;
        assert!((3..20).contains(&starts.count()), "{} starts in 10 s", starts.count());
        member.shutdown().await;
    });
}
