//! Logs that are recreated, truncated or compacted, or that have transactions.

use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::records::NewRecord;
use tokio::time::timeout;

use super::recovery_tests::{admin, during};
use super::tests::{brokers, next, orders, rest};
use super::*;
use crate::testkit::{Generation, MemoryBrokers};

async fn follow(brokers: &MemoryBrokers, start: StartAt) -> PartitionReader {
    admin(brokers, "broker-0").await.read_partitions([(orders(0), start)], Default::default()).await
}

/// Reads up to the next error, and seeks to where that says to resume.
async fn resume(reader: &mut PartitionReader) -> PartitionReadError {
    loop {
        let read = timeout(Duration::from_secs(10), reader.next()).await.expect("no error has come");
        if let Err(error) = read.expect("the reader has ended without an error") {
            reader.seek("orders", 0, error.resume_at().unwrap());
            return error;
        }
    }
}

fn recreate(brokers: &MemoryBrokers, values: &[&str]) {
    brokers.delete_topic("orders");
    brokers.create_topic("orders", 2);
    brokers.append(&orders(0), values);
}

#[tokio::test(start_paused = true)]
async fn a_recreated_topic_is_reported_whatever_the_length_of_its_new_log() {
    for length in [2, 5, 8] {
        let brokers = brokers();
        (0..2).for_each(|broker| brokers.set_generation(broker, Generation::Kafka4));
        let mut reader = follow(&brokers, StartAt::Earliest).await;
        assert_eq!(during(1, &mut reader).await.len(), 5);
        recreate(&brokers, &vec!["new"; length]);
        assert_eq!(resume(&mut reader).await, PartitionReadError::Recreated { partition: orders(0) });
        assert_eq!(during(20, &mut reader).await.len(), length);
    }
}

