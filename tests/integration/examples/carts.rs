//! The example with durable state, and the commands that its messages name.

use std::process::{Command, Output};

use serde_json::{Value, json};
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord, until};
use troupe_http::get;

use crate::examples::process::Example;

const TOPIC: &str = "example-carts";
const CUSTOMERS: usize = 12;

struct Server {
    example: Example,
    address: String,
}

impl Server {
    fn start(cluster: &Cluster, remind_after: &str) -> Self {
        let brokers = cluster.bootstrap();
        let environment =
            [("BROKERS", &*brokers), ("PORT", "0"), ("TOPIC", TOPIC), ("REMIND_AFTER", remind_after)];

        let mut example = Example::start("carts", &environment);
        let link = example.wait_for_line("its address", |line| line.starts_with("http://"));
        Self { example, address: link.split('/').nth(2).unwrap().to_owned() }
    }

    fn cart(&self, customer: usize) -> Option<Value> {
        let response = get(&self.address, &format!("/carts/customer-{customer}"));
        (response.status == 200).then(|| response.body.trim_end().parse().unwrap())
    }
}

fn send(cluster: &Cluster, customers: impl Iterator<Item = usize>, event: &str) {
    let record = |customer| ProduceRecord {
        key: Some(format!("customer-{customer}").into()),
        ..ProduceRecord::value(event)
    };
    cluster.produce(TOPIC, customers.map(record)).unwrap();
}

/// Waits until each server has some of the carts, and each cart has this much tea.
fn until_served(servers: &[&Server], tea: u32) {
    until("all carts are served", || {
        let carts_of =
            |server: &&Server| Vec::from_iter((0..CUSTOMERS).filter_map(|customer| server.cart(customer)));
        let carts = Vec::from_iter(servers.iter().map(carts_of));

        let is_served = carts.iter().all(|carts| !carts.is_empty())
            && carts.concat() == vec![json!({ "tea": tea }); CUSTOMERS];
        if is_served { Ok(()) } else { Err(format!("{carts:?}")) }
    });
}

fn troupe(arguments: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_troupe")).args(arguments.split(' ')).output().unwrap()
}

fn printed(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn carts_survive_kill_9_and_each_abandoned_one_gets_one_reminder() {
    let cluster = Cluster::shared(KafkaVersion::V3_9_1);
    let reminders = format!("{TOPIC}-reminders");
    cluster.create_topic(TOPIC, 4, 1).unwrap();
    cluster.create_topic(&reminders, 1, 1).unwrap();
    send(cluster, 0..CUSTOMERS, r#"{"add":"tea"}"#);

    // Health names the command that creates the changelog.
    let first = Server::start(cluster, "3600");
    let advised = until("the advice", || {
        let health = get(&first.address, "/troupe/readyz").body;
        health
            .split("`troupe ")
            .nth(1)
            .and_then(|rest| rest.split('`').next())
            .map(str::to_owned)
            .ok_or(health.clone())
    });
    printed(&troupe(&advised));
    until_served(&[&first], 1);

    let second = Server::start(cluster, "2");
    until_served(&[&first, &second], 1);
    send(cluster, (0..100).flat_map(|_| 0..CUSTOMERS), r#"{"add":"tea"}"#);
    first.example.kill();
    until_served(&[&second], 101);

    // Only the carts of the killed server's last events may have a timer of an hour.
    let read_reminders =
        || cluster.java_consume(&reminders, &[("isolation.level", "read_committed")]).unwrap();
    send(cluster, 0..CUSTOMERS, r#"{"add":"cup"}"#);
    until("a reminder for each cart", || {
        let has_cup = |value: &Vec<u8>| value == br#"{"cup":1,"tea":101}"#;
        let count = read_reminders()
            .iter()
            .filter_map(|record| record.value.as_ref())
            .filter(|value| has_cup(value))
            .count();

        assert!(count <= CUSTOMERS);
        if count == CUSTOMERS { Ok(()) } else { Err(count) }
    });

    send(cluster, 0..1, r#""checkout""#);
    until("the checkout", || second.cart(0) == Some(json!({})));
    second.example.terminate();

    let print = format!("changelog --bootstrap-server {} --topic {TOPIC}", cluster.bootstrap());
    let lines = printed(&troupe(&format!("{print}-state")));
    for part in [
        "value carts[customer-0] deleted",
        "timer remind[customer-1] at 20",
        r#"= {"cup":1,"tea":101}"#,
        "of group example-carts",
    ] {
        assert!(lines.contains(part), "{lines} lacks {part}");
    }

    let records: Vec<Value> =
        serde_json::from_str(&printed(&troupe(&format!("{print}-state --output json")))).unwrap();
    assert_eq!(records.len(), lines.lines().count());
    let last =
        records.iter().rfind(|record| record["type"] == "value" && record["key"] == "customer-1").unwrap();
    assert!(last["value"] == r#"{"cup":1,"tea":101}"# && last["expires"].is_i64(), "{last}");

    let of_input = troupe(&print);
    assert!(
        !of_input.status.success()
            && String::from_utf8_lossy(&of_input.stderr).contains("none of a changelog")
    );
}
