//! A member's first join, into a group that is rebalancing or that another client leads.

use std::process::Command;

use super::*;

on_versions!([V4_1_1], long [V3_9_1]:
    a_signal_during_the_first_join_leaves_the_group,
    a_default_member_joins_a_default_librdkafka_member);

fn a_signal_during_the_first_join_leaves_the_group(version: KafkaVersion) {
    // the killed member blocks all joins for longer than the test waits
    let group = Group::shared(version, "interrupted", 1).on_brokers(&["session.timeout.ms=300000"]);
    group.produce_to(0, 1);
    let mut killed = group.spawn("killed", 1, &[]);
    group.wait_for_all();
    killed.kill().unwrap();
    let (servers, name) = (group.cluster.bootstrap(), &group.name);
    let line = format!("groups describe --bootstrap-server {servers} --group {name} --members");
    let lists = |member| {
        let output = Command::new(env!("CARGO_BIN_EXE_troupe")).args(line.split(' ')).output().unwrap();
        String::from_utf8_lossy(&output.stdout).contains(member)
    };
    let mut replacement = group.spawn("replacement", 1, &[]);
    until("the replacement waits in the group", || lists("replacement"));
    replacement.terminate().unwrap();
    assert!(replacement.wait().unwrap().success());
    assert_eq!((lists("killed"), lists("replacement")), (true, false));
}

fn a_default_member_joins_a_default_librdkafka_member(version: KafkaVersion) {
    let group = Group::shared(version, "fallback", 2).on_brokers(&[]);
    troupe_cluster::debian_program("kcat", "kcat").unwrap();
    group.start_light_load();
    let kcat = group.join_kcat(&[FROM_BEGINNING]);
    group.wait_for_readers(&["kcat"]);
    let member = group.spawn("member", 1, &[]);
    member.wait_for_log(&["WARN", "partition.assignment.strategy"]);
    group.wait_for_readers(&["kcat", "member"]);
    group.stop_load();
    group.wait_for_all().check_nothing_is_skipped();
    kcat.leave();
    member.leave();
}
