//! Moves a group's offsets from ZooKeeper to Kafka while it consumes the topic `jobs`, following
//! `kafka_troupe::guide::migration`. Each step restarts the members one at a time with new properties, and then checks the
//! committed offsets.
//!
//! Run: `ZOOKEEPER=host:2181 cargo run --example migration`. Dependencies: kafka-troupe, actix, anyhow, tracing-subscriber.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::prelude::*;
use anyhow::Context as _;
use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, HandlerResult, Record, Subscription};

const TOPIC: &str = "jobs";
const MEMBERS: [&str; 2] = ["a", "b"];

const STEPS: [Step; 3] = [
    Step { storage: "zookeeper", dual_commit: false },
    Step { storage: "kafka", dual_commit: true },
    Step { storage: "kafka", dual_commit: false },
];

/// The commits of a step are checked for one minute.
const CHECKS: u32 = 300;
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The properties with which the members run in one step of the migration.
#[derive(Clone, Copy)]
struct Step {
    /// `offsets.storage`.
    storage: &'static str,
    /// `dual.commit.enabled`.
    dual_commit: bool,
}

impl Step {
    fn commits_to_zookeeper(self) -> bool {
        self.storage == "zookeeper" || self.dual_commit
    }

    fn commits_to_kafka(self) -> bool {
        self.storage == "kafka"
    }
}

/// A new group, so that each run starts at the first step.
fn group() -> String {
    format!("migration-{}", std::process::id())
}

struct Jobs(Arc<AtomicU64>);

impl Actor for Jobs {
    type Context = Context<Self>;
}

impl Handler<Record> for Jobs {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        self.0.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let zookeeper = std::env::var("ZOOKEEPER").context("set ZOOKEEPER to an address such as host:2181")?;
    let handled = Arc::new(AtomicU64::new(0));
    let mut members: BTreeMap<&str, ConsumerHandle> = BTreeMap::new();

    for step in STEPS {
        for id in MEMBERS {
            if let Some(running) = members.remove(id) {
                running.shutdown().await;
            }

            let restarted = start(&zookeeper, id, step, &handled).await?;
            members.insert(id, restarted);
        }

        println!("offsets.storage={}, dual.commit.enabled={}", step.storage, step.dual_commit);
        wait_for_commits(&members["a"], step).await?;
    }

    for member in members.into_values() {
        member.shutdown().await.into_result()?;
    }
    println!("group {} handled {} records", group(), handled.load(Ordering::Relaxed));
    Ok(())
}

async fn start(
    zookeeper: &str,
    id: &str,
    step: Step,
    handled: &Arc<AtomicU64>,
) -> anyhow::Result<ConsumerHandle> {
    let config = ConsumerConfig::builder()
        .zookeeper_connect(zookeeper)
        .group_id(group())
        .property("consumer.id", id)
        .property("auto.commit.interval.ms", "500")
        .property("offsets.storage", step.storage)
        .property("dual.commit.enabled", &step.dual_commit.to_string())
        .build()?;

    let handled = Arc::clone(handled);
    let jobs = Subscription::topic(TOPIC).streams(1).handle(move || Jobs(Arc::clone(&handled)));
    let builder = ConsumerSystem::builder(config).subscription(jobs);
    Ok(builder.start().await?)
}

/// Waits until each store that the step commits to has reached the log ends that were seen first.
async fn wait_for_commits(member: &ConsumerHandle, step: Step) -> anyhow::Result<()> {
    let mut first_ends = BTreeMap::new();

    for _ in 0..CHECKS {
        let partitions = member.group().await?.partitions;

        let mut reached = 0;
        for partition in &partitions {
            let Some(end) = partition.log_end else { continue };
            let target = *first_ends.entry(partition.partition).or_insert(end);

            let is_zookeeper_behind =
                step.commits_to_zookeeper() && partition.committed_zookeeper < Some(target);
            let is_kafka_behind = step.commits_to_kafka() && partition.committed_kafka < Some(target);
            if !is_zookeeper_behind && !is_kafka_behind {
                reached += 1;
            }
        }

        if !partitions.is_empty() && reached == partitions.len() {
            let zookeeper: i64 =
                partitions.iter().filter_map(|partition| partition.committed_zookeeper).sum();
            let kafka: i64 = partitions.iter().filter_map(|partition| partition.committed_kafka).sum();
            println!("  committed: {zookeeper} in ZooKeeper, {kafka} in Kafka");
            return Ok(());
        }

        actix::clock::sleep(CHECK_INTERVAL).await;
    }

    anyhow::bail!(
        "the offsets did not reach the end of the topic {TOPIC} within a minute; does the topic exist?"
    )
}
