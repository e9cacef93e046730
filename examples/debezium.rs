//! Prints the changes that Debezium has captured from this PostgreSQL table, until Ctrl-C:
//!
//! ```sql
//! CREATE TABLE orders (id uuid PRIMARY KEY, total numeric(12, 2), placed_at timestamp, note text);
//! ```
//!
//! The connector has `topic.prefix=shop-prod`, and uses Confluent's `AvroConverter` for keys and values.
//!
//! Run: `BROKERS=host:9092 REGISTRY=http://host:8081 cargo run --example debezium --features avro`
//! Dependencies: kafka-troupe (feature `avro`), anyhow, jiff and uuid (feature `serde`), rust_decimal, serde (feature
//! `derive`), tokio, tracing-subscriber (feature `env-filter`).

use kafka_troupe::avro::{Avro, Registry};
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};
use serde::Deserialize;

#[derive(Deserialize)]
struct Key {
    id: uuid::Uuid,
}

/// Debezium's envelope. The fields that it omits, such as `before` and `source`, are skipped.
#[derive(Deserialize)]
struct Change {
    op: Operation,
    after: Option<Order>,
}

#[derive(Debug, Deserialize)]
enum Operation {
    #[serde(rename = "r")]
    Snapshot,
    #[serde(rename = "c")]
    Insert,
    #[serde(rename = "u")]
    Update,
    #[serde(rename = "d")]
    Delete,
}

/// The scale and the unit of time come from each record's schema, so they stay right after an `ALTER TABLE`.
#[derive(Deserialize)]
struct Order {
    total: Option<rust_decimal::Decimal>,
    /// For a `timestamptz` column, use `jiff::Timestamp`.
    placed_at: Option<jiff::civil::DateTime>,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").init();
    let config = ConsumerConfig::builder()
        .bootstrap_servers(std::env::var("BROKERS").as_deref().unwrap_or("localhost:9092"))
        .group_id("debezium")
        .property("auto.offset.reset", "earliest")
        .property(
            "schema.registry.url",
            std::env::var("REGISTRY").as_deref().unwrap_or("http://localhost:8081"),
        )
        .build()?;
    let registry = Registry::from_config(&config)?;
    // a tombstone follows each deletion, so that compaction can remove the key
    let decoders = (Avro::<Key>::new(&registry).key(), Avro::<Change>::new(&registry).optional());
    let changes =
        Subscription::topic("shop-prod.public.orders").decoder(decoders).handle_async(async |record| {
            let (Key { id }, change) = record.decoded();
            match change {
                Some(Change { op, after: Some(Order { total, placed_at }) }) => {
                    println!("{id}: {op:?}, total {total:?}, placed at {placed_at:?}");
                }
                Some(Change { op, after: None }) => println!("{id}: {op:?}"),
                None => println!("{id}: tombstone"),
            }
            anyhow::Ok(())
        });
    ConsumerSystem::builder(config)
        .subscription(changes)
        .spawn()
        .await?
        .run_until_terminated()
        .await?
        .into_result()?;
    Ok(())
}
