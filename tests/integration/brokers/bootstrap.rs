//! Members that poll `bootstrap.servers` for topics and leaders.

use crate::support::*;

on_versions!([V0_8_2_2], long [V3_9_1]: brokers_in_zookeeper_mode_can_be_polled_too);
on_versions!([V1_1_1], long [V4_1_1]: partitions_are_kept_while_brokers_move_or_are_all_down);

fn start(group: &Group<'_>) -> Local {
    group.start(
        "m",
        1,
        &[&format!("bootstrap.servers={}", group.cluster.bootstrap()), "metadata.max.age.ms=500"],
    )
}

#[test]
fn members_follow_topics_that_are_created_grown_deleted_and_recreated() {
    let one = Group::shared(V4_1_1, "followed-one", 2).with_records(200);
    let members = ["m1", "m2"].map(|member| one.start_matching("followed-.*", member, 1, &[]));
    one.wait_for_owners(&["m1-0", "m2-0"]);
    let other = one.on("followed-other").create(2).with_records(200);
    other.wait_for_owners(&["m1-0", "m2-0"]);
    other.wait_for_ends(Group::in_zookeeper);
    one.cluster.add_partitions(&one.topic, 4).unwrap();
    one.produce(400);
    one.wait_for_owners(&HALVES);
    one.wait_for_all();
    assert_eq!(one.check(), 0);

    one.cluster.delete_topic(&other.topic).unwrap();
    other.wait_for_owners(&[]);
    let other = other.create(1).with_records(300);
    assert_eq!(other.wait_for_all().offsets(0), Vec::from_iter((0..100).chain(0..300)));
    other.wait_for_owners(&["m1-0"]);
    for member in members {
        assert_eq!(member.status().failing, "");
        member.leave();
    }
}

fn partitions_are_kept_while_brokers_move_or_are_all_down(version: KafkaVersion) {
    let cluster = Cluster::like_shared(version).brokers(2).start().unwrap();
    let servers = format!("bootstrap.servers={}", cluster.bootstrap());
    let group = Group::new(&cluster, "kept", 4);
    let members = ["m1", "m2"].map(|member| group.spawn(member, 1, &[&servers, "metadata.max.age.ms=500"]));
    group.wait_for_owners(&HALVES);
    let tenures = group.zookeeper().tenures.len();
    group.run_load();
    cluster.broker(1).restart_on_new_port().unwrap();
    group.run_load();
    group.wait_for_all();

    // a KRaft controller stops last; a killed one would have to wait for its old session to end
    cluster.brokers().iter().rev().for_each(|broker| broker.stop().unwrap());
    members.iter().for_each(|member| member.wait_for_log(&["WARN", "keeping the known topics"]));
    cluster.brokers().iter().for_each(|broker| broker.restart().unwrap());
    group.run_load();
    group.wait_for_ends(Group::in_zookeeper);
    assert_eq!(group.zookeeper().tenures.len(), tenures, "a partition was released");
    group.finish(members);
}

fn brokers_in_zookeeper_mode_can_be_polled_too(version: KafkaVersion) {
    let cluster = Cluster::like_shared(version).start().unwrap();
    let group = Group::new(&cluster, "polled", 2).with_records(100);
    let member = start(&group);
    group.wait_for_all();
    cluster.broker(0).kill().unwrap();
    member.wait_for("an error", |status| status.brokers.iter().any(|it| !it.last_error.is_empty()));
    cluster.broker(0).restart().unwrap();
    group.run_load();
    cluster.add_partitions("polled", 4).unwrap();
    group.produce(400);
    let ends = Vec::from_iter(group.ends().into_values().map(Some));
    member.wait_for("commits of all partitions", |status| {
        let committed = Vec::from_iter(status.partitions.iter().map(|it| it.committed));
        committed == ends && status.waiting.is_empty() && status.phase == "stable"
    });
    member.leave();
    group.produce(10);
    group.finish([start(&group)]);
}
