//! Fetching from brokers of several Kafka versions.

mod distant;
mod leaders;
mod resets;
mod stale_topic_ids;
mod topic_ids;

use crate::harness::*;

/// Runs a test with one broker of this generation.
fn run_with(generation: Generation, partitions: usize, test: impl AsyncFnOnce(&TestCluster)) {
    run_timed(async |cluster| {
        cluster.brokers().set_generation(0, generation);
        cluster.create_topic("orders", partitions);
        test(cluster).await;
    });
}

/// Appends records whose values are their offsets.
fn produce_range(cluster: &TestCluster, offsets: std::ops::Range<i64>) {
    offsets.for_each(|offset| produce(cluster, &[&offset.to_string()]));
}

/// Starts a member that has committed offset 5, and that skips to the end if it resets.
async fn committed_at_5(
    cluster: &TestCluster,
    bootstrap: bool,
    properties: &[Property<'_>],
) -> (ConsumerHandle, KafkaStream) {
    group(cluster).commit("orders", 0, 0);
    let (handle, mut stream) = pull(cluster, &[&[LARGEST], discovery(bootstrap), properties].concat()).await;
    sleep(secs(2)).await;
    produce_range(cluster, 0..5);
    assert_eq!(take(&mut stream, 5).await, ["0", "1", "2", "3", "4"]);
    stream.ack();
    handle.commit().await.unwrap().all().unwrap();
    (handle, stream)
}

/// Brokers before 0.10.1 truncate such a batch.
#[test]
fn a_batch_above_the_largest_fetch_size_blocks_only_its_partition() {
    run_with(Generation::Kafka0_8_2, 2, async |cluster| {
        let large = "x".repeat(5_000);
        produce(cluster, &["a", "b", "c", "d", &large, "e"]);
        let limits = [("fetch.message.max.bytes", "1000"), ("troupe.decompressed.batch.max.bytes", "2000")];
        let (handle, mut stream) = pull(cluster, &limits).await;
        assert_eq!(take(&mut stream, 4).await, ["a", "b", "c", "d"]);
        sleep(secs(5)).await;
        let waiting = status(&handle).await.waiting;
        assert_eq!((waiting.len(), waiting[0].partition), (1, 0));
        assert_mentions(
            &waiting[0].why,
            &["offset 4", "troupe.decompressed.batch.max.bytes (2000)", "of 50"],
        );
        let before = cluster.brokers().fetches(&orders(0));
        for _ in 0..20 {
            cluster.brokers().append(&orders(1), &["other"]);
            assert_eq!(next(&mut stream).await, "other");
            sleep(secs(1)).await;
        }
        let tries = cluster.brokers().fetches(&orders(0)) - before;
        assert!((1..=40).contains(&tries), "{tries} tries in 20 s");

        // retention takes it away
        cluster.brokers().delete_before(&orders(0), 5);
        assert_eq!(next(&mut stream).await, "e");
        handle.shutdown().await;
    });
}

#[test]
fn a_batch_above_the_fetch_size_arrives_on_the_defaults() {
    run_with(Generation::Kafka0_8_2, 2, async |cluster| {
        let large = "x".repeat(3 << 20);
        produce(cluster, &["a", &large, "b", &large, "c"]);
        let (handle, mut stream) = pull(cluster, &[]).await;
        assert_eq!(take(&mut stream, 5).await, ["a", &large, "b", &large, "c"]);
        assert!(status(&handle).await.waiting.is_empty());
        handle.shutdown().await;
    });
}

#[test]
fn an_upgrade_in_place_under_a_running_member_needs_no_restart() {
    for (before, after, fetch_version) in [
        (Generation::Kafka0_8_2, Generation::Kafka1_1, 7),
        (Generation::Kafka0_9, Generation::Kafka1_1, 7),
        (Generation::Kafka1_1, Generation::Latest, 11),
        (Generation::Latest, Generation::Kafka4, 11),
    ] {
        run_with(before, 1, async |cluster| {
            produce_batch(cluster, &["a"]);
            let (began, limit) = (Instant::now(), secs(if before == Generation::Kafka0_9 { 15 } else { 5 }));
            let (handle, mut stream) = pull(cluster, &[]).await;
            next(&mut stream).await;
            assert!(began.elapsed() < limit, "{before:?}: {:?}", began.elapsed());
            let fetches = requests(cluster, ApiKey::Fetch);
            cluster.brokers().stop(0);
            sleep(secs(3)).await;
            cluster.brokers().set_generation(0, after);
            cluster.start_broker(0);
            produce_batch(cluster, &["b"]);
            let up = Instant::now();
            next(&mut stream).await;
            assert!(up.elapsed() < secs(5), "{before:?} to {after:?}: {:?}", up.elapsed());
            let versions: Vec<_> = fetches.unread().into_iter().map(|(_, it)| it.version).collect();
            assert_eq!(versions.last(), Some(&fetch_version), "{before:?} to {after:?}");
            handle.shutdown().await;
        });
    }
}

#[test]
fn idle_partitions_cost_few_bytes_and_still_deliver() {
    run_with(Generation::Latest, 100, async |cluster| {
        let (handle, mut stream) = pull(cluster, &[]).await;
        sleep(secs(5)).await;
        let fetches = requests(cluster, ApiKey::Fetch);
        sleep(secs(10)).await;
        let idle = fetches.unread();
        assert!(idle.len() > 50 && idle.iter().all(|(_, it)| it.bytes < 80), "{:?}", idle.last());
        for (partition, offset) in [(3, 0), (97, 0), (3, 1)] {
            produce_to(cluster, partition, &["a"]);
            let record = next_record(&mut stream).await;
            assert_eq!((record.partition(), record.offset()), (partition, offset));
        }
        assert!(fetches.unread().iter().all(|(_, it)| it.bytes < 200));

        // a lost fetch session costs one full request and no error
        cluster.brokers().forget_sessions(0);
        sleep(secs(1)).await;
        cluster.brokers().append(&orders(5), &["a"]);
        next(&mut stream).await;
        let sizes: Vec<_> = fetches.unread().iter().map(|(_, it)| it.bytes).filter(|it| *it > 200).collect();
        assert!(sizes.len() == 1 && sizes[0] > 28 * 100, "{sizes:?}");
        assert!(status(&handle).await.waiting.is_empty());
        handle.shutdown().await;
    });
}

#[test]
fn immediate_empty_responses_cause_at_most_20_fetches_a_second() {
    for generation in [Generation::Kafka0_8_2, Generation::Kafka1_1, Generation::Latest] {
        run_with(generation, 3, async |cluster| {
            cluster.brokers().set_hasty(true);
            let (handle, mut stream) = pull(cluster, &[]).await;
            sleep(secs(5)).await;
            let fetches = requests(cluster, ApiKey::Fetch);
            sleep(secs(10)).await;
            let fetches = fetches.unread().len();
            assert!((50..=200).contains(&fetches), "{generation:?}: {fetches} fetches in 10 s");
            cluster.brokers().append(&orders(1), &["a"]);
            next(&mut stream).await;
            handle.shutdown().await;
        });
    }
}

#[test]
fn records_that_take_longer_to_read_than_the_fetch_wait_arrive() {
    for read_time in [millis(150), secs(3)] {
        run_with(Generation::Latest, 2, async |cluster| {
            cluster.brokers().set_read_time(&orders(0), read_time);
            produce_range(cluster, 0..20);
            let (handle, mut stream) = pull(cluster, &[("fetch.message.max.bytes", "100")]).await;
            take(&mut stream, 20).await;
            let fetches = cluster.brokers().fetches(&orders(0));
            assert!(fetches < 30, "the longer wait is kept while it is needed: {fetches} fetches");
            let fetches = requests(cluster, ApiKey::Fetch);
            sleep(secs(1)).await;
            assert!(fetches.unread().len() >= 8, "the normal wait applies at the log's end");
            handle.shutdown().await;
        });
    }
}

#[test]
fn records_that_never_arrive_are_retried_without_delaying_other_partitions() {
    run_with(Generation::Latest, 2, async |cluster| {
        cluster.brokers().set_read_time(&orders(0), secs(3600));
        produce(cluster, &["remote"]);
        let (handle, mut stream) = pull(cluster, &[]).await;
        sleep(secs(40)).await;
        let began = Instant::now();
        for _ in 0..10 {
            produce_to(cluster, 1, &["local"]);
            next(&mut stream).await;
        }
        assert!(began.elapsed() < secs(3), "{:?}", began.elapsed());
        cluster.brokers().set_read_time(&orders(0), secs(1));
        assert_eq!(next(&mut stream).await, "remote");
        handle.shutdown().await;
    });
}

#[test]
fn three_fetchers_share_a_broker_evenly_and_are_restarted() {
    run_with(Generation::Latest, 12, async |cluster| {
        let (handle, mut stream) = pull(cluster, &[("num.consumer.fetchers", "3")]).await;
        for restarts in 0..2 {
            (0..12).for_each(|partition| produce_to(cluster, partition, &[&restarts.to_string()]));
            assert_eq!(take(&mut stream, 12).await, vec![restarts.to_string(); 12]);
            let brokers = status(&handle).await.brokers;
            assert!(brokers.iter().map(|it| (it.id, it.partitions, it.connected)).eq([(0, 4, true); 3]));
            for index in 0..3 {
                assert_eq!(actor(&handle, &format!("broker-fetcher/{index}-0")).await.restarts, restarts);
            }
            crash(&handle, "broker-fetchers");
            sleep(secs(5)).await;
        }
    });
}
