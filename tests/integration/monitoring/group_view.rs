//! The view of a group with a Scala member and an orphaned owner node.

use kafka_troupe::GroupView;

use crate::support::*;

#[test]
fn a_mixed_group_is_shown_whole_and_an_orphaned_owner_is_flagged() {
    let (begun, group) = (now_ms(), Group::shared(V1_1_1, "shown", 4));
    group.produce_placed();
    let scala = group.scala(V1_1_1, "a", &["auto.offset.reset=smallest"]);
    group.wait_for_owners(&["a-0"; 4]);
    let ours = group.start("b", 1, &[]);
    group.wait_for_owners(&["a-0", "a-0", "b-0", "b-0"]);
    group.wait_for_ends(Group::in_zookeeper);
    ZkClient::of(&group).put("owners/forgotten/3", "shown_ghost-0");
    let is_complete = |view: &GroupView| {
        let read = view.partitions.iter().filter(|it| it.exists == Some(true) && it.lag == Some(0));
        (view.partitions.len(), read.count(), view.errors.len()) == (5, 4, 0)
    };
    let view =
        until_value("a view", || ours.group().wait(), |it| it.as_ref().is_ok_and(is_complete)).unwrap();

    let [a, b] = &view.members[..] else { panic!("{view:#?}") };
    assert_eq!((&*a.id, a.is_own, a.owned, a.streams), ("shown_a", false, 2, 1));
    assert_eq!((&*a.pattern, &*a.subscription, a.session_id), ("white_list", "shown", group.session("a")));
    assert_eq!((&*b.id, b.is_own, b.owned), ("shown_b", true, 2));
    assert_eq!((&*b.pattern, &*b.subscription, b.session_id), ("static", "shown (1)", group.session("b")));
    assert_eq!(b.session_id, ours.status().session.unwrap().id);
    for it in view.partitions.iter().filter(|it| it.exists == Some(true)) {
        let owner = view.members.iter().find(|member| member.id == it.owner_member).unwrap();
        assert_eq!((it.session_id, it.is_own), (owner.session_id, owner.is_own));
        assert_eq!(it.owner_thread, Some(format!("{}-0", owner.id)));
        assert!(!it.owner_is_missing && !it.session_differs && it.error.is_empty());
        assert!([begun, owner.since_ms, it.since_ms.unwrap(), now_ms()].is_sorted(), "{it:?}");
        assert_eq!(it.thread_since_ms, it.since_ms);
        assert_eq!((it.log_end, it.committed_zookeeper, it.committed_kafka), (Some(10), Some(10), None));
    }
    let orphan = view.partitions.iter().find(|it| it.topic == "forgotten").unwrap();
    assert_eq!((orphan.partition, orphan.owner_thread.as_deref()), (3, Some("shown_ghost-0")));
    assert_eq!((orphan.owner_is_missing, orphan.session_id, orphan.exists), (true, 0, Some(false)));
    assert!(orphan.owner_member.is_empty() && orphan.log_end.is_none());
    ours.leave();
    scala.leave();
}
