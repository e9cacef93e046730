//! A handler rejects some records of the topic `signups`, and its failure policy writes them to `signups.dead`. A
//! second group reads those dead letters, repairs them and handles them. Runs until Ctrl-C.
//!
//! Run: `BROKERS=host:9092 cargo run --example dead_letters`, or set `ZOOKEEPER=host:2181` for a ZooKeeper group.
//! Dependencies: kafka-troupe, actix, anyhow, tracing-subscriber (feature `env-filter`).

use actix::prelude::*;
use anyhow::Context as _;
use kafka_troupe::decoder::Protobuf;
use kafka_troupe::{
    ConsumerConfig, ConsumerSystem, DeadLetter, FailurePolicy, HandlerError, HandlerResult, Record,
    Subscription, Then,
};

fn welcome(address: &str) -> HandlerResult {
    if !address.contains('@') {
        return Err(HandlerError::permanent(format!("invalid address {address}")));
    }

    println!("welcome, {address}");
    Ok(())
}

struct SignUps;

impl Actor for SignUps {
    type Context = Context<Self>;
}

impl Handler<Record> for SignUps {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        welcome(&record.text())
    }
}

/// Adds the missing domain to each rejected address.
struct Repairs;

impl Actor for Repairs {
    type Context = Context<Self>;
}

impl Handler<Record<DeadLetter>> for Repairs {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record<DeadLetter>, _: &mut Context<Self>) -> HandlerResult {
        let DeadLetter { topic, partition, offset, value, reason, attempts, .. } = record.into_decoded();
        println!("{topic}-{partition}@{offset}: {reason} (attempts: {attempts})");

        let value = value.unwrap_or_default();
        let rejected = String::from_utf8_lossy(&value);
        welcome(&format!("{rejected}@example.org"))
    }
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("error").init();

    let (address_property, address) = match std::env::var("BROKERS") {
        Ok(brokers) => ("bootstrap.servers", brokers),
        Err(_) => ("zookeeper.connect", std::env::var("ZOOKEEPER").context("set BROKERS or ZOOKEEPER")?),
    };
    let config =
        |group: &str| ConsumerConfig::builder().property(address_property, &address).group_id(group).build();

    // create the dead-letter topic yourself, with the retention that you need and without compaction
    let policy = FailurePolicy::retry(2).then(Then::DeadLetter("signups.dead".into()));
    let sign_ups = Subscription::topic("signups").on_failure(policy).handle(|| SignUps);
    let sign_up_member = ConsumerSystem::builder(config("signups")?).subscription(sign_ups).start().await?;

    let letters =
        Subscription::topic("signups.dead").decoder(Protobuf::<DeadLetter>::new()).handle(|| Repairs);
    let repair_member = ConsumerSystem::builder(config("repairs")?).subscription(letters).start().await?;

    sign_up_member.run_until_terminated().await?;
    repair_member.shutdown().await.into_result()?;
    Ok(())
}
