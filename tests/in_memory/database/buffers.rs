//! Each of two streams has an actor with a buffer of its own, and commits are manual.

use std::collections::BTreeSet;
use std::sync::Mutex;

use kafka_troupe::messages::BufferOffsets;
use kafka_troupe::{Offsets, RecordId};

use crate::harness::*;

/// Buffers its records. The value `flush` stores them, and `panic` ends the actor once.
struct Buffering {
    buffer: Arc<Mutex<Vec<RecordId>>>,
    offsets: BufferOffsets,
    rows: Recorder<RecordId>,
    has_panicked: Arc<AtomicBool>,
}

impl Actor for Buffering {
    type Context = Context<Self>;
}

impl Handler<Record> for Buffering {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        assert!(record.text() != "panic" || self.has_panicked.swap(true, SeqCst), "as planned");
        self.buffer.lock().unwrap().push(record.id());
        self.offsets.add(&record);

        if record.text() == "flush" {
            let (buffer, rows) = (Arc::clone(&self.buffer), self.rows.clone());
            actix::spawn(self.offsets.flush_and_commit(async move || {
                buffer.lock().unwrap().drain(..).for_each(|id| rows.push(id));
                anyhow::Ok(())
            }));
        }
        Ok(())
    }
}

async fn join(cluster: &TestCluster, id: &str, rows: &Recorder<RecordId>) -> ConsumerHandle {
    let builder = builder(cluster, id, &[NO_AUTO_COMMIT]);
    let (offsets, rows, has_panicked) = (builder.offsets(), rows.clone(), Arc::new(AtomicBool::new(false)));

    let subscribed = topic().streams(2).on_failure(retry(3)).handle(move || Buffering {
        buffer: Arc::default(),
        offsets: offsets.for_buffer(),
        rows: rows.clone(),
        has_panicked: Arc::clone(&has_panicked),
    });
    builder.subscription(subscribed).start().await.unwrap()
}

fn offsets_of(rows: &Recorder<RecordId>, partition: i32) -> BTreeSet<i64> {
    rows.all().iter().filter(|id| id.partition() == partition).map(RecordId::offset).collect()
}

#[test]
fn a_flush_commits_no_record_of_another_buffer() {
    in_each(owning_groups().filter(|kind| *kind != Group::None), async |cluster| {
        cluster.create_topic("orders", 2);
        let rows = Recorder::default();
        let first = join(cluster, "a", &rows).await;
        produce_to(cluster, 1, &["x"; 7]);
        sleep(secs(10)).await;

        produce(cluster, &["x", "x", "flush"]);
        sleep(secs(5)).await;
        assert_eq!((committed(cluster, 0), committed(cluster, 1).unwrap_or(0)), (Some(3), 0));

        cluster.kill(&first).await;
        let _second = join(cluster, "b", &rows).await;
        produce_to(cluster, 1, &["flush"]);
        sleep(secs(60)).await;
        assert_eq!((offsets_of(&rows, 1), committed(cluster, 1)), (BTreeSet::from_iter(0..8), Some(8)));
    });
}

#[test]
fn the_records_of_a_buffer_that_ends_with_its_actor_are_delivered_again() {
    in_each(owning_groups().filter(|kind| *kind != Group::None), async |cluster| {
        let rows = Recorder::default();
        let _member = join(cluster, "a", &rows).await;

        produce(cluster, &["x", "flush"]);
        sleep(secs(10)).await;
        produce(cluster, &["x", "x", "panic", "flush"]);
        sleep(secs(20)).await;

        assert_eq!((offsets_of(&rows, 0), committed(cluster, 0)), (BTreeSet::from_iter(0..6), Some(6)));
    });
}

/// The flush has seen the old records before offset 3. The reset leads to new ones with the same offsets.
#[test]
fn a_flush_does_not_commit_records_that_follow_an_offset_reset() {
    in_each(protocols(), async |cluster| {
        let (values, factory) = recording();
        produce(cluster, &["old"; 3]);
        let member = start(cluster, &[NO_AUTO_COMMIT, EARLIEST], topic().handle(factory)).await;
        values.reaches(3).await;

        let offsets: Offsets = member.offsets();
        let flush = async || {
            cluster.brokers().truncate(&orders(0), 0);
            sleep(secs(5)).await;
            produce(cluster, &["new"; 3]);
            values.reaches(6).await;
            anyhow::Ok(())
        };

        drop(offsets.flush_and_commit(flush).await.unwrap());
        assert_eq!(committed(cluster, 0).unwrap_or(0), 0);
    });
}

/// Pulls `count` records into a buffer, and returns their offsets.
async fn fill(buffer: &BufferOffsets, stream: &mut KafkaStream, count: usize) -> Vec<i64> {
    let mut offsets = Vec::new();
    for _ in 0..count {
        let record = next_record(stream).await;
        buffer.add(&record);
        offsets.push(record.offset());
    }

    stream.ack();
    offsets
}

