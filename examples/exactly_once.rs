//! Applies the topic `transfers` (key: customer, value: cents) to balances in SQLite exactly once. One transaction
//! stores both the balances and the partition's position, so the handler recognizes redelivered records. Each transfer
//! counts once after a crash, and even if a former owner of the partition is still writing.
//!
//! No seek is needed: a record is acknowledged after its transaction, so the committed offset is never ahead of the
//! database. Only after restoring the database from a backup do you have to seek to its positions.
//!
//! A recreated topic starts again at offset 0, and its records would look like duplicates. To detect this, the handler
//! stores the offset and timestamp (Kafka 0.10 or later) of each partition's first record. An earlier record, or a
//! different one at that offset, stops the partition. Delete the partition's row in `positions` to start over.
//!
//! Try `kill -9` and a restart, then `sqlite3 /tmp/balances.sqlite 'select * from balances'`. Set `DATABASE` to use
//! another file.
//!
//! Run: `BROKERS=host:9092 cargo run --example exactly_once`, or set `ZOOKEEPER=host:2181` for a ZooKeeper group.
//! Dependencies: kafka-troupe, actix, anyhow, rusqlite, tracing-subscriber.

use actix::prelude::*;
use anyhow::Context as _;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, HandlerResult, Record, RecordBatch, Subscription};
use rusqlite::{Connection, OptionalExtension, Transaction, TransactionBehavior};

struct Balances {
    database: Connection,
}

impl Actor for Balances {
    type Context = Context<Self>;
}

impl Handler<RecordBatch> for Balances {
    type Result = HandlerResult;

    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> HandlerResult {
        // take the write lock first, so that the position cannot change between the read and the write
        let transaction = self.database.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let mut position = Position::read(&transaction, &batch)?;

        for record in batch.records() {
            let position = position.get_or_insert_with(|| Position::beginning_with(&record));
            position.check(&record)?;

            // the database has this record already, so it is a redelivery
            if record.offset() < position.next {
                continue;
            }

            apply_transfer(&transaction, &record)?;
            position.next = record.offset() + 1;
        }

        if let Some(position) = position {
            position.write(&transaction, &batch)?;
        }
        transaction.commit()?;
        Ok(())
    }
}

fn apply_transfer(transaction: &Transaction, record: &Record) -> HandlerResult {
    let customer = String::from_utf8_lossy(record.key().unwrap_or_default());
    let cents: i64 = record.text().parse()?;

    transaction.execute(
        "insert into balances values (?1, ?2, 1) on conflict do update \
         set cents = cents + ?2, transfers = transfers + 1",
        (customer, cents),
    )?;
    Ok(())
}

/// The range of a partition's records that the database has applied.
struct Position {
    /// The offset of the first record applied.
    first: i64,
    /// The timestamp of the first record applied.
    stamp: Option<i64>,
    /// The offset of the next record to apply.
    next: i64,
}

impl Position {
    fn read(transaction: &Transaction, batch: &RecordBatch) -> rusqlite::Result<Option<Self>> {
        let select = "select first, stamp, next from positions where topic = ? and part = ?";
        let read = transaction.query_row(select, (batch.topic(), batch.partition()), |row| {
            Ok(Self { first: row.get(0)?, stamp: row.get(1)?, next: row.get(2)? })
        });
        read.optional()
    }

    fn write(&self, transaction: &Transaction, batch: &RecordBatch) -> rusqlite::Result<()> {
        let next = self.next.max(batch.next_offset());
        let row = (batch.topic(), batch.partition(), self.first, self.stamp, next);

        transaction.execute("insert or replace into positions values (?, ?, ?, ?, ?)", row)?;
        Ok(())
    }

    fn beginning_with(record: &Record) -> Self {
        Self { first: record.offset(), stamp: record.timestamp(), next: record.offset() }
    }

    /// Fails if the record shows that the topic was recreated.
    fn check(&self, record: &Record) -> Result<(), String> {
        let is_first = record.offset() == self.first && record.timestamp() == self.stamp;
        if record.offset() > self.first || is_first {
            return Ok(());
        }

        Err(format!(
            "{}-{} was recreated (seen at offset {}); delete its row in `positions`",
            record.topic(),
            record.partition(),
            record.offset()
        ))
    }
}

fn open(path: &str) -> rusqlite::Result<Connection> {
    let database = Connection::open(path)?;
    database.execute_batch(
        "create table if not exists balances (customer text primary key, cents integer, transfers integer);
         create table if not exists positions
             (topic text, part integer, first integer, stamp integer, next integer, primary key (topic, part))",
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

    let default_path = format!("{}/balances.sqlite", std::env::temp_dir().display());
    let path = std::env::var("DATABASE").unwrap_or(default_path);
    println!("writing to {path} until Ctrl-C");

    // fail at once if the database is unusable, rather than in a handler
    open(&path)?;

    let config =
        ConsumerConfig::builder().property(address_property, &address).group_id("exactly_once").build()?;

    let new_handler = move || Balances { database: open(&path).expect("cannot reopen the database") };
    let transfers = Subscription::topic("transfers").streams(2).handle_batches(500, new_handler);

    let member = ConsumerSystem::builder(config).stores_offsets().subscription(transfers).spawn().await?;
    member.run_until_terminated().await?;
    Ok(())
}
