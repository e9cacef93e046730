//! Broker groups, with the classic protocol and with that of KIP-848.

mod co_partitioned;
mod describe;
mod first_join;
mod isolation;
mod late_assignments;
mod mixed;
mod new_owners;
mod recreated_topics;
mod refusals;
mod static_members;

use crate::support::*;

/// The broker that coordinates each [`coordinated`] group. It is never the KRaft controller.
const COORDINATOR: i32 = 1;

/// Two brokers that can replace each other as the coordinator.
fn two_brokers(version: KafkaVersion) -> troupe_cluster::ClusterBuilder {
    Cluster::like_shared(version)
        .brokers(2)
        .broker_property("offsets.topic.num.partitions", "2")
        .broker_property("offsets.topic.replication.factor", "2")
        .broker_property("group.consumer.min.heartbeat.interval.ms", "500")
        .broker_property("group.consumer.heartbeat.interval.ms", "500")
        .broker_property("group.consumer.min.session.timeout.ms", "6000")
        .broker_property("group.consumer.session.timeout.ms", "10000")
}

/// A topic with two replicas. The returned group has no members, and serves to produce.
fn replicated(cluster: &Cluster, partitions: i32) -> Group<'_> {
    cluster.create_topic("replicated", partitions, 2).unwrap();
    Group::without_topic(cluster, "replicated")
}

/// A group on [`COORDINATOR`] that reads the topic of `source`.
fn coordinated<'a>(source: &Group<'a>, prefix: &str, protocol: &str) -> Group<'a> {
    let cluster = source.cluster;
    let mut names = (0..100).map(|number| format!("{prefix}-{number}"));
    let name = names.find(|name| cluster.client().coordinator(name).unwrap() == COORDINATOR).unwrap();
    Group::without_topic(cluster, &name).on(&source.topic).on_brokers(&[protocol])
}

/// The most recent protocol that a release offers.
fn newest_protocol(version: KafkaVersion) -> &'static str {
    if version.is_kraft() { KIP_848 } else { STICKY }
}
