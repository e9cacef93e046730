//! Members that are killed, paused or cut off, and two members with one id.

use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    spare_members_replace_a_killed_one,
    a_killed_member_restarts_with_its_id_when_its_session_ends,
    a_member_paused_past_its_session_drops_its_queued_records,
    a_member_cut_off_from_zookeeper_stops_and_rejoins,
    a_second_live_member_with_the_same_id_is_refused,
);

fn spare_members_replace_a_killed_one(version: KafkaVersion) {
    let group = Group::shared(version, "spare", 2);
    let mut one = group.spawn("m1", 1, &[SHORT_SESSION]);
    let rest = ["m2", "m3", "m4"].map(|member| group.spawn(member, 1, &[SHORT_SESSION]));
    until("four registrations", || group.zookeeper().children("ids").len() == 4);
    group.wait_for_owners(&["m1-0", "m2-0"]);
    group.start_load();
    group.wait_for_growth(Group::in_zookeeper);

    one.kill().unwrap();
    group.wait_for_owners(&["m2-0", "m3-0"]);
    let (_, zxid) = group.tenures(0).pop().unwrap().from;
    group.wait_for_flow(0..2);
    let duplicates = group.finish_at_least_once(rest);
    let committed = group.zookeeper().committed_before(zxid, "spare", 0);
    let uncommitted = group.history().of(0).filter(|it| it.member == "m1" && it.offset >= committed).count();
    assert!(duplicates <= uncommitted, "{duplicates} duplicates, {uncommitted} uncommitted");
}

fn a_killed_member_restarts_with_its_id_when_its_session_ends(version: KafkaVersion) {
    let group = Group::shared(version, "revived", 2).with_load();
    let mut first = group.spawn("m", 1, &[SHORT_SESSION]);
    group.wait_for_growth(Group::in_zookeeper);
    let old = group.session("m");
    first.kill().unwrap();
    let before = group.delivered();
    let second = group.spawn("m", 1, &["zookeeper.session.timeout.ms=4000"]);
    let expired = until("the old session's end", || group.zookeeper().ended.get(&old).copied());
    group.wait_for_flow(0..2);
    let (zookeeper, node) = (group.zookeeper(), group.registration("m"));
    assert!(node.created.0 >= expired, "expired at {expired}: {node:?}");
    assert_eq!(zookeeper.owning_sessions("m"), [node.session].into());
    for partition in 0..2 {
        let mut later = group.history().deliveries.into_iter().skip(before);
        let first = later.find(|it| it.partition == partition).unwrap();
        assert_eq!(first.offset, zookeeper.committed_before(node.created.1, "revived", partition));
    }
    group.finish_at_least_once([second]);
}

/// Suspends `m1` until `m2` owns everything, and checks that `m1` rejoins in a new session.
fn outlast_session(group: &Group<'_>, suspend: impl Fn(), resume: impl Fn()) {
    group.wait_for_owners(&HALVES);
    group.wait_for_flow(0..4);
    let old = group.session("m1");
    suspend();
    group.wait_for_owners(&["m2-0"; 4]);
    group.wait_for_flow(0..4);
    group.wait_for_more(400);
    resume();
    group.wait_for_owners(&HALVES);
    assert_ne!(group.session("m1"), old);
    assert_eq!(group.zookeeper().owning_sessions("m1"), [Some(group.session("m1"))].into());
    group.wait_for_more(100);
    group.stop_load();
    group.wait_for_all();
}

fn a_member_paused_past_its_session_drops_its_queued_records(version: KafkaVersion) {
    let group = Group::shared(version, "paused", 4).with_load();
    let one = group.spawn("m1", 1, &[SHORT_SESSION]);
    group.wait_for_owners(&["m1-0"; 4]);
    let two = group.spawn("m2", 1, &[]);
    outlast_session(&group, || one.pause().unwrap(), || one.resume().unwrap());
    one.leave();
    two.leave();
    let mut history = group.history();
    let late = history.remove_in_flight("m1");
    assert!(late <= 1, "{late} records were delivered after the pause");
    history.check(&group.zookeeper());
}

fn a_member_cut_off_from_zookeeper_stops_and_rejoins(version: KafkaVersion) {
    let group = Group::shared(version, "cut-off", 4).with_load();
    let (proxy, proxied) = group.zookeeper_proxy();
    let members = [group.start("m1", 1, &[&proxied, SHORT_SESSION]), group.start("m2", 1, &[])];
    outlast_session(&group, || proxy.freeze(), || proxy.heal());
    group.finish_at_least_once(members);
}

fn a_second_live_member_with_the_same_id_is_refused(version: KafkaVersion) {
    let group = Group::shared(version, "taken", 2);
    let first = group.spawn("m", 1, &[]);
    group.run_load();
    let before = group.registration("m");
    let mut second = group.spawn("other", 1, &[SHORT_SESSION, "consumer.id=m"]);
    assert_eq!(second.wait().unwrap().code(), Some(3));
    let refusal = format!("id in use by session 0x{:x}", group.session("m"));
    assert_contains(second.log().lines().last().unwrap(), &[&refusal]);
    group.run_load();
    assert_eq!((group.registration("m"), group.zookeeper().tenures.len()), (before, 2));
    group.finish([first]);
}
