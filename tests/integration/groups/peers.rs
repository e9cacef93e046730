//! A member reports peers that have given up, assign differently or cannot be understood, and does not loop.

use kafka_troupe::Subscription;
use kafka_troupe_proto::schemas::status::v1::PeerFault;

use crate::monitoring::alerts::assert_fires;
use crate::support::*;

on_versions!([V1_1_1], long [V3_9_1]:
    members_with_different_strategies_report_each_other,
    an_unreadable_registration_is_left_out_of_the_assignment,
    a_peer_with_an_unsupported_filter_freezes_the_assignment,
);
on_versions!([V1_1_1], long [V3_9_1]: a_scala_member_that_gave_up_is_reported_until_it_leaves);

const FOUR_ATTEMPTS: &str = "auto.offset.reset=smallest\nrebalance.max.retries=4\nrebalance.backoff.ms=500";
const ROUND_ROBIN: &str = "partition.assignment.strategy=roundrobin";

#[track_caller]
fn wait_for_peers(member: &Local, holds: impl Fn(&[PeerFault]) -> bool) -> StatusSnapshot {
    member.wait_for("the report of peers", |it| {
        (it.phase == "stable" || !it.failing.is_empty()) && holds(&it.peers)
    })
}

fn is_about(faults: &[PeerFault], member: &str, problem: &str, partitions: &[i32]) -> bool {
    let [fault] = faults else { return false };
    (fault.member.as_str(), fault.problem.as_str()) == (member, problem)
        && fault.partitions.iter().map(|it| it.partition).eq(partitions.iter().copied())
}

/// Asserts that the member is healthy and has retried no rebalance. Other tests' topics trigger rebalances too.
#[track_caller]
fn check_at_rest(status: &StatusSnapshot) {
    assert_eq!((&*status.phase, &*status.failing), ("stable", ""));
    let rebalances = &status.rebalances.as_ref().unwrap().last;
    assert!(rebalances.iter().filter(|it| it.reasons != ["topics_changed"]).count() < 8, "{rebalances:?}");
    let mut reasons = rebalances.iter().flat_map(|trace| &trace.reasons);
    assert!(reasons.all(|reason| reason != "failed" && reason != "still_waiting"), "{rebalances:?}");
}

/// An orphaned owner node blocks all of the Scala member's attempts, and nothing wakes it afterwards.
fn a_scala_member_that_gave_up_is_reported_until_it_leaves(version: KafkaVersion) {
    let group = Group::shared(version, "gave-up", 2);
    let scala = group.scala(if version == V1_1_1 { V1_1_1 } else { V0_8_2_2 }, "m2", &[FOUR_ATTEMPTS]);
    group.wait_for_owners(&["m2-0"; 2]);
    Znodes::of(group.home).put("/consumers/gave-up/owners/gave-up/2", "gave-up_x-0");
    let one = group.start("m1", 1, &[]);
    group.wait_for_owners(&["m1-0", "m2-0", "x-0"]);

    group.cluster.add_partitions("gave-up", 4).unwrap();
    // a watch that fired during the attempts starts four more
    let mut active = Instant::now();
    until("the last attempt", || {
        let log = scala.log();
        if log.rfind("can't rebalance after 4 retries") < log.rfind("begin rebalancing") {
            active = Instant::now();
        }
        active.elapsed() > Duration::from_secs(2)
    });
    group.wait_for_owners(&["m1-0", "m1-0", "x-0"]);
    let peers = wait_for_peers(&one, |peers| peers.len() == 2).peers;
    assert!(peers.iter().any(|peer| peer.why.contains("no readable registration")), "{peers:?}");
    Znodes::of(group.home).delete("/consumers/gave-up/owners/gave-up/2");

    let status = wait_for_peers(&one, |peers| is_about(peers, "gave-up_m2", "gave_up", &[2, 3]));
    assert_contains(&status.peers[0].why, &["gave-up_m2", "stopped rebalancing", "restart it"]);
    check_at_rest(&status);
    assert_eq!(group.zookeeper().children("ids"), ["gave-up_m1", "gave-up_m2"]);

    scala.leave();
    group.wait_for_owners(&["m1-0"; 4]);
    check_at_rest(&wait_for_peers(&one, <[_]>::is_empty));
    group.produce(40);
    group.finish([one]);
}

