//! A topic is recreated under a running member, whose fetches carry the id of the deleted topic.

use super::*;

on_versions!([V3_9_1], long [V4_1_1]: a_classic_member_does_not_read_the_new_topic_at_its_old_offset);
on_versions!([V4_1_1], long []: a_kip_848_member_does_not_read_the_new_topic_before_it_is_assigned);

fn a_classic_member_does_not_read_the_new_topic_at_its_old_offset(version: KafkaVersion) {
    let group = Group::shared(version, "recreated-under-a-member", 1).on_brokers(&[STICKY]);
    recreate_under_a_member(group);
}

/// The heartbeats are far apart, so that the member fetches before one of them revokes the partition.
fn a_kip_848_member_does_not_read_the_new_topic_before_it_is_assigned(version: KafkaVersion) {
    let cluster = Cluster::like_shared(version)
        .broker_property("group.consumer.heartbeat.interval.ms", "15000")
        .broker_property("group.consumer.session.timeout.ms", "45000");
    let cluster = cluster.start().unwrap();
    recreate_under_a_member(Group::new(&cluster, "recreated", 1).on_brokers(&[KIP_848]));
}

/// A fetch by name would deliver offsets 100 to 199 of the new topic first.
fn recreate_under_a_member(group: Group<'_>) {
    let group = group.with_records(100);
    let member = group.start("m1", 1, &["metadata.max.age.ms=600000"]);
    group.wait_for_ends(Group::in_kafka);

    // The pause hides the time in which the topic is missing or still short. It is that of the whole topic, because a
    // heartbeat may revoke the partition meanwhile.
    member.pause_topic(&*group.topic).wait().unwrap();
    group.cluster.delete_topic(&group.topic).unwrap();
    group.cluster.create_topic(&group.topic, 1, 1).unwrap();
    group.produce(200);
    member.resume_topic(&*group.topic).wait().unwrap();

    until("more records", || group.history().offsets(0).len() > 100);
    assert_eq!(group.history().offsets(0)[100], 0, "the first offset of the new topic");
    group.wait_for_total(300);
    assert_eq!(group.history().offsets(0), Vec::from_iter((0..100).chain(0..200)));
    member.leave();
}
