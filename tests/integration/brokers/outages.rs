//! Brokers that are missing or move.

use crate::support::*;

on_versions!([V1_1_1], long [V3_9_1]: missing_brokers_are_awaited_and_moved_ones_found);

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
