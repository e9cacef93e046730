//! Writes 1,001 records to the topic `greetings`, which must exist. A producer needs no group and no subscription.
//!
//! Run: `BROKERS=host:9092 cargo run --example produce`
//! Dependencies: kafka-troupe, anyhow, tokio, tracing-subscriber (feature `env-filter`).

use std::time::Duration;

use kafka_troupe::ConsumerConfig;
use kafka_troupe::producer::{Outgoing, Producer};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let brokers = std::env::var("BROKERS").unwrap_or_else(|_| "localhost:9092".to_owned());
    let config = ConsumerConfig::builder().bootstrap_servers(brokers);
    let producer = Producer::start(config).await?;

    // `send` waits until the record is stored
    let written = producer.send(Outgoing::to("greetings").key("world").value("hello")).await?;
    println!("stored one greeting in partition {}", written.partition);

    // `enqueue` waits only for room in the buffer, so these records share batches
    for number in 0..1_000 {
        let greeting = Outgoing::to("greetings").key(format!("guest-{number}")).value("welcome");
        producer.enqueue(greeting).await?;
    }

    // fails with the number of records that were not stored
    producer.close(Duration::from_secs(30)).await?;
    println!("stored all greetings");
    Ok(())
}
