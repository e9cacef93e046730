//! partitionline's consumer. It has assigned partitions and no commits, unless it gathers batches in a group.

use partitionline::{Consumer, ConsumerConfig, ConsumerGroup};
use tally::{Course, Job, Result, Sequence};

/// The records in a batch of a sink.
const BATCH: usize = 500;

/// One thread needs less CPU time than several.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let course = Course::from_arguments()?;
    if course.job.mode == "partitionline-gathered" {
        gather(course).await?;
    } else {
        read(course).await?;
    }

    course.finish(course.wait())
}

fn config(job: &Job) -> ConsumerConfig {
    let mut config = ConsumerConfig::bootstrap(job.bootstrap.split(','));
    if let Some(bytes) = job.fetch {
        config.max_partition_fetch_bytes = bytes;
        config.max_bytes = bytes * job.partitions;
    }
    config
}

async fn read(course: &'static Course) -> Result {
    let job = &course.job;
    let waits = job.mode == "partitionline-waiting";

    let mut consumer = Consumer::new(config(job)).await?;
    consumer.assign_topic(&job.topic, 0).await?;

    let mut counter = course.counter();
    let mut sequence = Sequence::new(job);
    while !course.is_read() {
        for record in &consumer.fetch().await? {
            sequence.check(record.partition, record.offset)?;
            counter.add(record.offset, record.value.as_deref());
            if waits {
                tokio::task::yield_now().await;
            }
        }
    }
    counter.close();

    Ok(())
}

/// A sink in a group, whose polls commit the earlier records every 5 s.
async fn gather(course: &'static Course) -> Result {
    let job = &course.job;
    let (_, group_id) = job.properties.iter().find(|(key, _)| key == "group.id").ok_or("no group.id")?;

    let mut config = config(job);
    config.enable_auto_commit = true;
    let mut group = ConsumerGroup::join(config, group_id, &job.topic).await?;

    let mut counter = course.counter();
    let mut sequence = Sequence::new(job);
    while !course.is_read() {
        for batch in group.poll().await?.chunks(BATCH) {
            for record in batch {
                sequence.check(record.partition, record.offset)?;
                counter.add(record.offset, record.value.as_deref());
            }
        }
    }
    counter.close();

    group.commit().await?;
    Ok(group.leave().await?)
}
