//! The settings that open-source services give to rdkafka by default, and Confluent Cloud's client files.
//!
//! Each test names the repository, the commit and the file of its settings. The testkit replaces the
//! addresses and leaves out TLS and SASL, so the security settings are only read.

use kafka_troupe::ConsumerConfig;
use kafka_troupe::config::ConsumerConfigBuilder;

use super::*;

/// Reads settings that are separated by white space.
fn strict(settings: &str) -> ConsumerConfigBuilder {
    let pairs = settings.split_whitespace().map(|setting| setting.split_once('=').unwrap());
    ConsumerConfig::builder().strict().bootstrap_servers("broker-0:9092").properties(pairs)
}

/// Asserts that a member starts without a warning, and that its loop gets a record and commits it.
fn assert_consumes_in_silence(builder: ConsumerConfigBuilder) {
    let config = builder.build().unwrap_or_else(|errors| panic!("{errors}"));

    run_on(
        || TestCluster::without_zookeeper(1),
        async |cluster| {
            let (log, _logged) = Log::begin();
            let group = cluster.group(&config.group_id);
            let commits_itself = !config.auto_commit_enable;

            let (member, mut stream) = pull_from(cluster.builder(config), "orders").await;
            group.until_owned("orders").await;
            // A member with `auto.offset.reset=latest` must find the end before the record is written.
            sleep(secs(5)).await;
            assert_delivered(cluster, &mut stream, "order").await;

            stream.ack();
            if commits_itself {
                member.commit().await.unwrap().all().unwrap();
            }
            assert!(member.shutdown().await.is_complete());
            assert_eq!(group.committed("orders", 0), Some(1));
            assert_eq!(log.warnings(), [""; 0]);
        },
    );
}

fn assert_refuses(builder: ConsumerConfigBuilder, keys: &[&str]) {
    let errors = builder.build().unwrap_err();
    let refused = Vec::from_iter(errors.problems().iter().map(|problem| problem.property().unwrap()));
    assert_eq!(refused, keys, "{errors}");
}

// getsentry/taskbroker, d6e767bf, src/config/mod.rs
#[test]
fn taskbroker() {
    assert_consumes_in_silence(strict(
        "group.id=taskworker session.timeout.ms=6000 enable.partition.eof=false enable.auto.commit=true
         auto.commit.interval.ms=5000 auto.offset.reset=latest enable.auto.offset.store=false
         queued.max.messages.kbytes=4096",
    ));
}

// parseablehq/parseable, 9155decf, src/connectors/kafka/config.rs
#[test]
fn parseable() {
    assert_consumes_in_silence(strict(
        "client.id=parseable-connect group.id=parseable-connect-cg session.timeout.ms=60000
         partition.assignment.strategy=roundrobin,range heartbeat.interval.ms=3000 max.poll.interval.ms=300000
         enable.auto.commit=false fetch.min.bytes=1 fetch.max.bytes=52428800 max.partition.fetch.bytes=1048576
         isolation.level=read_committed group.instance.id=parseable-connect-cg-ii-7
         statistics.interval.ms=10000 auto.offset.reset=earliest security.protocol=PLAINTEXT",
    ));
}

// PostHog/posthog, 10cbdf3a, rust/common/kafka/src/kafka_consumer.rs
#[test]
fn posthog() {
    let settings = "statistics.interval.ms=10000 group.id=g auto.offset.reset=earliest
                    enable.auto.offset.store=false enable.auto.commit=true auto.commit.interval.ms=5000";
    assert_consumes_in_silence(strict(settings));

    // Its option for TLS also turns off the verification of certificates.
    let with_tls = format!("{settings} security.protocol=ssl enable.ssl.certificate.verification=false");
    assert_refuses(strict(&with_tls), &["enable.ssl.certificate.verification"]);
}

// vectordotdev/vector, 1bba5c65, src/sources/kafka.rs and src/kafka.rs
#[test]
fn vector() {
    assert_consumes_in_silence(strict(
        "group.id=g auto.offset.reset=largest session.timeout.ms=10000 socket.timeout.ms=60000
         fetch.wait.max.ms=100 enable.partition.eof=false enable.auto.commit=true auto.commit.interval.ms=5000
         enable.auto.offset.store=false statistics.interval.ms=1000 client.id=vector
         security.protocol=plaintext",
    ));
}

// quickwit-oss/quickwit, fa657613, quickwit/quickwit-indexing/src/source/kafka_source.rs
#[test]
fn quickwit() {
    let settings =
        "sasl.kerberos.min.time.before.relogin=0 enable.auto.commit=false enable.partition.eof=false
                    group.id=quickwit-logs:01J9Z3Q8X5T2M7B4N6C1V0K8RD-source";
    assert_consumes_in_silence(strict(settings));

    // Its backfill mode ends at an event that Troupe does not send.
    assert_refuses(strict(settings).property("enable.partition.eof", "true"), &["enable.partition.eof"]);
}

// confluentinc/examples, f4b01c1c, clients/docs/includes/configs/cloud/{java,librdkafka}-sr.config
#[test]
fn confluent_cloud() {
    let both = "group.id=g security.protocol=SASL_SSL session.timeout.ms=45000
                schema.registry.url=https://127.0.0.1:8081 basic.auth.credentials.source=USER_INFO
                basic.auth.user.info=key:secret";
    let login =
        "org.apache.kafka.common.security.plain.PlainLoginModule required username='key' password='secret';";

    let java = strict(&format!("{both} sasl.mechanism=PLAIN client.dns.lookup=use_all_dns_ips acks=all"));
    let librdkafka = strict(&format!("{both} sasl.mechanisms=PLAIN sasl.username=key sasl.password=secret"));

    for file in [java.property("sasl.jaas.config", login), librdkafka] {
        assert_consumes_in_silence(file.clone());
        assert_eq!(file.build_producer().unwrap().client().unreported(), []);
    }
}
