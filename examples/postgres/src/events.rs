//! Stores each invoice in PostgreSQL, and emits an event for it to the topic `invoices.booked`.
//!
//! Create that topic, and run this like the service in `main.rs`, with `--bin postgres-events`. Give it a database of its own,
//! because both use the table `kafka_offsets`. With `KAFKA_TROUPE_EXACTLY_ONCE=true`, each event appears exactly once.

use std::time::Duration;

use kafka_troupe::{ConsumerSystem, Gather};
use tokio::time::timeout;
use troupe_postgres_example::booking::book;
use troupe_postgres_example::sink::Sink;
use troupe_postgres_example::{CALL_TIMEOUT, invoices, kafka_config, pool};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let claiming = Sink::new(pool()?);
    let sink = claiming.clone();
    let gather = Gather::records(500).wait(Duration::from_millis(200));

    let builder = ConsumerSystem::builder(kafka_config("postgres-events").build()?);
    let output = builder.output();
    let member = builder
        .emits_for_repeats()
        .on_assigned(async move |assigned| timeout(CALL_TIMEOUT, claiming.claim(assigned)).await?)
        .subscription(
            invoices().handle_gathered_async(gather, async move |batch| book(&sink, &output, batch).await),
        )
        .spawn()
        .await?;

    member.run_until_terminated().await?;
    Ok(())
}
