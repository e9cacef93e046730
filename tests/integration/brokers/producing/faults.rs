//! Idempotence: batches that a broker has stored but not acknowledged are sent again, also to a new leader.

use super::*;

on_versions!([V3_9_1], long [V4_4_0]: lost_responses_and_leader_changes_neither_repeat_nor_reorder_output);

const TARGET: &str = "copies";

/// Whether a frame is a Produce response whose first partition has no error. No other response starts with the topic.
fn acknowledges_output(frame: &[u8]) -> bool {
    // where the name starts, and the bytes between it and the error code: before version 9, and from it on
    [(14, 8), (11, 5)].into_iter().any(|(start, gap)| {
        let rest = frame.get(start..).and_then(|it| it.strip_prefix(TARGET.as_bytes()));
        rest.is_some_and(|it| it[gap..].starts_with(&[0, 0]))
    })
}

fn lost_responses_and_leader_changes_neither_repeat_nor_reorder_output(version: KafkaVersion) {
    let builder =
        Cluster::like_shared(version).brokers(3).listeners(["PLAINTEXT", "MEMBER"]).proxied_listeners();
    let cluster = builder.broker_property("leader.imbalance.check.interval.seconds", "3").start().unwrap();
    let group = Group::without_topic(&cluster, "originals");
    for topic in [&group.topic, TARGET] {
        cluster.create_topic(topic, 6, 3).unwrap();
    }
    let links = Vec::from_iter(cluster.brokers().iter().map(|it| it.listener_proxy("MEMBER").unwrap()));
    // keeps several requests in flight
    links.iter().for_each(|link| link.set_latency(Duration::from_millis(50)));
    let lose_responses = |brokers: &[usize]| {
        for _ in 0..4 {
            brokers.iter().for_each(|&id| links[id].lose_matching_reply(acknowledges_output));
            until("lost Produce responses", || !links.iter().any(|link| link.will_lose_reply()));
        }
    };
    let partitions = || [&group.topic, TARGET].map(|it| cluster.client().partitions(it).unwrap()).concat();
    group.produce(30_000);
    group.start_load();
    let member = copy(&group, TARGET, &[&format!("bootstrap.servers={}", links[0].address())]);
    // broker 0 is the only controller in KRaft mode
    for (victim, others) in [(1, [0, 2]), (2, [0, 1])] {
        lose_responses(&[0, 1, 2]);
        group.wait_for_growth(Group::in_zookeeper);
        links[victim].delay(Duration::from_secs(3));
        until("replicated output that is not acknowledged", || {
            let replicated: i64 = cluster.log_end_offsets(TARGET).unwrap().iter().sum();
            std::thread::sleep(Duration::from_secs(1));
            replicated > output_of(&member).records as i64
        });
        links[victim].cut();
        cluster.broker(victim).kill().unwrap();
        cluster.wait_for_leaders(TARGET).unwrap();
        lose_responses(&others);
        group.wait_for_growth(Group::in_zookeeper);
        links[victim].heal();
        cluster.broker(victim).restart().unwrap();
        until_value("the preferred leaders", partitions, |all| {
            all.iter().all(|it| it.isr.len() == 3 && it.leader == it.replicas[0])
        });
    }
    group.wait_for_growth(Group::in_zookeeper);
    group.stop_load();
    finish(&group, member);
    assert_same(&cluster, &[&group.topic, TARGET]);
}
