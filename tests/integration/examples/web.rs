//! The actix-web examples.

use std::path::Path;

use prost::Message as _;
use rusqlite::{Connection, TransactionBehavior};
use tempfile::TempDir;
use troupe_http::get;

use crate::examples::process::{Example, cluster};
use crate::support::*;

#[test]
fn web_serves_its_own_route_health_metrics_and_the_dashboard_and_leaves_its_group() {
    let mut example = Example::start("web", &[("PORT", "0")]);
    let address = example.wait_for_line("its address", |line| line.starts_with("http://"));
    let server = address.trim_start_matches("http://").trim_end_matches("/troupe/");
    until("all clicks are counted", || {
        let answer = get(server, "/");
        let clicks =
            answer.body.lines().last().and_then(|line| line.strip_suffix(" clicks")?.parse::<u64>().ok());
        if clicks >= Some(1_000) { Ok(()) } else { Err(answer) }
    });
    until("it is healthy", || {
        let answer = get(server, "/troupe/healthz");
        if answer.status == 200 { Ok(()) } else { Err(answer) }
    });
    let page = get(server, "/troupe/");
    assert!(page.status == 200 && page.body.contains("<!doctype html>"), "{page}");
    let metrics = get(server, "/troupe/metrics").body;
    assert!(metrics.contains("troupe_") && metrics.contains("clicks"), "{metrics}");
    example.terminate();
    let committed = cluster().zookeeper_offsets("web", "clicks").unwrap();
    assert!(committed.values().sum::<i64>() >= 1_000, "{committed:?}");
}

#[test]
fn web_stays_live_while_no_server_responds_to_its_start() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let zookeeper = silent.local_addr().unwrap().to_string();
    let mut example = Example::start("web", &[("PORT", "0"), ("ZOOKEEPER", &zookeeper)]);
    let address = example.wait_for_line("its address", |line| line.starts_with("http://"));
    let server = address.trim_start_matches("http://").trim_end_matches("/troupe/");
    // the first connect fails after 6 s
    std::thread::sleep(Duration::from_secs(9));
    assert_eq!(get(server, "/troupe/livez").status, 200);
    assert_eq!(get(server, "/troupe/readyz").status, 503);
    example.terminate();
}

/// An order of the example `actors`.
#[derive(Clone, PartialEq, prost::Message)]
struct Order {
    #[prost(string, tag = "1")]
    customer: String,
    #[prost(uint64, tag = "2")]
    cents: u64,
}

fn order(customer: &str, cents: u64) -> ProduceRecord {
    ProduceRecord::value(Order { customer: customer.to_owned(), cents }.encode_to_vec())
}

/// A process of the example `actors`.
struct Ledger {
    example: Example,
    server: String,
}

impl Ledger {
    fn start(zookeeper: &str, database: &Path) -> Self {
        let environment = [("PORT", "0"), ("ZOOKEEPER", zookeeper), ("DATABASE", database.to_str().unwrap())];
        let mut example = Example::start("actors", &environment);

        let address = example.wait_for_line("its address", |line| line.starts_with("http://"));
        let server = address.trim_start_matches("http://").trim_end_matches("/troupe/").to_owned();
        Self { example, server }
    }

    #[track_caller]
    fn wait_for_total(&self, customer: &str, cents: i64) {
        until(&format!("{customer} has paid {cents} cents"), || {
            let answer = get(&self.server, &format!("/totals/{customer}"));
            if answer.body == cents.to_string() { Ok(()) } else { Err(answer) }
        });
    }
}

#[test]
fn actors_has_the_right_totals_after_panics_a_kill_and_a_sigterm_during_a_call() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("ledger.sqlite");
    let cluster = cluster();
    let client = cluster.client().unwrap();
    let start = || Ledger::start(cluster.zookeeper(), &path);

    // The samples are a bad order, and 30 and 12 cents of Alice.
    client.produce("sales", [order("alice", 100), order("carol", 0), order("alice", 683)]).unwrap();
    let ledger = start();
    ledger.wait_for_total("alice", 825);

    // the handler does not wait for its dead letters
    let has_letter = |status: &String| status.contains("sales-0 has failed at offset");
    let status = until_value("a dead letter", || get(&ledger.server, "/troupe/status").body, has_letter);
    assert!(!status.contains("carol"), "{status}");
    let metrics = get(&ledger.server, "/troupe/metrics").body;
    let is_counted =
        |line: &str| line.starts_with("troupe_shared_actor_restarts_total") && line.ends_with("} 4");
    assert!(metrics.lines().any(is_counted), "{metrics}");

    // The kill comes before the first automatic commit, so each order is delivered again.
    ledger.example.kill();
    client.produce("sales", [order("alice", 75)]).unwrap();
    let mut ledger = start();
    ledger.wait_for_total("alice", 900);

    // The next order's call waits for this lock, until after actix-web has stopped the system.
    let mut database = Connection::open(&path).unwrap();
    let lock = database.transaction_with_behavior(TransactionBehavior::Immediate).unwrap();
    client.produce("sales", [order("alice", 100)]).unwrap();
    until_value("the route times out", || get(&ledger.server, "/totals/alice").status, |it| *it == 503);

    ledger.example.begin_shutdown();
    std::thread::sleep(Duration::from_secs(1));
    drop(lock);
    ledger.example.succeeds();
    assert_eq!(cluster.zookeeper_offsets("ledger", "sales").unwrap()[&0], 8);

    let ledger = start();
    ledger.wait_for_total("alice", 1_000);
    ledger.example.terminate();

    let letters = Group::without_topic(Cluster::shared(V3_9_1), "ledger").on("sales.dead").dead_letters();
    assert_eq!(BTreeSet::from_iter(letters), BTreeSet::from([(0, 0), (0, 4)]));
}

#[test]
fn actors_gives_up_only_the_order_that_panics_while_eight_streams_have_a_backlog() {
    const PARTITIONS: i32 = 8;
    const ORDERS_PER_PARTITION: i64 = 200;
    const FREE_ORDER: (i32, i64) = (3, 100);

    // the cluster of the other examples has the three sample orders in this topic
    let cluster = Cluster::shared(V1_1_1);
    let sales = Group::without_topic(cluster, "ledger").on("sales").create(PARTITIONS);
    cluster.create_topic("sales.dead", 1, 1).unwrap();

    let mut records = Vec::new();
    for partition in 0..PARTITIONS {
        for offset in 0..ORDERS_PER_PARTITION {
            let cents = if (partition, offset) == FREE_ORDER { 0 } else { 5 };
            records.push(ProduceRecord { partition: Some(partition), ..order("alice", cents) });
        }
    }
    cluster.produce("sales", records).unwrap();

    let folder = TempDir::new().unwrap();
    let ledger = Ledger::start(&cluster.zookeeper_connect(), &folder.path().join("ledger.sqlite"));
    ledger.wait_for_total("alice", 5 * (i64::from(PARTITIONS) * ORDERS_PER_PARTITION - 1));
    assert_eq!(BTreeSet::from_iter(sales.owners()).len(), 8, "each partition has its own stream");
    ledger.example.terminate();

    assert_eq!(sales.in_zookeeper(), sales.ends());
    assert_eq!(sales.on("sales.dead").dead_letters(), [FREE_ORDER]);
}
