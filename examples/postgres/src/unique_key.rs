//! Stores the topic `invoices` in PostgreSQL, with each record's origin as its unique key. A repeat changes nothing.
//!
//! Run it like the service in `main.rs`, with `--bin postgres-unique-key`.

use kafka_troupe::{ConsumerSystem, HandlerResult, InFlight, Record, StreamRuntime};
use sqlx::PgPool;
use troupe_postgres_example::{Invoice, classify, invoices, kafka_config, pool};

async fn store(pool: &PgPool, record: Record) -> HandlerResult {
    let invoice = Invoice::parse(&record)?;
    let origin = record.origin(); // unlike the offset, it stays the same in a retry topic

    sqlx::query("insert into keyed_invoices values ($1, $2, $3, $4, $5) on conflict do nothing")
        .bind(&*origin.topic)
        .bind(origin.partition)
        .bind(origin.offset)
        .bind(invoice.customer)
        .bind(invoice.cents)
        .execute(pool)
        .await
        .map_err(classify)?;
    Ok(())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let runtime = StreamRuntime::new();
    let pool = pool()?;

    let invoices = invoices().in_flight(InFlight::by_key(4));
    let member = ConsumerSystem::builder(kafka_config("postgres-unique-key").build()?)
        .stream_runtime(&runtime)
        .subscription(invoices.handle_async(async move |record| store(&pool, record).await))
        .spawn()
        .await?;

    member.run_until_terminated().await?.into_result()?;
    Ok(())
}
