//! Batches with their offsets in one transaction. The partitions are divided among as many loops as Troupe has streams.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use futures_util::StreamExt;
use futures_util::future::try_join_all;
use invoices::{BATCH_RECORDS, BATCH_WAIT, Database, Input};
use rdkafka::Message;
use rdkafka::consumer::stream_consumer::StreamPartitionQueue;
use rdkafka::consumer::{Consumer, DefaultConsumerContext, MessageStream, StreamConsumer};
use rdkafka::error::KafkaResult;
use rdkafka::message::BorrowedMessage;
use tally::{Course, Result};
use tokio::time::timeout;

use crate::{in_time, input};

type Queue = StreamPartitionQueue<DefaultConsumerContext>;

pub async fn run(course: &Course, database: &Database, consumer: &Arc<StreamConsumer>) -> Result {
    let job = &course.job;
    let partitions: Vec<i32> = (0..job.partitions).collect();

    // In the common queue, one partition's whole fetch would precede the next one's, and keep the other loops waiting.
    let split = |partition: &i32| consumer.split_partition_queue(&job.topic, *partition);
    let queues: Vec<Queue> =
        partitions.iter().map(split).collect::<Option<_>>().ok_or("a queue is missing")?;

    // The only member of a new group gets all partitions, and starts where the empty table does.
    in_time(database.claim(&partitions)).await;
    consumer.subscribe(&[&job.topic])?;

    let shares = queues.chunks(queues.len().div_ceil(job.streams as usize));
    let loops = try_join_all(shares.map(|queues| store_batches(course, database, consumer, queues)));

    tokio::select! {
        ended = loops => ended.map(drop),
        // serves the group's events
        record = consumer.recv() => Err(format!("the common queue has delivered {record:?}").into()),
    }
}

/// Stores one batch at a time, and gathers the next one meanwhile.
async fn store_batches(
    course: &Course,
    database: &Database,
    consumer: &StreamConsumer,
    queues: &[Queue],
) -> Result {
    let mut streams: Vec<_> = queues.iter().map(Queue::stream).collect();
    let mut batch = Vec::new();

    while !course.is_read() {
        // each partition gets its turn
        streams.rotate_left(1);

        let (stored, next) = tokio::join!(biased; store(database, consumer, &batch), gather(&mut streams));
        stored?;
        batch = next?;
    }
    Ok(())
}

async fn store(
    database: &Database,
    consumer: &StreamConsumer,
    batch: &[BorrowedMessage<'_>],
) -> KafkaResult<()> {
    if batch.is_empty() {
        return Ok(());
    }

    let inputs: Vec<Input> = batch.iter().map(input).collect();
    in_time(database.store_batch(&inputs)).await;

    let runs = batch.chunk_by(|one, next| one.partition() == next.partition());
    runs.filter_map(<[_]>::last).try_for_each(|last| consumer.store_offset_from_message(last))
}

/// Takes records from as few partitions as possible, until the batch is full or its time is over.
async fn gather<'a>(
    streams: &mut [MessageStream<'a, DefaultConsumerContext>],
) -> KafkaResult<Vec<BorrowedMessage<'a>>> {
    let mut batch = Vec::with_capacity(BATCH_RECORDS);

    let fill = poll_fn(|task| {
        for stream in streams.iter_mut() {
            while let Poll::Ready(Some(record)) = stream.poll_next_unpin(task) {
                batch.push(record?);
                if batch.len() == BATCH_RECORDS {
                    return Poll::Ready(KafkaResult::Ok(()));
                }
            }
        }
        Poll::Pending
    });

    if let Ok(filled) = timeout(BATCH_WAIT, fill).await {
        filled?;
    }
    Ok(batch)
}
