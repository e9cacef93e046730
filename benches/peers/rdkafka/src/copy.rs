//! The task `copy`: the polling thread passes each record to a `BaseProducer`.

use std::time::Duration;

use rdkafka::consumer::BaseConsumer;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext, Message};
use tally::{Course, Result};

const TUNING: [(&str, &str); 5] = [
    ("linger.ms", "50"),
    ("batch.num.messages", "100000"),
    ("queue.buffering.max.messages", "1000000"),
    ("queue.buffering.max.kbytes", "65536"),
    ("delivery.report.only.error", "true"),
];

struct Reports;

impl ClientContext for Reports {}

impl ProducerContext for Reports {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        result.as_ref().expect("the broker stores every record");
    }
}

pub fn run(course: &'static Course, consumer: &BaseConsumer) -> Result {
    let (job, mut config) = (&course.job, ClientConfig::new());
    config.set("bootstrap.servers", &job.bootstrap).set("partitioner", "murmur2_random");
    config.set("acks", "all").set("enable.idempotence", "true");
    if job.fetch.is_some() {
        config.extend(TUNING.map(|(key, value)| (key.to_owned(), value.to_owned())));
    }
    config.extend(job.properties.iter().cloned());
    let producer: BaseProducer<_> = config.create_with_context(Reports)?;
    // connects before the clock starts
    producer.client().fetch_metadata(Some(&job.output), Duration::from_secs(10))?;
    let pause = || {
        let queued = producer.in_flight_count();
        producer.poll(Duration::ZERO);
        // a poll serves one delivery report, and more may be waiting
        if producer.in_flight_count() >= queued {
            std::thread::sleep(Duration::from_millis(1));
        }
    };
    let mut counter = course.counter();
    while !course.is_read() {
        let Some(record) = consumer.poll(Duration::from_secs(1)).transpose()? else { continue };
        counter.add(record.offset(), record.payload());
        let copy =
            || BaseRecord { key: record.key(), payload: record.payload(), ..BaseRecord::to(&job.output) };
        while let Err((error, _)) = producer.send(copy()) {
            match error {
                KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull) => pause(),
                error => return Err(error.into()),
            }
        }
    }
    while producer.flush(Duration::ZERO).is_err() {
        pause();
    }
    course.finish(course.wait())
}
