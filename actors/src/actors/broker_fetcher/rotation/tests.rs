use actix::Actor;
use bytes::Bytes;
use kafka_troupe_proto::config::IsolationLevel;
use kafka_troupe_proto::kafka::fetch::{FetchResponse, FetchedPartition};
use kafka_troupe_proto::kafka::frame::Response;
use kafka_troupe_proto::kafka::records::{NewRecord, RecordBatchWriter};
use kafka_troupe_proto::kafka::wire::Writer;

use super::*;
use crate::actors::broker_fetcher::partition_result::{PartitionResult, interpret};
use crate::actors::broker_fetcher::test_claims::{End, Sink, assigned, claim};
use crate::clients::broker_connection::ConnectOptions;
use crate::data::registry::OwnedPartition;
use crate::testkit::fetch_settings;

fn settings() -> FetchSettings {
    fetch_settings(ConnectOptions::new("test", Duration::from_secs(1)))
}

fn batch(base: i64, count: i64) -> Bytes {
    let mut writer = RecordBatchWriter::new(base);
    for _ in 0..count {
        writer.push(&NewRecord { value: Some(b"value"), ..NewRecord::default() });
    }
    writer.finish().expect("a small batch")
}

/// The partitions of a version 4 response with these (partition, error, records).
fn response(partitions: &[(i32, i16, Bytes)]) -> Vec<(TopicPartition, FetchedPartition)> {
    let mut out = Writer::default();
    out.i32(0);
    out.array("topics", &[()], |out, ()| {
        out.string("topic", "topic");
        out.array("partitions", partitions, |out, (partition, error, records)| {
            out.i32(*partition);
            out.i16(*error);
            out.i64(1_000);
            out.i64(1_000);
            out.i32(-1);
            out.nullable_bytes("records", Some(records));
        });
    });
    let body = out.finish().expect("a response").freeze();
    let response = FetchResponse::decode(4, body).expect("what was written can be read");
    let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    partitions.map(|fetched| (TopicPartition::new("topic", fetched.partition), fetched)).collect()
}

/// What a plan asks for: partitions and offsets.
fn asked(plan: Plan) -> Option<(PlannedFetch, Vec<(i32, i64)>)> {
    let Plan::Ask(wanted) = plan else { return None };
    let pairs = wanted.partitions.iter().map(|(_, partition)| (partition.partition, partition.offset));
    let pairs = pairs.collect();
    Some((wanted, pairs))
}

fn fetched(error: i16, records: &[u8]) -> FetchedPartition {
    response(&[(0, error, Bytes::copy_from_slice(records))]).remove(0).1
}

struct Bench {
    rotation: Rotation,
    claims: Vec<Arc<OwnedPartition>>,
    credits: Vec<Arc<Credit>>,
}

impl Bench {
    fn ask(&mut self) -> (PlannedFetch, Vec<(i32, i64)>) {
        asked(self.rotation.plan(&settings(), Support::TotalLimit)).expect("a request")
    }

    fn answer(&mut self, partitions: &[(i32, i16, Bytes)]) -> response::FetchOutcome {
        self.rotation.apply(response(partitions), &settings())
    }
}

/// Partitions 0, 1, 2 at offsets 0, 10, 20, each with a stream of its own.
fn bench() -> Bench {
    let stream = Sink.start();
    let credits: Vec<_> = (0..3).map(|_| Arc::new(Credit::new(2, 1_000))).collect();
    let claims: Vec<_> =
        (0..3).zip(&credits).map(|(n, credit)| claim(n, Some(i64::from(n) * 10), credit)).collect();
    let mut rotation = Rotation::default();
    for claim in &claims {
        rotation.add(assigned(claim, &stream), false);
    }
    Bench { rotation, claims, credits }
}

#[actix::test]
async fn a_partition_with_records_advances_and_moves_to_the_back() {
    let mut bench = bench();
    let (wanted, pairs) = bench.ask();
    assert_eq!(pairs, [(0, 0), (1, 10), (2, 20)]);
    assert_eq!((wanted.wait.as_millis(), wanted.reservation.max_bytes()), (100, 3_000));
    let records = batch(0, 5);
    let size = records.len();
    let outcome = bench.answer(&[(0, 0, records), (1, 0, Bytes::new()), (2, 0, Bytes::new())]);
    let chunk = &outcome.chunks[0].chunk;
    assert_eq!((chunk.fetch_offset, chunk.next_offset, chunk.records.len()), (0, 5, size));
    assert_eq!(bench.claims[0].log.high_watermark(), 1_000);
    assert_eq!(bench.credits[0].used(), (1, size));
    assert_eq!(bench.ask().1, [(1, 10), (2, 20), (0, 5)]);
    drop(outcome);
    assert_eq!(bench.credits[0].used(), (0, 0));
}

