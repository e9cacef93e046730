//! librdkafka's `BaseConsumer` on one thread. Except in [`gather`], it has assigned partitions and no commits.

mod copy;
mod gather;
mod produce;
mod producer;

use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use tally::{Course, Result, Task};

/// With the defaults, fetching stops for a second whenever 100,000 records or 64 MiB are queued.
const TUNING: [(&str, &str); 4] = [
    ("queued.min.messages", "1000000"),
    ("queued.max.messages.kbytes", "262144"),
    ("fetch.queue.backoff.ms", "10"),
    ("check.crcs", "true"),
];

fn main() -> Result {
    let course = Course::from_arguments()?;
    let job = &course.job;
    if job.task == Task::Produce {
        return produce::run(course);
    }
    let mut config = ClientConfig::new();
    // `assign` needs a group id, but does not join the group
    config.set("bootstrap.servers", &job.bootstrap).set("group.id", job.fresh_group());
    config.set("enable.auto.commit", "false");
    if let Some(bytes) = job.fetch {
        config.extend(TUNING.map(|(key, value)| (key.to_owned(), value.to_owned())));
        config.set("fetch.message.max.bytes", bytes.to_string());
    }
    let gathers = job.mode == "rdkafka-gathered";
    if job.task == Task::Copy || gathers {
        // the polling thread is the slower side, so a long queue would only cost memory
        config.set("queued.min.messages", "100000").set("queued.max.messages.kbytes", "65536");
    }
    config.extend(job.properties.iter().cloned());
    if gathers {
        return gather::run(course, config);
    }
    let consumer: BaseConsumer = config.create()?;
    let mut assignment = TopicPartitionList::new();
    for partition in 0..job.partitions {
        let offset = if job.latest { Offset::End } else { Offset::Offset(0) };
        assignment.add_partition_offset(&job.topic, partition, offset)?;
    }
    consumer.assign(&assignment)?;
    if job.task == Task::Copy {
        return copy::run(course, &consumer);
    }
    course.finish_when_done();
    let mut counter = course.counter();
    let mut read_one = || -> Result {
        if let Some(record) = consumer.poll(Duration::from_secs(1)).transpose()? {
            counter.add(record.offset(), record.payload());
        }
        Ok(())
    };
    if job.mode == "rdkafka-waiting" {
        return tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            loop {
                read_one()?;
                tokio::task::yield_now().await;
            }
        });
    }
    loop {
        read_one()?;
    }
}
