//! A sink in a group. It stores offsets after each timed batch, and librdkafka commits them every 5 s.

use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::BorrowedMessage;
use rdkafka::{ClientConfig, Message};
use tally::{Course, Result};

const BATCH: usize = 500;
const WAIT: Duration = Duration::from_millis(100);

pub fn run(course: &'static Course, mut config: ClientConfig) -> Result {
    config.set("auto.offset.reset", "earliest");
    config.set("enable.auto.commit", "true").set("enable.auto.offset.store", "false");
    let consumer: BaseConsumer = config.create()?;
    consumer.subscribe(&[&course.job.topic])?;
    let mut counter = course.counter();
    while !course.is_read() {
        let batch = next_batch(&consumer)?;
        for record in &batch {
            counter.add(record.offset(), record.payload());
        }
        let runs = batch.chunk_by(|one, next| one.partition() == next.partition());
        for last in runs.filter_map(<[_]>::last) {
            consumer.store_offset_from_message(last)?;
        }
    }
    // commits and leaves the group
    drop(consumer);
    course.finish(course.wait())
}

fn next_batch(consumer: &BaseConsumer) -> Result<Vec<BorrowedMessage<'_>>> {
    let mut batch = Vec::with_capacity(BATCH);
    let deadline = Instant::now() + WAIT;
    while batch.len() < BATCH {
        let Some(left) = deadline.checked_duration_since(Instant::now()) else { break };
        batch.extend(consumer.poll(left).transpose()?);
    }
    Ok(batch)
}
