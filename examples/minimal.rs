//! An actor that prints the topic `orders` until Ctrl-C. It receives each partition's records in order, and a record
//! is retried if the handler fails. Start the program twice, and the two processes share the partitions.
//!
//! Run: `BROKERS=host:9092 cargo run --example minimal`, or set `ZOOKEEPER=host:2181` for a ZooKeeper group.
//! Dependencies: kafka-troupe, actix, anyhow, tracing-subscriber.

use actix::prelude::*;
use anyhow::Context as _;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, HandlerResult, Record, Subscription};

struct Printer;

impl Actor for Printer {
    type Context = Context<Self>;
}

impl Handler<Record> for Printer {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        println!("{}-{}@{}: {}", record.topic(), record.partition(), record.offset(), record.text());
        Ok(())
    }
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let (address_property, address) = match std::env::var("BROKERS") {
        Ok(brokers) => ("bootstrap.servers", brokers),
        Err(_) => ("zookeeper.connect", std::env::var("ZOOKEEPER").context("set BROKERS or ZOOKEEPER")?),
    };
    let config =
        ConsumerConfig::builder().property(address_property, &address).group_id("minimal").build()?;

    let orders = Subscription::topic("orders").streams(2).handle(|| Printer);
    let member = ConsumerSystem::builder(config).subscription(orders).spawn().await?;
    member.run_until_terminated().await?;
    Ok(())
}
