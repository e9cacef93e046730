//! Bursts lose nothing, and waiting members do not spin.

use futures_util::future::join_all;

use crate::harness::*;

/// Counts requests and dials during one minute, after the member has settled.
async fn asked_in_a_minute(cluster: &TestCluster) -> (usize, u64) {
    sleep(secs(10)).await;
    let ((requests, sink), dials) = (Recorder::pair(), cluster.brokers().dials());
    cluster.brokers().set_watch(Arc::new(move |_| sink.push(())));
    sleep(secs(60)).await;
    (requests.count(), cluster.brokers().dials() - dials)
}

#[test]
fn two_hundred_chunks_at_once_for_one_stream_are_all_handled() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 200);
        (0..200).for_each(|partition| produce_to(cluster, partition, &[&partition.to_string()]));
        let script = Script::always(Action::Block);
        let handle = start(cluster, &[], topic().handle(script.factory())).await;
        sleep(secs(5)).await;
        let stream = handle.status().await.unwrap().snapshot.streams.remove(0);
        assert!(stream.chunks > 100, "they came in a burst: {stream:?}");
        script.unblock();
        assert_eq!(std::collections::BTreeSet::from_iter(script.done.take(200).await).len(), 200);
        handle.shutdown().await;
        assert_eq!(script.done.count(), 200, "each came once");
    });
}

#[test]
fn two_hundred_topics_and_two_hundred_commits_at_once_all_succeed() {
    run_timed(async |cluster| {
        let filter = TopicFilter::white_list("burst.*").unwrap();
        let script = Script::default();
        let handle = start(cluster, &[], Subscription::matching(filter).handle(script.factory())).await;
        for topic in 0..200 {
            cluster.create_topic(&format!("burst-{topic}"), 1);
            cluster.produce(&format!("burst-{topic}"), "value");
        }
        script.done.reaches(200).await;
        let commits = (0..200).map(|_| handle.commit());
        let answers = timeout(PATIENCE, join_all(commits)).await.expect("answers in time");
        assert!(answers.into_iter().all(|answer| answer.is_ok()));
        handle.shutdown().await;
        for topic in 0..200 {
            assert_eq!(group(cluster).committed(&format!("burst-{topic}"), 0), Some(1), "{topic}");
        }
    });
}

#[test]
fn full_queues_cost_only_lag_requests_and_fetching_resumes_promptly() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 4);
        let large = "x".repeat(10_000);
        let fill = |partition| (0..50).for_each(|_| produce_to(cluster, partition, &[&large]));
        (0..4).for_each(fill);
        let script = Script::always(Action::Block);
        let builder = builder(cluster, "a", &[("fetch.message.max.bytes", "20000")]);
        let subscription = topic().streams(2).handle(script.factory());
        let handle = builder.subscription(subscription).start().await.unwrap();
        let (requests, dials) = asked_in_a_minute(cluster).await;
        // both kinds of end offset every 4 s, and two leader lookups of two requests each
        assert!(requests <= 2 * 15 + 4 && dials <= 2, "{requests} requests and {dials} dials in a minute");
        for stream in handle.status().await.unwrap().snapshot.streams {
            let most = 2 * 2 * 20_100;
            assert!(stream.queued_chunks <= 4 && stream.queued_bytes <= most, "{stream:?}");
        }
        script.unblock();
        let began = Instant::now();
        script.done.reaches(200).await;
        assert!(began.elapsed() < secs(2), "{:?}", began.elapsed());
        handle.shutdown().await;
    });
}

#[test]
fn a_full_stream_adds_no_requests_to_those_of_an_idle_one() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 2);
        (0..50).for_each(|_| produce(cluster, &["value"]));
        let script = Script::always(Action::Block);
        let small = [("fetch.message.max.bytes", "100")];
        let handle = start(cluster, &small, topic().streams(2).handle(script.factory())).await;
        let (requests, dials) = asked_in_a_minute(cluster).await;
        assert!((500..=1_300).contains(&requests), "{requests} requests in a minute");
        assert!(dials <= 2, "{dials} dials: more than the leader lookups for the lag");
        produce_to(cluster, 1, &["value"]);
        sleep(secs(1)).await;
        script.unblock();
        for _ in 0..51 {
            timeout(secs(2), script.done.next()).await.unwrap();
        }
        handle.shutdown().await;
    });
}

#[test]
fn stopped_brokers_are_dialled_with_a_backoff_and_fetching_resumes_promptly() {
    for bootstrap in [false, true] {
        run_timed(async |cluster| {
            cluster.create_topic("orders", 50);
            produce(cluster, &["before"]);
            let (handle, mut stream) = pull(cluster, discovery(bootstrap)).await;
            assert_eq!(next(&mut stream).await, "before");
            cluster.brokers().stop(0);
            let (requests, dials) = asked_in_a_minute(cluster).await;
            // each 200 ms (refresh.leader.backoff.ms), and the metadata's own
            assert!(requests == 0 && dials <= 60 * 10, "bootstrap {bootstrap}: {dials} dials in a minute");
            cluster.start_broker(0);
            produce(cluster, &["after"]);
            let began = Instant::now();
            assert_eq!(next(&mut stream).await, "after");
            assert!(began.elapsed() < secs(2), "{:?}", began.elapsed());
            handle.shutdown().await;
        });
    }
}
