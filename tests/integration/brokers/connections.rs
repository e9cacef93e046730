//! Fetch connections: several per broker, idle, throttled, and to a follower.

use crate::support::*;

/// A broker behind a proxy that counts connections. The broker closes idle ones after two seconds.
fn impatient_broker(version: KafkaVersion) -> Cluster {
    Cluster::like_shared(version)
        .proxied_brokers()
        .broker_property("connections.max.idle.ms", "2000")
        .start()
        .unwrap()
}

#[track_caller]
fn wait_for_connections(cluster: &Cluster, count: usize) {
    until_value("connections", || cluster.broker(0).proxy().unwrap().connections(), |now| *now == count);
}

#[test]
#[ignore = "long run"]
fn three_fetchers_use_one_connection_each_and_lose_nothing() {
    let cluster = impatient_broker(V3_9_1);
    let group = Group::new(&cluster, "shared", 12).with_records(6_000);
    let member = group.start("m", 1, &["num.consumer.fetchers=3"]);
    group.wait_for_all();
    wait_for_connections(&cluster, 3);
    let is_even = |status: &StatusSnapshot| {
        status.brokers.iter().map(|it| (it.id, it.partitions, it.connected)).eq([(0, 4, true); 3])
    };
    let before = member.wait_for("even shares", is_even).brokers;

    group.start_load();
    cluster.broker(0).proxy().unwrap().reset();
    group.wait_for_flow(0..12);
    member.crash("broker-fetchers");
    until("restarts", || (0..3).all(|index| member.restarts(&format!("broker-fetcher/{index}-0")) == 1));
    group.wait_for_flow(0..12);
    group.stop_load();
    wait_for_connections(&cluster, 3);
    let after = member.wait_for("even shares", is_even).brokers;
    assert!(before.iter().zip(&after).all(|(old, new)| new.bytes > old.bytes), "{before:?}, then {after:?}");
    group.finish([member]);
}

#[test]
#[ignore = "long run"]
fn an_idle_connection_that_the_broker_closes_is_not_a_failure() {
    let cluster = impatient_broker(V1_1_1);
    let group = Group::new(&cluster, "resting", 1);
    let (member, mut stream) =
        group.pull("m", &["queued.max.message.chunks=1", "fetch.message.max.bytes=1000"]);
    for first in [0, 500, 1000] {
        group.produce(500);
        assert_eq!(next(&mut stream).offset(), first);
        // the queue is full, so nothing is fetched
        wait_for_connections(&cluster, 0);
        (first + 1..first + 500).for_each(|offset| assert_eq!(next(&mut stream).offset(), offset));
        let status = member.status();
        assert!(
            status.waiting.is_empty() && status.brokers.iter().all(|it| it.last_error.is_empty()),
            "{status:?}"
        );
    }
    stream.ack();
    member.leave();
}

/// Each batch takes nine tenths of the quota's window of 10 s. For the second, the broker mutes the connection for
/// longer than `socket.timeout.ms`, so a request sent then would time out.
#[test]
fn a_throttled_member_sends_nothing_while_its_connection_is_muted() {
    let group = Group::shared(V3_9_1, "throttled", 1);
    ZkClient::of(&group).configure("clients/throttled", "consumer_byte_rate", "10000");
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

#[test]
fn a_member_fetches_from_the_follower_in_its_rack() {
    fetch_from_follower(false);
}

#[test]
#[ignore = "long run"]
fn a_member_fetches_from_the_leader_while_its_follower_is_down() {
    fetch_from_follower(true);
}

/// KIP-392.
fn fetch_from_follower(restarts_follower: bool) {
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
    if restarts_follower {
        follower.kill().unwrap();
        until("the leader", || is_only_source(leader));
        follower.restart().unwrap();
        until_value("an in-sync follower", partition, |it| it.leader == leader && it.isr.len() == 2);
        until("the follower again", || is_only_source(follower.id()));
    }
    group.finish([member]);
}
