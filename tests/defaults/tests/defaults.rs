//! The README's programs and the default features `json`, `sasl` and `tls`, on real servers.

use std::process::Command;
use std::sync::mpsc::channel;

use kafka_troupe::decoder::Json;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};
use troupe_cluster::secure::{Listener, PASSWORD, Resource, SecureCluster, login};
use troupe_cluster::{Cluster, KafkaVersion, Process, Running, until_async};

#[test]
fn the_program_of_the_readme_consumes_from_a_plain_kafka_4() {
    let (_, program) = include_str!("../../../examples/quickstart.rs").split_once("\n\n").unwrap();
    assert!(include_str!("../../../README.md").contains(program), "the README differs from the example");
    let cluster = Cluster::builder().kafka(KafkaVersion::V4_1_1).zookeepers(0).start().unwrap();
    cluster.create_topic("events", 4, 1).unwrap();
    cluster.produce("events", (0..20).map(|number| format!("event {number}").into())).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_readme"));
    let mut program = Process::with_lines(command.env("BROKERS", cluster.bootstrap())).unwrap();
    program
        .until("all records", |it| it.lines().iter().filter(|line| line.contains(": event ")).count() == 20);
    program.terminate().unwrap();
    assert!(program.wait().unwrap().success());
    assert_eq!(cluster.client().committed_offsets("quickstart", "events").unwrap().values().sum::<i64>(), 20);
}

/// Starts the README's actix program.
fn start_actix_program(zookeeper: &str) -> Process {
    let (_, program) = include_str!("../../../examples/quickstart_actix.rs").split_once("\n\n").unwrap();
    assert!(include_str!("../../../README.md").contains(program), "the README differs from the example");

    Process::with_lines(Command::new(env!("CARGO_BIN_EXE_readme_actix")).env("ZOOKEEPER", zookeeper)).unwrap()
}

#[test]
fn the_actix_program_of_the_readme_prints_a_full_topic_in_a_zookeeper_group() {
    let cluster = Cluster::start(KafkaVersion::V0_8_2_2, 1).unwrap();
    cluster.create_topic("orders", 4, 1).unwrap();
    let mut orders = Vec::from_iter((0..20).map(|number| format!("order {number}")));
    cluster.produce("orders", orders.iter().map(|order| order.clone().into())).unwrap();

    let mut program = start_actix_program(&cluster.zookeeper_connect());
    program.until("all orders", |program| program.lines().len() >= orders.len());
    program.terminate().unwrap();
    assert!(program.wait().unwrap().success());

    let mut printed = program.lines();
    printed.sort();
    orders.sort();
    assert_eq!(printed, orders);
    let committed = Running::at(&cluster.zookeeper_connect()).unwrap().zookeeper_offsets("billing", "orders");
    assert_eq!(committed.unwrap().values().sum::<i64>(), 20);
}

#[test]
fn the_actix_program_of_the_readme_says_that_zookeeper_is_down() {
    let address = format!("127.0.0.1:{}", troupe_cluster::free_port().unwrap());
    let mut program = start_actix_program(&address);

    let is_advice = |line: &String| line.contains(&address) && line.contains("check the address");
    program.until("an error that names ZooKeeper", |program| program.lines().iter().any(is_advice));
    program.kill().unwrap();
}

#[tokio::test]
async fn a_zookeeper_group_reads_json_over_tls_and_sasl() {
    let cluster = SecureCluster::shared();
    cluster.create_topic("numbers", 1, 1).unwrap();
    cluster.produce("numbers", ["1", "2", "3"].map(Into::into)).unwrap();
    cluster.grant("bob", "READ", Resource::Topic("numbers"));
    let file = cluster.client_file(Listener::SaslSsl) + &login("SCRAM-SHA-256", "bob", PASSWORD);
    let config = ConsumerConfig::builder().properties(&file).zookeeper_connect(cluster.zookeeper_connect());
    let config = config.group_id("numbers").build().unwrap();
    let ((sender, received), mut numbers) = (channel(), Vec::new());
    let json = Subscription::topic("numbers").decoder(Json::<i64>::new());
    let json = json.handle_async(async move |record| sender.send(record.into_decoded()));
    let member = ConsumerSystem::builder(config).subscription(json).start().await.unwrap();
    until_async("three records", async || {
        numbers.extend(received.try_iter());
        numbers.len() >= 3
    })
    .await;
    member.shutdown().await;
    assert_eq!(numbers[..3], [1, 2, 3]);
}
