//! Topic filters, differing subscriptions, and subscriptions that are added at run time.

use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    the_streams_of_a_filter_carry_every_topic,
    round_robin_over_an_empty_filter_waits_for_the_first_topic,
    round_robin_allows_different_topics_and_stream_counts,
    an_added_subscription_is_a_second_member,
    an_added_subscription_can_be_shut_down_alone,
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

fn round_robin_allows_different_topics_and_stream_counts(version: KafkaVersion) {
    let x = Group::shared(version, "uneven-x", 4).with_records(40);
    let y = x.on("uneven-y").create(5).with_records(50);
    let a = x.builder("a", &[ROUND_ROBIN]).handle("uneven-x", 2, x.recorder("a"));
    let (a, b) = (a.handle("uneven-y", 1, y.recorder("a")).started(), y.start("b", 3, &[ROUND_ROBIN]));
    let of_a = |owners: &[String]| owners.iter().filter(|thread| thread.starts_with("a-")).count();
    let is_shared = |[x, y]: &[Vec<String>; 2]| of_a(x) == 4 && y.len() == 5 && (1..5).contains(&of_a(y));
    until_value("a share for each", || [x.owners(), y.owners()], is_shared);
    a.wait_for_phase("stable");
    b.wait_for_phase("stable");
    x.produce(40);
    y.produce(40);
    y.finish([b]);
    x.finish([a]);
    assert_eq!(y.check(), 0);
}

/// Peers do not watch a registration's content, so a new subscription needs a new registration.
fn an_added_subscription_is_a_second_member(version: KafkaVersion) {
    let group = Group::without_topic(Cluster::shared(version), "added");
    let [first, then] = ["added-first", "added-then"].map(|topic| group.on(topic).create(2).with_records(20));
    let system = first.start("m", 1, &[MANUAL_COMMITS]);
    first.wait_for_owners(&["m-0"; 2]);
    let added =
        system.subscribe().handle_matching(white_list("added-.*"), 1, group.recorder("m.1")).started();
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
    assert!(added.metrics().wait().is_err());
    let late = system.subscribe().pull("added-then", 1).start().wait().err().unwrap();
    assert!(late.to_string().starts_with("could not join the group: "), "{late}");
    for topic in [first, then] {
        topic.wait_for_all();
        topic.check();
        topic.check_empty();
    }
}

fn an_added_subscription_can_be_shut_down_alone(version: KafkaVersion) {
    let group = Group::shared(version, "briefly", 1).with_records(1);
    let other = group.on("briefly-b").create(1);
    let (system, mut first) = group.pull("m", &[]);
    for number in 1..=2 {
        other.produce(1);
        let added = system.subscribe().pull("briefly-b", 1).started();
        let mut stream = added.streams("briefly-b").remove(0);
        let record = next(&mut stream);
        assert_eq!((record.topic(), record.offset()), ("briefly-b", number - 1));
        stream.ack();
        other.wait_for_owners(&[&format!("m.{number}-0")]);
        added.leave();
        other.wait_for_owners(&[]);
        assert_eq!(system.status().added, []);
    }
    next(&mut first);
    first.ack();
    assert_eq!(group.zookeeper().children("ids"), ["briefly_m"]);
    system.leave();
}
