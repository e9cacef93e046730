//! An actor that prints the topic `orders` until Ctrl-C. It receives each partition's records in order, and a record
//! is retried if the handler fails. Start the program twice, and the two processes share the partitions.
//!
//! Run: `ZOOKEEPER=host:2181 cargo run --example minimal`. Dependencies: kafka-troupe, actix, anyhow.

use actix::prelude::*;
use anyhow::Context as _;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, HandlerResult, Record};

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
    let zookeeper = std::env::var("ZOOKEEPER").context("set ZOOKEEPER to an address such as host:2181")?;
    let config = ConsumerConfig::builder()
        .zookeeper_connect(zookeeper)
        .group_id("minimal")
        .property("auto.offset.reset", "smallest")
        .build()?;
    let system = ConsumerSystem::builder(config).handle("orders", 2, || Printer).start().await?;
    system.run_until_terminated().await?;
    Ok(())
}
