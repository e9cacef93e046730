//! Copies the topic `orders` to `invoices`, with the same keys and values, until Ctrl-C. Both topics must exist.
//!
//! An order's offset is committed only after its invoice is stored, so a crash can repeat an invoice but not lose one.
//! With `EXACTLY_ONCE=1`, a transaction commits both, and readers with `read_committed` see each invoice once.
//!
//! Run: `BROKERS=host:9092 cargo run --example pipeline`
//! Dependencies: kafka-troupe, anyhow, tokio, tracing-subscriber (feature `env-filter`).

use kafka_troupe::producer::Outgoing;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let brokers = std::env::var("BROKERS").unwrap_or_else(|_| "localhost:9092".to_owned());
    let exactly_once = std::env::var("EXACTLY_ONCE").is_ok_and(|value| value == "1");
    let config = ConsumerConfig::builder()
        .bootstrap_servers(brokers)
        .group_id("pipeline")
        .exactly_once(exactly_once)
        .build()?;

    let builder = ConsumerSystem::builder(config);
    let output = builder.output(); // uses the member's brokers and security settings

    let orders = Subscription::topic("orders").streams(2).handle_async(async move |order| {
        let invoice = Outgoing::to("invoices").key(order.key()).value(order.value());
        output.emit(&order, invoice)?; // does not wait for the broker
        anyhow::Ok(())
    });

    let member = builder.subscription(orders).spawn().await?;
    member.run_until_terminated().await?;
    Ok(())
}