#[actix::test]
async fn a_full_stream_is_left_out_and_the_wait_is_short() {
    let mut bench = bench();
    bench.credits[1].take(1_000);
    let (wanted, pairs) = bench.ask();
    assert_eq!(pairs, [(0, 0), (2, 20)]);
    assert_eq!((wanted.wait.as_millis(), wanted.reservation.max_bytes()), (10, 2_000));
    bench.credits[0].take(1_000);
    bench.credits[2].take(1_000);
    let Plan::Full(credits) = bench.rotation.plan(&settings(), Support::TotalLimit) else {
        panic!("no stream has room")
    };
    assert_eq!(credits.len(), 3);
    bench.claims.iter().for_each(|claim| claim.gate.close());
    assert!(matches!(bench.rotation.plan(&settings(), Support::TotalLimit), Plan::Idle));
}

#[actix::test]
async fn the_wait_grows_while_a_stream_stays_full() {
    let mut bench = bench();
    let wait = |bench: &mut Bench| bench.ask().0.wait.as_millis();
    bench.credits[1].take(1_000);
    let waits: Vec<_> = (0..6).map(|_| wait(&mut bench)).collect();
    assert_eq!(waits, [10, 20, 40, 80, 100, 100]);
    bench.credits[0].take(1_000);
    assert_eq!(wait(&mut bench), 10, "others are full");
    (0..2).for_each(|stream| bench.credits[stream].give_back(1_000));
    assert_eq!(wait(&mut bench), 100);
    bench.credits[1].take(1_000);
    assert_eq!(wait(&mut bench), 10);
}

#[actix::test]
async fn nothing_is_fetched_for_a_stream_that_has_ended() {
    let mut bench = bench();
    let stream = Sink.start();
    bench.rotation.add(assigned(&bench.claims[1], &stream), false);
    stream.send(End).await.expect("it answers before it ends");
    assert_eq!(bench.ask().1, [(0, 0), (2, 20)]);
}

#[actix::test]
async fn an_answer_to_an_earlier_claim_is_dropped() {
    let mut bench = bench();
    bench.ask();
    let stream = Sink.start();
    let again = claim(0, Some(0), &bench.credits[0]);
    bench.rotation.add(assigned(&again, &stream), false);
    bench.rotation.remove(&bench.claims[2].topic_partition);
    bench.claims[1].reset(3);
    bench.rotation.add(assigned(&bench.claims[1], &stream), false);
    let full = |base| batch(base, 5);
    let outcome = bench.answer(&[(0, 0, full(0)), (1, 0, full(10)), (2, 0, full(20))]);
    assert!(outcome.chunks.is_empty() && outcome.failed.is_empty());
    assert_eq!(bench.ask().1, [(0, 0), (1, 3)]);
}

#[actix::test]
async fn a_failed_partition_is_given_back_and_the_others_stay() {
    let mut bench = bench();
    bench.ask();
    let outcome = bench.answer(&[(0, 6, Bytes::new()), (1, 1, Bytes::new()), (2, 0, batch(20, 1))]);
    let dispositions: Vec<_> = outcome.failed.iter().map(|(_, disposition, _)| *disposition).collect();
    assert_eq!(dispositions, [Disposition::FindLeader, Disposition::ResetOffset]);
    assert_eq!((outcome.chunks.len(), bench.rotation.len()), (1, 1));
}

#[test]
fn records_are_judged_by_their_whole_batches() {
    let two = [batch(5, 5), batch(10, 5)].concat();
    let first = batch(5, 5).len();
    let judged = |asked, bytes: &[u8]| interpret("t", asked, false, &fetched(0, bytes));
    let records = |next_offset, bytes| PartitionResult::Records { next_offset, bytes, leader_epoch: -1 };
    assert_eq!(judged(5, &[]), PartitionResult::Nothing);
    assert_eq!(judged(7, &two), records(15, two.len()));
    assert_eq!(judged(7, &two[..two.len() - 1]), records(10, first));
    assert_eq!(
        judged(5, &two[..first - 1]),
        PartitionResult::Oversize { size: Some(first), next_offset: Some(6) }
    );
    assert_eq!(judged(5, &two[..11]), PartitionResult::Oversize { size: None, next_offset: Some(6) });
    assert!(matches!(judged(15, &two), PartitionResult::Failed(Disposition::Retry, _)), "no progress");
    let mut bad = two;
    bad[16] = 9;
    assert!(matches!(judged(5, &bad), PartitionResult::Failed(Disposition::Retry, _)), "unknown magic");
}

