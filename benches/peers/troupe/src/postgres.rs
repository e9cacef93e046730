//! Troupe with the recipes of `docs/database.md`, set up as in `examples/postgres`. The mode `postgres-tuned` also follows
//! that page's advice on cost, and `postgres-one-stream` only its advice on streams.

use invoices::{BATCH_RECORDS, BATCH_WAIT, CALL_TIMEOUT, CALLS, Database, Input};
use kafka_troupe::{
    AssignedPartitions, ConsumerConfig, ConsumerSystem, FailurePolicy, Gather, HandlerResult, InFlight,
    Record, Subscription, Then, TopicPartition,
};
use tally::{Course, Job, Result};
use tokio::time::timeout;

#[tokio::main]
async fn main() -> Result {
    let course = Course::from_arguments()?;
    let job = &course.job;

    let database = Database::new(course)?;

    // one thread then makes all calls and reads their responses
    let has_one_stream = job.mode != "postgres" && job.recipe == "by-key";
    let streams = if has_one_stream { 1 } else { job.streams };
    let calls = CALLS * (job.streams / streams) as usize;

    let policy = FailurePolicy::retry(3).transient_timeouts().then(Then::DeadLetter("invoices.dead".into()));
    let invoices = Subscription::topic(&job.topic).streams(streams).timeout(CALL_TIMEOUT).on_failure(policy);

    let builder = ConsumerSystem::builder(config(job)?);
    let builder = match job.recipe.as_str() {
        "gathered" => {
            let gather = Gather::records(BATCH_RECORDS).wait(BATCH_WAIT);
            builder
                .stores_offsets()
                .on_assigned(async move |assigned| {
                    timeout(CALL_TIMEOUT, claim(database, job, assigned)).await
                })
                .subscription(invoices.handle_gathered_async(gather, async move |batch| {
                    let inputs: Vec<Input> = batch.iter().map(input).collect();
                    database.store_batch(&inputs).await;
                    HandlerResult::Ok(())
                }))
        }
        "by-key" => builder.subscription(invoices.in_flight(InFlight::by_key(calls)).handle_async(
            async move |record| {
                database.store_keyed(input(&record)).await;
                HandlerResult::Ok(())
            },
        )),
        other => return Err(format!("unknown recipe {other}").into()),
    };
    let member = builder.spawn().await?;

    let figures = tokio::task::spawn_blocking(|| course.wait()).await?;
    member.shutdown().await;
    course.finish(figures)
}

fn config(job: &Job) -> Result<ConsumerConfig> {
    let mut config = ConsumerConfig::builder()
        .property("group.id", &job.fresh_group())
        .property("bootstrap.servers", &job.bootstrap);

    for (key, value) in &job.properties {
        config = config.property(key, value);
    }
    Ok(config.build()?)
}

async fn claim(database: &Database, job: &Job, assigned: AssignedPartitions) -> Vec<(TopicPartition, i64)> {
    let partitions: Vec<i32> = assigned.partitions.keys().map(|key| key.partition).collect();
    let positions = database.claim(&partitions).await;

    positions
        .into_iter()
        .map(|(partition, next)| (TopicPartition::new(job.topic.as_str(), partition), next))
        .collect()
}

fn input(record: &Record) -> Input<'_> {
    Input {
        partition: record.partition(),
        offset: record.offset(),
        key: record.key().unwrap_or_default(),
        value: record.value().unwrap_or_default(),
    }
}
