//! Servers that are missing, restart or move.

use crate::support::*;

on_versions!([], long [V1_1_1, V3_9_1]: servers_restart_under_load, missing_brokers_are_awaited_and_moved_ones_found);

fn servers_restart_under_load(version: KafkaVersion) {
    let cluster = Cluster::like_shared(version).start().unwrap();
    let group = Group::new(&cluster, "restarted", 4).with_load();
    let (one, two) = (group.spawn("m1", 1, &[]), group.spawn("m2", 2, &[]));
    group.wait_for_owners(&["m1-0", "m1-0", "m2-0", "m2-1"]);
    group.wait_for_more(100);

    cluster.broker(0).kill().unwrap();
    cluster.broker(0).restart().unwrap();
    group.wait_for_more(400);

    cluster.zookeeper().restart().unwrap();
    group.wait_for_more(400);

    cluster.zookeeper().kill().unwrap();
    group.wait_for_more(10);
    cluster.zookeeper().restart().unwrap();
    group.wait_for_more(400);

    // the members' watches still work
    let three = group.spawn("m3", 1, &[]);
    group.wait_for_owners(&["m1-0", "m2-0", "m2-1", "m3-0"]);
    group.finish([one, two, three]);
    assert_eq!(group.in_zookeeper(), group.ends());
}

/// Each partition has one replica, so it has no leader while its broker is down.
fn missing_brokers_are_awaited_and_moved_ones_found(version: KafkaVersion) {
    let cluster = Cluster::like_shared(version).brokers(2).start().unwrap();
    let group = Group::new(&cluster, "leaderless", 4).with_records(400);
    let partitions = cluster.client().partitions("leaderless").unwrap();
    cluster.brokers().iter().for_each(|broker| broker.stop().unwrap());
    let member = group.spawn("m", 1, &[]);
    member.wait_for_log(&["WARN", "no broker in /brokers/ids can be used"]);

    cluster.broker(0).restart().unwrap();
    group.wait_for_owners(&["m-0"; 4]);
    group.wait_for_total(200);
    let led = partitions.iter().filter(|it| it.leader == 0).map(|it| it.partition);
    assert_eq!(group.history().partitions(), led.collect());

    cluster.broker(1).restart_on_new_port().unwrap();
    cluster.wait_for_leaders("leaderless").unwrap();
    group.wait_for_all();
    group.run_load();
    cluster.broker(0).restart_on_new_port().unwrap();
    group.run_load();
    group.finish([member]);
}
