//! Where a fresh process starts after a topic or an offset store has changed. It has only stored data to go by.

mod stores;
mod topics;

use troupe_ways::ZooKeeperSetup::{Bootstrap, BootstrapInKafka, Dual, InKafka, Plain};

use self::Setup::{Other, ZooKeeper};
use crate::harness::*;

/// A kind of group with its offset stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Setup {
    ZooKeeper(ZooKeeperSetup),
    Other(Group),
}

impl Setup {
    fn all() -> impl Iterator<Item = Self> {
        let others = owning_groups().filter(|kind| *kind != Group::ZooKeeper).map(Other);
        ZooKeeperSetup::ALL.into_iter().map(ZooKeeper).chain(others)
    }

    /// Those whose commits to Kafka carry a stamp.
    fn stamping() -> impl Iterator<Item = Self> {
        Self::all().filter(|setup| match setup {
            ZooKeeper(Plain | Bootstrap) => false,
            ZooKeeper(Dual | InKafka | BootstrapInKafka) => true,
            Other(kind) => kind.is_broker_group(),
        })
    }

    /// Runs a test with one broker and one partition. Members start at the end, as they do by default.
    fn run(self, test: impl AsyncFnOnce(&TestCluster)) {
        run_on(|| self.cluster(), test);
    }

    fn cluster(self) -> TestCluster {
        // shown if the test fails
        eprintln!("setup: {self:?}");

        let cluster = match self {
            ZooKeeper(setup) => setup.cluster(1),
            Other(kind) => kind.cluster(1),
        };
        with_properties(cluster, &[LARGEST, ("auto.commit.interval.ms", "5000")])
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
    handle.status().await.unwrap().records_skipped_by_reset
}

fn has_warned(log: &Log, parts: &[&str]) -> bool {
    log.lines().any(|line| line.contains("WARN") && parts.iter().all(|part| line.contains(part)))
}
