//! Prints the topic `events` at no more than 10 records per second across all streams, until Ctrl-C. While a handler
//! waits, its stream stops fetching as soon as its queue is full.
//!
//! Run: `BROKERS=host:9092 cargo run --example rate_limit`, or set `ZOOKEEPER=host:2181` for a ZooKeeper group.
//! Dependencies: kafka-troupe, anyhow, governor, tokio, tracing-subscriber.

use std::num::NonZeroU32;

use anyhow::Context as _;
use governor::{Quota, RateLimiter};
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};

const RECORDS_PER_SECOND: NonZeroU32 = NonZeroU32::new(10).unwrap();

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let (address_property, address) = match std::env::var("BROKERS") {
        Ok(brokers) => ("bootstrap.servers", brokers),
        Err(_) => ("zookeeper.connect", std::env::var("ZOOKEEPER").context("set BROKERS or ZOOKEEPER")?),
    };
    let config =
        ConsumerConfig::builder().property(address_property, &address).group_id("rate_limit").build()?;

    // a burst of one record spaces the records evenly
    let quota = Quota::per_second(RECORDS_PER_SECOND).allow_burst(NonZeroU32::MIN);
    let limiter = RateLimiter::direct(quota);

    // all streams share the closure, and so its limiter
    let events = Subscription::topic("events").streams(2).handle_async(async move |record| {
        limiter.until_ready().await;
        println!("{}", record.text());
        anyhow::Ok(())
    });

    let member = ConsumerSystem::builder(config).subscription(events).spawn().await?;
    member.run_until_terminated().await?;
    Ok(())
}
