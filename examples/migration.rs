//! Moves a group's offsets from ZooKeeper to Kafka while it consumes the topic `jobs`, following
//! `kafka_troupe::migration`. Each step restarts the members one at a time with new properties, and then checks the
//! committed offsets.
//!
//! Run: `ZOOKEEPER=host:2181 cargo run --example migration`. Dependencies: kafka-troupe, actix, anyhow, tracing-subscriber.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::prelude::*;
use anyhow::Context as _;
use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, HandlerResult, Record};

const TOPIC: &str = "jobs";
const MEMBERS: [&str; 2] = ["a", "b"];
/// Each step's `offsets.storage` and `dual.commit.enabled`.
const STEPS: [(&str, &str); 3] = [("zookeeper", "false"), ("kafka", "true"), ("kafka", "false")];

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
    let (handled, mut members) = (Arc::new(AtomicU64::new(0)), BTreeMap::new());
    for step in STEPS {
        for id in MEMBERS {
            if let Some(running) = members.remove(id) {
                ConsumerHandle::shutdown(&running).await;
            }
            members.insert(id, start(&zookeeper, id, step, &handled).await?);
        }
        println!("offsets.storage={}, dual.commit.enabled={}", step.0, step.1);
        check(&members["a"], step).await?;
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
    (storage, dual): (&str, &str),
    handled: &Arc<AtomicU64>,
) -> anyhow::Result<ConsumerHandle> {
    let config = ConsumerConfig::builder()
        .zookeeper_connect(zookeeper)
        .group_id(group())
        .property("consumer.id", id)
        .property("auto.offset.reset", "smallest")
        .property("auto.commit.interval.ms", "500")
        .property("offsets.storage", storage)
        .property("dual.commit.enabled", dual)
        .build()?;
    let handled = Arc::clone(handled);
    let builder = ConsumerSystem::builder(config).handle(TOPIC, 1, move || Jobs(Arc::clone(&handled)));
    Ok(builder.start().await?)
}

/// Waits until each store that the step commits to has reached the log ends that were seen first.
async fn check(member: &ConsumerHandle, (storage, dual): (&str, &str)) -> anyhow::Result<()> {
    let (to_zookeeper, to_kafka) = (storage == "zookeeper" || dual == "true", storage == "kafka");
    let mut targets = BTreeMap::new();
    for _ in 0..300 {
        let partitions = member.group().await?.partitions;
        let reached = partitions.iter().filter(|partition| {
            let Some(end) = partition.log_end else { return false };
            let target = Some(*targets.entry(partition.partition).or_insert(end));
            (!to_zookeeper || partition.committed_zookeeper >= target)
                && (!to_kafka || partition.committed_kafka >= target)
        });
        if !partitions.is_empty() && reached.count() == partitions.len() {
            let zookeeper: i64 =
                partitions.iter().filter_map(|partition| partition.committed_zookeeper).sum();
            let kafka: i64 = partitions.iter().filter_map(|partition| partition.committed_kafka).sum();
            println!("  committed: {zookeeper} in ZooKeeper, {kafka} in Kafka");
            return Ok(());
        }
        actix::clock::sleep(Duration::from_millis(200)).await;
    }
    anyhow::bail!(
        "the offsets did not reach the end of the topic {TOPIC} within a minute; does the topic exist?"
    )
}
