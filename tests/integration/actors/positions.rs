//! Start positions on real brokers: `auto.offset.reset` and log truncation.

use std::time::SystemTime;

use kafka_troupe_actors::fetcher_manager::StopFetching;
use kafka_troupe_proto::config::IsolationLevel;
use kafka_troupe_proto::config::OffsetReset::{ByDuration, Largest, Smallest, ToTime};
use troupe_cluster::{JavaRecord, until};

use super::*;

on_versions!(an_offset_out_of_range_follows_the_reset_policy: V3_9_1; V1_1_1);
on_versions!(a_time_resolves_to_the_exact_offset: V3_9_1; V1_1_1);

async fn an_offset_out_of_range_follows_the_reset_policy(version: KafkaVersion) {
    let (cluster, topic) = (Cluster::shared(version), "reset-ranged");
    cluster.create_topic(topic, 2, 1).unwrap();
    cluster.produce(topic, numbered(2, 0..100)).unwrap();
    let smallest =
        Fetching::start(cluster, topic, &[Some(1_000), Some(40)], cluster.settings(Smallest)).await;
    smallest.expect([0..100, 40..100]).await;
    assert_eq!(smallest.stored(), [Some((0, 1)), Some((40, 0))]);

    let largest = Fetching::start(cluster, topic, &[Some(1_000), None], cluster.settings(Largest)).await;
    largest.until("both are reset", |_| largest.claims.iter().all(|it| it.positions.fetched() == 100)).await;
    cluster.produce(topic, numbered(2, 100..101)).unwrap();
    largest.expect([100..101, 100..101]).await;
    assert_eq!(largest.stored(), [Some((100, 1)), Some((100, 0))]);

    let none =
        Fetching::start(cluster, topic, &[Some(1_000), Some(100)], cluster.settings(OffsetReset::None)).await;
    none.expect([0..0, 100..101]).await;
    let waiting = none.until_waiting(1, "auto.offset.reset=none").await.remove(0);
    assert!(waiting.failed && waiting.why.as_ref().unwrap().contains("1000"), "{waiting:?}");
}

