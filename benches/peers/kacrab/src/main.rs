//! kacrab's consumer. It has assigned partitions and no commits, unless it gathers batches in a group.

use std::time::Duration;

use kacrab::common::TopicPartition;
use kacrab::consumer::Consumer;
use tally::{Course, Job, Result, Sequence};

const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// One thread needs less CPU time than several.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let course = Course::from_arguments()?;
    let job = &course.job;
    let gathers = job.mode == "kacrab-gathered";
    let waits = job.mode == "kacrab-waiting";

    let mut consumer = connect(job, gathers).await?;
    if gathers {
        consumer.subscribe([&job.topic])?;
    } else {
        consumer.assign((0..job.partitions).map(|partition| TopicPartition::new(&job.topic, partition)))?;
    }

    let mut counter = course.counter();
    let mut sequence = Sequence::new(job);
    while !course.is_read() {
        for record in &consumer.poll(POLL_TIMEOUT).await? {
            sequence.check(record.partition, record.offset)?;
            counter.add(record.offset, record.value.as_deref());
            if waits {
                tokio::task::yield_now().await;
            }
        }
    }
    counter.close();

    if gathers {
        // commits and leaves the group
        consumer.close().await;
    }
    course.finish(course.wait())
}

async fn connect(job: &Job, gathers: bool) -> Result<Consumer> {
    let mut properties = vec![
        ("bootstrap.servers", job.bootstrap.clone()),
        ("auto.offset.reset", "earliest".to_owned()),
        ("enable.auto.commit", gathers.to_string()),
    ];
    if let Some(bytes) = job.fetch {
        properties.push(("max.partition.fetch.bytes", bytes.to_string()));
        properties.push(("receive.buffer.bytes", "-1".to_owned()));

        // a sink takes each poll as one batch
        let poll_records = if gathers { "500" } else { "10000" };
        properties.push(("max.poll.records", poll_records.to_owned()));
    }
    properties.extend(job.properties.iter().map(|(key, value)| (key.as_str(), value.clone())));

    Ok(Consumer::from_map(properties).await?)
}
