//! Offsets that are older than `offsets.retention.minutes`, in a group that restarts.

use crate::support::*;

on_versions!(rare [V4_1_1]: a_quiet_partition_keeps_its_offset_over_a_restart_under_kip_848);

/// Java does not rewrite offsets, so its group shows when the broker has looked for expired ones.
fn a_quiet_partition_keeps_its_offset_over_a_restart_under_kip_848(version: KafkaVersion) {
    let cluster = Cluster::like_shared(version)
        .broker_property("offsets.retention.minutes", "1")
        .broker_property("offsets.retention.check.interval.ms", "500")
        .start()
        .unwrap();
    let by_hand = [KIP_848, "enable.auto.commit=false"];
    let ours = Group::new(&cluster, "quiet", 1).on_brokers(&by_hand).with_records(20);
    let control = Group::without_topic(&cluster, "control").on(&ours.topic).on_brokers(&by_hand);

    let [member, replaced] = [&ours, &control].map(|group| {
        let member = group.start("m1", 1, &[]);
        member.wait_for("the end", |status| status.partitions.iter().any(|it| it.acked == 20));
        member.commit_all().unwrap();
        member
    });
    let java = control.join_java("java", &[]);
    replaced.leave();

    std::thread::sleep(Duration::from_secs(70));
    assert_eq!(
        control.in_kafka(),
        control.ends(),
        "an offset does not expire while a member reads its topic"
    );
    member.leave();
    java.leave().unwrap();
    until_value("the expiry of the control's offset", || control.in_kafka(), Offsets::is_empty);

    ours.produce(20);
    let member = ours.start("m2", 1, &[]);
    assert_eq!(ours.wait_for_all().offsets(0), Vec::from_iter(0..40));
    member.leave();
}