async fn flush(buffer: &BufferOffsets) {
    buffer.flush_and_commit(async || anyhow::Ok(())).await.unwrap().all().unwrap();
}

#[test]
fn buffers_can_share_a_partition_and_be_replaced_after_their_flush() {
    on_brokers(async |cluster| {
        produce(cluster, &["x"; 9]);
        let (member, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
        let [first, second, third] = [(); 3].map(|()| member.offsets().for_buffer());
        fill(&first, &mut stream, 3).await;
        fill(&second, &mut stream, 3).await;

        flush(&second).await;
        drop(second);
        assert_eq!(committed(cluster, 0).unwrap_or(0), 0);

        fill(&third, &mut stream, 2).await;
        flush(&first).await;
        drop(first);
        assert_eq!(committed(cluster, 0), Some(6));

        flush(&third).await;
        assert_eq!((committed(cluster, 0), next_record(&mut stream).await.offset()), (Some(8), 8));
    });
}

#[test]
fn a_lost_buffer_is_delivered_again_from_its_first_record_even_after_a_seek() {
    on_brokers(async |cluster| {
        produce(cluster, &["x"; 9]);
        let (member, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
        let [lost, successor] = [(); 2].map(|()| member.offsets().for_buffer());

        fill(&lost, &mut stream, 5).await;
        stream.seek("orders", 0, 4).await.unwrap();
        fill(&lost, &mut stream, 2).await;
        drop(lost);

        flush(&successor).await;
        sleep(secs(1)).await;
        assert_eq!(fill(&successor, &mut stream, 9).await, Vec::from_iter(0..9));

        flush(&successor).await;
        assert_eq!(committed(cluster, 0), Some(9));
    });
}

/// Otherwise a restart would go to the end again, past the records that have arrived meanwhile.
#[test]
fn a_flush_commits_a_position_that_no_buffered_record_precedes() {
    on_brokers(async |cluster| {
        produce(cluster, &["x"; 3]);
        let member = start(cluster, &[NO_AUTO_COMMIT, LARGEST], topic().handle(recording().1)).await;
        sleep(secs(10)).await;

        flush(&member.offsets().for_buffer()).await;
        assert_eq!(committed(cluster, 0), Some(3));
    });
}

#[test]
fn a_buffer_that_is_lost_before_its_records_are_acknowledged_is_delivered_again() {
    on_brokers(async |cluster| {
        produce(cluster, &["x"; 5]);
        let member = start(cluster, &[NO_AUTO_COMMIT], topic().pull_with_acks()).await;
        let mut stream = member.streams("orders").remove(0);

        member.offsets().for_buffer().add(&next_record(&mut stream).await);
        let successor = member.offsets().for_buffer();
        fill(&successor, &mut stream, 4).await;

        flush(&successor).await;
        assert_eq!((committed(cluster, 0).unwrap_or(0), next_record(&mut stream).await.offset()), (0, 0));
    });
}

#[test]
fn a_flush_also_covers_the_records_that_are_acknowledged_after_it() {
    on_brokers(async |cluster| {
        produce(cluster, &["x"; 3]);
        let member = start(cluster, &[NO_AUTO_COMMIT], topic().pull_with_acks()).await;
        let mut stream = member.streams("orders").remove(0);

        for offset in 0..3 {
            let (buffer, record) = (member.offsets().for_buffer(), next_record(&mut stream).await);
            buffer.add(&record);
            flush(&buffer).await;
            stream.ack();

            assert_eq!((record.offset(), committed(cluster, 0).unwrap_or(0)), (offset, offset));
        }
    });
}

#[test]
fn a_retry_by_a_seek_does_not_cancel_the_redelivery_of_a_lost_buffer() {
    for work in [millis(300), secs(60)] {
        on_brokers(async |cluster| {
            produce(cluster, &["x"; 9]);
            let (member, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
            fill(&member.offsets().for_buffer(), &mut stream, 5).await;

            let failing = next_record(&mut stream).await;
            flush(&member.offsets().for_buffer()).await;
            sleep(work).await;

            stream.seek("orders", 0, failing.offset()).await.unwrap();
            assert_eq!(next_record(&mut stream).await.offset(), 0, "{work:?}");
        });
    }
}

#[test]
fn the_redelivery_of_a_lost_buffer_omits_what_a_seek_has_passed() {
    on_brokers(async |cluster| {
        produce(cluster, &["x"; 9]);
        let (member, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
        fill(&member.offsets().for_buffer(), &mut stream, 2).await;
        member.seek_exactly("orders", 0, 7).await.unwrap();

        let successor = member.offsets().for_buffer();
        flush(&successor).await;
        sleep(secs(1)).await;
        assert_eq!(fill(&successor, &mut stream, 4).await, [0, 1, 7, 8]);
    });
}