#[tokio::test(start_paused = true)]
async fn no_record_of_a_recreated_topic_precedes_the_error() {
    for generation in [Generation::Latest, Generation::Kafka3_0] {
        let brokers = brokers();
        (0..2).for_each(|broker| brokers.set_generation(broker, generation));
        let mut reader = follow(&brokers, StartAt::Earliest).await;
        assert_eq!(during(1, &mut reader).await.len(), 5);

        recreate(&brokers, &["new"; 8]);
        let first = reader.next().await.expect("the reader continues").map(|record| record.offset());
        assert_eq!(first, Err(PartitionReadError::Recreated { partition: orders(0) }), "{generation:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stale_broker_that_names_the_deleted_topic_interrupts_no_read() {
    let brokers = brokers();
    brokers.freeze_metadata(1);
    recreate(&brokers, &["new"; 3]);

    // Each lookup goes to the next broker, so the reader sees the new id first and the old id second.
    let mut reader = follow(&brokers, StartAt::Earliest).await;
    assert_eq!(during(90, &mut reader).await, ["new@0", "new@1", "new@2"]);

    brokers.append(&orders(0), &["later"]);
    assert_eq!(during(5, &mut reader).await, ["later@3"]);
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_of_an_earlier_epoch_does_not_make_the_topic_look_recreated() {
    let brokers = brokers();
    brokers.set_leader_epoch(&orders(0), 1);
    brokers.isolate(0);
    brokers.set_leader(&orders(0), Some(1));
    brokers.set_leader_epoch(&orders(0), 2);

    let admin = admin(&brokers, "broker-1").await;
    let mut reader = admin.read_partitions([(orders(0), StartAt::Offset(5))], Default::default()).await;
    during(40, &mut reader).await;

    // Each refusal causes a lookup, and every other lookup reaches the deposed leader.
    for offset in 5..9 {
        brokers.append(&orders(0), &["new"]);
        assert_eq!(during(10, &mut reader).await, [format!("new@{offset}")]);

        brokers.refuse_fetches(&orders(0), ErrorCode::NotLeaderOrFollower, 1);
        assert_eq!(during(10, &mut reader).await, [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn without_topic_ids_an_earlier_epoch_on_every_broker_shows_a_recreated_topic() {
    let brokers = brokers();
    brokers.hide_topic_ids(true);
    brokers.set_leader_epoch(&orders(0), 2);
    brokers.append(&orders(0), &["f"]);
    let mut reader = follow(&brokers, StartAt::Earliest).await;
    assert_eq!(during(1, &mut reader).await.len(), 6);

    recreate(&brokers, &[]);
    brokers.set_leader_epoch(&orders(0), 0);
    brokers.append(&orders(0), &["new"; 8]);
    assert_eq!(resume(&mut reader).await, PartitionReadError::Recreated { partition: orders(0) });
    assert_eq!(during(20, &mut reader).await.len(), 8);
}

#[tokio::test(start_paused = true)]
async fn a_reader_returns_to_the_current_topic_after_a_stale_leader_has_named_the_deleted_one() {
    // Before Kafka 3.1, only its metadata shows which topic a leader has.
    let brokers = brokers();
    (0..2).for_each(|broker| brokers.set_generation(broker, Generation::Kafka3_0));
    brokers.freeze_metadata(1);
    recreate(&brokers, &["new"; 3]);

    let options = PartitionReadOptions { retry_in_background: true, ..Default::default() };
    let mut reader =
        admin(&brokers, "broker-0").await.read_partitions([(orders(0), StartAt::Earliest)], options).await;
    assert_eq!(resume(&mut reader).await, PartitionReadError::Recreated { partition: orders(0) });

    brokers.thaw(1);
    let first_minute = during(55, &mut reader).await;
    assert!(first_minute.iter().all(|read| read.contains("an outdated id")), "{first_minute:?}");

    let later = during(20, &mut reader).await;
    assert!(later.ends_with(&["new@0", "new@1", "new@2"].map(String::from)), "{later:?}");
}

#[tokio::test(start_paused = true)]
async fn a_reader_fetches_by_name_while_the_brokers_have_no_topic_ids() {
    let brokers = brokers();
    let mut reader = follow(&brokers, StartAt::Earliest).await;
    assert_eq!(during(1, &mut reader).await.len(), 5);

    brokers.hide_topic_ids(true);
    assert!(during(2, &mut reader).await.is_empty());
    brokers.append(&orders(0), &["f"]);
    assert_eq!(during(2, &mut reader).await, ["f@5"]);
}

#[tokio::test(start_paused = true)]
async fn a_read_that_mixes_two_topics_does_not_end_without_an_error() {
    let brokers = brokers();
    (0..2).for_each(|broker| brokers.set_generation(broker, Generation::Kafka4));
    let options = PartitionReadOptions { until: ReadUntil::LogEnd, fetch_bytes: 1, ..Default::default() };
    let mut reader =
        admin(&brokers, "broker-0").await.read_partitions([(orders(0), StartAt::Earliest)], options).await;
    assert_eq!(next(&mut reader).await.unwrap(), "a@0");
    recreate(&brokers, &["new"; 7]);
    assert_eq!(resume(&mut reader).await, PartitionReadError::Recreated { partition: orders(0) });
    assert_eq!(rest(&mut reader).await.len(), 7);
}

#[tokio::test(start_paused = true)]
async fn a_truncation_is_reported_although_the_log_has_grown_again() {
    for start in [StartAt::Earliest, StartAt::Latest] {
        let brokers = brokers();
        brokers.set_leader_epoch(&orders(0), 1);
        ["kept", "lost"].into_iter().for_each(|value| _ = brokers.append(&orders(0), &[value]));
        let mut reader = follow(&brokers, start).await;
        during(1, &mut reader).await;
        brokers.set_leader_epoch(&orders(0), 2);
        assert!(during(5, &mut reader).await.is_empty(), "a clean election is no error");
        brokers.truncate(&orders(0), 6);
        brokers.append(&orders(0), &["x", "y"]);
        let truncated = PartitionReadError::Truncated { partition: orders(0), offset: 6, position: 7 };
        assert_eq!(resume(&mut reader).await, truncated);
        assert_eq!(during(5, &mut reader).await, ["x@6", "y@7"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_with_read_committed_omits_aborted_records_and_waits_for_those_behind_them() {
    for is_whole_topic in [true, false] {
        let brokers = brokers();
        brokers.append_in_transaction(
            &orders(0),
            &NewRecord { value: Some(b"aborted"), ..NewRecord::default() },
        );
        brokers.append(&orders(0), &["new"]);
        let admin = admin(&brokers, "broker-0").await.with_read_committed(true);
        let options = PartitionReadOptions { until: ReadUntil::LogEnd, ..Default::default() };
        let mut reader = match is_whole_topic {
            true => admin.read_topic("orders").await.unwrap(),
            false => admin.read_partitions([(orders(0), StartAt::Earliest)], options).await,
        };
        assert_eq!(during(60, &mut reader).await.len(), 5);
        brokers.append_marker(&orders(0), false);
        assert_eq!(rest(&mut reader).await, ["new@6"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_gap_at_the_end_ends_the_read_only_in_a_compacted_topic() {
    let brokers = brokers();
    brokers.clean(&orders(0), [4]);
    let mut reader = admin(&brokers, "broker-0").await.read_topic("orders").await.unwrap();
    assert_eq!(during(60, &mut reader).await.len(), 3);
    brokers.set_cleanup_policy("orders", "compact");
    assert_eq!(timeout(Duration::from_secs(60), next(&mut reader)).await, Ok(None));
}
