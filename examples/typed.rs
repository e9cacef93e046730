//! Decodes the topic `readings` as Protobuf and skips invalid values, until Ctrl-C.
//!
//! Run: `BROKERS=host:9092 cargo run --example typed`, or set `ZOOKEEPER=host:2181` for a ZooKeeper group.
//! Dependencies: kafka-troupe, actix, anyhow, prost, tracing-subscriber.

use actix::prelude::*;
use anyhow::Context as _;
use kafka_troupe::decoder::Protobuf;
use kafka_troupe::{
    ConsumerConfig, ConsumerSystem, FailurePolicy, HandlerResult, Record, Subscription, Then,
};

/// An application would generate this type from its schema with `prost-build`.
#[derive(Clone, PartialEq, prost::Message)]
struct Reading {
    #[prost(string, tag = "1")]
    sensor: String,
    #[prost(double, tag = "2")]
    celsius: f64,
}

#[derive(Default)]
struct Warmest(Option<Reading>);

impl Actor for Warmest {
    type Context = Context<Self>;
}

impl Handler<Record<Reading>> for Warmest {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record<Reading>, _: &mut Context<Self>) -> HandlerResult {
        let reading = record.into_decoded();

        let is_warmest = self.0.as_ref().is_none_or(|warmest| warmest.celsius < reading.celsius);
        if is_warmest {
            println!("the warmest so far: {} at {} °C", reading.sensor, reading.celsius);
            self.0 = Some(reading);
        }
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
    let config = ConsumerConfig::builder().property(address_property, &address).group_id("typed").build()?;

    let readings = Subscription::topic("readings")
        .decoder(Protobuf::<Reading>::new())
        // by default, an invalid value stops its partition
        .on_failure(FailurePolicy::default().undecodable(Then::Skip))
        .handle(Warmest::default);

    let member = ConsumerSystem::builder(config).subscription(readings).spawn().await?;
    member.run_until_terminated().await?;
    Ok(())
}
