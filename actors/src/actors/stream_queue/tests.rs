//! Tests of a standalone stream, without a member.

use std::time::Duration;

use bytes::Bytes;
use kafka_troupe_proto::group::{FailurePolicy, InFlight, Then};
use kafka_troupe_proto::kafka::records::{NewRecord, RecordBatchWriter};

use super::*;
use crate::actors::broker_fetcher::test_claims::{Sink, claim, live_claim};
use crate::base::signal::Signal;
use crate::data::record::{HandlerResult, Record};
use crate::system::subscription::Subscription;

fn stream(credit: &Arc<Credit>, handler: Option<HandlerFactory>) -> Addr<StreamQueue> {
    let report = StreamReport::default();
    let handler =
        handler.map(|handler| handler.for_stream(&Arc::default(), &Signal::default(), &report.meter));
    let parts = StreamParts {
        name: "topic-0".to_owned(),
        credit: Arc::clone(credit),
        options: ReadOptions::default(),
        handler,
        commit_after: None,
        letters: None,
        registry: Arc::default(),
        fetchers: Slot::default(),
        other_groups: None,
        guard: ExitGuard::new("stream", 1, Sink.start().recipient()),
    };
    StreamQueue::new(parts, report, Slot::default()).start()
}

fn chunk(partition: &Arc<OwnedPartition>, from: i64) -> FetchedChunk {
    FetchedChunk::new(Arc::clone(partition), from, from + 2, Bytes::new(), Vec::new())
}

/// A chunk that stayed in transit would block every reset and validation of the partition's position.
#[actix::test]
async fn a_rejected_chunk_is_no_longer_in_transit() {
    type Hinder = fn(&OwnedPartition);
    let hindrances: [(Hinder, &str); 4] = [
        (|partition| partition.gate.halt(HaltReason::Paused, Halt::now("test")), "halted"),
        (|partition| partition.gate.close(), "closed"),
        (|partition| partition.reset(9), "it repeats"),
        (|partition| partition.reset(0), "a gap"),
    ];
    for (hinder, why) in hindrances {
        let credit = Arc::new(Credit::new(2, 1_000));
        let (stream, partition) = (stream(&credit, None), claim(0, Some(7), &credit));
        stream.do_send(chunk(&partition, 7));
        hinder(&partition);
        assert!(partition.positions.has_chunk_in_transit(), "{why}");
        stream.send(Describe).await.expect("the stream is running");
        assert!(!partition.positions.has_chunk_in_transit(), "{why}");
    }
}

#[actix::test]
async fn a_chunk_for_a_stopped_stream_is_no_longer_in_transit() {
    let credit = Arc::new(Credit::new(2, 1_000));
    let (ended, partition) = (stream(&credit, None), claim(0, Some(7), &credit));
    ended.send(Stop).await.expect("the stream is running");
    ended.do_send(chunk(&partition, 7));
    // an actor that stops with the chunk in its mailbox
    let ends = Sink.start();
    ends.do_send(crate::actors::broker_fetcher::test_claims::End);
    ends.do_send(chunk(&partition, 7));
    while ended.connected() || ends.connected() {
        tokio::task::yield_now().await;
    }
    tokio::task::yield_now().await;
    assert!(!partition.positions.has_chunk_in_transit());
}

/// A handler that fails at offset 0.
struct Fails;

impl Actor for Fails {
    type Context = Context<Self>;
}

impl Handler<Record> for Fails {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        if record.offset() == 0 { Err("it is bad".into()) } else { Ok(()) }
    }
}

/// Continuing with the next chunk would acknowledge a record that was neither handled nor dead-lettered.
#[actix::test]
async fn a_dead_letter_without_a_writer_stops_its_partition() {
    for in_flight in [InFlight::one(), InFlight::window(2)] {
        let policy = FailurePolicy::retry(0).then(Then::DeadLetter("dead".into()));
        let subscription = Subscription::topic("topic").on_failure(policy).in_flight(in_flight);
        let credit = Arc::new(Credit::new(4, 1_000));
        let partition = live_claim(0, Some(0), &credit);
        let stream = stream(&credit, subscription.handle(|| Fails).handler);
        for offset in 0..2 {
            let mut batch = RecordBatchWriter::new(offset);
            batch.push(&NewRecord { value: Some(b"v"), ..NewRecord::default() });
            let records = batch.finish().expect("the batch is small");
            let partition = Arc::clone(&partition);
            stream.do_send(FetchedChunk::new(partition, offset, offset + 1, records, Vec::new()));
        }
        let done = async {
            while !partition.gate.is_halted_as(HaltReason::Failed) && partition.positions.acked() == 0 {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), done).await.expect("the policy is applied");
        assert!(partition.gate.is_halted_as(HaltReason::Failed), "{in_flight:?}");
        assert_eq!(partition.positions.acked(), 0, "{in_flight:?}");
        assert_eq!(partition.halts()[0].1.offset, Some(0));
        stream.send(Stop).await.expect("the stream is running");
    }
}

#[test]
fn a_record_copied_out_of_its_chunk_keeps_its_bytes_and_its_nulls() {
    let fields: [Option<&[u8]>; 3] = [None, Some(b""), Some(b"bytes")];
    let mut batch = RecordBatchWriter::new(0);
    for (key, value) in fields.into_iter().flat_map(|key| fields.map(|value| (key, value))) {
        batch.push(&NewRecord { key, value, ..NewRecord::default() });
        batch.push(&NewRecord { key, value, headers: &[("name", value)], ..NewRecord::default() });
    }
    let partition = live_claim(0, Some(0), &Arc::new(Credit::new(2, 1_000)));
    let (bytes, options) = (batch.finish().expect("the batch is small"), ReadOptions::default());
    let chunk = FetchedChunk::new(Arc::clone(&partition), 0, 18, bytes, Vec::new());
    let mut records = Vec::new();
    let keep = |record| records.push(record);
    delivery::reader::for_each_record(&chunk, &options, &mut options.decompressor(), 0..18, keep);
    assert_eq!(records.len(), 18);
    for record in records {
        let copy = record.copied(&partition);
        assert_eq!(
            (copy.offset(), copy.key(), copy.value()),
            (record.offset(), record.key(), record.value())
        );
        assert!(copy.headers().eq(record.headers()));
    }
}
