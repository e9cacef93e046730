//! Rule 7: a member reads the position after it has claimed the partition.

use super::*;
use kafka_troupe_actors::Subscription;

/// A group with the committed offset 40 and no members.
fn group() -> (ScriptedZooKeeper, Other, Log) {
    let other = Other::new("t");
    let log = Log::new(&other);
    log.brokers.register(&other.ensemble);
    other.commit(40);
    (ScriptedZooKeeper::over(&other.ensemble), other, log)
}

async fn start(zk: &ScriptedZooKeeper, log: &Log) -> ConsumerHandle {
    let config = ConsumerConfig::builder().zookeeper_connect("memory").group_id("g");
    let member = ConsumerSystem::builder(config.property("consumer.id", "a").build().unwrap())
        .subscription(Subscription::topic("t").pull());
    member.connector(Arc::new(zk.clone())).in_memory(log.brokers.clone()).start().await.unwrap()
}

fn place(steps: &[String], step: &str) -> usize {
    steps.iter().position(|it| it == step).unwrap_or_else(|| panic!("no {step} in {steps:?}"))
}

#[actix_macros::test(system = "Paused")]
async fn a_commit_just_before_the_claim_is_seen() {
    let (zk, owner, log) = group();
    zk.before_first("create owner", move || owner.commit(77));
    let member = start(&zk, &log).await;
    assert_eq!(log.first_fetch().await.0, 77);
    let steps = zk.steps();
    assert!(place(&steps, "create owner") < place(&steps, "read offset"), "{steps:?}");
    member.shutdown().await;
}

#[actix_macros::test(system = "Paused")]
async fn a_commit_made_while_we_wait_for_the_release_is_seen() {
    let (zk, owner, log) = group();
    owner.own("g_b-0");
    let (waits, waiting) = tokio::sync::oneshot::channel();
    zk.before_first("read owner", move || waits.send(()).unwrap());
    let member = start(&zk, &log).await;
    waiting.await.unwrap();
    assert!(!zk.steps().contains(&"read offset".to_owned()), "nothing is claimed: {:?}", zk.steps());
    owner.commit(77);
    owner.disown();
    assert_eq!(log.first_fetch().await.0, 77);
    member.shutdown().await;
}

/// Operators store 0 before they create a topic, and 0 cannot skip a record.
#[actix_macros::test(system = "Paused")]
async fn an_offset_older_than_its_topic_counts_only_if_it_is_zero() {
    for (stored, counts) in [(0, true), (1, false)] {
        let (member, other) = joined(true).await;
        other.commit(stored);
        other.ensemble.put("/brokers/topics/t", br#"{"version":1,"partitions":{"0":[0]}}"#);
        let read = member.read_stored(TopicNodes::Kafka).await.position;
        assert_eq!((read.offset, read.earlier_topic), (Some(stored), !counts));
    }
}
