//! Offsets stored in Kafka.

mod explicit;
mod retention;

use kafka_troupe_actors::testkit::{OffsetStored, OffsetsFault};

use crate::harness::*;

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
            assert_eq!(cluster.zookeeper().node("/consumers/g/offsets").is_some(), dual);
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
            until_promptly("it has moved", || owner(cluster, 0).as_deref() == Some("g_a-0")).await;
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
            until_promptly("it has moved", || owner(cluster, 0).as_deref() == Some("g_a-0")).await;
            (member, in_kafka(cluster, 0))
        };
        let ((), ((second, _stream), in_kafka)) = tokio::join!(crashed, next_owner);
        assert_eq!(in_kafka, Some(150));
        second.shutdown().await;
        first.shutdown().await;
    });
}
