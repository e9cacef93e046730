//! The main job on each generation of brokers, and upgrades under a running group.

use crate::support::*;

on_versions!([V0_8_2_2], long [V0_10_2_2, V0_11_0_3, V0_9_0_1, V1_1_1, V2_8_2, V3_9_1, V4_1_1, V4_2_0, V4_4_0]: the_main_job);
const _: () = assert!(KafkaVersion::ALL.len() == 10, "list the new version above");
on_versions!([V1_1_1], long [V4_1_1]: brokers_are_upgraded_under_a_running_group);

/// Consumes through a broker crash and added partitions. The brokers create topics on request, but no request of a
/// member may revive the deleted topic.
fn the_main_job(version: KafkaVersion) {
    let cluster =
        Cluster::like_shared(version).broker_property("auto.create.topics.enable", "true").start().unwrap();
    let group = Group::new(&cluster, "main-job", 4).with_records(400);
    let [one, two] = ["m1", "m2"].map(|member| group.spawn(member, 1, &[]));
    group.wait_for_total(1);
    group.wait_for_owners(&HALVES);
    group.start_load();
    group.wait_for_more(200);
    cluster.broker(0).kill().unwrap();
    cluster.broker(0).restart().unwrap();
    group.wait_for_more(200);
    group.stop_load();

    cluster.add_partitions("main-job", 6).unwrap();
    group.produce(600);
    group.wait_for_owners(&[["m1-0"; 3], ["m2-0"; 3]].concat());
    group.wait_for_ends(Group::in_zookeeper);
    group.finish([two]);
    cluster.delete_topic("main-job").unwrap();
    group.wait_for_owners(&[]);
    let log = one.leave();
    assert!(!cluster.client().topics().unwrap().contains(&group.topic), "the topic was recreated");
    // reported while the broker is away
    let odd = |line: &&str| line.contains("ERROR") && !line.contains("no broker in /brokers/ids can be used");
    assert_eq!(log.lines().find(odd), None, "{log}");
}

/// Members negotiate API versions again when they reconnect.
fn brokers_are_upgraded_under_a_running_group(from: KafkaVersion) {
    let cluster = Cluster::builder().kafka(from).chroot(Cluster::CHROOT).brokers(2).start().unwrap();
    let group = Group::new(&cluster, "upgraded", 4).with_load();
    let members = ["m1", "m2"].map(|member| group.spawn(member, 1, &[]));
    group.wait_for_owners(&HALVES);
    group.wait_for_flow(0..4);
    for broker in cluster.brokers() {
        broker.restart_as(if from.is_kraft() { V4_4_0 } else { V3_9_1 }).unwrap();
        group.wait_for_flow(0..4);
    }
    group.finish(members);
    assert_eq!(group.in_zookeeper(), group.ends());
}
