//! Writes the topic `payments` (key: customer, value: cents) to SQLite at least once. The handler returns `Ok` after
//! its rows are stored, and only then can their offsets be committed. After a crash, the records since the last commit
//! are redelivered and inserted twice; the example `exactly_once` avoids that.
//!
//! To see the result: `sqlite3 /tmp/payments.sqlite 'select customer, sum(cents) from payments group by customer'`.
//! Set `DATABASE` to use another file.
//!
//! Run: `BROKERS=host:9092 cargo run --example sqlite`, or set `ZOOKEEPER=host:2181` for a ZooKeeper group.
//! Dependencies: kafka-troupe, actix, anyhow, rusqlite, tracing-subscriber.

use actix::prelude::*;
use anyhow::Context as _;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, HandlerResult, RecordBatch, Subscription};
use rusqlite::Connection;

struct Payments {
    database: Connection,
}

impl Actor for Payments {
    type Context = Context<Self>;
}

impl Handler<RecordBatch> for Payments {
    type Result = HandlerResult;

    /// Writes a batch in one transaction. An error rolls it back, and all its records come again.
    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> HandlerResult {
        let transaction = self.database.transaction()?;

        for record in batch.records() {
            let customer = String::from_utf8_lossy(record.key().unwrap_or_default());
            let cents: i64 = record.text().parse()?;
            let row = (record.partition(), record.offset(), customer, cents);
            transaction.execute("insert into payments values (?, ?, ?, ?)", row)?;
        }

        transaction.commit()?;
        Ok(())
    }
}

/// SQLite has one writer at a time; the others wait for it.
fn open(path: &str) -> rusqlite::Result<Connection> {
    let database = Connection::open(path)?;
    database.execute_batch(
        "create table if not exists payments (part integer, position integer, customer text, cents integer)",
    )?;
    Ok(database)
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let (address_property, address) = match std::env::var("BROKERS") {
        Ok(brokers) => ("bootstrap.servers", brokers),
        Err(_) => ("zookeeper.connect", std::env::var("ZOOKEEPER").context("set BROKERS or ZOOKEEPER")?),
    };

    let default_path = format!("{}/payments.sqlite", std::env::temp_dir().display());
    let path = std::env::var("DATABASE").unwrap_or(default_path);
    println!("writing to {path} until Ctrl-C");

    // fail at once if the database is unusable, rather than in a handler
    open(&path)?;

    let config = ConsumerConfig::builder().property(address_property, &address).group_id("sqlite").build()?;

    // each handler has its own thread, so it may block
    let new_handler = move || Payments { database: open(&path).expect("cannot reopen the database") };
    let payments = Subscription::topic("payments").streams(2).handle_batches(500, new_handler);

    let member = ConsumerSystem::builder(config).subscription(payments).spawn().await?;
    member.run_until_terminated().await?;
    Ok(())
}
