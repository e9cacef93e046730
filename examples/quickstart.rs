//! The README's program: prints the topic `events` until Ctrl-C.
//!
//! `BROKERS=host:9092 cargo run --example quickstart`

use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").init(); // problems are reported through tracing
    let config = ConsumerConfig::builder()
        .bootstrap_servers(std::env::var("BROKERS").as_deref().unwrap_or("localhost:9092"))
        .group_id("quickstart")
        .build()?;
    let events = Subscription::topic("events").streams(4).handle_async(async |record| {
        println!("{}-{}@{}: {}", record.topic(), record.partition(), record.offset(), record.text());
        anyhow::Ok(()) // on Err the record is retried, and its partition waits
    });
    let member = ConsumerSystem::builder(config).subscription(events).spawn().await?;
    member.run_until_terminated().await?; // Ctrl-C or SIGTERM: commit and leave the group
    Ok(())
}
