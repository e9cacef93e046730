//! Partitions move when members join and leave.

use crate::support::*;
use kafka_troupe::Subscription;

on_versions!([V3_9_1], long [V1_1_1]:
    members_in_one_process_deliver_only_while_they_own,
);

/// The backlog keeps the queues full, and deliveries are timed on ZooKeeper's clock.
fn members_in_one_process_deliver_only_while_they_own(version: KafkaVersion) {
    let group = Group::shared(version, "turns", 6).with_records(9_000).with_load();
    let start = |id, streams| {
        group
            .builder(id, &[])
            .subscription(Subscription::topic("turns").streams(streams).handle(group.slow_handler(id, 1)))
            .started()
    };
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

#[test]
#[ignore = "long run: more sizes"]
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
