//! No automatic commit passes a pulled record that the program still holds.

use std::collections::BTreeMap;

use futures_util::FutureExt as _;
use kafka_troupe::decoder::Utf8;
use kafka_troupe::producer::Outgoing;

use crate::harness::*;
use crate::producing::{output, start_with};

async fn hold(stream: &mut KafkaStream, count: usize) -> Vec<Record> {
    let mut records = Vec::new();
    for _ in 0..count {
        records.push(next_record(stream).await);
    }
    records
}

/// Pulls although no record is left, and returns the offset that is committed afterwards.
async fn committed_after_pull(cluster: &TestCluster, stream: &mut KafkaStream) -> i64 {
    assert!(timeout(secs(2), stream.next()).await.is_err());
    committed(cluster, 0).unwrap()
}

fn in_both_modes(test: impl AsyncFn(&TestCluster, Property<'_>)) {
    for mode in [QUICK_COMMIT, EXACTLY_ONCE] {
        on_brokers(async |cluster| test(cluster, mode).await);
    }
}

#[test]
fn a_chunk_that_is_not_full_is_not_committed_and_a_shutdown_does_not_wait_for_it() {
    in_each(owning_groups().filter(|kind| *kind != Group::None), async |cluster| {
        produce_batch(cluster, &["x"; 130]);
        let (member, stream) = pull(cluster, &[QUICK_COMMIT]).await;
        let mut chunks = stream.chunks(100);

        drop(chunks.next().await);
        assert!(timeout(secs(10), chunks.next()).await.is_err());
        assert_eq!(committed(cluster, 0), Some(100));

        let outcome = timeout(secs(3), member.shutdown()).await.unwrap();
        assert!(outcome.is_complete(), "{outcome:?}");
        assert_eq!(outcome.open_records, BTreeMap::from([(orders(0), 30)]));
        assert_eq!(committed(cluster, 0), Some(100));
    });
}

#[test]
fn a_drop_finishes_a_record_only_with_the_next_pull() {
    in_both_modes(async |cluster, mode| {
        produce_batch(cluster, &["x"; 5]);
        let (member, mut stream) = pull(cluster, &[mode]).await;
        let mut records = hold(&mut stream, 5).await;
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 0);

        records.retain(|record| record.offset() == 3);
        sleep(secs(2)).await;
        assert_eq!(committed(cluster, 0), Some(0));
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 3);

        // as after a failed write
        drop((records, stream));
        assert_eq!(shut_down(cluster, &member).await, Some(3));
    });
}

#[test]
fn a_drop_wakes_a_waiting_pull() {
    run(async |cluster| {
        produce_batch(cluster, &["1", "9", "1"]);
        let (_member, mut stream) = pull(cluster, &[QUICK_COMMIT]).await;
        actix::spawn(async move {
            while let Some(Ok(record)) = stream.next().await {
                actix::spawn(async move { sleep(secs(record.text().parse().unwrap())).await });
            }
        });

        sleep(secs(6)).await;
        assert_eq!(committed(cluster, 0), Some(1));
        sleep(secs(6)).await;
        assert_eq!(committed(cluster, 0), Some(3));
    });
}

#[test]
fn a_batch_and_a_record_of_it_are_held_too() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 6]);
        produce(cluster, &["x"; 2]);
        let (_member, mut stream) = pull(cluster, &[QUICK_COMMIT]).await;

        drop(stream.next_batch(2).await);
        let second = stream.next_batch(2).await.unwrap().unwrap();
        let of_third = stream.next_batch(2).await.unwrap().unwrap().records().next().unwrap();
        take(&mut stream, 2).await;
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 2);

        drop(second);
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 4);
        drop(of_third);
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 8);
    });
}

#[test]
fn a_decoded_record_is_held_and_its_value_and_bytes_are_not() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 4]);
        let member = start(cluster, &[QUICK_COMMIT], topic().decoder(Utf8).pull()).await;
        let mut stream = member.decoded_streams::<String>("orders").unwrap().remove(0);

        let _value = stream.next().await.unwrap().unwrap().into_decoded();
        let _bytes = stream.next().await.unwrap().unwrap().value_bytes();
        let _record = stream.next().await;
        drop(stream.next().await);

        assert!(timeout(secs(2), stream.next()).await.is_err());
        assert_eq!(committed(cluster, 0), Some(2));
    });
}

