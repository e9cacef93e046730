//! Reads the topic `numbers` as a `futures::Stream` and sums the first 100 values. A record is acknowledged
//! by the first pull after its drop.
//!
//! Run: `BROKERS=host:9092 cargo run --example pull`, or set `ZOOKEEPER=host:2181` for a ZooKeeper group.
//! Dependencies: kafka-troupe, actix, anyhow, futures-util, tracing-subscriber.

use anyhow::Context as _;
use futures_util::{StreamExt, TryStreamExt};
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};

#[actix::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let (address_property, address) = match std::env::var("BROKERS") {
        Ok(brokers) => ("bootstrap.servers", brokers),
        Err(_) => ("zookeeper.connect", std::env::var("ZOOKEEPER").context("set BROKERS or ZOOKEEPER")?),
    };
    let config = ConsumerConfig::builder()
        .property(address_property, &address)
        .group_id(format!("pull-{}", std::process::id())) // a new group, so that each run starts over
        .build()?;

    let numbers = Subscription::topic("numbers").streams(1).pull();
    let member = ConsumerSystem::builder(config).subscription(numbers).start().await?;
    let stream = member.streams("numbers").remove(0);

    let sum: u64 = stream
        .take(100)
        .map_ok(|record| record.text().parse::<u64>().unwrap_or_default())
        .try_fold(0, async |sum, number| Ok(sum + number))
        .await?;
    println!("the sum is {sum}");

    member.shutdown().await.into_result()?;
    Ok(())
}
