//! A setting that the brokers or the group refuse ends the member with an error that names it.

use super::*;

on_versions!([V4_1_1], long [V0_9_0_1, V1_1_1, V3_9_1, V4_4_0]: a_refused_setting_is_named_and_the_group_reads_on);

/// Asserts that the member fails, and that its last line names `setting`.
#[track_caller]
fn check_refused(member: &mut Process, setting: &str) {
    assert!(!member.wait().unwrap().success(), "{setting}");
    assert_contains(member.log().lines().last().unwrap(), &[setting]);
}

fn a_refused_setting_is_named_and_the_group_reads_on(version: KafkaVersion) {
    let group = Group::shared(version, "refused-settings", 2).on_brokers(&[RANGE]);
    group.start_light_load();
    let member = group.spawn("member", 1, &[]);
    group.wait_for_readers(&["member"]);
    let newest: &[&str] =
        if version.is_kraft() { &["group.remote.assignor=unknown", KIP_848] } else { &[KIP_848] };
    for settings in [&["session.timeout.ms=1000", RANGE], &[ROUND_ROBIN][..], newest] {
        let (key, _) = settings[0].split_once('=').unwrap();
        check_refused(&mut group.on(&group.topic).on_brokers(settings).spawn(key, 1, &[]), key);
    }
    group.wait_for_readers(&["member"]);
    group.stop_load();
    assert_eq!(group.wait_for_all().duplicates(), 0);
    member.leave();
}
