//! krafka's consumer, with assigned partitions and no commits.

use std::time::Duration;

use krafka::Kafka;
use krafka::consumer::AutoOffsetReset;
use tally::{Course, Result};

#[tokio::main]
async fn main() -> Result {
    let course = Course::from_arguments()?;
    let job = &course.job;
    let kafka = Kafka::builder(&job.bootstrap).connect().await?;
    let consumer = kafka
        .consumer_without_group()
        .auto_offset_reset(AutoOffsetReset::Earliest)
        .enable_auto_commit(false)
        // with the default of 500 for both, most of each response is dropped and fetched again
        .max_poll_records(-1)
        .max_buffered_records(0)
        .build()
        .await?;
    consumer.assign(&job.topic, (0..job.partitions).collect()).await?;
    course.finish_when_done();
    let mut counter = course.counter();
    loop {
        for record in consumer.poll(Duration::from_secs(1)).await? {
            counter.add(record.offset, record.value.as_deref());
        }
    }
}
