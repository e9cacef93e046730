//! Where a fresh process starts after a topic or an offset store has changed. It has only stored data to go by.

mod stores;
mod topics;

use crate::harness::*;

/// A coordination with its offset stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Setup {
    ZooKeeper,
    /// Like `ZooKeeper`, with `bootstrap.servers`.
    Bootstrap,
    Dual,
    /// A ZooKeeper group that stores offsets only in Kafka.
    InKafka,
    /// Like `InKafka`, with `bootstrap.servers`.
    BootstrapInKafka,
    Bridge,
    Eager,
    Cooperative,
    Consumer,
}

const IN_KAFKA: Property = ("offsets.storage", "kafka");
const NO_DUAL: Property = ("dual.commit.enabled", "false");
const BROKER_GROUPS: [Setup; 3] = [Setup::Eager, Setup::Cooperative, Setup::Consumer];

impl Setup {
    fn all() -> impl Iterator<Item = Self> {
        [Self::ZooKeeper, Self::Bootstrap, Self::Bridge].into_iter().chain(Self::stamping())
    }

    /// Those whose commits to Kafka carry a stamp.
    fn stamping() -> impl Iterator<Item = Self> {
        [Self::Dual, Self::InKafka, Self::BootstrapInKafka].into_iter().chain(BROKER_GROUPS)
    }

    /// Runs a test with one broker and one partition. Members start at the end, as they do by default.
    fn run(self, test: impl AsyncFnOnce(&TestCluster)) {
        let (cluster, properties): (fn(i32) -> TestCluster, &[Property]) = match self {
            Self::ZooKeeper => (TestCluster::with_brokers, &[]),
            Self::Bootstrap => (TestCluster::kraft, &[]),
            Self::Dual => (TestCluster::with_brokers, &[IN_KAFKA]),
            Self::InKafka => (TestCluster::with_brokers, &[IN_KAFKA, NO_DUAL]),
            Self::BootstrapInKafka => (TestCluster::kraft, &[IN_KAFKA, NO_DUAL]),
            Self::Bridge => (TestCluster::kraft, &[("troupe.coordination", "bridge")]),
            Self::Eager => (TestCluster::without_zookeeper, &[("partition.assignment.strategy", "range")]),
            Self::Cooperative => (TestCluster::without_zookeeper, &[]),
            Self::Consumer => (TestCluster::without_zookeeper, &[("group.protocol", "consumer")]),
        };
        // shown if the test fails
        eprintln!("setup: {self:?}");
        let properties = properties.iter().chain(&[LARGEST, LONG_POLL, ("auto.commit.interval.ms", "5000")]);
        run_on(|| properties.fold(cluster(1), |cluster, (key, value)| cluster.property(key, value)), test);
    }
}

/// Starts a member that records the values that it handles.
async fn member(
    cluster: &TestCluster,
    id: &str,
    properties: &[Property<'_>],
    seen: &Recorder,
) -> ConsumerHandle {
    let seen = seen.clone();
    let subscribed = topic().handle(sync(move |record: Record, _| {
        seen.push(record.text().into_owned());
        Ok(())
    }));
    builder(cluster, id, properties).subscription(subscribed).start().await.unwrap()
}

/// Appends records whose values are `name` and a number, and returns the values.
fn write(cluster: &TestCluster, partition: i32, name: &str, count: usize) -> Vec<String> {
    let values: Vec<_> = (0..count).map(|number| format!("{name} {number}")).collect();
    produce_to(cluster, partition, &values.iter().map(String::as_str).collect::<Vec<_>>());
    values
}

/// Starts a member, and lets it handle and commit ten records of partition 0.
async fn having_read_ten(cluster: &TestCluster, seen: &Recorder) -> ConsumerHandle {
    let handle = member(cluster, "a", &[], seen).await;
    assert_eq!(seen.settled().await, [""; 0]);
    let old = write(cluster, 0, "old", 10);
    assert_eq!(seen.settled().await, old);
    handle
}

async fn skipped_by_reset(handle: &ConsumerHandle) -> u64 {
    handle.details().await.unwrap()[0].records_skipped_by_reset
}

fn has_warned(log: &Log, parts: &[&str]) -> bool {
    log.lines().any(|line| line.contains("WARN") && parts.iter().all(|part| line.contains(part)))
}
