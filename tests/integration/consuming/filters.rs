//! Topic filters, and subscriptions that are added at run time.

use crate::support::*;
use kafka_troupe::Subscription;

on_versions!([V3_9_1], long [V1_1_1]:
    the_streams_of_a_filter_carry_every_topic,
    round_robin_over_an_empty_filter_waits_for_the_first_topic,
    an_added_subscription_is_a_second_member,
);

const ROUND_ROBIN: &str = "partition.assignment.strategy=roundrobin";

/// Like `createMessageStreamsByFilter(filter, 2)`.
fn the_streams_of_a_filter_carry_every_topic(version: KafkaVersion) {
    let group = Group::shared(version, "uncarried", 1).with_records(10);
    let topics = [("carried-a", 3), ("carried-b", 1), ("carried-c", 2)];
    let [a, b, c] = topics.map(|(topic, partitions)| group.on(topic).create(partitions).with_records(30));
    let member = group.start_matching("carried-.*", "m", 2, &[]);
    a.wait_for_owners(&["m-0", "m-0", "m-1"]);
    b.wait_for_owners(&["m-0"]);
    c.wait_for_owners(&["m-0", "m-1"]);
    assert_eq!([&a, &b, &c].map(|topic| topic.wait_for_all().duplicates()), [0; 3]);
    assert!(member.status().streams.iter().map(|it| &*it.name).eq(["0", "1"]));
    b.wait_for_ends(Group::in_zookeeper);
    member.crash("stream-queue/0");
    b.produce(5);
    b.finish([member]);
    assert_eq!((group.delivered(), group.tenures(0).len()), (0, 0));
}

fn round_robin_over_an_empty_filter_waits_for_the_first_topic(version: KafkaVersion) {
    let group = Group::without_topic(Cluster::shared(version), "nothing-yet");
    let member = group.start_matching("nothing-.*", "m", 2, &[ROUND_ROBIN, "auto.offset.reset=largest"]);
    let status = member.wait_for_phase("stable");
    assert!(status.partitions.is_empty() && status.failing.is_empty(), "{status:?}");
    let group = group.create(2).with_records(20);
    group.wait_for_owners(&["m-0", "m-1"]);
    group.finish([member]);
}

/// Peers do not watch a registration's content, so a new subscription needs a new registration.
fn an_added_subscription_is_a_second_member(version: KafkaVersion) {
    let group = Group::without_topic(Cluster::shared(version), "added");
    let [first, then] = ["added-first", "added-then"].map(|topic| group.on(topic).create(2).with_records(20));
    let system = first.start("m", 1, &[MANUAL_COMMITS]);
    first.wait_for_owners(&["m-0"; 2]);
    let added = system
        .subscribe()
        .subscription(Subscription::matching(white_list("added-.*")).handle(group.recorder("m.1")))
        .started();
    first.wait_for_owners(&["m-0", "m.1-0"]);
    then.wait_for_owners(&["m.1-0"; 2]);
    assert_eq!(group.zookeeper().children("ids"), ["added_m", "added_m.1"]);
    assert_contains(&group.registration("m").text, &[r#"{"added-first":1},"pattern":"static""#]);
    assert_contains(&group.registration("m.1").text, &[r#"{"added-.*":1},"pattern":"white_list""#]);

    system.wait_for("the partitions of both", |status| {
        let members = [status].into_iter().chain(&status.added);
        members.map(|it| (&*it.consumer_id, it.partitions.len())).eq([("added_m", 1), ("added_m.1", 3)])
    });
    until("commits of both members", || {
        system.commit_all().unwrap();
        [&first, &then].iter().all(|topic| topic.in_zookeeper() == topic.ends())
    });
    system.shutdown().wait();
    assert!(added.0.status().wait().is_err());
    let late = system
        .subscribe()
        .subscription(Subscription::topic("added-then").pull())
        .start()
        .wait()
        .err()
        .unwrap();
    assert!(late.to_string().starts_with("could not join the group: "), "{late}");
    for topic in [first, then] {
        topic.wait_for_all();
        topic.check();
        topic.check_empty();
    }
}
