//! The in-memory servers pass the same conformance tests as the real ones.

use kafka_troupe_actors::testkit::Generation::{Kafka0_8_2, Kafka0_9, Kafka1_1, Kafka2_4, Kafka4, Latest};

use super::*;
use crate::support::conformance::{Brokers, conform, groups, offsets, zookeeper};

#[actix_macros::test(system = "Paused")]
async fn zookeeper_conforms() {
    zookeeper::conform(&MemoryZooKeeper::default(), "memory").await;
}

#[actix_macros::test(system = "Paused")]
async fn brokers_conform() {
    conform(&Brokers::Memory(MemoryBrokers::new(2))).await;
}

#[actix_macros::test(system = "Paused")]
async fn group_coordinators_conform() {
    groups::conform(&Brokers::Memory(MemoryBrokers::new(2))).await;
}

#[actix_macros::test(system = "Paused")]
async fn offset_storage_conforms_in_every_generation() {
    for generation in [Kafka0_8_2, Kafka0_9, Kafka1_1, Kafka2_4, Latest, Kafka4] {
        let brokers = MemoryBrokers::new(2);
        (0..2).for_each(|broker| brokers.set_generation(broker, generation));
        offsets::conform(&Brokers::Memory(brokers)).await;
    }
}
