//! A broker and a database of their own, and the example's processes on them.

use std::process::Command;
use std::sync::LazyLock;
use std::thread;

use kafka_troupe::decoder::Protobuf;
use kafka_troupe::{ConsumerConfig, DeadLetter, Record};
use kafka_troupe_actors::admin::KafkaAdmin;
use troupe_cluster::Postgres;
use troupe_http::{Request, get};

use super::package::PROGRAMS;
use crate::examples::process::Example;
use crate::support::*;

pub struct Setting {
    pub cluster: Cluster,
    pub database: Postgres,
}

impl Setting {
    /// Brokers coordinate the group if the version has no ZooKeeper.
    pub fn start(version: KafkaVersion) -> Self {
        LazyLock::force(&PROGRAMS);
        Self::on(Cluster::builder().kafka(version).start().unwrap())
    }

    /// Replicates the topics to all brokers of the cluster.
    pub fn on(cluster: Cluster) -> Self {
        let replicas = cluster.brokers().len() as i16;
        cluster.create_topic("invoices", 4, replicas).unwrap();
        cluster.create_topic("invoices.dead", 1, replicas).unwrap();

        let database = Postgres::start();
        database.query(include_str!("../../../../examples/postgres/schema.sql")).unwrap();
        Self { cluster, database }
    }

    pub fn run(&self, program: &str) -> Example {
        self.run_with(program, &[])
    }

    pub fn run_with(&self, program: &str, environment: &[(&str, &str)]) -> Example {
        let mut command = Command::new(PROGRAMS.join(program));
        command.envs(environment.iter().copied());
        command.env("DATABASE", self.database.url()).env("LISTEN", "127.0.0.1:0");

        if self.cluster.broker(0).version().is_kraft() {
            command.env("BROKERS", self.cluster.bootstrap()).env("KAFKA_SESSION_TIMEOUT_MS", "10000");
        } else {
            command.env("ZOOKEEPER", self.cluster.zookeeper_connect()).env_remove("BROKERS");
        }
        Example::of(&mut command)
    }

    pub fn service(&self) -> Service {
        let mut process = self.run("postgres-service");
        let url = process.wait_for_line("its address", |line| line.starts_with("http://"));
        Service { process, address: url.trim_start_matches("http://").to_owned() }
    }

    #[track_caller]
    pub fn wait_for(&self, sql: &str, expected: &str) {
        let result = || self.database.query(sql).unwrap_or_else(|error| error);
        until_value(sql, result, |result| result == expected);
    }

    /// Waits until the table of offsets names this many processes, and each partition has advanced since then.
    #[track_caller]
    pub fn wait_for_owners(&self, count: usize) {
        self.wait_for("select count(distinct owner), count(*) from kafka_offsets", &format!("{count}|4"));

        let passed = "select string_agg(format('(part = %s and next_offset > %s)', part, next_offset), ' or ') from kafka_offsets";
        let passed = self.database.query(passed).unwrap();
        self.wait_for(&format!("select count(*) from kafka_offsets where {passed}"), "4");
    }

    /// Waits until a table has each amount below `count` exactly once, and no other.
    #[track_caller]
    pub fn wait_for_amounts(&self, table: &str, count: u64) {
        let sql = format!("select count(*), count(distinct cents), min(cents), max(cents) from {table}");
        self.wait_for(&sql, &format!("{count}|{count}|0|{}", count - 1));
    }

    /// Makes all other statements on a table wait, for as long as `work` runs.
    pub fn with_lock<T>(&self, table: &str, work: impl FnOnce() -> T) -> T {
        const HOLDER: &str = "from pg_stat_activity where wait_event = 'PgSleep'";
        let database = &self.database;

        thread::scope(|scope| {
            scope.spawn(|| database.query(&format!("lock table {table}; select pg_sleep(120)")));
            self.wait_for(&format!("select count(*) {HOLDER}"), "1");

            let result = work();
            database.query(&format!("select pg_terminate_backend(pid) {HOLDER}")).unwrap();
            result
        })
    }

    /// Waits until at least `count` statements wait for the lock of a table.
    #[track_caller]
    pub fn wait_for_blocked(&self, count: usize) {
        self.wait_for(
            &format!("select count(*) >= {count} from pg_stat_activity where wait_event = 'relation'"),
            "t",
        );
    }

    /// The committed records of a topic.
    pub fn records(&self, topic: &str) -> Vec<Record> {
        let config = ConsumerConfig::builder().bootstrap_servers(self.cluster.bootstrap());
        let admin = KafkaAdmin::from_config(config).wait().unwrap().with_read_committed(true);
        let mut reader = admin.read_topic(topic).wait().unwrap();

        std::iter::from_fn(|| reader.next().wait()).map(Result::unwrap).collect()
    }

    /// The values of the dead letters.
    pub fn dead_letters(&self) -> BTreeSet<String> {
        let records = self.records("invoices.dead").into_iter();
        let letters = records.map(|record| record.decode_with(&Protobuf::<DeadLetter>::new()).unwrap());
        letters
            .map(|letter| String::from_utf8(letter.into_decoded().value.unwrap().to_vec()).unwrap())
            .collect()
    }
}

pub struct Service {
    pub process: Example,
    pub address: String,
}

impl Service {
    pub fn is_ready(&self) -> bool {
        get(&self.address, "/readyz").status == 200
    }

    /// Posts an invoice, and asserts that the service accepts it.
    #[track_caller]
    pub fn post(&self, customer: &str, cents: u64) {
        let request = Request::new("POST", &self.address, &format!("/invoices/{customer}"));
        let response = request.body(&cents.to_string()).send().response();
        assert_eq!(response.status, 202, "{response}");
    }
}
