//! The README's program and the default features `json`, `sasl` and `tls`, on real servers.

use std::process::Command;
use std::sync::mpsc::channel;

use kafka_troupe::{ConsumerConfig, ConsumerSystem, Json, Subscription};
use troupe_cluster::secure::{Listener, PASSWORD, Resource, SecureCluster, login};
use troupe_cluster::{Cluster, KafkaVersion, Process, until_async};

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

#[tokio::test]
async fn a_zookeeper_group_reads_json_over_tls_and_sasl() {
    let cluster = SecureCluster::shared();
    cluster.create_topic("numbers", 1, 1).unwrap();
    cluster.produce("numbers", ["1", "2", "3"].map(Into::into)).unwrap();
    cluster.grant("bob", "READ", Resource::Topic("numbers"));
    let file = cluster.client_file(Listener::SaslSsl) + &login("SCRAM-SHA-256", "bob", PASSWORD);
    let config = ConsumerConfig::builder().properties(&file).zookeeper_connect(cluster.zookeeper_connect());
    let config = config.group_id("numbers").property("auto.offset.reset", "earliest").build().unwrap();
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
