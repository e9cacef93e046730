//! Runs both recipes under simulated faults, with a real PostgreSQL as their store. Each story has a schema of its own.
//!
//! Run: `DATABASE=postgres://user@host/name cargo test --test simulation -- --nocapture`

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_troupe::testkit::{Cause, Fault, Process, Simulation, TestCluster, TestRecord};
use kafka_troupe::{Builder, Gather, HandlerError, HandlerResult, InFlight, Record};
use sqlx::{AssertSqlSafe, Executor as _, PgPool};
use tokio::time::timeout;
use troupe_postgres_example::sink::Sink;
use troupe_postgres_example::{CALL_TIMEOUT, Invoice, TOPIC, classify, invoices, keyed, pool};

/// The handler rejects the first of these amounts, and the database the second.
const BAD_AMOUNTS: [&str; 2] = ["no number", "-1"];

#[test]
fn offsets_in_the_transaction_store_each_invoice_once() {
    let report = simulation("invoices", offsets_in_the_transaction).check();
    assert!(report.faults(Fault::Kill) > 0 && report.faults(Fault::Zombie) > 0, "{report}");
}

#[test]
fn a_unique_key_stores_each_invoice_once() {
    let report = simulation("keyed_invoices", unique_key).check();
    assert!(report.faults(Fault::Kill) > 0 && report.faults(Fault::Zombie) > 0, "{report}");
}

#[test]
fn a_plain_insert_stores_an_invoice_twice() {
    let failure = simulation("invoices", plain_insert).try_check().unwrap_err();
    println!("{failure}");

    assert_eq!(failure.cause(), Cause::Check, "{failure}");
    assert!(failure.faults() == 1 && failure.inputs() <= 2, "{failure}");
}

/// The member of `main.rs`.
fn offsets_in_the_transaction(builder: Builder, process: Process, pool: PgPool) -> Builder {
    let sink = Sink::new(pool);

    let claim = {
        let sink = sink.clone();
        let process = process.clone();
        async move |assigned| {
            let sink = sink.clone();
            let claim = process.outside("claim", async move { sink.claim(assigned).await });
            timeout(CALL_TIMEOUT, claim).await??
        }
    };
    let store = async move |batch| {
        let sink = sink.clone();
        transact(&process, "store", async move { sink.store(batch).await }).await
    };

    let gather = Gather::records(500).wait(Duration::from_millis(200));
    builder.stores_offsets().on_assigned(claim).subscription(invoices().handle_gathered_async(gather, store))
}

/// The member of `unique_key.rs`.
fn unique_key(builder: Builder, process: Process, pool: PgPool) -> Builder {
    builder.subscription(invoices().in_flight(InFlight::by_key(4)).handle_async(async move |record| {
        let pool = pool.clone();
        transact(&process, "store", async move { keyed::store(&pool, record).await }).await
    }))
}

/// A mistake: nothing recognizes a repeat.
fn plain_insert(builder: Builder, process: Process, pool: PgPool) -> Builder {
    async fn insert(pool: PgPool, record: Record) -> HandlerResult {
        let invoice = Invoice::parse(&record)?;
        let query = sqlx::query("insert into invoices values ($1, $2)");

        query.bind(invoice.customer).bind(invoice.cents).execute(&pool).await.map_err(classify)?;
        Ok(())
    }

    let store = async move |record| transact(&process, "insert", insert(pool.clone(), record)).await;
    builder.subscription(invoices().handle_async(store))
}

/// Runs a whole transaction as one effect. A simulated error is transient, like a lost connection in `classify`.
async fn transact(
    process: &Process,
    name: &str,
    transaction: impl Future<Output = HandlerResult> + Send + 'static,
) -> HandlerResult {
    process.outside(name, transaction).await.map_err(HandlerError::transient)?
}

/// Each good invoice must get exactly one row in `table`, and each bad one a dead letter.
fn simulation(table: &'static str, subscribe: fn(Builder, Process, PgPool) -> Builder) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = TestCluster::without_zookeeper(3).topic(TOPIC, 4).topic("invoices.dead", 1);
        let cluster = run.cluster(cluster);
        let pool = run.outside(create_schema(run.unique_name().to_owned())).unwrap();

        let shared = pool.clone();
        run.members(2, cluster.config("postgres"), move |builder, process| {
            subscribe(builder, process, shared.clone())
        });

        let sent = run.inputs(TOPIC, inputs());
        run.finish().await;

        let stored = run.outside(read_and_drop_schema(pool, run.unique_name().to_owned(), table)).unwrap();
        let letters =
            cluster.records("invoices.dead").into_iter().map(|letter| letter.dead_letter().unwrap());
        let given_up = letters.map(|letter| String::from_utf8_lossy(letter.value()).into_owned());

        let amounts = sent.iter().map(TestRecord::text);
        let (bad, good): (Vec<_>, Vec<_>) = amounts.partition(|cents| BAD_AMOUNTS.contains(&cents.as_str()));
        assert_eq!(stored, good, "the stored amounts");
        assert_eq!(BTreeSet::from_iter(given_up), BTreeSet::from_iter(bad), "the dead letters");
    })
    .stories(30)
}

/// The amounts 1 to 20 in ascending order, with the bad ones among them, for five customers.
fn inputs() -> impl Iterator<Item = TestRecord> {
    let mut amounts: Vec<String> = (1..=20).map(|cents| cents.to_string()).collect();
    amounts.splice(10..10, BAD_AMOUNTS.map(String::from));

    let customers = ["alice", "bob", "carol", "dave", "erin"].into_iter().cycle();
    amounts.into_iter().zip(customers).map(|(cents, customer)| TestRecord::value(cents).key(customer))
}

/// Creates the tables in a new schema, and returns the service's pool with that schema as its default.
async fn create_schema(schema: String) -> anyhow::Result<PgPool> {
    let pool = pool()?;
    let options = pool.connect_options().as_ref().clone();
    pool.set_connect_options(options.options([("search_path", &schema)]));

    // a story that was cut short in an earlier run may have left its schema behind
    let recreate = format!("drop schema if exists {schema} cascade; create schema {schema}");
    pool.execute(AssertSqlSafe(recreate)).await?;
    pool.execute(include_str!("../schema.sql")).await?;
    Ok(pool)
}

/// Returns the amounts in `table`, in ascending order.
async fn read_and_drop_schema(pool: PgPool, schema: String, table: &str) -> sqlx::Result<Vec<String>> {
    let select = format!("select cents::text from {table} order by {table}.cents");
    let amounts = sqlx::query_scalar(AssertSqlSafe(select)).fetch_all(&pool).await?;

    pool.execute(AssertSqlSafe(format!("drop schema {schema} cascade"))).await?;
    pool.close().await;
    Ok(amounts)
}
