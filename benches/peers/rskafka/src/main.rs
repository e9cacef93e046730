//! rskafka, which has no groups and fetches one partition per request: a task for each partition.

use rskafka::client::ClientBuilder;
use rskafka::client::partition::{PartitionClient, UnknownTopicHandling};
use tally::{Course, Result};

/// rskafka's `fetch_records` has no defaults; these are the Java consumer's.
const PARTITION_BYTES: i32 = 1 << 20;
const WAIT_MS: i32 = 500;

#[tokio::main]
async fn main() -> Result {
    let course = Course::from_arguments()?;
    let job = &course.job;
    let client = ClientBuilder::new(job.bootstrap.split(',').map(str::to_owned).collect()).build().await?;
    let mut partitions = Vec::new();
    for partition in 0..job.partitions {
        partitions.push(client.partition_client(&job.topic, partition, UnknownTopicHandling::Retry).await?);
    }
    course.finish_when_done();
    let mut tasks: tokio::task::JoinSet<_> = partitions.into_iter().map(|it| read(it, course)).collect();
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    std::future::pending().await
}

async fn read(partition: PartitionClient, course: &'static Course) -> Result {
    let (mut counter, mut offset) = (course.counter(), 0);
    let bytes = course.job.fetch.unwrap_or(PARTITION_BYTES);
    let waits = course.job.mode == "rskafka-waiting";
    while offset < course.job.end {
        let (records, _) = partition.fetch_records(offset, 1..bytes, WAIT_MS).await?;
        for record in records {
            counter.add(record.offset, record.record.value.as_deref());
            offset = record.offset + 1;
            if waits {
                tokio::task::yield_now().await;
            }
        }
    }
    Ok(())
}
