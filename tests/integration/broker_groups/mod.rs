//! Groups that brokers coordinate, with the classic protocol and with that of KIP-848.

mod describe;
mod isolation;
mod mixed;
mod refusals;
mod static_members;

use crate::support::*;

/// The shortest classic session that brokers accept by default.
const BRIEF_SESSION: &str = "session.timeout.ms=6000";
/// The broker that coordinates each [`replicated`] group. It is never the KRaft controller.
const COORDINATOR: i32 = 1;

/// Two brokers that can replace each other as the coordinator.
fn two_brokers(version: KafkaVersion) -> troupe_cluster::ClusterBuilder {
    Cluster::like_shared(version)
        .brokers(2)
        .broker_property("offsets.topic.replication.factor", "2")
        .broker_property("group.consumer.min.heartbeat.interval.ms", "300")
        .broker_property("group.consumer.heartbeat.interval.ms", "300")
        .broker_property("group.consumer.min.session.timeout.ms", "6000")
        .broker_property("group.consumer.session.timeout.ms", "10000")
}

/// A group on [`COORDINATOR`], and a topic with two replicas.
fn replicated<'a>(cluster: &'a Cluster, prefix: &str, partitions: i32, protocol: &str) -> Group<'a> {
    let mut names = (0..100).map(|number| format!("{prefix}-{number}"));
    let name = names.find(|name| cluster.client().coordinator(name).unwrap() == COORDINATOR).unwrap();
    cluster.create_topic(&name, partitions, 2).unwrap();
    Group::without_topic(cluster, &name).on_brokers(&[protocol])
}

/// The most recent protocol that a release offers.
fn newest_protocol(version: KafkaVersion) -> &'static str {
    if version.is_kraft() { KIP_848 } else { STICKY }
}
