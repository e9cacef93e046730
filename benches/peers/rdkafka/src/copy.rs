//! The task `copy`: the polling thread passes each record to a `BaseProducer`.

use std::time::Duration;

use rdkafka::Message;
use rdkafka::consumer::BaseConsumer;
use tally::{Course, Result};

use crate::producer::Polled;

pub fn run(course: &'static Course, consumer: &BaseConsumer) -> Result {
    // connects before the clock starts
    let producer = Polled::connect(&course.job)?;
    let mut counter = course.counter();
    while !course.is_read() {
        let Some(record) = consumer.poll(Duration::from_secs(1)).transpose()? else { continue };
        counter.add(record.offset(), record.payload());
        producer.enqueue(record.key(), record.payload())?;
    }
    producer.flush();
    course.finish(course.wait())
}
