//! krafka's consumer, with assigned partitions and no commits, and its producer.

use std::time::Duration;

use krafka::Kafka;
use krafka::consumer::{AutoOffsetReset, Consumer};
use krafka::producer::{Acks, DeliveryHandle, Record};
use tally::{Course, Result, Task};

#[tokio::main]
async fn main() -> Result {
    let course = Course::from_arguments()?;
    let job = &course.job;
    let kafka = Kafka::builder(&job.bootstrap).connect().await?;
    let mut consumer =
        kafka.consumer_without_group().auto_offset_reset(AutoOffsetReset::Earliest).enable_auto_commit(false);
    if let Some(bytes) = job.fetch {
        // with the default of 500 for both, most of each response is dropped and fetched again
        consumer = consumer.max_poll_records(-1).max_buffered_records(0).max_partition_fetch_bytes(bytes);
    }
    let consumer = consumer.build().await?;
    consumer.assign(&job.topic, (0..job.partitions).collect()).await?;
    if job.task == Task::Copy {
        return tokio::spawn(copy(course, consumer)).await?;
    }
    course.finish_when_done();
    let mut counter = course.counter();
    loop {
        for record in consumer.poll(Duration::from_secs(1)).await? {
            counter.add(record.offset, record.value.as_deref());
        }
    }
}

/// Fetches, enqueues and awaits acknowledgements in three tasks, so that their round trips overlap.
async fn copy(course: &'static Course, consumer: Consumer) -> Result {
    // a handle of its own, because a broker serves the requests of one connection in turn
    let kafka = Kafka::builder(&course.job.bootstrap).connect().await?;
    let mut producer = kafka.producer().acks(Acks::All).idempotent(true);
    if course.job.fetch.is_some() {
        producer = producer.batch_size(1_000_000).linger(Duration::from_millis(50)).buffer_memory(64 << 20);
    }
    let producer = producer.build().await?;
    let (fetched, mut polls) = tokio::sync::mpsc::channel(1);
    tokio::spawn(
        async move { while fetched.send(consumer.poll(Duration::from_secs(1)).await).await.is_ok() {} },
    );
    let (enqueued, mut deliveries) = tokio::sync::mpsc::unbounded_channel::<Vec<DeliveryHandle>>();
    let acknowledged = tokio::spawn(async move {
        while let Some(handles) = deliveries.recv().await {
            for handle in handles {
                let _ = handle.await?;
            }
        }
        Result::Ok(())
    });
    let mut counter = course.counter();
    while !course.is_read() {
        let records = polls.recv().await.ok_or("the consumer has stopped")??;
        let mut handles = Vec::with_capacity(records.len());
        for record in records {
            counter.add(record.offset, record.value.as_deref());
            let copy = Record::new(&course.job.output, record.value.unwrap_or_default());
            handles.push(producer.enqueue(copy.key(record.key.unwrap_or_default())).await?);
        }
        // fails only after an error, which `acknowledged` returns
        let _ = enqueued.send(handles);
    }
    drop(enqueued);
    producer.flush().await?;
    acknowledged.await??;
    course.finish(course.wait())
}
