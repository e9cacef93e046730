//! The task `produce`: a `BaseProducer` if nothing waits for a record, and otherwise a `FutureProducer`.

use std::time::Duration;

use rdkafka::producer::{FutureProducer, FutureRecord};
use tally::{Course, Result, Source};

use crate::producer::{Polled, config};

pub fn run(course: &'static Course) -> Result {
    if course.job.awaiting == 0 {
        return enqueue(course);
    }
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(await_each(course))
}

fn enqueue(course: &'static Course) -> Result {
    let producer = Polled::connect(&course.job)?;
    producer.enqueue(None, None)?;
    producer.flush();
    let source = Source::start(course);
    let mut sent = 0;
    while let Some(key) = source.key(0, sent) {
        producer.enqueue(Some(key.as_bytes()), Some(&source.value))?;
        sent += 1;
    }
    producer.flush();
    source.finish(sent)
}

async fn await_each(course: &'static Course) -> Result {
    let job = &course.job;
    let producer: FutureProducer = config(job).set("delivery.report.only.error", "false").create()?;
    send(&producer, FutureRecord::to(&job.output)).await?;
    let source = Source::start(course);
    let spawn = |task| tokio::spawn(send_each(producer.clone(), &job.output, source, task));
    let mut sent = 0;
    for task in Vec::from_iter((0..job.awaiting).map(spawn)) {
        sent += task.await??;
    }
    source.finish(sent)
}

async fn send_each(producer: FutureProducer, topic: &str, source: &Source, task: u64) -> Result<u64> {
    let mut sent = 0;
    while let Some(key) = source.key(task, sent) {
        send(&producer, FutureRecord::to(topic).key(key).payload(&source.value)).await?;
        sent += 1;
    }
    Ok(sent)
}

async fn send(producer: &FutureProducer, record: FutureRecord<'_, str, Vec<u8>>) -> Result {
    producer.send(record, Duration::ZERO).await.map_err(|(error, _)| error)?;
    Ok(())
}
