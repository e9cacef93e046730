//! Stores the topic `invoices` in PostgreSQL, with each record's id as its unique key. A repeat changes nothing.
//!
//! Run it like the service in `main.rs`, with `--bin postgres-unique-key`.

use kafka_troupe::{ConsumerSystem, InFlight};
use troupe_postgres_example::keyed::store;
use troupe_postgres_example::{invoices, kafka_config, pool};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let pool = pool()?;

    let invoices = invoices().in_flight(InFlight::by_key(4));
    let member = ConsumerSystem::builder(kafka_config("postgres-unique-key").build()?)
        .subscription(invoices.handle_async(async move |record| store(&pool, record).await))
        .spawn()
        .await?;

    member.run_until_terminated().await?;
    Ok(())
}
