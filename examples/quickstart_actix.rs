//! The README's actix program: prints the topic `orders` in a ZooKeeper group, until Ctrl-C.
//!
//! `ZOOKEEPER=host:2181 cargo run --example quickstart_actix`

use actix::prelude::*;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, HandlerResult, Record, Subscription};

struct Orders;

impl Actor for Orders {
    type Context = Context<Self>;
}

impl Handler<Record> for Orders {
    type Result = HandlerResult; // or, to await, ResponseFuture<HandlerResult>

    fn handle(&mut self, order: Record, _: &mut Context<Self>) -> HandlerResult {
        println!("{}", order.text());
        Ok(())
    }
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").init(); // problems are reported through tracing
    let config = ConsumerConfig::builder()
        .zookeeper_connect(std::env::var("ZOOKEEPER").as_deref().unwrap_or("localhost:2181"))
        .group_id("billing")
        .build()?;
    let orders = Subscription::topic("orders").streams(4).handle(|| Orders);
    let member = ConsumerSystem::builder(config).subscription(orders).spawn().await?;
    member.run_until_terminated().await?;
    Ok(())
}
