//! Pulled streams, whose futures may be cancelled at any moment.

mod acknowledging;
mod holding;
mod late_loops;
mod replying;
mod seeking;

use std::task::{Context as Task, Poll, Waker};

use futures_util::FutureExt as _;
use kafka_troupe_actors::ConsumeError;

use crate::harness::*;

/// The acknowledged offset that the status reports.
async fn acked(handle: &ConsumerHandle) -> i64 {
    let status = handle.status().await.unwrap();
    status.partitions.first().map_or(0, |partition| partition.acked)
}

/// Polls a future of `next()` so many times, and drops it.
async fn poll_at_most(stream: &mut KafkaStream, polls: u32) -> Option<String> {
    let mut next = stream.next();
    for _ in 0..polls {
        if let Poll::Ready(item) = next.poll_unpin(&mut Task::from_waker(Waker::noop())) {
            let record = item.unwrap().unwrap();
            return Some(record.text().into_owned());
        }
        tokio::task::yield_now().await;
    }
    None
}

/// The future is dropped at each point where it can be pending.
#[test]
fn cancelling_next_loses_nothing_and_acknowledges_nothing_early() {
    run_timed(async |cluster| {
        let (handle, mut stream) = pull(cluster, &[]).await;
        let (mut produced, mut given, mut dropped) = (0, 0, 0);
        for round in 0u32..6_000 {
            if round.is_multiple_of(5) {
                produce(cluster, &[&produced.to_string()]);
                produced += 1;
            }
            if round.is_multiple_of(7) {
                sleep(millis(u64::from(round % 4))).await;
            }
            match poll_at_most(&mut stream, round % 4).await {
                Some(text) => {
                    assert_eq!(text, given.to_string(), "in order, and once");
                    given += 1;
                }
                None => dropped += 1,
            }
            if round.is_multiple_of(50) {
                let acked = acked(&handle).await;
                // the last one counts when the next is asked for, whether that comes or not
                assert!((given - 1..=given).contains(&acked), "{acked} acknowledged of {given} given out");
            }
        }
        assert!(dropped > 3_000, "only {dropped} were dropped");
        produce(cluster, &[&produced.to_string()]);
        produced += 1;
        while given < produced {
            assert_eq!(next(&mut stream).await, given.to_string());
            given += 1;
        }
        // in flight, and so not handled
        assert_eq!(acked(&handle).await, given - 1);
        stream.ack();
        assert_eq!(shut_down(cluster, &handle).await, Some(produced));
        assert!(stream.next().await.is_none());
        assert!(stream.next().await.is_none(), "the stream stays ended");
    });
}

#[test]
fn dropping_a_stream_does_not_acknowledge_its_last_record() {
    run_timed(async |cluster| {
        let (handle, mut stream) = pull(cluster, &[]).await;
        produce(cluster, &["0", "1"]);
        assert_eq!(next(&mut stream).await, "0");
        assert_eq!(next(&mut stream).await, "1");
        drop(stream);
        let began = Instant::now();
        assert!(handle.shutdown().await.is_complete());
        assert!(began.elapsed() < secs(1), "nothing is in flight: {:?}", began.elapsed());
        assert_eq!(committed(cluster, 0), Some(1));
    });
}

#[test]
fn alternating_batches_and_single_records_delivers_each_record_once() {
    run(async |cluster| {
        let (handle, mut stream) = pull(cluster, &[]).await;
        let (mut produced, mut given) = (0u32, 0u32);
        for round in 0..3_000u32 {
            if round.is_multiple_of(3) {
                let values: Vec<String> =
                    (produced..produced + round % 11).map(|it| it.to_string()).collect();
                let values: Vec<&str> = values.iter().map(String::as_str).collect();
                produce_batch(cluster, &values);
                produced += round % 11;
            }
            let (before, most) = (given, 1 + round as usize % 7);
            match round % 4 {
                0 => given += u32::from(poll_at_most(&mut stream, 3).await == Some(given.to_string())),
                // dropped while it waits
                1 => drop(
                    stream.next_batch(most).now_or_never().map(|batch| given += check(batch, given, most)),
                ),
                _ => {
                    let next = timeout(millis(50), stream.next_batch(most)).await;
                    given += next.map_or(0, |batch| check(batch, given, most));
                }
            }
            if round.is_multiple_of(50) {
                let acked = u32::try_from(acked(&handle).await).expect("no less than 0");
                assert!(
                    (before..=given).contains(&acked),
                    "{acked} acknowledged of {given}, {before} before"
                );
            }
        }
        assert!(given > 2_000, "{given}");
        while given < produced {
            given += check(stream.next_batch(100).await, given, 100);
        }
        stream.ack();
        assert_eq!(shut_down(cluster, &handle).await, Some(produced.into()));
        assert!(stream.next_batch(1).await.is_none());
    });
}

