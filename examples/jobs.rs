//! Works through the topic `jobs` as a queue, until Ctrl-C. A job's value is the number of milliseconds that it takes.
//!
//! Start several copies: they divide even a single partition among them. A job that is no number, keeps
//! failing or keeps crashing its worker goes to the topic `jobs.dead`. Both topics must exist, on Kafka 4.2
//! or later. The first start prints the command that makes the group read existing records.
//!
//! Run: `BROKERS=host:9092 cargo run --example jobs --features share`
//! Dependencies: kafka-troupe (feature `share`), anyhow, tokio, tracing-subscriber (feature `env-filter`).

use std::time::Duration;

use kafka_troupe::config::Coordination;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, FailurePolicy, InFlight, Record, Subscription, Then};

const LONGEST_JOB: Duration = Duration::from_secs(900);

async fn run_job(job: Record<Duration>) -> anyhow::Result<()> {
    // the job's lock renews itself meanwhile
    tokio::time::sleep(*job.decoded()).await;

    let delivery = job.delivery_count().unwrap_or(1);
    println!("finished {}-{}@{} on delivery {delivery}", job.topic(), job.partition(), job.offset());
    Ok(())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let brokers = std::env::var("BROKERS").unwrap_or_else(|_| "localhost:9092".to_owned());
    let config = ConsumerConfig::builder()
        .bootstrap_servers(brokers)
        .group_id("workers")
        .coordination(Coordination::Share)
        .handler_stuck(LONGEST_JOB)
        .build()?;

    let jobs = Subscription::topic("jobs")
        .decoder(|job: &Record| job.text().parse().map(Duration::from_millis))
        .in_flight(InFlight::window(32))
        .timeout(LONGEST_JOB) // a job that hangs would block its partition for all workers
        .on_failure(FailurePolicy::retry(3).then(Then::DeadLetter("jobs.dead".into())))
        .handle_async(run_job);

    let member = ConsumerSystem::builder(config).subscription(jobs).spawn().await?;
    member.run_until_terminated().await?;
    Ok(())
}
