//! How soon a partition moves when its owner is blocked, silent or dead.

use crate::harness::*;

const DRAIN: Property = ("troupe.drain.timeout.ms", "3000");

/// Starts member `a`, which takes the partition from `b`, and returns the time until it has a record.
async fn take_over(cluster: &TestCluster) -> Duration {
    let begun = Instant::now();
    let (_member, mut stream) = pull(cluster, &[]).await;
    next(&mut stream).await;
    begun.elapsed()
}

#[track_caller]
fn assert_between(took: Duration, least: Duration, most: Duration) {
    assert!((least..=most).contains(&took), "{took:?} is not between {least:?} and {most:?}");
}

#[test]
fn a_silent_listener_delays_a_release_by_the_drain_timeout() {
    run_timed(async |cluster| {
        produce(cluster, &["first"]);
        let script = Script::default();
        let member = builder(cluster, "b", &[DRAIN]).subscription(topic().handle(script.factory()));
        let silent = listener(async |notice| {
            if let Notice::Release(_) = notice {
                std::future::pending::<()>().await;
            }
        });
        let member = member.rebalance_listener(silent).start().await.unwrap();
        script.done.reaches(1).await;
        let producing = async {
            sleep(secs(1)).await;
            produce(cluster, &["second"]);
        };
        assert_between(tokio::join!(take_over(cluster), producing).0, secs(2), secs(4));
        let calls = status(&member).await.listener.unwrap();
        assert_eq!((calls.late, calls.failed), (1, 0));
        assert_mentions(&calls.last_error, &["before the release of orders-0: no answer within 3000"]);
    });
}

#[test]
fn a_blocked_handler_keeps_its_partition_only_for_the_drain_timeout() {
    run_timed(async |cluster| {
        produce(cluster, &["held"]);
        let subscription = topic().handle(Script::always(Action::Block).factory());
        let _member = builder(cluster, "b", &[DRAIN]).subscription(subscription).start().await.unwrap();
        sleep(secs(5)).await;
        assert_between(take_over(cluster).await, secs(2), secs(4));
    });
}

#[test]
fn an_unread_stream_releases_its_partition_at_once() {
    run_timed(async |cluster| {
        produce(cluster, &["queued"]);
        let full = ("queued.max.message.chunks", "1");
        let _unread = pull_from(builder(cluster, "b", &[DRAIN, full]), "orders").await;
        sleep(secs(5)).await;
        assert_between(take_over(cluster).await, secs(0), secs(1));
    });
}

#[test]
fn a_killed_member_neither_commits_nor_leaves_and_is_replaced_when_its_session_expires() {
    run_timed(async |cluster| {
        produce(cluster, &["first", "second"]);
        let member = builder(cluster, "b", &[DAILY_COMMIT, ("zookeeper.session.timeout.ms", "6000")]);
        let (member, mut stream) = pull_from(member, "orders").await;
        take(&mut stream, 2).await;
        sleep(secs(5)).await;
        cluster.kill(&member).await;
        assert_between(take_over(cluster).await, secs(4), secs(7));
        assert_eq!((group(cluster).members(), committed(cluster, 0)), (vec!["g_a".to_owned()], Some(0)));
    });
}