#[test]
fn a_blocking_stream_holds_records_too() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 5]);
        let (member, mut stream) = pull(cluster, &[]).await;
        next(&mut stream).await;

        // the chunk has arrived, so these pulls do not block
        let records = Vec::from_iter(stream.blocking().take(4));
        assert_eq!((records.len(), shut_down(cluster, &member).await), (4, Some(1)));
    });
}

#[test]
fn an_ack_and_an_explicit_commit_pass_held_records() {
    in_both_modes(async |cluster, mode| {
        produce_batch(cluster, &["x"; 4]);
        let (member, mut stream) = pull(cluster, &[mode]).await;
        let _acknowledged = hold(&mut stream, 2).await;
        stream.ack();
        take(&mut stream, 2).await;
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 4);

        produce_batch(cluster, &["x"; 4]);
        let records = hold(&mut stream, 4).await;
        member.offsets().commit_record(&records[1]).await.unwrap();
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 6);

        member.commit().await.unwrap().all().unwrap();
        assert_eq!(committed(cluster, 0), Some(8));
    });
}

#[test]
fn commit_after_counts_a_held_record_when_it_is_finished() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 5]);
        let builder = builder(cluster, "a", &[NO_AUTO_COMMIT]).commit_after(5);
        let (_member, mut stream) = pull_from(builder, "orders").await;

        let records = hold(&mut stream, 5).await;
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 0);
        drop(records);
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 5);
    });
}

#[test]
fn held_records_count_towards_no_limit_and_may_still_emit() {
    in_both_modes(async |cluster, mode| {
        let value = "x".repeat(10_000);
        produce_batch(cluster, &[&*value; 40]);
        let limits = [mode, ("troupe.pull.max.open.records", "5"), ("troupe.output.max.bytes", "100000")];
        let (member, out) = start_with(cluster, &limits, |_| topic().pull()).await;
        let mut stream = member.streams("orders").remove(0);

        let mut records = Vec::new();
        for _ in 0..40 {
            let record = next_record(&mut stream).await;
            out.emit(&record, Outgoing::to(OUT).value(record.value())).unwrap();
            records.push(record);
        }
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 0);
        assert_eq!(output(cluster).len(), if mode == EXACTLY_ONCE { 0 } else { 40 });

        out.emit(&records[0], Outgoing::to(OUT).value("late")).unwrap();
        drop(records);
        assert_eq!((committed_after_pull(cluster, &mut stream).await, output(cluster).len()), (40, 41));
    });
}

#[test]
fn health_names_a_record_that_is_held_for_long() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 3]);
        let (member, mut stream) = pull(cluster, &[QUICK_COMMIT]).await;
        next(&mut stream).await;
        let records = hold(&mut stream, 2).await;

        assert!(timeout(secs(20), stream.next()).await.is_err());
        assert_eq!(member.health().await, Health::Healthy);
        assert!(timeout(secs(20), stream.next()).await.is_err());
        assert_mentions(&faults(&member).await, &["offset 1", "still holds", "ack()"]);
        assert_kinds(&member, &[FaultKind::Unacknowledged]).await;

        drop(records);
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 3);
        assert_eq!(member.health().await, Health::Healthy);
    });
}

#[test]
fn no_seek_waits_for_held_records() {
    in_both_modes(async |cluster, mode| {
        produce_batch(cluster, &["x"; 4]);
        let (member, mut stream) = pull(cluster, &[mode]).await;

        let _first = hold(&mut stream, 4).await;
        timeout(secs(1), stream.seek("orders", 0, 2)).await.unwrap().unwrap();
        let second = hold(&mut stream, 2).await;
        assert_eq!((second[0].offset(), committed_after_pull(cluster, &mut stream).await), (2, 2));

        timeout(secs(1), member.seek("orders", 0, 1)).await.unwrap().unwrap();
        assert_eq!(take(&mut stream, 3).await.len(), 3);
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 4);
    });
}

