//! A sink that stores the topic `orders` in batches, until Ctrl-C. A batch gathers the records of all partitions until it
//! has 500, or its first record has waited for 200 ms.
//!
//! Run: `BROKERS=host:9092 cargo run --example batch_sink`, or set `ZOOKEEPER=host:2181` for a ZooKeeper group.
//! Dependencies: kafka-troupe, tokio, anyhow, tracing-subscriber.

use std::time::Duration;

use anyhow::Context as _;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Gather, Gathered, Subscription};

/// Stands for one INSERT or upload. If it fails, the batch is split until the bad record is alone, and the failure policy
/// applies only to that record. Mark the error of an outage as transient, so that the whole batch is retried instead.
async fn store(batch: Gathered) -> anyhow::Result<()> {
    let rows: Vec<_> = batch.iter().map(|order| (order.partition(), order.offset(), order.text())).collect();
    println!("stored {} records", rows.len());
    Ok(())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let (address_property, address) = match std::env::var("BROKERS") {
        Ok(brokers) => ("bootstrap.servers", brokers),
        Err(_) => ("zookeeper.connect", std::env::var("ZOOKEEPER").context("set BROKERS or ZOOKEEPER")?),
    };
    let config =
        ConsumerConfig::builder().property(address_property, &address).group_id("batch_sink").build()?;

    let gather = Gather::records(500).wait(Duration::from_millis(200));
    let orders = Subscription::topic("orders").handle_gathered_async(gather, store);
    let member = ConsumerSystem::builder(config).subscription(orders).spawn().await?;

    // At Ctrl-C, the member stores the batch that is gathering, commits and leaves the group.
    member.run_until_terminated().await?;
    Ok(())
}
