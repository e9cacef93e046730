//! SASL mechanisms, rejected logins and re-authentication.

use std::time::Duration;

use kafka_troupe::ConsumerConfig;
use kafka_troupe::config::ProducerConfigBuilder;
use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::status::Health;
use kafka_troupe_actors::broker_connection::{BrokerConnection, ConnectOptions};
use kafka_troupe_proto::kafka::fetch::{FetchPartition, FetchRequest, FetchTopic};
use kafka_troupe_proto::kafka::metadata::MetadataRequest;
use troupe_cluster::secure::{Listener, PASSWORD, Resource, SecureCluster, login};
use troupe_cluster::{KafkaVersion, ProduceRecord, until_async};

use crate::security::observe::{fails_with, offsets, tool};
use crate::security::support::{RECORDS, config, read_all, refusal, start, topic};

const MECHANISMS: [&str; 4] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];

async fn check_mechanisms(cluster: &SecureCluster, mechanisms: &[&str]) {
    let topic = topic(cluster, "mechanisms");
    cluster.create_topic("produced", 1, 1).unwrap();
    let mut offsets = 0..;
    for (mechanism, listener) in mechanisms.iter().zip([Listener::SaslSsl, Listener::SaslPlaintext].repeat(2))
    {
        let file = cluster.client_file(listener) + &login(mechanism, "alice", PASSWORD);
        assert_eq!(cluster.java_reads(&file, topic), Ok(RECORDS), "{file}");
        let producer = Producer::start(ProducerConfigBuilder::new().properties(&file)).await.unwrap();
        let written = producer.send(Outgoing::to("produced").value(*mechanism)).await.unwrap();
        assert_eq!(written.offset, offsets.next(), "{file}");
        read_all(cluster, topic, &(file + "offsets.storage=kafka\n")).await;
    }
}

async fn check_refusals(cluster: &SecureCluster) {
    let plaintext_port = format!("bootstrap.servers={}\n", cluster.address(Listener::Plaintext));
    for (listener, lines, cause, setting) in [
        (
            Listener::SaslSsl,
            login("PLAIN", "alice", "hunter2"),
            "PLAIN authentication failed",
            "sasl.jaas.config",
        ),
        (
            Listener::SaslPlaintext,
            login("SCRAM-SHA-256", "alice", "hunter2"),
            "invalid credentials",
            "sasl.jaas.config",
        ),
        (
            Listener::SaslSsl,
            login("SCRAM-SHA-512", "nobody", "hunter2"),
            "invalid credentials",
            "sasl.jaas.config",
        ),
        (Listener::SaslPlaintext, plaintext_port, "does not use SASL", "security.protocol"),
    ] {
        let file = cluster.client_file(listener) + &lines;
        let producer = Producer::start(ProducerConfigBuilder::new().properties(&file)).await;
        let of_producer = producer.expect_err(&file).to_string();
        for error in [refusal(cluster, &file).await, of_producer, tool(&file, "groups list").unwrap_err()] {
            assert!(
                error.contains(cause) && error.contains(setting) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}

#[actix::test]
async fn every_mechanism_reads_and_writes_with_a_java_client_file() {
    check_mechanisms(SecureCluster::shared(), &MECHANISMS).await;
}

#[actix::test]
async fn a_wrong_login_stops_members_producers_and_tools() {
    let cluster = SecureCluster::shared();
    check_refusals(cluster).await;
    let error =
        refusal(cluster, &(cluster.client_file(Listener::Reauth) + &login("PLAIN", "alice", PASSWORD))).await;
    assert!(
        error.contains("has not enabled PLAIN; set sasl.mechanism") && error.contains("SCRAM-SHA-512"),
        "{error}"
    );
}

/// Kafka 0.10.2 exchanges raw messages, and Kafka 1.1 has no session lifetime.
#[actix::test]
#[ignore = "long run: more versions"]
async fn other_kafka_versions_accept_and_reject_logins() {
    for (version, count) in
        [(KafkaVersion::V0_10_2_2, 3), (KafkaVersion::V1_1_1, 3), (KafkaVersion::V4_1_1, 4)]
    {
        let cluster = SecureCluster::start(version, |builder| builder).unwrap();
        check_mechanisms(&cluster, &MECHANISMS[..count]).await;
        check_refusals(&cluster).await;
    }
}

/// SASLprep would remove the soft hyphen and split the ligature.
#[actix::test]
async fn scram_escapes_the_name_and_does_not_normalize_the_password() {
    let (cluster, user, password) = (SecureCluster::shared(), "cn=a,b", "pä\u{ad}ss,=\u{fb01}");
    cluster.add_scram_user(user, password);
    let file = cluster.client_file(Listener::SaslPlaintext) + &login("SCRAM-SHA-256", user, password);
    let mut connection = connect(&config(cluster, "unused", &file)).await;
    connection.call(&MetadataRequest { topics: None }).await.unwrap();
}

pub async fn connect(config: &ConsumerConfig) -> BrokerConnection {
    let server = &config.bootstrap_servers.addresses()[0];
    BrokerConnection::connect(&server.host, server.port, ConnectOptions::from(config)).await.unwrap()
}

/// The broker closes a connection that sends a request more than two seconds after its last login.
#[actix::test]
async fn one_connection_outlives_its_sessions_while_idle_and_in_long_polls() {
    let cluster = SecureCluster::shared();
    let partition = FetchPartition { partition: 0, offset: RECORDS as i64, max_bytes: 1, leader_epoch: -1 };
    let long_poll = FetchRequest {
        max_wait_ms: 2200,
        min_bytes: 1,
        max_bytes: 1,
        read_committed: false,
        session_id: 0,
        session_epoch: -1,
        topics: vec![FetchTopic { topic: topic(cluster, "long-poll").into(), partitions: vec![partition] }],
        forgotten: Vec::new(),
        rack: "".into(),
    };
    let mut connection = connect(&config(cluster, "unused", &cluster.client_file(Listener::Reauth))).await;
    tokio::time::sleep(Duration::from_millis(2200)).await;
    for _ in 0..2 {
        assert!(connection.fetch(&long_poll).await.unwrap().partitions[0].1.error.is_ok());
    }
}

#[actix::test]
async fn a_running_member_reports_a_changed_password_and_recovers() {
    let (cluster, name) = (SecureCluster::shared(), "rotated");
    cluster.add_scram_user(name, PASSWORD);
    cluster.grant(name, "READ", Resource::Topic(topic(cluster, name)));
    cluster.grant(name, "READ", Resource::Group(name));
    let file = cluster.client_file(Listener::Reauth) + &login("SCRAM-SHA-512", name, PASSWORD);
    let member =
        start(cluster, name, &format!("{file}group.id={name}\noffsets.storage=kafka\n")).await.unwrap();
    let mut stream = member.streams(name).remove(0);
    offsets(&mut stream, RECORDS).await;
    cluster.add_scram_user(name, "another");
    fails_with(&member, "the password in sasl.jaas.config").await;
    cluster.produce(name, [ProduceRecord::value("later")]).unwrap();
    cluster.add_scram_user(name, PASSWORD);
    assert_eq!(offsets(&mut stream, 1).await, [RECORDS as i64]);
    let _ = member.commit().await.unwrap();
    assert!(cluster.client().committed_offsets(name, name).unwrap()[&0] >= RECORDS as i64);
    until_async("the member is healthy", async || member.health().await == Health::Healthy).await;
    member.shutdown().await;
}
