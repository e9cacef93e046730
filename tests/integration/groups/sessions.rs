//! Members that are killed, paused or cut off, and two members with one id.

use troupe_cluster::Proxy;

use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    a_killed_member_restarts_with_its_id_when_its_session_ends,
    a_member_paused_past_its_session_drops_its_queued_records,
    a_second_live_member_with_the_same_id_is_refused,
    a_topic_that_is_deleted_between_two_sessions_leaves_no_watch,
);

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

fn a_member_paused_past_its_session_drops_its_queued_records(version: KafkaVersion) {
    let group = Group::shared(version, "paused", 4).with_load();
    let one = group.spawn("m1", 1, &[SHORT_SESSION]);
    group.wait_for_owners(&["m1-0"; 4]);
    let two = group.spawn("m2", 1, &[]);
    group.wait_for_owners(&HALVES);
    group.wait_for_flow(0..4);
    let old = group.session("m1");
    one.pause().unwrap();
    group.wait_for_owners(&["m2-0"; 4]);
    group.wait_for_flow(0..4);
    group.wait_for_more(400);
    one.resume().unwrap();
    group.wait_for_owners(&HALVES);
    assert_ne!(group.session("m1"), old);
    assert_eq!(group.zookeeper().owning_sessions("m1"), [Some(group.session("m1"))].into());
    group.wait_for_more(100);
    group.stop_load();
    group.wait_for_all();
    one.leave();
    two.leave();
    let mut history = group.history();
    let late = history.remove_in_flight("m1");
    assert!(late <= 1, "{late} records were delivered after the pause");
    history.check(&group.zookeeper());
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

fn a_topic_that_is_deleted_between_two_sessions_leaves_no_watch(version: KafkaVersion) {
    let group = Group::shared(version, "unwatched", 1);
    let deleted = group.on("unwatched-deleted").create(2);
    let zookeeper = group.cluster.zookeeper();

    let proxy = Proxy::start(zookeeper.connect()).unwrap();
    let connect = format!("zookeeper.connect={}{}", proxy.address(), Cluster::CHROOT);
    let member = group.start_matching("unwatched.*", "m", 1, &[&connect, SHORT_SESSION]);
    deleted.wait_for_owners(&["m-0"; 2]);

    let expiring = group.session("m");
    proxy.cut();
    until("the session's end", || group.zookeeper().ended.contains_key(&expiring));
    group.cluster.delete_topic(&deleted.topic).unwrap();
    proxy.heal();

    // The answer lists each watched path, and below it the sessions that watch it.
    let watches = until_value(
        "the watch of the new session",
        || zookeeper.command("wchp").unwrap(),
        |watches| watches.contains("/consumers/unwatched/owners/unwatched/0"),
    );
    let left = Vec::from_iter(watches.lines().filter(|path| path.contains(&deleted.topic)));
    assert!(left.is_empty(), "{left:?}");

    member.leave();
}
