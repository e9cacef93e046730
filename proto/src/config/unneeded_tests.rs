//! The settings that Troupe accepts in silence, although it does not apply them.

use super::*;

const KINDS: [&str; 5] = [
    "group.id=g\nbootstrap.servers=b:1",
    "group.id=g\nzookeeper.connect=z",
    "group.id=g\nbootstrap.servers=b:1\nzookeeper.connect=z\ntroupe.coordination=bridge",
    "group.id=g\nbootstrap.servers=b:1\ntroupe.coordination=share",
    "bootstrap.servers=b:1\ntroupe.coordination=none",
];

fn strict(kind: &str, text: &str) -> ConsumerConfigBuilder {
    ConsumerConfig::builder().strict().properties(text).properties(kind)
}

fn refused_keys(builder: ConsumerConfigBuilder) -> Vec<String> {
    let errors = builder.build().unwrap_err();
    errors.problems().iter().map(|problem| problem.property().unwrap().to_owned()).collect()
}

#[test]
fn a_setting_that_changes_nothing_is_accepted_in_silence() {
    for line in [
        "acks=all",
        "enable.idempotence=true",
        "client.dns.lookup=use_all_dns_ips",
        "enable.partition.eof=false",
        "enable.partition.eof=F",
        "allow.auto.create.topics=false",
        "statistics.interval.ms=10000",
        "debug=cgrp,fetch",
        "reconnect.backoff.max.ms=1000",
        "socket.keepalive.enable=true",
        "receive.buffer.bytes=-1",
        "kafka.metrics.polling.interval.secs=5",
        "interceptor.classes=",
        "sasl.password=",
        "sasl.kerberos.min.time.before.relogin=0",
        "value.deserializer=org.apache.kafka.common.serialization.ByteArrayDeserializer",
    ] {
        for kind in KINDS {
            let parsed = strict(kind, line).build_with_report().unwrap_or_else(|why| panic!("{kind}: {why}"));
            assert_eq!(parsed.report, [], "{line}");
            assert_eq!(parsed.config, strict(kind, "").build().unwrap(), "{line}");

            let checked = check_file(&format!("{line}\n{kind}")).remove(0);
            assert!(checked.treatment == Treatment::NotNeeded && !checked.note.is_empty(), "{checked:?}");

            let producer = strict(kind, line).build_producer().unwrap_or_else(|why| panic!("{kind}: {why}"));
            assert_eq!(producer.client().unreported(), [], "{line}");
        }
    }
}

#[test]
fn a_setting_that_would_change_a_result_a_limit_or_security_is_refused() {
    for line in [
        "acks=0",
        "client.dns.lookup=resolve_canonical_bootstrap_servers_only",
        "enable.partition.eof=true",
        "enable.partition.eof=${env:TROUPE_UNSET}",
        "allow.auto.create.topics=true",
        "max.poll.records=5",
        "receive.message.max.bytes=2000000",
        "receive.buffer.bytes=4096",
        "broker.address.family=v4",
        "interceptor.classes=Decrypt",
        "value.deserializer=io.confluent.kafka.serializers.KafkaAvroDeserializer",
        "sasl.kerberos.kinit.cmd=login",
        "sasl.mechanism=PLAIN",
        "no.such.key=1",
    ] {
        for kind in KINDS {
            let (key, _) = line.split_once('=').unwrap();
            assert_eq!(refused_keys(strict(kind, line)), [key]);
        }
    }
}

#[test]
fn two_names_of_a_property_may_have_the_same_value() {
    let member = |text| strict(KINDS[0], text);

    assert!(member("max.partition.fetch.bytes=900\nfetch.message.max.bytes=900").build().is_ok());
    assert!(member("message.timeout.ms=9000\ndelivery.timeout.ms=9000").build_producer().is_ok());

    assert!(member("max.partition.fetch.bytes=900\nfetch.message.max.bytes=901").build().is_err());
    assert!(member("buffer.memory=9000\nqueue.buffering.max.kbytes=9000").build_producer().is_err());
}

#[test]
fn a_member_without_a_group_can_share_the_environment_of_a_group() {
    let variables = [("KAFKA_GROUP_ID", "g"), ("KAFKA_GROUP_INSTANCE_ID", "pod-1")];
    let parsed =
        strict(KINDS[4], "session.timeout.ms=45000").variables("KAFKA", variables).build_with_report();
    assert_eq!(parsed.unwrap().report, []);

    // Beside `assign`, librdkafka commits offsets under this name.
    assert_eq!(refused_keys(strict(KINDS[4], "group.id=g")), ["group.id"]);
}

#[test]
fn only_a_variable_that_a_reference_names_may_set_no_property() {
    let with = |text, name| strict(KINDS[0], text).variables("CARGO", [(name, "x")]);

    // Cargo sets this variable for a test.
    let referring = with("client.id=${env:CARGO_PKG_NAME}", "CARGO_PKG_NAME");
    assert_eq!(referring.build_with_report().unwrap().report, []);
    assert!(with("group.instance.id=${env:CARGO_PKG_NAME}", "CARGO_PKG_NAME").build_producer().is_ok());

    assert_eq!(refused_keys(with("client.id=${env:CARGO_PKG_NAME}", "CARGO_PKG")), ["pkg"]);
    assert_eq!(refused_keys(with("client.id=${other:CARGO_PKG_NAME}", "CARGO_PKG_NAME")), ["pkg.name"]);
}

#[test]
fn a_producer_accepts_only_the_values_that_describe_it() {
    let class = |name| format!("org.apache.kafka.common.serialization.{name}Serializer");

    for (key, accepted, refused) in [
        ("socket.receive.buffer.bytes", "0", "4096"),
        ("queue.buffering.max.messages", "0", "1000"),
        ("metadata.cluster.check.enable", "false", "true"),
        ("value.serializer", class("ByteArray").as_str(), class("Long").as_str()),
    ] {
        let builds = |value| strict(KINDS[4], "").property(key, value).build_producer().is_ok();
        assert!(builds(accepted) && !builds(refused), "{key}");
    }
}