fn members_with_different_strategies_report_each_other(version: KafkaVersion) {
    let group = Group::shared(version, "disagree", 14);
    let one = group.start("m1", 1, &[]);
    group.wait_for_owners(&["m1-0"; 14]);
    let (begun, two) = (Instant::now(), group.start("m2", 1, &[ROUND_ROBIN]));
    let range = wait_for_peers(&one, |peers| peers.len() == 1);
    assert_contains(&range.peers[0].why, &["member disagree_m2 is assigned but does not own"]);
    assert_eq!((&*range.phase, &*range.failing), ("stable", ""));
    let holds = |peer: &PeerFault| peer.why.contains("disagree_m1 owns");
    let round_robin = wait_for_peers(&two, |peers| peers.iter().any(holds));
    let why = round_robin.peers.into_iter().find(holds).unwrap().why;
    assert_contains(&why, &["assigned to member disagree_m2", "it uses range"]);
    assert_contains(&round_robin.failing, &["disagree_m1-0"]);
    assert!(two.status().generation <= 5 + begun.elapsed().as_secs(), "more than one retry per backoff");
    assert_eq!(one.status().generation, range.generation);

    two.leave();
    group.wait_for_owners(&["m1-0"; 14]);
    wait_for_peers(&one, <[_]>::is_empty);
    one.leave();
}

/// The Scala member requires identical subscriptions, and Troupe does not.
#[test]
fn a_scala_member_that_refuses_round_robin_is_reported_with_the_reason() {
    let group = Group::shared(V1_1_1, "refuses", 2);
    group.on("refuses-not").create(2);
    let scala = group.scala(V0_8_2_2, "m2", &[FOUR_ATTEMPTS, ROUND_ROBIN]);
    group.wait_for_owners(&["m2-0"; 2]);
    let one = group.builder("m1", &[ROUND_ROBIN, "troupe.roundrobin.peers=before-1.0"]);
    let one = one
        .subscription(Subscription::topic("refuses").pull())
        .subscription(Subscription::topic("refuses-not").pull())
        .started();
    until("the last attempt", || scala.log().contains("can't rebalance after 4 retries"));
    let status = wait_for_peers(&one, |peers| peers.len() == 1);
    assert_contains(&status.peers[0].why, &["refuses_m2", "before 0.10.2 refuses roundrobin"]);
    assert_fires("TroupePartitionsUnowned", &kafka_troupe::metrics::scrape([&one.0]).wait());
    check_at_rest(&status);
    scala.leave();
    group.wait_for_owners(&["m1-0"; 2]);
    wait_for_peers(&one, <[_]>::is_empty);
    one.leave();
}

/// Brokers of 0.8 have no use for `__transaction_state`, so creating it disturbs no other test.
#[test]
fn a_setting_matches_the_internal_topics_of_members_before_0_11() {
    let (group, filter) = (Group::shared(V0_8_2_2, "state", 2), "state|__transaction_state");
    let internal = group.on("__transaction_state").create(2);
    let scala = group.on(filter).scala(V0_8_2_2, "m2", &["auto.offset.reset=smallest"]);
    internal.wait_for_owners(&["m2-0"; 2]);
    let (member, setting) =
        (group.start_matching(filter, "m1", 1, &[]), "troupe.internal.topics.peers=before-0.11");
    group.wait_for_owners(&["m1-0", "m2-0"]);
    let status = wait_for_peers(&member, |peers| is_about(peers, "state_m2", "holds", &[1]));
    assert_contains(&status.peers[0].why, &["__transaction_state-1", setting]);
    check_at_rest(&status);
    member.leave();
    internal.wait_for_owners(&["m2-0"; 2]);

    let member = group.start_matching(filter, "m1", 1, &[setting]);
    group.wait_for_owners(&["m1-0", "m2-0"]);
    internal.wait_for_owners(&["m1-0", "m2-0"]);
    assert_eq!(wait_for_peers(&member, <[_]>::is_empty).failing, "");
    member.leave();
    scala.leave();
}

fn an_unreadable_registration_is_left_out_of_the_assignment(version: KafkaVersion) {
    let (group, path) = (Group::shared(version, "odd", 2).with_records(100), "/consumers/odd/ids/odd_a");
    let one = group.spawn("m1", 1, &[]);
    group.wait_for_owners(&["m1-0"; 2]);
    Znodes::of(group.home).put(path, "not-json");
    one.wait_for_log(&["WARN", path, "planning without this member"]);
    let two = group.spawn("m2", 1, &[]);
    group.wait_for_owners(&["m1-0", "m2-0"]);
    two.wait_for_log(&["WARN", path]);
    group.finish([one, two]);
}

fn a_peer_with_an_unsupported_filter_freezes_the_assignment(version: KafkaVersion) {
    let (group, peer) =
        (Group::shared(version, "beyond", 2).with_records(20), "/consumers/beyond/ids/beyond_a");
    let member = group.start("m", 1, &[]);
    group.wait_for_all();
    let record = r#"{"version":1,"subscription":{"be(?!fore).*":1},"pattern":"white_list","timestamp":"1"}"#;
    Znodes::of(group.home).put(peer, record);
    assert_contains(&member.wait_for("a report", |it| !it.failing.is_empty()).failing, &[peer, "(?!fore)"]);
    group.produce(20);
    group.wait_for_all();
    assert_eq!(group.owners(), ["m-0"; 2]);
    Znodes::of(group.home).delete(peer);
    member.wait_for("recovery", |status| status.phase == "stable" && status.failing.is_empty());
    group.finish([member]);
}
