//! A fresh process takes over after a topic has changed. It has only the brokers' stored offsets to go by.

use kafka_troupe::TopicPartition;

use super::*;

// Under KIP-848 the broker can give the partitions to the first member, so only a classic group always tests the second.
on_versions!([V3_9_1, V4_1_1], long [V1_1_1]: a_new_member_reads_added_partitions_from_their_beginning);
on_versions!([V3_9_1], long [V4_1_1]:
    a_successor_distrusts_the_offset_of_a_deleted_topic,
    troupe_and_java_resume_where_the_log_was_truncated,
);

const LATEST: &str = "auto.offset.reset=latest";

fn a_new_member_reads_added_partitions_from_their_beginning(version: KafkaVersion) {
    let group = Group::shared(version, "grown-on-brokers", 2).on_brokers(&[newest_protocol(version), LATEST]);
    // this member does not notice the partitions before the other one has joined
    let first = group.start("m1", 1, &["metadata.max.age.ms=60000"]);
    group.wait_for_ends(Group::in_kafka);
    group.cluster.add_partitions(&group.topic, 4).unwrap();
    group.produce(200);
    let second = group.start("m2", 1, &[]);
    first.leave();
    group.wait_for_all().check_nothing_is_skipped();
    second.leave();
}

/// The first member cannot notice the recreation: it neither fetches nor polls.
fn a_successor_distrusts_the_offset_of_a_deleted_topic(version: KafkaVersion) {
    let group = Group::shared(version, "recreated-on-brokers", 1).on_brokers(&[STICKY]).with_records(100);
    let first = group.start("m1", 1, &["metadata.max.age.ms=600000"]);
    group.wait_for_ends(Group::in_kafka);
    first.pause([TopicPartition::new(&*group.topic, 0)]).wait().unwrap();
    group.cluster.delete_topic(&group.topic).unwrap();
    group.cluster.create_topic(&group.topic, 1, 1).unwrap();
    group.produce(200);
    first.leave();
    assert_eq!(group.in_kafka()[&0], 100, "the new topic has accepted the old offset");
    let second = group.start("m2", 1, &[LATEST]);
    group.wait_for_ends(Group::in_kafka);
    assert_eq!(group.history().offsets(0), Vec::from_iter((0..100).chain(0..200)));
    second.leave();
}

fn troupe_and_java_resume_where_the_log_was_truncated(version: KafkaVersion) {
    let cluster = two_brokers(version).brokers(3).broker_property("unclean.leader.election.enable", "true");
    let cluster = cluster.broker_property("offsets.topic.replication.factor", "3").start().unwrap();
    // broker 0 is the KRaft controller, so the replicas must be on the other two
    let topic = (0..100).map(|number| format!("truncated-{number}")).find(|topic| {
        cluster.create_topic(topic, 1, 2).unwrap();
        !cluster.client().partitions(topic).unwrap()[0].isr.contains(&0)
    });
    let source = Group::without_topic(&cluster, &topic.unwrap()).with_records(50);
    let partition = || cluster.client().partitions(&source.topic).unwrap().remove(0);
    let id = partition().leader as usize;
    let (leader, follower) = (cluster.broker(id), cluster.broker(3 - id));
    let groups = ["troupe", "java"]
        .map(|it| Group::without_topic(&cluster, it).on(&source.topic).on_brokers(&[STICKY]));
    // this creates the offsets topic, which needs all three brokers
    cluster.client().coordinator("troupe").unwrap();
    follower.kill().unwrap();
    until("the follower leaves the ISR", || partition().isr.len() == 1);
    source.produce(50);
    for group in &groups {
        let first = group.start("m1", 1, &[]);
        group.wait_for_total(100);
        first.leave();
    }
    leader.kill().unwrap();
    follower.restart().unwrap();
    until("the follower leads", || partition().leader as usize == 3 - id);
    source.produce(100);

    let (troupe, java) = (groups[0].start("m2", 1, &[]), groups[1].join_java("java", &[FROM_BEGINNING]));
    for group in &groups {
        group.wait_for_total(200);
        assert_eq!(group.history().offsets(0), Vec::from_iter((0..100).chain(50..150)), "{}", group.name);
    }
    troupe.leave();
    java.leave().unwrap();
}
