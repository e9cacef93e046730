//! Fetch connections: throttled, and to a follower.

use crate::support::*;

/// Each batch takes nine tenths of the quota's window of 10 s. For the second, the broker mutes the connection for
/// longer than `socket.timeout.ms`, so a request sent then would time out.
#[test]
fn a_throttled_member_sends_nothing_while_its_connection_is_muted() {
    let group = Group::shared(V3_9_1, "throttled", 1);
    Znodes::of(group.home).configure("clients/throttled", "consumer_byte_rate", "10000");
    let member = group.start("m", 1, &["client.id=throttled", "socket.timeout.ms=6000"]);
    until("a delayed batch", || {
        group.cluster.produce("throttled", vec![ProduceRecord::value(vec![b'v'; 1000]); 90]).unwrap();
        let begun = Instant::now();
        group.wait_for_all();
        begun.elapsed() > Duration::from_secs(6)
    });
    assert_eq!(member.status().brokers[0].last_error, "");
    group.finish([member]);
}

/// KIP-392.
#[test]
fn a_member_fetches_from_the_follower_in_its_rack_or_else_from_the_leader() {
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let cluster = Cluster::like_shared(V3_9_1).brokers(2).broker_property("replica.selector.class", selector);
    let cluster = cluster.broker_property_of(0, "broker.rack", "0").broker_property_of(1, "broker.rack", "1");
    let cluster = cluster.start().unwrap();
    cluster.create_topic("near", 1, 2).unwrap();
    let partition = || cluster.client().partitions("near").unwrap().remove(0);
    let (group, leader) = (Group::without_topic(&cluster, "near").with_load(), partition().leader);
    let follower = cluster.broker(usize::from(leader == 0));
    let member = group.start("m", 1, &[&format!("client.rack={}", follower.id())]);
    let bytes = |id| member.status().brokers.iter().find(|it| it.id == id).map_or(0, |it| it.bytes);
    let is_only_source = |id| {
        let before = (bytes(id), bytes(1 - id));
        group.wait_for_more(100);
        bytes(id) != before.0 && bytes(1 - id) == before.1
    };
    until("the follower", || is_only_source(follower.id()));

    follower.kill().unwrap();
    until("the leader", || is_only_source(leader));
    follower.restart().unwrap();
    until_value("an in-sync follower", partition, |it| it.leader == leader && it.isr.len() == 2);
    until("the follower again", || is_only_source(follower.id()));
    group.finish([member]);
}
