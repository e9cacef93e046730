//! The manual's table of features by kind of group.

mod table;

use kafka_troupe::testkit::TestRecord;
use kafka_troupe::{
    ConsumerConfig, ConsumerConfigBuilder, Producer, ProducerConfig, StartError, TableBuilder,
};

use crate::harness::*;

/// The columns of the manual's table.
pub const KINDS: [&str; 8] = [
    "ZooKeeper, Kafka 0.8.2",
    "ZooKeeper, Kafka 0.10",
    "ZooKeeper, from Kafka 0.11",
    "Bridge",
    "Classic",
    "KIP-848",
    "Share",
    "No group",
];

pub fn cluster_of(kind: &str) -> TestCluster {
    let old = |generation| {
        let cluster = TestCluster::new();
        cluster.brokers().set_generation(0, generation);
        cluster
    };
    let coordinated = |key, value| TestCluster::without_zookeeper(1).property(key, value);

    let cluster = match kind {
        "ZooKeeper, Kafka 0.8.2" => old(Generation::Kafka0_8_2),
        "ZooKeeper, Kafka 0.10" => old(Generation::Kafka0_10),
        "ZooKeeper, from Kafka 0.11" => TestCluster::new(),
        "Bridge" => {
            coordinated("troupe.coordination", "bridge").property("zookeeper.connect", "zookeeper:2181")
        }
        "Classic" => coordinated("group.protocol", "classic"),
        "KIP-848" => coordinated("group.protocol", "consumer"),
        "Share" => coordinated("troupe.coordination", "share"),
        "No group" => coordinated("troupe.coordination", "none"),
        other => panic!("the manual has the unknown kind of group {other}"),
    };
    cluster.property(LONG_POLL.0, LONG_POLL.1)
}

impl table::Servers for TestCluster {
    fn create_topic(&self, name: &str, values: &[&str]) {
        self.create_topic(name, 1);
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
        for value in values {
            self.produce(name, TestRecord::value(*value).key(*value).timestamp(now));
        }
    }

    fn create_changelog(&self, name: &str) {
        self.clone().compacted_topic(name, 1);
    }

    fn config(&self, group: &str) -> ConsumerConfigBuilder {
        self.config(group)
    }

    fn builder(&self, config: ConsumerConfig) -> Builder {
        self.builder(config)
    }

    fn table(&self, table: TableBuilder<String, String>) -> TableBuilder<String, String> {
        self.table(table)
    }

    async fn producer(&self, config: ProducerConfig) -> Result<Producer, StartError> {
        self.producer_with(config).await
    }
}

#[test]
fn each_kind_of_group_has_the_features_that_the_manual_lists() {
    let cells = table::cells();
    assert_eq!(Vec::from_iter(cells.iter().take(KINDS.len()).map(|cell| cell.kind)), KINDS);

    for cell in cells {
        kafka_troupe::testkit::run(async { cell.check(&cluster_of(cell.kind)).await });
    }
}
