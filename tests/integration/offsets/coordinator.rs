//! The group coordinator is killed or missing.

use super::rollout::KAFKA;
use crate::support::*;

on_versions!([V1_1_1], long [V3_9_1]: commits_follow_the_coordinator_through_rebalances);

fn start(group: &Group<'_>, member: &str, more: &[&str]) -> Local {
    let quick = ["offsets.channel.backoff.ms=100", "zookeeper.session.timeout.ms=6000"];
    group.start(member, 2, &[&KAFKA, &quick, more].concat())
}

fn coordinator(group: &Group<'_>) -> usize {
    group.cluster.client().coordinator(&group.name).unwrap().try_into().unwrap()
}

/// The coordinator is killed twice. A member joins during the first outage, and one leaves during the second.
fn commits_follow_the_coordinator_through_rebalances(version: KafkaVersion) {
    let cluster =
        Cluster::like_shared(version).brokers(3).broker_property("offsets.topic.replication.factor", "3");
    let cluster = cluster.start().unwrap();
    cluster.create_topic("followed", 6, 3).unwrap();
    let group = Group::without_topic(&cluster, "followed").with_load();
    let [one, two] = ["m1", "m2"].map(|member| start(&group, member, &[]));
    group.wait_for_owners(&["m1-0", "m1-0", "m1-1", "m1-1", "m2-0", "m2-1"]);
    // at each kill: the number of deliveries, and the stored offsets
    let mut outages = Vec::new();
    let mut kill = || {
        group.wait_for_growth(Group::in_kafka);
        outages.push((group.delivered(), group.in_kafka()));
        let broker = coordinator(&group);
        cluster.broker(broker).kill().unwrap();
        broker
    };
    let recover = |killed, owners: [&str; 6]| {
        group.wait_for_owners(&owners);
        until("another coordinator", || coordinator(&group) != killed);
        group.wait_for_flow(0..6);
        group.wait_for_growth(Group::in_kafka);
    };

    let (killed, three) = (kill(), start(&group, "m3", &[]));
    recover(killed, ["m1-0", "m1-1", "m2-0", "m2-1", "m3-0", "m3-1"]);
    cluster.broker(killed).restart().unwrap();
    for topic in ["followed", "__consumer_offsets"] {
        until("in-sync replicas", || {
            cluster.client().partitions(topic).is_ok_and(|all| all.iter().all(|it| it.isr.len() == 3))
        });
    }
    let killed = kill();
    one.leave();
    recover(killed, ["m2-0", "m2-0", "m2-1", "m2-1", "m3-0", "m3-1"]);

    // a new leader may report an old high watermark at first
    let produced = group.stop_load();
    until("the true ends", || group.ends().values().sum::<i64>() as u64 == produced);
    group.wait_for_all();
    two.leave();
    three.leave();
    assert_eq!(group.in_kafka(), group.ends());
    let (history, mut seen) = (group.history(), BTreeSet::new());
    history.check_nothing_is_skipped();
    for (index, it) in history.deliveries.iter().enumerate() {
        let stored = outages.iter().rfind(|outage| outage.0 <= index).map(|outage| outage.1[&it.partition]);
        let may_repeat = stored.is_some_and(|stored| it.offset >= stored);
        assert!(seen.insert((it.partition, it.offset)) || may_repeat, "{it:?} again; stored: {stored:?}");
    }
}

/// The group's offsets have one replica, which is down when a member starts and again when one leaves.
#[test]
fn a_missing_coordinator_is_reported_and_does_not_block_shutdown() {
    let cluster = Cluster::like_shared(V3_9_1).brokers(2).start().unwrap();
    cluster.create_topic("unreachable", 2, 2).unwrap();
    let group = Group::without_topic(&cluster, "unreachable").with_records(100);
    let more = ["offsets.commit.max.retries=2", "rebalance.backoff.ms=500", "rebalance.max.retries=3"];
    let (start, reason) = (|| start(&group, "m", &more), ["group unreachable", "coordinator"]);
    group.finish([start()]);
    let broker = cluster.broker(coordinator(&group));

    broker.kill().unwrap();
    group.produce(100);
    let member = start();
    assert_contains(&member.wait_for("a report", |status| !status.failing.is_empty()).failing, &reason);
    member.leave();
    assert_eq!(group.delivered(), 100, "nothing is delivered without a position");

    let member = start();
    broker.restart().unwrap();
    group.wait_for_ends(Group::in_kafka);
    assert_eq!(group.wait_for_all().duplicates(), 0);

    broker.kill().unwrap();
    group.produce(100);
    group.wait_for_all();
    assert_contains(&member.commit_all().unwrap_err(), &reason);
    member.leave();

    broker.restart().unwrap();
    let member = start();
    group.wait_for_ends(Group::in_kafka);
    assert_eq!(group.finish_at_least_once([member]), 100, "the uncommitted records");
}
