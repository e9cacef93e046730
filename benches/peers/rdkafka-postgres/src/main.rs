//! librdkafka's `StreamConsumer` in a group, with the recipes of `docs/database.md`.
//!
//! All calls and the pool share one thread, so that no response of the database wakes a second one. An offset is stored
//! after its row, and librdkafka commits the stored offsets every 5 s and when it closes.

mod by_key;
mod gathered;

use std::sync::Arc;

use invoices::{CALL_TIMEOUT, Database, Input, fail};
use rdkafka::consumer::StreamConsumer;
use rdkafka::message::BorrowedMessage;
use rdkafka::{ClientConfig, Message};
use tally::{Course, Job, Result};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let course = Course::from_arguments()?;
    let database = Database::new(course)?;
    let consumer: Arc<StreamConsumer> = Arc::new(config(&course.job).create()?);

    match course.job.recipe.as_str() {
        "gathered" => gathered::run(course, database, &consumer).await?,
        "by-key" => by_key::run(course, database, &consumer).await?,
        other => return Err(format!("unknown recipe {other}").into()),
    }

    // commits and leaves the group
    drop(consumer);
    course.finish(course.wait())
}

fn config(job: &Job) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &job.bootstrap).set("group.id", job.fresh_group());
    config.set("auto.offset.reset", "earliest").set("enable.auto.offset.store", "false");

    if let Some(bytes) = job.fetch {
        // The database is the slower side, so longer queues would only cost memory. With the default backoff, these would run dry.
        let queued = if job.recipe == "gathered" { "2000" } else { "1000" };
        config.set("queued.min.messages", queued).set("fetch.queue.backoff.ms", "10");
        config.set("fetch.message.max.bytes", bytes.to_string()).set("check.crcs", "true");
    }
    config.extend(job.properties.iter().cloned());
    config
}

fn input<'a>(record: &'a BorrowedMessage<'_>) -> Input<'a> {
    Input {
        partition: record.partition(),
        offset: record.offset(),
        key: record.key().unwrap_or_default(),
        value: record.payload().unwrap_or_default(),
    }
}

/// Limits a call, as the manual advises.
async fn in_time<T>(call: impl Future<Output = T>) -> T {
    tokio::time::timeout(CALL_TIMEOUT, call).await.unwrap_or_else(|error| fail(error))
}
