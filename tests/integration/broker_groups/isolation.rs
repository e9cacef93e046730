//! A coordinator that is cut off from its controller keeps answering heartbeats after another broker has replaced it.

use super::*;

/// The shortest classic session that brokers accept by default.
const BRIEF_SESSION: &str = "session.timeout.ms=6000";

on_versions!([V3_9_1], long [V4_1_1]: a_member_of_an_isolated_coordinator_stops_before_it_is_replaced);

fn a_member_of_an_isolated_coordinator_stops_before_it_is_replaced(version: KafkaVersion) {
    let cluster = two_brokers(version).proxied_control(COORDINATOR).start().unwrap();
    let [healthy, isolated] =
        [0, 1].map(|index| format!("bootstrap.servers={}", cluster.broker(index).address()));
    let protocols = BTreeSet::from([STICKY, newest_protocol(version)]).into_iter().enumerate();
    // the backlog outlasts the test, and is already in the member's queue when the link is cut
    let source = replicated(&cluster, 2).with_records(20_000);
    let start = |(index, protocol)| {
        let group = coordinated(&source, &format!("isolated{index}"), protocol);
        let settings = [&[&*isolated], (protocol == STICKY).then_some(BRIEF_SESSION).as_slice()].concat();
        let first = group.start_blocking("first", &settings);
        group.wait_for_readers(&["first"]);
        (group, first)
    };
    let groups: Vec<_> = protocols.map(start).collect();
    cluster.control_proxy().unwrap().cut();
    let join = |(group, _): &(Group<'_>, Local)| {
        until("another coordinator", || cluster.client().coordinator(&group.name).unwrap() != COORDINATOR);
        group.start_blocking("second", &[&healthy])
    };
    let seconds: Vec<_> = groups.iter().map(join).collect();
    for (group, _) in &groups {
        let delivered = || group.history().deliveries.iter().filter(|it| it.member == "second").count();
        until_value("deliveries to the second member", delivered, |count| *count >= 150);
        let late = group.history().remove_in_flight("first");
        assert!(late <= 1, "{}: {late} records were delivered beside the next owner", group.name);
    }
    cluster.control_proxy().unwrap().heal();
    for ((group, first), second) in groups.into_iter().zip(seconds) {
        group.wait_for_readers(&["first", "second"]);
        first.leave();
        second.leave();
        group.history().check_nothing_is_skipped();
    }
}
