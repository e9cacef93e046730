//! database.md: both recipes, with SQLite in memory as the store. Each transaction is an effect.

use std::rc::Rc;

use actix::{Actor, Context, Handler};
use kafka_troupe::testkit::{Fault, Report, Simulation, TestRecord};
use kafka_troupe::{
    AssignedPartitions, Builder, HandlerResult, InFlight, Record, RecordBatch, Subscription, TopicPartition,
};
use rusqlite::{OptionalExtension as _, Transaction};
use troupe_stories::{Connection, Store, exposes, orders};
use troupe_ways::Group;

const TOPIC: &str = "orders";

const SCHEMA: &str = "
    create table keyed_orders (
        topic text, part integer, position integer, number text, primary key (topic, part, position)
    );
    create table orders (number text);
    create table kafka_offsets (
        topic text, part integer, next_offset integer, owner text, primary key (topic, part)
    );";
const INSERT_ONCE: &str = "insert into keyed_orders values (?, ?, ?, ?) on conflict do nothing";
const CLAIM: &str = "insert into kafka_offsets values (?, ?, 0, ?)
    on conflict do update set owner = excluded.owner returning next_offset";
const POSITION: &str = "select next_offset from kafka_offsets where topic = ? and part = ? and owner = ?";
const ADVANCE: &str =
    "update kafka_offsets set next_offset = max(next_offset, ?) where topic = ? and part = ?";

/// The database of one story.
struct Sqlite(rusqlite::Connection);

impl Default for Sqlite {
    fn default() -> Self {
        let database = rusqlite::Connection::open_in_memory().unwrap();
        database.execute_batch(SCHEMA).unwrap();
        Self(database)
    }
}

impl Sqlite {
    /// Runs `work` in a transaction. An error rolls it back.
    fn atomically<T>(&mut self, work: impl FnOnce(&Transaction) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let transaction = self.0.transaction()?;
        let result = work(&transaction)?;

        transaction.commit()?;
        Ok(result)
    }

    /// The numbers of the orders in a table, in ascending order.
    fn numbers(&self, table: &str) -> Vec<String> {
        let sql = format!("select number from {table} order by cast(number as integer)");
        let mut select = self.0.prepare(&sql).unwrap();

        select.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
    }
}

#[derive(Clone, Copy)]
enum Design {
    /// A closure inserts each record, with its id as the key.
    UniqueKey,
    /// An actor inserts each batch, and the database holds the offsets.
    Offsets(Transactions),
}

/// In how many transactions a batch's rows and its offset are stored.
#[derive(Clone, Copy)]
enum Transactions {
    One,
    /// A mistake: after a fault between the two, the rows are inserted again.
    Two,
}

impl Design {
    fn table(self) -> &'static str {
        match self {
            Self::UniqueKey => "keyed_orders",
            Self::Offsets(_) => "orders",
        }
    }

    fn subscribe(self, builder: Builder, database: Connection<Sqlite>) -> Builder {
        let orders = Subscription::topic(TOPIC).streams(2);

        match self {
            Self::UniqueKey => {
                let orders = orders.in_flight(InFlight::by_key(4));
                builder
                    .subscription(orders.handle_async(async move |order| insert_once(&database, order).await))
            }
            Self::Offsets(transactions) => {
                let claiming = database.clone();
                let new_sink = move || Sink { database: database.clone(), transactions };

                builder
                    .on_assigned(async move |assigned| claim(&claiming, assigned).await)
                    .subscription(orders.handle_batches(500, new_sink))
            }
        }
    }
}

async fn insert_once(database: &Connection<Sqlite>, order: Record) -> HandlerResult {
    let insert = move |sqlite: &mut Sqlite| {
        let id = order.id();
        sqlite.0.execute(INSERT_ONCE, (id.topic(), id.partition(), id.offset(), order.text()))
    };

    database.transact("insert", insert).await??;
    Ok(())
}

/// Makes this process the only one that may write the partitions, and returns their start offsets.
async fn claim(
    database: &Connection<Sqlite>,
    assigned: AssignedPartitions,
) -> anyhow::Result<Vec<(TopicPartition, i64)>> {
    let owner = database.process.name().to_owned();

    let write_owner = move |transaction: &Transaction| {
        let mut starts = Vec::new();
        for key in assigned.partitions.keys() {
            let next_offset =
                transaction.query_row(CLAIM, (TOPIC, key.partition, &owner), |row| row.get(0))?;
            starts.push((key.clone(), next_offset));
        }

        anyhow::ensure!(!assigned.is_fenced(), "the partitions may have a new owner");
        Ok(starts)
    };

    database.transact("claim", move |sqlite| sqlite.atomically(write_owner)).await?
}

