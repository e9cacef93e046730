//! A ready-made story for applications that store orders: a cluster, a database, two members and inputs.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_troupe::config::ConsumerConfigBuilder;
use kafka_troupe::testkit::{EffectError, Run, Simulation, TestCluster, TestRecord};
use kafka_troupe::{Builder, Record, RecordId};
use tokio::time::sleep;
use troupe_stories::{Connection, Store, number};
use troupe_ways::Group;

use super::checks::{Damage, numbers, some_orders};

pub const TOPIC: &str = "orders";
pub const RETRIES: &str = "orders.retry";
pub const LETTERS: &str = "orders.dead";
pub const OUTPUT: &str = "totals";
pub const GROUP: &str = "billing";
pub const PARTITIONS: usize = 3;

/// How long an application waits before it repeats a failed call itself.
pub const BACKOFF: Duration = Duration::from_secs(1);

/// One way to write an application, right or wrong.
pub trait Variant: Copy + Send + Sync + 'static {
    /// Describes the application, runs the story, and checks the result.
    async fn story(self, run: Run, group: Group);

    /// Changes the default simulation.
    fn configure(self, simulation: Simulation) -> Simulation {
        simulation
    }

    /// Simulates the application in a kind of group.
    fn simulation(self, group: Group) -> Simulation {
        self.configure(Simulation::new(async move |run| self.story(run, group).await))
    }
}

/// One story's cluster, and its database with the tables `T`.
pub struct Scene<T> {
    pub run: Run,
    pub cluster: TestCluster,
    pub store: Store<T>,
}

impl<T: Default + 'static> Scene<T> {
    pub fn new(run: Run, group: Group) -> Self {
        let cluster = group.cluster(2).topic(TOPIC, PARTITIONS);
        let cluster = run.cluster(cluster.topic(RETRIES, 1).topic(LETTERS, 1).topic(OUTPUT, 1));

        Self { run, cluster, store: Store::default() }
    }

    pub fn config(&self) -> ConsumerConfigBuilder {
        self.cluster.config(GROUP)
    }

    /// Runs two members, each with its own connection.
    pub fn members(
        &self,
        config: ConsumerConfigBuilder,
        subscribe: impl Fn(Builder, Connection<T>) -> Builder + 'static,
    ) {
        let store = self.store.clone();
        self.run.members(2, config, move |builder, process| subscribe(builder, store.through(process)));
    }

    /// Runs two processes that start their members themselves.
    pub fn processes(
        &self,
        config: ConsumerConfigBuilder,
        main: impl AsyncFn(Builder, Connection<T>) -> anyhow::Result<()> + 'static,
    ) {
        let store = self.store.clone();
        self.run
            .processes(2, config, async move |builder, process| main(builder, store.through(process)).await);
    }

    /// Offers the orders, and returns the numbers of those that the story writes.
    pub fn send(&self) -> Vec<u64> {
        numbers(&self.run.inputs(TOPIC, some_orders()))
    }

    /// Runs the story, and returns the numbers of its orders.
    pub async fn finish(&self) -> Vec<u64> {
        let sent = self.send();
        self.run.finish().await;
        sent
    }

    /// Runs the story with two bad records among the orders, and checks that exactly those have letters. Returns the
    /// numbers of the good orders.
    pub async fn finish_with_bad_records(&self) -> Vec<u64> {
        let mut inputs = some_orders();
        inputs.insert(3, TestRecord::value("bad 1").key("customer-1"));
        inputs.insert(10, TestRecord::value("bad 2").key("customer-2"));

        let sent = self.run.inputs(TOPIC, inputs);
        self.run.finish().await;

        let (bad, good): (BTreeSet<_>, BTreeSet<_>) =
            sent.iter().map(TestRecord::text).partition(|value| value.starts_with("bad"));
        let given_up = self.values_with_letters();
        assert!(given_up.is_disjoint(&good), "{}: {given_up:?}", Damage::GivenUp.heading());
        assert_eq!(given_up, bad, "each bad record needs a letter");

        good.iter().map(|value| number(value)).collect()
    }

    fn values_with_letters(&self) -> BTreeSet<String> {
        let records = self.cluster.records(TOPIC);

        let mut values = BTreeSet::new();
        for letter in self.cluster.records(LETTERS) {
            let letter = letter.dead_letter().expect("the topic holds only letters");
            let record = records
                .iter()
                .find(|record| record.partition == letter.partition && record.offset == letter.offset);
            values.insert(record.expect("a letter names an order's place").text());
        }

        values
    }
}

/// An order with its primary key.
#[derive(Clone, Debug)]
pub struct Row {
    pub key: RecordId,
    pub order: u64,
}

impl Row {
    pub fn of(record: &Record) -> Self {
        Self { key: record.id(), order: number(&record.text()) }
    }
}

/// A table of orders, oldest row first.
#[derive(Debug, Default)]
pub struct Rows(Vec<Row>);

impl Rows {
    /// Inserts a row into a table without a primary key.
    pub fn append(&mut self, row: Row) {
        self.0.push(row);
    }

    /// Inserts a row, and does nothing on a conflict.
    pub fn insert(&mut self, row: Row) {
        if self.0.iter().all(|stored| stored.key != row.key) {
            self.append(row);
        }
    }

    pub fn orders(&self) -> Vec<u64> {
        self.0.iter().map(|row| row.order).collect()
    }
}

/// Inserts rows in one transaction, and ignores those that are stored already.
pub async fn insert(database: &Connection<Rows>, rows: Vec<Row>) -> Result<(), EffectError> {
    database.transact("insert", move |table| rows.into_iter().for_each(|row| table.insert(row))).await
}

/// Repeats an [`insert`] until it succeeds, as an application must where no failure policy applies.
pub async fn insert_until_stored(database: &Connection<Rows>, rows: Vec<Row>) {
    while insert(database, rows.clone()).await.is_err() {
        sleep(BACKOFF).await;
    }
}
