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

/// Prints one change. A tombstone has none.
fn print_change(Key { id }: &Key, change: Option<&Change>) {
    let Some(Change { op, after }) = change else {
        println!("{id}: tombstone");
        return;
    };

    match after {
        Some(Order { total, placed_at }) => {
            println!("{id}: {op:?}, total {total:?}, placed at {placed_at:?}");
        }
        None => println!("{id}: {op:?}"),
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let brokers = std::env::var("BROKERS").unwrap_or_else(|_| "localhost:9092".to_owned());
    let registry_url = std::env::var("REGISTRY").unwrap_or_else(|_| "http://localhost:8081".to_owned());
    let config = ConsumerConfig::builder()
        .bootstrap_servers(brokers)
        .group_id("debezium")
        .property("schema.registry.url", &registry_url)
        .build()?;

    let registry = Registry::from_config(&config)?;
    let keys = Avro::<Key>::new(&registry).key();
    // a tombstone follows each deletion, so that compaction can remove the key
    let values = Avro::<Change>::new(&registry).optional();

    let changes = Subscription::topic("shop-prod.public.orders").decoder((keys, values));
    let changes = changes.handle_async(async |record| {
        let (key, change) = record.decoded();
        print_change(key, change.as_ref());
        anyhow::Ok(())
    });

    let member = ConsumerSystem::builder(config).subscription(changes).spawn().await?;
    member.run_until_terminated().await?;
    Ok(())
}