#[test]
fn single_records_and_batches_can_alternate_within_a_producer_batch() {
    run(async |cluster| {
        let (handle, mut stream) = pull(cluster, &[]).await;
        let values: Vec<_> = (0..1_000).map(|it| it.to_string()).collect();
        produce_batch(cluster, &values.iter().map(String::as_str).collect::<Vec<_>>());
        let mut given = 0;
        for singles in [1, 2, 0, 300] {
            assert_eq!(take(&mut stream, singles).await, values[given..given + singles]);
            given += singles;
            let batch = stream.next_batch(5).await;
            assert_eq!(batch.as_ref().unwrap().as_ref().unwrap().first_offset(), given as i64);
            given += check(batch, given as u32, 5) as usize;
        }
        assert_eq!(take(&mut stream, 1_000 - given).await, values[given..]);
        stream.ack();
        assert_eq!(shut_down(cluster, &handle).await, Some(1_000));
    });
}

/// Checks that a batch counts up from `first`, and returns its length.
fn check(batch: Option<Result<RecordBatch, ConsumeError>>, first: u32, most: usize) -> u32 {
    let batch = batch.unwrap().unwrap();
    assert!((1..=most).contains(&batch.len()), "{} of {most}", batch.len());
    let texts: Vec<String> = batch.records().map(|record| record.text().into_owned()).collect();
    let expected: Vec<String> = (first..).take(batch.len()).map(|it| it.to_string()).collect();
    assert_eq!(texts, expected);
    batch.len() as u32
}

#[test]
fn a_batch_ends_before_unreadable_data_and_the_next_pull_returns_the_error() {
    for in_batches in [true, false] {
        run(async |cluster| {
            let (handle, mut stream) = pull(cluster, &[]).await;
            produce(cluster, &["0", "1", "2", "3"]);
            cluster.brokers().damage(&orders(0), 2);
            assert_eq!(check(stream.next_batch(100).await, 0, 100), 2);
            let error = match in_batches {
                true => stream.next_batch(100).await.unwrap().err(),
                false => stream.next().await.unwrap().err(),
            };
            assert_eq!(error.map(|error| (error.offset, error.resume_at)), Some((2, 3)));
            handle.seek("orders", 0, 3).await.unwrap();
            assert_eq!(check(stream.next_batch(100).await, 3, 100), 1);
            stream.ack();
            assert_eq!(shut_down(cluster, &handle).await, Some(4));
        });
    }
}

#[test]
fn a_decoded_stream_stops_at_an_undecodable_record_until_a_seek_skips_it() {
    run(async |cluster| {
        produce_batch(cluster, &["0", "one", "2"]);
        let handle = start(cluster, &[], topic().decoder(|it: &Record| it.text().parse::<u8>()).pull()).await;
        assert_mentions(&handle.decoded_streams::<i64>("orders").unwrap_err().to_string(), &["u8, not i64"]);
        assert_mentions(
            &handle.decoded_streams::<u8>("other").unwrap_err().to_string(),
            &["other: not pulled"],
        );
        let mut stream = handle.decoded_streams::<u8>("orders").unwrap().remove(0);
        let mut next =
            async || timeout(PATIENCE, stream.next()).await.unwrap().unwrap().map(Record::into_decoded);
        assert_eq!(next().await, Ok(0));
        let error = next().await.unwrap_err();
        assert_mentions(&error.to_string(), &["offset 1", "invalid digit", "seek(\"orders\", 0, 2)"]);
        for attempts in 1..4 {
            assert_eq!(status(&handle).await.streams[0].unreadable[0].attempts, attempts);
            assert_eq!(next().await, Err(error.clone()));
        }
        assert_eq!(acked(&handle).await, 1);
        handle.seek("orders", 0, error.resume_at).await.unwrap();
        assert_eq!(next().await, Ok(2));
        stream.ack();
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
    });
}

#[test]
fn a_topic_is_read_to_its_end_without_a_group() {
    run(async |cluster| {
        cluster.create_topic("orders", 3);
        produce(cluster, &["deleted", "a"]);
        produce_to(cluster, 2, &["b"]);
        cluster.brokers().delete_before(&orders(0), 1);
        let admin = cluster.admin().await;
        let mut reader = admin.read_topic("orders").await.unwrap();
        produce(cluster, &["later"]);
        let mut values = Vec::new();
        while let Some(record) = reader.next().await {
            values.push(record.unwrap().text().into_owned());
        }
        values.sort();
        assert_eq!(values, ["a", "b"]);
        assert_mentions(
            &admin.read_topic("other").await.err().unwrap().to_string(),
            &["other", "no such topic"],
        );
    });
}

#[test]
fn settings_that_need_a_handler_are_reported_with_the_alternative() {
    let (log, _guard) = Log::begin();
    for subscription in [
        topic(),
        topic().on_failure(retry(1)),
        topic().timeout(secs(1)),
        topic().in_flight(InFlight::window(2)),
    ] {
        let _pulled = subscription.pull();
    }
    assert_eq!(log.lines().filter(|it| it.contains("or use handle_async")).count(), 3);
}