struct Sink {
    database: Connection<Sqlite>,
    transactions: Transactions,
}

impl Sink {
    /// Runs one transaction as a blocking effect.
    fn transact(
        &self,
        name: &str,
        work: impl FnOnce(&Transaction) -> anyhow::Result<()> + 'static,
    ) -> HandlerResult {
        self.database.transact_blocking(name, move |sqlite| sqlite.atomically(work))??;
        Ok(())
    }
}

impl Actor for Sink {
    type Context = Context<Self>;
}

impl Handler<RecordBatch> for Sink {
    type Result = HandlerResult;

    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> HandlerResult {
        let owner = self.database.process.name().to_owned();

        match self.transactions {
            Transactions::One => self.transact("store", move |transaction| {
                insert_new_rows(transaction, &batch, &owner)?;
                advance_offset(transaction, &batch)
            }),
            Transactions::Two => {
                let batch = Rc::new(batch);
                let rows = Rc::clone(&batch);

                self.transact("insert rows", move |transaction| insert_new_rows(transaction, &rows, &owner))?;
                self.transact("advance offset", move |transaction| advance_offset(transaction, &batch))
            }
        }
    }
}

/// Inserts the records from the stored offset on. Fails if another process has claimed the partition.
fn insert_new_rows(transaction: &Transaction, batch: &RecordBatch, owner: &str) -> anyhow::Result<()> {
    let position = transaction.query_row(POSITION, (TOPIC, batch.partition(), owner), |row| row.get(0));
    let Some(next_offset) = position.optional()? else {
        anyhow::bail!("the database names another owner of partition {}", batch.partition());
    };

    for order in batch.records().filter(|order| order.offset() >= next_offset) {
        transaction.execute("insert into orders values (?)", [order.text()])?;
    }
    Ok(())
}

fn advance_offset(transaction: &Transaction, batch: &RecordBatch) -> anyhow::Result<()> {
    transaction.execute(ADVANCE, (batch.next_offset(), TOPIC, batch.partition()))?;
    Ok(())
}

/// Two members store 30 orders, each of which must get exactly one row.
fn simulation(design: Design) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(Group::Cooperative.cluster(3).topic(TOPIC, 4));
        let store = Store::<Sqlite>::default();

        let shared = store.clone();
        run.members(2, cluster.config("billing"), move |builder, process| {
            design.subscribe(builder, shared.through(process))
        });

        let sent = run.inputs(TOPIC, orders(30));
        run.finish().await;

        let expected = Vec::from_iter(sent.iter().map(TestRecord::text));
        assert_eq!(store.tables().numbers(design.table()), expected);
    })
}

#[track_caller]
fn assert_has_met_repeats(report: &Report) {
    assert!(report.faults(Fault::Kill) > 0 && report.redeliveries() > 0, "{report}");
}

#[test]
fn a_closure_with_a_unique_key_stores_each_order_once() {
    let report = simulation(Design::UniqueKey).stories(10).check();
    assert_has_met_repeats(&report);
}

#[test]
fn an_actor_with_offsets_in_the_transaction_stores_each_order_once() {
    let report = simulation(Design::Offsets(Transactions::One)).stories(10).check();
    assert_has_met_repeats(&report);
}

#[test]
fn rows_and_offset_in_two_transactions_are_exposed() {
    let failure = exposes(&simulation(Design::Offsets(Transactions::Two)));
    println!("{failure}");

    assert_eq!(failure.faults(), 1, "{failure}");
    assert_eq!(failure.inputs(), 1, "{failure}");
}

#[test]
#[ignore = "long run: more seeds"]
fn both_recipes_pass_300_stories() {
    for design in [Design::UniqueKey, Design::Offsets(Transactions::One)] {
        let report = simulation(design).seed(troupe_audit::seed(1)).stories(300).check();

        assert_has_met_repeats(&report);
        assert!(report.faults(Fault::Zombie) > 0, "{report}");
    }
}
