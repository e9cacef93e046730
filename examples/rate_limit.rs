//! Prints the topic `events` at no more than 10 records per second across all streams, until Ctrl-C. While a handler
//! waits, its stream stops fetching as soon as its queue is full.
//!
//! Run: `BROKERS=host:9092 cargo run --example rate_limit`, or set `ZOOKEEPER=host:2181` for a ZooKeeper group.
//! Dependencies: kafka-troupe, anyhow, governor, tokio, tracing-subscriber.

use std::num::NonZeroU32;

use anyhow::Context as _;
use governor::{Quota, RateLimiter};
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();
    let (key, address) = match std::env::var("BROKERS") {
        Ok(brokers) => ("bootstrap.servers", brokers),
        Err(_) => ("zookeeper.connect", std::env::var("ZOOKEEPER").context("set BROKERS or ZOOKEEPER")?),
    };
    let config = ConsumerConfig::builder().property(key, &address).group_id("rate_limit");
    let config = config.property("auto.offset.reset", "smallest").build()?;
    let limiter = RateLimiter::direct(Quota::per_second(10.try_into()?).allow_burst(NonZeroU32::MIN));
    let events = Subscription::topic("events").streams(2).handle_async(async move |record| {
        limiter.until_ready().await;
        println!("{}", record.text());
        anyhow::Ok(())
    });
    ConsumerSystem::builder(config)
        .subscription(events)
        .spawn()
        .await?
        .run_until_terminated()
        .await?
        .into_result()?;
    Ok(())
}
