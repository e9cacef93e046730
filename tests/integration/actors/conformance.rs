//! Real servers pass the conformance tests that define the in-memory ones.

use super::support::conformance::{Brokers, conform, groups, offsets, zookeeper};
use super::*;

on_versions!(offset_storage_conforms: V0_8_2_2; V0_9_0_1 V1_1_1 V4_1_1);
also_secured!(zookeeper_conforms;);

#[actix::test]
async fn zookeeper_conforms() {
    zookeeper::conform(&ZooKeeperAsync, &chroot().await).await;
}

#[actix::test]
async fn brokers_conform() {
    conform(&Brokers::Real(auto_creating(KafkaVersion::V3_9_1))).await;
}

#[actix::test]
async fn group_coordinators_conform() {
    groups::conform(&Brokers::Real(Cluster::shared(KafkaVersion::V4_1_1))).await;
}

async fn offset_storage_conforms(version: KafkaVersion) {
    offsets::conform(&Brokers::Real(&two_brokers(version).start().unwrap())).await;
}
