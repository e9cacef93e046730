//! A broker that is cut off from its controller keeps answering as a coordinator and a leader after another broker has
//! replaced it.

use kafka_troupe::decoder::Utf8;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription, Table};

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

#[test]
fn a_table_and_a_job_read_to_the_end_of_the_new_leader_beside_a_deposed_one() {
    let cluster = two_brokers(V3_9_1).proxied_control(COORDINATOR).start().unwrap();
    let source = replicated(&cluster, 2);
    let group = coordinated(&source, "deposed", STICKY);
    let config =
        || ConsumerConfig::builder().bootstrap_servers(cluster.broker(1).address()).group_id(&group.name);
    let table = Table::builder(config().build().unwrap(), "replicated", (Utf8, Utf8)).start().wait().unwrap();

    cluster.control_proxy().unwrap().cut();
    let healthy = troupe_cluster::Client::new(cluster.broker(0).address());
    until("new leaders", || healthy.partitions("replicated").unwrap().iter().all(|it| it.leader == 0));

    let keyed =
        |number: i32| ProduceRecord { key: Some(number.to_string().into()), ..ProduceRecord::value("x") };
    healthy.produce("replicated", (0..10).map(keyed)).unwrap();

    table.caught_up().wait().unwrap();
    assert!((0..10).all(|number| table.get(&number.to_string()).unwrap().is_some()));

    let records = Subscription::topic("replicated").handle_async(async |_| anyhow::Ok(()));
    let job =
        ConsumerSystem::builder(config().build().unwrap()).subscription(records).spawn().wait().unwrap();
    job.run_to_end().wait().unwrap();
    assert_eq!(healthy.committed_offsets(&group.name, "replicated").unwrap().values().sum::<i64>(), 10);
}
