//! Groups with members of Troupe and of the Scala consumer. The names interleave in the range assignor's order.

use crate::support::*;
use kafka_troupe::Subscription;

on_versions!([V3_9_1], long [V0_8_2_2, V1_1_1]: a_mixed_group_handles_every_record);

/// Waits until these threads own the partitions and have committed each of them.
#[track_caller]
fn settle(group: &Group<'_>, owners: &[&str]) {
    group.wait_for_owners(owners);
    group.wait_for_growth(Group::in_zookeeper);
}

fn a_mixed_group_handles_every_record(version: KafkaVersion) {
    for round in 0..rounds().unwrap_or(1) {
        let group = Group::shared(version, &format!("mixed-{round}"), 4).with_load();
        let one = group.spawn("b", 1, &[]);
        settle(&group, &["b-0"; 4]);
        let newer = group.scala(version.min(V1_1_1), "c", &[]);
        settle(&group, &["b-0", "b-0", "c-0", "c-0"]);
        let mut two = group.spawn("d", 2, &[SHORT_SESSION]);
        settle(&group, &["b-0", "c-0", "d-0", "d-1"]);
        // the new partitions go to Troupe; a Scala member would start at their end
        group.cluster.add_partitions(&group.topic, 6).unwrap();
        group.start_load();
        settle(&group, &["b-0", "b-0", "c-0", "c-0", "d-0", "d-1"]);
        two.kill().unwrap();
        settle(&group, &["b-0", "b-0", "b-0", "c-0", "c-0", "c-0"]);
        let older = group.scala(V0_8_2_2, "a", &[]);
        settle(&group, &["a-0", "a-0", "b-0", "b-0", "c-0", "c-0"]);
        let by_newer = newer.leave();
        settle(&group, &["a-0", "a-0", "a-0", "b-0", "b-0", "b-0"]);
        one.leave();
        settle(&group, &["a-0"; 6]);
        group.stop_load();
        group.wait_for_ends(Group::in_zookeeper);
        check(
            &group,
            &[
                ("a", Kind::Scala(older.leave())),
                ("b", Kind::Ours),
                ("c", Kind::Scala(by_newer)),
                ("d", Kind::Killed),
            ],
        );
    }
}

/// By default a Scala member gives up after four attempts, 2 s apart. Troupe releases the partition before that.
#[test]
fn a_scala_member_gets_its_share_although_a_handler_blocks() {
    let group = Group::shared(V1_1_1, "waited", 2);
    group.produce_placed();
    let (block, blocker) = blocks_at(1, 4);
    // a second below the default drain timeout, for a loaded machine
    let ours = group.builder("m1", &["rebalance.backoff.ms=2000", "troupe.drain.timeout.ms=3000"]);
    let ours = ours.subscription(Subscription::topic("waited").handle(group.handler("m1", block))).started();
    group.wait_for_partition(1, 5);
    let scala = group.scala(V1_1_1, "m2", &["rebalance.max.retries=4", "rebalance.backoff.ms=2000"]);
    group.wait_for_owners(&["m1-0", "m2-0"]);
    drop(blocker);
    group.wait_for_ends(Group::in_zookeeper);
    assert_eq!(scala.leave(), (4..10).map(|offset| (1, offset)).collect::<Vec<_>>());
    ours.leave();
    assert_eq!(group.check(), 0);
}

#[derive(PartialEq)]
enum Kind {
    /// Starts at the committed offset, and commits all deliveries before it releases.
    Ours,
    /// A Troupe member that made no final commit.
    Killed,
    /// Printed these records. It reads its offset before it claims, and prints on after its final commit.
    Scala(Vec<(i32, i64)>),
}

/// Checks a group that all members have left.
#[track_caller]
fn check(group: &Group<'_>, members: &[(&str, Kind)]) {
    for (partition, end) in group.ends() {
        let mut seen = BTreeSet::new();
        for (member, kind) in members {
            let offsets: Vec<i64> = match kind {
                Kind::Scala(printed) => {
                    printed.iter().filter(|it| it.0 == partition).map(|it| it.1).collect()
                }
                _ => group
                    .history()
                    .of(partition)
                    .filter(|it| it.member == *member)
                    .map(|it| it.offset)
                    .collect(),
            };
            check_turns(group, partition, member, kind, &offsets);
            seen.extend(offsets);
        }
        assert_eq!((0..end).find(|offset| !seen.contains(offset)), None, "missing in partition {partition}");
    }
    group.zookeeper().check_commits_only_grow();
    group.check_empty();
}

/// Checks that a member delivered exactly the offsets from the start of each of its tenures to the start of the next.
#[track_caller]
fn check_turns(group: &Group<'_>, partition: i32, member: &str, kind: &Kind, offsets: &[i64]) {
    let (tenures, mut offsets) = (group.tenures(partition), offsets.iter().copied().peekable());
    let committed = |zxid| group.zookeeper().committed_before(zxid, &group.topic, partition);
    let last = tenures.iter().rposition(|tenure| tenure.member() == member);
    for (index, tenure) in tenures.iter().enumerate().filter(|(_, tenure)| tenure.member() == member) {
        let end = committed(tenures.get(index + 1).map_or(i64::MAX, |next| next.from.1));
        let mut next = committed(tenure.from.1);
        if let Kind::Scala(_) = kind {
            next = offsets.peek().map_or(next, |first| next.min(*first));
        }
        let may_overrun = *kind != Kind::Ours && last == Some(index);
        while offsets.next_if(|it| *it == next && (next < end || may_overrun)).is_some() {
            next += 1;
        }
        assert!(next >= end, "{member} left {partition} at {next}, not {end}: {tenure:?}");
    }
    assert_eq!(offsets.next(), None, "{member} delivered out of turn: {tenures:?}");
}