#[test]
fn a_follower_decides_nothing_about_positions() {
    let of = |follows, error| match interpret("t", 7, follows, &fetched(error, &[])) {
        PartitionResult::Failed(disposition, why) => (disposition, why),
        other => panic!("{other:?}"),
    };
    assert_eq!(of(false, 1).0, Disposition::ResetOffset);
    let (disposition, why) = of(true, 1);
    assert_eq!(disposition, Disposition::FindLeader);
    assert!(why.contains("offset 7 from a follower") && why.contains("leader"), "{why}");
    assert_eq!(of(true, 75).0, Disposition::Retry, "it does not know of the newest leader yet");
    assert_eq!(of(false, 74).0, Disposition::FindLeader, "metadata is stale");
}

#[actix::test]
async fn a_partition_with_a_nearer_replica_is_given_to_it() {
    let mut bench = bench();
    bench.ask();
    let mut answer = response(&[(0, 0, Bytes::new()), (1, 0, batch(10, 1))]);
    answer.iter_mut().for_each(|(_, partition)| partition.preferred_read_replica = Some(4));
    let outcome = bench.rotation.apply(answer, &settings());
    let moved: Vec<_> = outcome.moved.iter().map(|(it, to)| (it.topic_partition.partition, *to)).collect();
    assert_eq!(moved, [(0, 4)], "one that brought records is asked again");
    assert_eq!((outcome.chunks.len(), bench.rotation.len()), (1, 2));
}

#[actix::test]
async fn read_committed_ends_at_the_last_stable_offset() {
    for (isolation, end) in [(IsolationLevel::ReadUncommitted, 1_000), (IsolationLevel::ReadCommitted, 400)] {
        let settings = FetchSettings { isolation, ..settings() };
        let mut bench = bench();
        bench.rotation.plan(&settings, Support::TotalLimit);
        let mut answer = response(&[(0, 0, Bytes::new())]);
        answer[0].1.last_stable_offset = Some(400);
        bench.rotation.apply(answer, &settings);
        let log = &bench.claims[0].log;
        assert_eq!((log.readable_end(), log.high_watermark()), (end, 1_000));
    }
}

#[actix::test]
async fn leader_epochs_are_sent_and_those_of_batches_noted() {
    let mut bench = bench();
    bench.claims[0].log.update_lineage(|lineage| lineage.follow(Some(5)));
    let (wanted, _) = bench.ask();
    let epochs: Vec<_> = wanted.partitions.iter().map(|(_, it)| it.leader_epoch).collect();
    assert_eq!(epochs, [5, -1, -1]);
    let mut records = batch(0, 1).to_vec();
    records[12..16].copy_from_slice(&4_i32.to_be_bytes());
    bench.answer(&[(0, 0, records.into()), (1, 0, batch(10, 1))]);
    assert_eq!([0, 1].map(|index| bench.claims[index].log.lineage().last_epoch()), [Some(4), None]);
}

/// Settings with a fetch size of 100 bytes that may grow to `limit`.
fn small(limit: i32) -> FetchSettings {
    FetchSettings { partition_max_bytes: 100, partition_max_bytes_limit: limit, ..settings() }
}

#[actix::test]
async fn before_fetch_3_requests_rotate_through_the_partitions_that_fit() {
    let mut bench = bench();
    bench.credits.iter().for_each(|credit| credit.take(920));
    let settings = small(100);
    let mut entries = Vec::new();
    for _ in 0..3 {
        // room for 240 bytes
        let (wanted, pairs) =
            asked(bench.rotation.plan(&settings, Support::PartitionLimits)).expect("a request");
        assert_eq!(wanted.wait.as_millis(), 50, "as long for all as one request would take");
        entries.extend(pairs.into_iter().map(|(partition, _)| partition));
    }
    assert_eq!(entries, [0, 1, 2, 0, 1, 2]);
    let (wanted, _) = asked(bench.rotation.plan(&settings, Support::TotalLimit)).expect("a request");
    assert_eq!(wanted.partitions.len(), 3);
    let mut bench = self::bench();
    bench.credits.iter().for_each(|credit| credit.take(999));
    let (wanted, _) = asked(bench.rotation.plan(&settings, Support::PartitionLimits)).expect("a request");
    assert_eq!(wanted.partitions.len(), 1, "at least one");
}

#[actix::test]
async fn an_oversized_batch_fails_only_its_partition() {
    let mut bench = bench();
    let large = batch(0, 20);
    bench.rotation.plan(&small(100), Support::PartitionLimits);
    let answer = response(&[(0, 0, large.slice(..100)), (1, 0, batch(10, 1))]);
    let outcome = bench.rotation.apply(answer, &small(100));
    let (partition, disposition, why) = &outcome.oversize[0];
    assert_eq!((partition.topic_partition.partition, *disposition), (0, Disposition::Retry));
    for told in ["offset 0", &format!("{} bytes", large.len()), "troupe.decompressed.batch.max.bytes (100)"] {
        assert!(why.contains(told), "{why}");
    }
    assert_eq!((outcome.chunks.len(), outcome.failed.len(), bench.rotation.len()), (1, 0, 2));
}