/// Returns a timestamp later than all records so far and earlier than all future ones.
fn between() -> i64 {
    let now = || i64::try_from(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    let time = now() + 1;
    until("the clock advances", || now() > time);
    time
}

/// Asserts where a partition without an offset starts, and that this position is stored before the first record.
async fn begins_at(cluster: &Cluster, reset: OffsetReset, expected: i64) {
    let fetching = Fetching::start(cluster, "reset-timed", &[None], cluster.settings(reset)).await;
    fetching.until("a position", |_| fetching.claims[0].positions.acked() >= 0).await;
    let stored = (fetching.claims[0].commits.committed(), fetching.stored()[0]);
    assert_eq!(stored, (expected, Some((expected, 0))), "{reset}");
    if cluster.log_end_offsets("reset-timed").unwrap() == [expected] {
        cluster.produce("reset-timed", numbered(1, expected..expected + 1)).unwrap();
    }
    let first = fetching.take(1).await.remove(0);
    assert_eq!((first.offset, first.stored), (expected, Some(expected)), "{reset}");
}

async fn a_time_resolves_to_the_exact_offset(version: KafkaVersion) {
    let (cluster, hour) = (Cluster::shared(version), Duration::from_secs(3600));
    cluster.create_topic("reset-timed", 1, 1).unwrap();
    cluster.produce("reset-timed", numbered(1, 0..10)).unwrap();
    let time = between();
    cluster.produce("reset-timed", numbered(1, 10..15)).unwrap();
    begins_at(cluster, ToTime(time), 10).await;
    begins_at(cluster, ToTime(0), 0).await;
    begins_at(cluster, ByDuration(hour), 0).await;
    begins_at(cluster, ByDuration(SystemTime::UNIX_EPOCH.elapsed().unwrap() + hour), 0).await;
    // no record is that recent, so both start at the log end, and each adds a record
    begins_at(cluster, ToTime(time + 3_600_000), 15).await;
    between();
    begins_at(cluster, ByDuration(Duration::ZERO), 16).await;
}

/// Brokers before 0.10.1 know only when each segment was last written. No record may be skipped.
#[actix::test]
async fn a_time_resolves_to_a_segment_start_on_0_8() {
    let cluster = Cluster::shared(KafkaVersion::V0_8_2_2);
    cluster.create_topic_with("reset-timed", 1, 1, &[("segment.bytes", "400")]).unwrap();
    // each batch fills one segment
    let times = [0..10, 10..20, 20..30].map(|offsets| {
        cluster.produce("reset-timed", numbered(1, offsets)).unwrap();
        between()
    });
    for (time, start) in [(0, 0), (times[0], 0), (times[1], 10), (times[2], 20), (times[2] + 3_600_000, 30)] {
        begins_at(cluster, ToTime(time), start).await;
    }
}

#[actix::test]
async fn the_log_end_is_the_last_stable_offset_with_read_committed() -> Result {
    let (cluster, topic) = (Cluster::shared(KafkaVersion::V3_9_1), "reset-stable");
    cluster.create_topic(topic, 1, 1)?;
    cluster.produce(topic, numbered(1, 0..10))?;
    let mut producer = cluster.java_producer(KafkaVersion::V3_9_1, &[("transactional.id", topic)])?;
    producer.begin()?;
    producer.send(topic, &JavaRecord { value: Some(b"open".to_vec()), ..JavaRecord::default() })?;
    producer.flush()?;
    for (isolation, end) in [(IsolationLevel::ReadUncommitted, 11), (IsolationLevel::ReadCommitted, 10)] {
        let mut settings = cluster.settings(Largest);
        settings.isolation = isolation;
        let fetching = Fetching::start(cluster, topic, &[None], settings).await;
        fetching.until("a position", |_| fetching.claims[0].positions.acked() >= 0).await;
        assert_eq!(
            (fetching.claims[0].positions.acked(), fetching.stored()[0]),
            (end, Some((end, 0))),
            "{isolation}"
        );
    }
    Ok(())
}

#[actix::test]
async fn a_reset_by_time_fails_on_a_message_format_without_timestamps() {
    let cluster = Cluster::shared(KafkaVersion::V0_10_2_2);
    cluster.create_topic_with("reset-old", 1, 1, &[("message.format.version", "0.9.0")]).unwrap();
    let fetching = Fetching::start(cluster, "reset-old", &[None], cluster.settings(ToTime(7))).await;
    let waiting =
        fetching.until_waiting(1, "topic reset-old has a message format before 0.10").await.remove(0);
    assert!(waiting.failed && waiting.why.unwrap().contains("to_time:7"));
    assert_eq!((fetching.stored()[0], fetching.take(0).await.len()), (None, 0));
}

/// KIP-320. The new leader's log grows past our position before the next fetch, so only epochs show the truncation.
#[actix::test]
async fn records_rewritten_after_an_unclean_election_are_delivered() -> Result {
    let cluster = two_brokers(KafkaVersion::V3_9_1)
        .broker_property("unclean.leader.election.enable", "true")
        .start()?;
    cluster.create_topic("t", 1, 2)?;
    cluster.produce("t", numbered(1, 0..10))?;
    let id = cluster.client().partitions("t")?[0].leader;
    let (leader, follower) = (cluster.broker(id as usize), cluster.broker(1 - id as usize));
    follower.kill()?;
    until("the follower leaves the ISR", || cluster.client().partitions("t").unwrap()[0].isr == [id]);
    cluster.produce("t", (0..5).map(|_| ProduceRecord::value("lost")))?;
    // a reset to `largest` would skip the rewritten records
    let fetching = Fetching::start(&cluster, "t", &[Some(0)], cluster.settings(Largest)).await;
    assert_eq!(fetching.take(15).await.len(), 15);
    fetching.member.commit_again().await?;
    assert_eq!(fetching.stored(), [Some((15, 1))]);

    fetching.manager.send(StopFetching(vec![partition()])).await?;
    leader.kill()?;
    follower.restart()?;
    until("the follower leads", || cluster.wait_for_leaders("t"));
    cluster.produce("t", numbered(1, 10..18))?;
    fetching.fetch();
    let first = fetching.expect([10..18, 0..0]).await.remove(0);
    assert_eq!((first.stored, fetching.stored()[0]), (Some(10), Some((10, 2))), "stored before the fetch");
    fetching.member.commit_again().await?;
    assert_eq!(fetching.stored(), [Some((18, 3))]);
    Ok(())
}