#[test]
fn the_retry_of_the_last_record_repeats_the_held_ones() {
    in_both_modes(async |cluster, mode| {
        produce_batch(cluster, &["x"; 4]);
        let (_member, mut stream) = pull(cluster, &[mode]).await;
        next(&mut stream).await;
        let _records = hold(&mut stream, 3).await;

        let error = timeout(secs(1), stream.seek("orders", 0, 3)).await.unwrap().unwrap_err();
        assert_mentions(&error.to_string(), &["from offset 1"]);

        // a transaction may not have committed the first record yet
        let repeated = next_record(&mut stream).await.offset();
        assert!(repeated <= 1 && committed(cluster, 0) <= Some(1), "{repeated}");
    });
}

#[test]
fn records_that_are_dropped_after_a_cancelled_seek_are_not_committed() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 3]);
        let (member, mut stream) = pull(cluster, &[QUICK_COMMIT]).await;
        let records = hold(&mut stream, 3).await;
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 0);

        assert!(stream.seek("orders", 0, 0).now_or_never().is_none());
        drop(records);
        assert!(stream.next().now_or_never().is_none());

        assert_eq!(status(&member).await.partitions[0].committed, Some(0));
        assert_eq!((next_record(&mut stream).await.offset(), committed(cluster, 0)), (0, Some(0)));
    });
}

#[test]
fn an_operator_can_skip_a_record_that_is_held_for_ever() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 3]);
        let (member, mut stream) = pull(cluster, &[QUICK_COMMIT]).await;
        let _leaked = next_record(&mut stream).await;
        take(&mut stream, 2).await;
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 0);

        member.skip("orders", 0, 0).await.unwrap();
        take(&mut stream, 2).await;
        assert_eq!(committed_after_pull(cluster, &mut stream).await, 3);
    });
}

#[test]
fn no_offset_reset_waits_for_held_records() {
    run(async |cluster| {
        produce(cluster, &["first"]);
        let (_member, mut stream) = pull(cluster, &[]).await;
        let _first = next_record(&mut stream).await;

        produce(cluster, &["lost", "third"]);
        cluster.brokers().delete_before(&orders(0), 2);
        assert_eq!(next(&mut stream).await, "third");
    });
}

#[test]
fn the_skip_of_a_later_record_repeats_the_held_ones() {
    run(async |cluster| {
        for value in [b"a", b"\xff", b"c"] {
            cluster.produce("orders", kafka_troupe::testkit::TestRecord::value(value));
        }
        let member = start(cluster, &[QUICK_COMMIT], topic().decoder(Utf8).pull()).await;
        let mut stream = member.decoded_streams::<String>("orders").unwrap().remove(0);

        let _held = stream.next().await;
        let error = stream.next().await.unwrap().unwrap_err();
        member.seek("orders", 0, error.resume_at).await.unwrap();
        assert_eq!(committed(cluster, 0), Some(0));

        for value in ["a", "c"] {
            assert_eq!(stream.next().await.unwrap().unwrap().decoded(), value);
        }
    });
}

#[test]
fn a_job_neither_waits_for_held_records_nor_commits_them() {
    on_brokers(async |cluster| {
        produce_batch(cluster, &["x"; 13]);
        let (member, stream) = pull(cluster, &[]).await;

        let lengths = stream.chunks(10).map(|chunk| chunk.len()).collect::<Vec<_>>();
        let (lengths, outcome) = tokio::join!(lengths, member.job().within(secs(20)).run());

        outcome.unwrap();
        assert_eq!((lengths, committed(cluster, 0)), (vec![10, 3], Some(10)));
    });
}

#[test]
fn with_manual_commits_a_held_record_is_no_fault() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 2]);
        let (member, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
        let _records = hold(&mut stream, 2).await;

        assert!(timeout(secs(40), stream.next()).await.is_err());
        assert_eq!(member.health().await, Health::Healthy);
    });
}
