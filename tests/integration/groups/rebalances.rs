//! Partitions move when members join and leave.

use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    members_in_one_process_deliver_only_while_they_own,
    a_blocked_claim_does_not_keep_partitions_from_a_new_member,
);
on_versions!([], long [V1_1_1, V3_9_1]:
    a_registration_during_a_rebalance_causes_another,
);

/// The backlog keeps the queues full, and deliveries are timed on ZooKeeper's clock.
fn members_in_one_process_deliver_only_while_they_own(version: KafkaVersion) {
    let group = Group::shared(version, "turns", 6).with_records(9_000).with_load();
    let start =
        |id, streams| group.builder(id, &[]).handle("turns", streams, group.slow_handler(id, 1)).started();
    let (one, two) = (start("m1", 2), start("m2", 2));
    group.wait_for_owners(&["m1-0", "m1-0", "m1-1", "m1-1", "m2-0", "m2-1"]);
    group.wait_for_more(100);
    let three = start("m3", 2);
    group.wait_for_owners(&["m1-0", "m1-1", "m2-0", "m2-1", "m3-0", "m3-1"]);
    group.wait_for_more(100);
    one.leave();
    group.wait_for_owners(&["m2-0", "m2-0", "m2-1", "m2-1", "m3-0", "m3-1"]);
    let one = start("m1", 1);
    group.wait_for_owners(&["m1-0", "m1-0", "m2-0", "m2-1", "m3-0", "m3-1"]);
    group.wait_for_more(100);
    group.finish([one, two, three]);
    assert_eq!(group.in_zookeeper(), group.ends());
    group.check_empty();
}

#[track_caller]
fn wait_until_fetching(member: &Local, partitions: std::ops::Range<i32>) {
    member.wait_for("fetches of all owned partitions", |status| {
        status.partitions.iter().map(|it| it.partition).eq(partitions.clone())
            && status.phase == "stable"
            && status.waiting.is_empty()
            && status.failing.is_empty()
    });
}

/// `m1` has claimed partition 3 and waits for 4 when both are assigned to `m2`. The backoff is too long to help.
fn a_blocked_claim_does_not_keep_partitions_from_a_new_member(version: KafkaVersion) {
    let group = Group::shared(version, "refused", 6).with_records(60);
    let (zookeeper, patient) = (ZkClient::of(&group), ["rebalance.backoff.ms=120000"]);
    zookeeper.put_ephemeral("owners/refused/4", "refused_x-0");
    let one = group.start("m1", 1, &patient);
    group.wait_for_owners(&["m1-0", "m1-0", "m1-0", "m1-0", "x-0", "m1-0"]);
    one.wait_for_phase("claiming");
    let two = group.start("m2", 1, &patient);
    group.wait_for_owners(&["m1-0", "m1-0", "m1-0", "m2-0", "x-0", "m2-0"]);
    one.wait_for_phase("stable");
    two.wait_for_phase("claiming");
    zookeeper.delete("owners/refused/4");
    group.wait_for_owners(&[["m1-0"; 3], ["m2-0"; 3]].concat());
    wait_until_fetching(&one, 0..3);
    wait_until_fetching(&two, 3..6);
    group.finish([one, two]);
    let threads = |at| group.tenures(at).into_iter().map(|it| it.thread).collect::<Vec<_>>();
    assert_eq!([3, 4].map(threads), [["m1-0", "m2-0"], ["x-0", "m2-0"]]);
}

/// ZooKeeper's responses are delayed, so that the second registration arrives in the given phase.
fn a_registration_during_a_rebalance_causes_another(version: KafkaVersion) {
    for phase in ["reading", "revoking"] {
        let name = format!("during-{phase}");
        let group = Group::shared(version, &name, 6).with_records(60);
        let ((proxy, proxied), zookeeper) = (group.zookeeper_proxy(), ZkClient::of(&group));
        let record =
            format!(r#"{{"version":1,"subscription":{{"{name}":1}},"pattern":"static","timestamp":"1"}}"#);
        let peers = ["y", "z"].map(|peer| format!("ids/{name}_{peer}"));
        let one = group.start("m1", 1, &[&proxied]);
        wait_until_fetching(&one, 0..6);
        group.wait_for_all();

        proxy.delay(Duration::from_millis(400));
        zookeeper.put_ephemeral(&peers[0], &record);
        one.wait_for_phase(phase);
        if phase == "revoking" {
            until("a release", || group.owners().len() < 6);
        }
        zookeeper.put_ephemeral(&peers[1], &record);
        assert_eq!(one.status().phase, phase, "the interleaving was missed");
        group.wait_for_owners(&["m1-0"; 2]);
        wait_until_fetching(&one, 0..2);

        proxy.heal();
        peers.iter().for_each(|peer| zookeeper.delete(peer));
        group.wait_for_owners(&["m1-0"; 6]);
        wait_until_fetching(&one, 0..6);
        group.produce(60);
        group.finish([one]);
    }
}

#[test]
#[ignore = "long run"]
fn sixteen_members_start_at_once_and_half_of_them_die() {
    for round in 0..rounds().unwrap_or(1) {
        let group = Group::shared(V1_1_1, &format!("crowd-{round}"), 46).with_records(4600);
        let wait_for_range = |ids: std::ops::Range<usize>| {
            let share = |id: usize| 46 / ids.len() + usize::from(id - ids.start < 46 % ids.len());
            let owners: Vec<_> = ids.clone().flat_map(|id| vec![format!("m{id}-0"); share(id)]).collect();
            until_value("owners by range", || group.owners(), |now| *now == owners);
        };
        let spawn = |id| group.spawn(&format!("m{id}"), 1, &["zookeeper.session.timeout.ms=6000"]);
        let mut members: Vec<Process> = (10..26).map(spawn).collect();
        wait_for_range(10..26);
        group.wait_for_all();
        members.drain(..8).for_each(|mut member| member.kill().unwrap());
        wait_for_range(18..26);
        group.produce(4600);
        group.wait_for_ends(Group::in_zookeeper);
        group.finish_at_least_once(members);
        group.check_empty();
    }
}