#[actix::test]
async fn a_fetch_grows_for_one_batch_as_far_as_it_may() {
    let large = batch(0, 20);
    let size = i32::try_from(large.len()).expect("a small batch");
    let settings = small(size);
    let mut bench = bench();
    let mut next = |answer: Option<Bytes>| {
        let outcome = answer.map(|records| bench.rotation.apply(response(&[(0, 0, records)]), &settings));
        assert!(outcome.is_none_or(|outcome| outcome.oversize.is_empty()));
        let (wanted, _) = asked(bench.rotation.plan(&settings, Support::TotalLimit)).expect("a request");
        let of_first = wanted.partitions.iter().find(|(_, it)| it.partition == 0);
        of_first.map(|(_, it)| (it.offset, it.max_bytes))
    };
    assert_eq!(next(None), Some((0, 100)));
    assert_eq!(next(Some(large.slice(..11))), Some((0, 200)), "its size is not known");
    assert_eq!(next(Some(large.slice(..100))), Some((0, size)), "its size is known");
    assert_eq!(next(Some(large.clone())), Some((20, 100)));
    for (asked, size, limit, raised_to) in [
        (100, Some(101), 100, None),
        (100, Some(300), 200, None),
        (100, None, 150, Some(150)),
        (150, None, 150, None),
        (100, Some(90), 200, None),
    ] {
        assert_eq!(response::raised(asked, size, &small(limit)), raised_to, "{asked} {size:?} {limit}");
    }
}

#[test]
fn the_error_for_unsupported_zstd_names_the_codec() {
    let PartitionResult::Failed(Disposition::Fatal, why) = interpret("t", 3, false, &fetched(76, &[])) else {
        panic!("it cannot be fetched")
    };
    assert!(why.contains("zstd") && why.contains("Fetch 10"), "{why}");
}

/// 1,000 partitions of one stream that are in the broker's session and have no lag.
fn quiet() -> Bench {
    let (stream, credit) = (Sink.start(), Arc::new(Credit::new(2, 1_000)));
    let claims: Vec<_> = (0..1_000).map(|partition| claim(partition, Some(1_000), &credit)).collect();
    let mut rotation = Rotation::default();
    claims.iter().for_each(|claim| rotation.add(assigned(claim, &stream), false));
    assert_eq!(changes(&mut rotation, Support::Session).0.len(), 1_000);
    Bench { rotation, claims, credits: vec![credit] }
}

/// The partitions that the next request lists, and those that it leaves out.
fn changes(rotation: &mut Rotation, support: Support) -> (Vec<i32>, Vec<i32>) {
    let (wanted, pairs) = asked(rotation.plan(&settings(), support)).expect("a request");
    (pairs.iter().map(|it| it.0).collect(), wanted.left_out.iter().map(|it| it.partition).collect())
}

#[actix::test]
async fn a_session_is_planned_from_what_changed() {
    tokio::time::pause();
    let Bench { mut rotation, claims, .. } = quiet();
    assert_eq!(changes(&mut rotation, Support::Session), (vec![], vec![]));
    assert_eq!(rotation.apply(response(&[(7, 0, batch(1_000, 1))]), &settings()).chunks.len(), 1);
    rotation.remove(&claims[8].topic_partition);
    assert_eq!(changes(&mut rotation, Support::Session), (vec![7], vec![8]));
    claims[1].gate.close();
    claims[2].log.update_lineage(|lineage| lineage.follow(Some(3)));
    claims[3].log.set_ends(1_001, 1_001);
    tokio::time::advance(LONGEST_REVIEW).await;
    assert_eq!(changes(&mut rotation, Support::Session), (vec![2, 3], vec![1]));
    assert_eq!(changes(&mut rotation, Support::TotalLimit).0.len(), 998, "a new session needs all");
}

#[actix::test]
async fn quiet_partitions_leave_the_session_as_soon_as_their_stream_is_full() {
    tokio::time::pause();
    let Bench { mut rotation, credits, .. } = quiet();
    credits[0].take(1_000);
    assert!(matches!(rotation.plan(&settings(), Support::Session), Plan::Full(_)));
    credits[0].give_back(1_000);
    assert_eq!(changes(&mut rotation, Support::Session).0.len(), 1_000);
}

#[actix::test]
async fn a_chunk_is_charged_for_the_partial_batch_that_shares_its_memory() {
    let mut bench = bench();
    bench.ask();
    let records = Bytes::from([batch(0, 1), batch(1, 100).slice(..800)].concat());
    let outcome = bench.answer(&[(0, 0, records.clone())]);
    assert_eq!(outcome.chunks[0].chunk.records, batch(0, 1));
    assert_eq!(bench.credits[0].used(), (1, records.len()));
}
