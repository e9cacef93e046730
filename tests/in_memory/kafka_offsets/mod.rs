//! Offsets stored in Kafka.

mod explicit;
mod retention;

use kafka_troupe::actors::testkit::{OffsetStored, OffsetsFault};

use super::*;

/// The `auto.commit.interval.ms` of these tests.
const INTERVAL: Duration = secs(1);

/// Runs a test with two brokers and 150 records in each partition.
fn run_with(generation: Generation, partitions: i32, test: impl AsyncFnOnce(&TestCluster)) {
    let two_brokers = || TestCluster::with_brokers(2);
    run_on(two_brokers, async |cluster| {
        (0..2).for_each(|broker| cluster.brokers().set_generation(broker, generation));
        cluster.create_topic("orders", partitions as usize);
        for partition in 0..partitions {
            cluster.brokers().append(&orders(partition), &["x"; 150]);
        }
        test(cluster).await;
    });
}

async fn member(
    cluster: &TestCluster,
    id: &str,
    dual: bool,
    properties: &[Property<'_>],
) -> (ConsumerHandle, KafkaStream) {
    let own = [
        ("offsets.storage", "kafka"),
        ("dual.commit.enabled", if dual { "true" } else { "false" }),
        ("auto.commit.interval.ms", "1000"),
        ("client.id", id),
    ];
    pull_from(builder(cluster, id, &[&own, properties].concat()), "orders").await
}

fn in_kafka(cluster: &TestCluster, partition: i32) -> Option<i64> {
    cluster.brokers().stored_offset("g", &orders(partition))
}

/// Records the offsets that Kafka stores from now on.
fn observe_writes(cluster: &TestCluster) -> Recorder<OffsetStored> {
    let (writes, sink) = Recorder::pair();
    cluster.brokers().observe_offsets(move |stored| sink.push(stored.clone()));
    writes
}

fn node_version(cluster: &TestCluster) -> i32 {
    cluster.zookeeper().node(OFFSET).unwrap().stat.version
}

/// Commits every partition and returns how many offsets were written.
async fn commit(handle: &ConsumerHandle) -> Result<usize, CommitError> {
    handle.commit().await?.all()
}

async fn next_offset(stream: &mut KafkaStream) -> i64 {
    next_record(stream).await.offset()
}

/// Brokers before 0.10.2 report the error per partition, later ones for the whole request with an empty list.
#[test]
fn a_coordinator_error_is_not_mistaken_for_a_missing_offset() {
    for generation in [Generation::Kafka0_9, Generation::Kafka1_1, Generation::Latest, Generation::Kafka4] {
        run_with(generation, 1, async |cluster| {
            cluster.brokers().store_offset("g", &orders(0), 100);
            let (writes, (apis, sink)) = (observe_writes(cluster), Recorder::pair());
            cluster.brokers().set_watch(Arc::new(move |request| sink.push(request.api)));
            let count = |api: ApiKey| apis.all().iter().filter(|it| **it == api.code()).count();
            let began = Instant::now();
            let trouble = async {
                let mut looked_up = Vec::new();
                for (code, seconds) in [(14, 2), (15, 2), (16, 1)] {
                    let before = count(ApiKey::FindCoordinator);
                    cluster.brokers().refuse_offsets(code, secs(seconds));
                    sleep(secs(seconds)).await;
                    looked_up.push(count(ApiKey::FindCoordinator) - before);
                }
                looked_up
            };
            let start = async {
                let (handle, mut stream) = member(cluster, "a", false, &[]).await;
                assert_eq!(next_offset(&mut stream).await, 100, "{generation:?}");
                (handle, stream, began.elapsed())
            };
            let (looked_up, (handle, _stream, took)) = tokio::join!(trouble, start);
            assert_eq!(looked_up[0], 1, "a loading coordinator needs no new lookup: {generation:?}");
            // a lookup follows a backoff, so it may fall into the next phase
            let looked_up = count(ApiKey::FindCoordinator);
            assert!(looked_up >= 3, "after 15 and after 16 again, {looked_up} with {generation:?}");
            assert!((5..10).contains(&took.as_secs()), "{took:?} with {generation:?}");
            assert!(count(ApiKey::OffsetFetch) > 3, "it was tried again: {generation:?}");
            handle.shutdown().await;
            // a reset would have committed 0
            let written = writes.all();
            assert!(written.iter().all(|stored| stored.offset >= 100), "{written:?} with {generation:?}");
        });
    }
}

#[test]
fn a_partition_whose_offset_cannot_be_fetched_is_not_reset() {
    for code in [29, 30, 3, -1, 42] {
        run_with(Generation::Latest, 1, async |cluster| {
            cluster.brokers().store_offset("g", &orders(0), 100);
            let resets = requests(cluster, ApiKey::ListOffsets);
            for _ in 0..40 {
                cluster.brokers().spoil_offsets(OffsetsFault::FetchRefused(orders(0), code));
            }
            let (handle, mut stream) = member(cluster, "a", false, &[]).await;
            let early = timeout(secs(5), stream.next()).await;
            assert!(early.is_err(), "delivered after {code}: {early:?}");
            assert_eq!(resets.count(), 0, "a reset after {code}");
            cluster.brokers().heal_offsets();
            assert_eq!(next_offset(&mut stream).await, 100, "after {code}");
            handle.shutdown().await;
        });
    }
}

/// The Scala consumer stores -1.
#[test]
fn minus_one_is_read_as_no_offset_and_never_written() {
    for (dual, reset, first) in
        [(false, "smallest", 0), (false, "largest", 150), (true, "smallest", 0), (true, "largest", 150)]
    {
        run_with(Generation::Latest, 1, async |cluster| {
            group(cluster).commit("orders", 0, -1);
            cluster.brokers().store_offset("g", &orders(0), -1);
            let writes = observe_writes(cluster);
            let (handle, mut stream) = member(cluster, "a", dual, &[("auto.offset.reset", reset)]).await;
            until("the position is stored", || in_kafka(cluster, 0) == Some(first)).await;
            produce(cluster, &["new"]);
            assert_eq!(next_offset(&mut stream).await, first);
            handle.shutdown().await;
            assert!(writes.all().iter().all(|it| it.offset >= 0), "{:?}", writes.all());
        });
    }
}

#[test]
fn unchanged_offsets_are_rewritten_in_kafka_but_not_in_zookeeper() {
    for dual in [false, true] {
        run_with(Generation::Latest, 3, async |cluster| {
            let (handle, mut stream) = member(cluster, "a", dual, &[]).await;
            take(&mut stream, 450).await;
            // nothing more comes: that acknowledges the last
            assert!(timeout(INTERVAL * 3, stream.next()).await.is_err());
            let writes = observe_writes(cluster);
            let version = dual.then(|| node_version(cluster));
            sleep(INTERVAL * 10).await;
            for partition in 0..3 {
                assert_eq!(in_kafka(cluster, partition), Some(150));
                let writes = writes.all().iter().filter(|it| it.partition == orders(partition)).count();
                assert!((9..=11).contains(&writes), "{writes} records of partition {partition}");
            }
            assert_eq!(dual.then(|| node_version(cluster)), version);
            handle.shutdown().await;
        });
    }
}

#[test]
fn an_unchanged_offset_node_is_not_rewritten() {
    run_with(Generation::Latest, 1, async |cluster| {
        let lookups = requests(cluster, ApiKey::FindCoordinator);
        let (handle, mut stream) = member(cluster, "a", true, &[("offsets.storage", "zookeeper")]).await;
        take(&mut stream, 150).await;
        assert!(timeout(INTERVAL * 3, stream.next()).await.is_err());
        let version = node_version(cluster);
        sleep(INTERVAL * 10).await;
        assert_eq!((node_version(cluster), committed(cluster, 0)), (version, Some(150)));
        assert_eq!(lookups.count(), 0);
        handle.shutdown().await;
    });
}

/// Commits to Kafka are not fenced, so one that timed out may still be applied.
#[test]
fn a_commit_that_is_applied_late_is_overwritten_by_the_next() {
    run_with(Generation::Latest, 1, async |cluster| {
        let writes = observe_writes(cluster);
        let impatient = [("offsets.channel.socket.timeout.ms", "500"), ("offsets.commit.max.retries", "0")];
        let (first, mut stream) = member(cluster, "a", false, &impatient).await;
        take(&mut stream, 11).await;
        cluster.brokers().spoil_offsets(OffsetsFault::CommitLate(secs(20)));
        assert!(commit(&first).await.is_err());
        first.shutdown().await;
        drop(stream);
        let (second, mut stream) = member(cluster, "b", false, &[]).await;
        take(&mut stream, 50).await;
        while !writes.next().await.late {}
        assert_eq!(in_kafka(cluster, 0), Some(10));
        until("the next commit is above it", || in_kafka(cluster, 0).is_some_and(|it| it > 50)).await;
        second.shutdown().await;
    });
}

#[test]
fn a_commit_refused_by_an_active_broker_managed_group_is_reported() {
    for code in [25, 22] {
        run_with(Generation::Latest, 1, async |cluster| {
            cluster.brokers().store_offset("g", &orders(0), 100);
            let (handle, mut stream) = member(cluster, "a", false, &[NO_AUTO_COMMIT]).await;
            assert_eq!(next_offset(&mut stream).await, 100);
            assert_eq!(next_offset(&mut stream).await, 101);
            cluster.brokers().set_active_group("g", Some(code));
            let error = commit(&handle).await.expect_err("it is refused").to_string();
            assert_mentions(
                &error,
                &["orders", "g", &format!("broker-{}:9092", cluster.brokers().coordinator().unwrap())],
            );
            assert_eq!(in_kafka(cluster, 0), Some(100));
            cluster.brokers().set_active_group("g", None);
            assert_eq!(commit(&handle).await, Ok(1));
            assert_eq!(in_kafka(cluster, 0), Some(101));
            handle.shutdown().await;
        });
    }
}

/// The commit is not fenced, so it could otherwise overwrite the next owner's.
#[test]
fn a_release_waits_for_a_pending_explicit_commit() {
    run_with(Generation::Latest, 1, async |cluster| {
        let manual = [NO_AUTO_COMMIT];
        cluster.brokers().store_offset("g", &orders(0), 140);
        let (first, mut stream) = member(cluster, "b", false, &manual).await;
        take(&mut stream, 10).await;
        // nothing more comes, and nothing is in flight
        assert!(timeout(INTERVAL, stream.next()).await.is_err());
        cluster.brokers().spoil_offsets(OffsetsFault::CommitLate(secs(2)));
        let (commit, next_owner) = tokio::join!(commit(&first), async {
            let member = member(cluster, "a", false, &manual).await;
            until("it has moved", || owner(cluster, 0).as_deref() == Some("g_a-0")).await;
            (member, in_kafka(cluster, 0))
        });
        let ((second, _stream), in_kafka) = next_owner;
        assert_eq!((commit, in_kafka), (Ok(1), Some(150)));
        second.shutdown().await;
        first.shutdown().await;
    });
}

#[test]
fn a_restarted_rebalance_coordinator_waits_for_the_pending_final_commit() {
    run_with(Generation::Latest, 1, async |cluster| {
        let commits = requests(cluster, ApiKey::OffsetCommit);
        let seldom = [DAILY_COMMIT];
        cluster.brokers().store_offset("g", &orders(0), 140);
        let (first, mut stream) = member(cluster, "b", false, &seldom).await;
        take(&mut stream, 10).await;
        // nothing more comes, and nothing is in flight
        assert!(timeout(INTERVAL, stream.next()).await.is_err());
        cluster.brokers().spoil_offsets(OffsetsFault::CommitLate(secs(3)));
        let crashed = async {
            commits.next().await;
            crash(&first, "rebalance-coordinator");
        };
        let next_owner = async {
            let member = member(cluster, "a", false, &seldom).await;
            until("it has moved", || owner(cluster, 0).as_deref() == Some("g_a-0")).await;
            (member, in_kafka(cluster, 0))
        };
        let ((), ((second, _stream), in_kafka)) = tokio::join!(crashed, next_owner);
        assert_eq!(in_kafka, Some(150));
        second.shutdown().await;
        first.shutdown().await;
    });
}
