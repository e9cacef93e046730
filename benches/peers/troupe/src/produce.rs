//! The task `produce`: a `Producer` without a member.

use kafka_troupe::ConsumerConfig;
use kafka_troupe::error::OutputError;
use kafka_troupe::producer::{Outgoing, Producer};
use tally::{Course, Source};

pub async fn run(course: &'static Course) -> crate::Result {
    let job = &course.job;
    let mut config = ConsumerConfig::builder().property("bootstrap.servers", &job.bootstrap);
    for (key, value) in &job.properties {
        config = config.property(key, value);
    }
    let producer = Producer::start(config).await?;
    let topic = job.output.as_str();
    producer.send(Outgoing::to(topic)).await?;
    let source = Source::start(course);
    let mut sent = 0;
    if job.awaiting == 0 {
        while let Some(key) = source.key(0, sent) {
            drop(producer.enqueue(Outgoing::to(topic).key(key).value(&source.value)).await?);
            sent += 1;
        }
        producer.flush().await?;
    } else {
        let spawn = |task| tokio::spawn(send_each(producer.clone(), topic, source, task));
        for task in Vec::from_iter((0..job.awaiting).map(spawn)) {
            sent += task.await??;
        }
    }
    source.finish(sent)
}

async fn send_each(producer: Producer, topic: &str, source: &Source, task: u64) -> Result<u64, OutputError> {
    let mut sent = 0;
    while let Some(key) = source.key(task, sent) {
        producer.send(Outgoing::to(topic).key(key).value(&source.value)).await?;
        sent += 1;
    }
    Ok(sent)
}
