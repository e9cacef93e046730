//! The manual's table of features by kind of group, and brokers before Kafka 0.11.

mod old_brokers;
mod table;

use std::collections::BTreeSet;

use kafka_troupe::config::{ConsumerConfigBuilder, ProducerConfig};
use kafka_troupe::error::StartError;
use kafka_troupe::producer::Producer;
use kafka_troupe::testkit::TestRecord;
use kafka_troupe::{ConsumerConfig, TableBuilder};

use crate::harness::*;

pub const KAFKA_0_8_2: &str = "ZooKeeper, Kafka 0.8.2";
const KAFKA_0_10: &str = "ZooKeeper, Kafka 0.10";

/// The column of the manual's table that describes a kind of group on current brokers.
fn column_of(kind: Group) -> &'static str {
    match kind {
        Group::ZooKeeper => "ZooKeeper, from Kafka 0.11",
        Group::Bridge => "Bridge",
        Group::Eager | Group::Cooperative | Group::Static => "Classic",
        Group::Consumer => "KIP-848",
        Group::Share => "Share",
        Group::None => "No group",
    }
}

/// The columns of the manual's table.
pub fn columns() -> Vec<&'static str> {
    let cells = table::cells();
    let first = cells[0].kind;
    let others = cells[1..].iter().map(|cell| cell.kind).take_while(|kind| *kind != first);

    std::iter::once(first).chain(others).collect()
}

/// Creates a cluster for one of the [`columns`].
pub fn cluster_of(column: &str) -> TestCluster {
    let old = |generation| {
        let cluster = Group::ZooKeeper.cluster(1);
        cluster.brokers().set_generation(0, generation);
        cluster
    };

    with_long_poll(match column {
        KAFKA_0_8_2 => old(Generation::Kafka0_8_2),
        KAFKA_0_10 => old(Generation::Kafka0_10),
        _ => {
            let kind = groups().filter(has_default_assignor).find(|kind| column_of(*kind) == column);
            kind.expect(column).cluster(1)
        }
    })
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
    let expected = Group::ALL.into_iter().map(column_of).chain([KAFKA_0_8_2, KAFKA_0_10]);
    assert_eq!(BTreeSet::from_iter(columns()), BTreeSet::from_iter(expected));

    for cell in table::cells() {
        kafka_troupe::testkit::run(async { cell.check(&cluster_of(cell.kind)).await });
    }
}
