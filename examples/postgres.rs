//! Stores the topic `invoices` (key: customer, value: cents) in PostgreSQL, until Ctrl-C.
//!
//! - One INSERT stores a batch, and ignores the rows that a crash makes Kafka redeliver.
//! - A row that PostgreSQL rejects is a permanent error. The batch is split, and only that record goes to `invoices.dead`.
//! - Every other error is transient, so the sink waits for the end of an outage and reconnects.
//!
//! Run: `DATABASE=postgres://user@host/name BROKERS=host:9092 cargo run --example postgres`, or set `ZOOKEEPER=host:2181`
//! for a ZooKeeper group. Dependencies: kafka-troupe, anyhow, tokio, tokio-postgres, tracing-subscriber.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use kafka_troupe::{
    ConsumerConfig, ConsumerSystem, FailurePolicy, Gather, Gathered, HandlerError, HandlerResult,
    MarkError as _, Subscription, Then, on_runtime,
};
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio_postgres::{Client, Config, Error, NoTls};

const CREATE: &str = "create table if not exists invoices (
    part integer, position bigint, customer text, cents bigint check (cents >= 0), primary key (part, position))";
const INSERT: &str = "insert into invoices
    select * from unnest($1::integer[], $2::bigint[], $3::text[], $4::text[]::bigint[]) on conflict do nothing";

struct Database {
    config: Config,
    /// A call takes the connection out, so a connection that fails or times out is never used again.
    idle: Mutex<Option<Client>>,
}

impl Database {
    async fn connect(&self) -> Result<Client, Error> {
        let (client, connection) = self.config.connect(NoTls).await?;
        tokio::spawn(connection); // the client reports the errors of its connection
        // the server must also end a statement whose call has timed out, or its connection would stay
        client.batch_execute("set statement_timeout = '6s'").await?;
        client.batch_execute(CREATE).await?;
        Ok(client)
    }

    async fn store(self: Arc<Self>, batch: Gathered) -> HandlerResult {
        let (mut parts, mut positions, mut customers, mut cents) = (vec![], vec![], vec![], vec![]);
        for record in &batch {
            parts.push(record.partition());
            positions.push(record.offset());
            customers.push(record.key().map(String::from_utf8_lossy));
            cents.push(record.text());
        }
        let idle = self.idle.lock().await.take();
        let client = match idle {
            Some(client) => client,
            None => self.connect().await.transient()?,
        };
        let rows =
            client.execute(INSERT, &[&parts, &positions, &customers, &cents]).await.map_err(classify)?;
        *self.idle.lock().await = Some(client);
        println!("stored {rows} new rows");
        Ok(())
    }
}

/// The SQLSTATE classes 22 (data exception) and 23 (constraint violation) blame a row.
fn classify(error: Error) -> HandlerError {
    match error.code().and_then(|state| state.code().get(..2)) {
        Some("22" | "23") => HandlerError::permanent(error),
        _ => HandlerError::transient(error),
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").init();
    let (key, address) = match std::env::var("BROKERS") {
        Ok(brokers) => ("bootstrap.servers", brokers),
        Err(_) => ("zookeeper.connect", std::env::var("ZOOKEEPER").context("set BROKERS or ZOOKEEPER")?),
    };
    let config = ConsumerConfig::builder()
        .property(key, &address)
        .group_id("postgres")
        .property("auto.offset.reset", "smallest")
        .property("auto.commit.interval.ms", "1000")
        .build()?;
    let url = std::env::var("DATABASE").context("set DATABASE, such as postgres://user@host/name")?;
    let database = Arc::new(Database { config: url.parse()?, idle: Mutex::default() });
    // on this runtime, the connection could also serve the rest of an application
    let store = on_runtime(Handle::current(), move |batch| Arc::clone(&database).store(batch));
    let invoices = Subscription::topic("invoices")
        .timeout(Duration::from_secs(5))
        // an outage can make calls hang, which must not dead-letter their records
        .on_failure(
            FailurePolicy::retry(3).transient_timeouts().then(Then::DeadLetter("invoices.dead".into())),
        )
        .handle_gathered_async(Gather::records(500).wait(Duration::from_millis(200)), store);
    ConsumerSystem::builder(config).subscription(invoices).spawn().await?.run_until_terminated().await?;
    Ok(())
}
