//! A `BaseProducer` that the sending thread polls, and the settings of all producers.

use std::time::Duration;

use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext};
use tally::{Job, Result};

const TUNING: [(&str, &str); 5] = [
    ("linger.ms", "50"),
    ("batch.num.messages", "100000"),
    ("queue.buffering.max.messages", "1000000"),
    ("queue.buffering.max.kbytes", "65536"),
    ("delivery.report.only.error", "true"),
];

pub fn config(job: &Job) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &job.bootstrap).set("partitioner", "murmur2_random");
    config.set("acks", "all").set("enable.idempotence", "true");
    if job.fetch.is_some() {
        config.extend(TUNING.map(|(key, value)| (key.to_owned(), value.to_owned())));
    }
    config.extend(job.properties.iter().cloned());
    config
}

struct Reports;

impl ClientContext for Reports {}

impl ProducerContext for Reports {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        result.as_ref().expect("the broker stores every record");
    }
}

pub struct Polled<'a> {
    producer: BaseProducer<Reports>,
    topic: &'a str,
}

impl<'a> Polled<'a> {
    pub fn connect(job: &'a Job) -> Result<Self> {
        let producer: BaseProducer<_> = config(job).create_with_context(Reports)?;
        producer.client().fetch_metadata(Some(&job.output), Duration::from_secs(10))?;
        Ok(Self { producer, topic: &job.output })
    }

    /// Waits only for room in the queue.
    pub fn enqueue(&self, key: Option<&[u8]>, payload: Option<&[u8]>) -> Result {
        while let Err((error, _)) =
            self.producer.send(BaseRecord { key, payload, ..BaseRecord::to(self.topic) })
        {
            match error {
                KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull) => self.pause(),
                error => return Err(error.into()),
            }
        }
        Ok(())
    }

    pub fn flush(&self) {
        while self.producer.flush(Duration::ZERO).is_err() {
            self.pause();
        }
    }

    fn pause(&self) {
        let queued = self.producer.in_flight_count();
        self.producer.poll(Duration::ZERO);
        // a poll serves one delivery report, and more may be waiting
        if self.producer.in_flight_count() >= queued {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}
