//! The properties of a producer.

use std::collections::HashMap;
use std::time::Duration;

use kafka_troupe::ConsumerConfig;
use kafka_troupe::config::{
    ConsumerConfigBuilder, Parsed, ProducerConfig, ProducerConfigBuilder, SaslConfig, TlsConfig,
    ZooKeeperSecurity,
};

fn with(text: &str) -> ConsumerConfigBuilder {
    ConsumerConfig::builder().bootstrap_servers("b:9092").properties(text)
}

fn warnings(builder: ConsumerConfigBuilder) -> Vec<String> {
    builder.build_producer().unwrap().client().unreported().iter().map(ToString::to_string).collect()
}

fn refused(builder: ConsumerConfigBuilder) -> String {
    builder.build_producer().unwrap_err().to_string()
}

#[test]
fn only_brokers_are_required() {
    let config = ConsumerConfig::builder()
        .property("metadata.broker.list", "b:9092")
        .strict()
        .build_producer()
        .unwrap();
    assert_eq!(config.client().client_id, "troupe-producer");
    assert_eq!((config.delivery_timeout().as_secs(), config.max_block().as_secs()), (120, 60));
    let in_zookeeper = ConsumerConfig::builder().zookeeper_connect("z:2181").group_id("g");
    let in_zookeeper = in_zookeeper.property("zookeeper.connection.timeout.ms", "9000").strict();
    let client = in_zookeeper.build_producer().unwrap().client().clone();
    assert_eq!((&*client.client_id, client.zookeeper_connection_timeout.as_secs()), ("troupe-producer", 9));
    assert_eq!(refused(ConsumerConfig::builder()), "missing required property `bootstrap.servers`");
    let why = refused(ConsumerConfig::builder().env("NO_SUCH"));
    assert_eq!(why, "property `bootstrap.servers`: required; set NO_SUCH_BOOTSTRAP_SERVERS");
}

#[test]
fn the_names_of_java_and_librdkafka_apply() {
    let java = "sasl.password=p\nacks=all\nlinger.ms=20\nbuffer.memory=2048\nmax.request.size=900\n\
        compression.type=lz4\ndelivery.timeout.ms=7000\nenable.idempotence=true";
    let librdkafka = "sasl.password=p\nrequest.required.acks=-1\nqueue.buffering.max.ms=20.0\n\
        queue.buffering.max.kbytes=2\nmessage.max.bytes=900\ncompression.codec=lz4\nmessage.timeout.ms=7000";
    let both = "request.timeout.ms=50\nretry.backoff.ms=30\nmax.block.ms=0\nsecurity.protocol=SASL_PLAINTEXT\n\
        sasl.mechanism=PLAIN\nsasl.username=u";
    for text in [java, librdkafka] {
        let config = with(text).properties(both).strict().build_producer().unwrap();
        let client = config.client();
        let times = [client.output_linger, client.socket_timeout, client.refresh_leader_backoff];
        assert_eq!(times.map(|it| it.as_millis()), [20, 50, 30]);
        assert_eq!((config.delivery_timeout().as_millis(), config.max_block().as_millis()), (7000, 0));
        assert_eq!((client.output_max_bytes, client.output_record_max_bytes), (2048, 900));
        assert!(client.compression_type == "lz4" && client.security.sasl.is_some());
    }
}

#[test]
fn values_that_mean_no_limit_become_the_largest() {
    let text =
        "message.timeout.ms=0\nmax.block.ms=9223372036854775807\nqueue.buffering.max.kbytes=2147483647";
    let config = with(text).build_producer().unwrap();
    let client = config.client();
    let values = [
        config.delivery_timeout().as_millis(),
        config.max_block().as_millis(),
        client.output_max_bytes.into(),
    ];
    assert_eq!(values, [i32::MAX as u128; 3]);
}

/// The file lists the producer keys of Kafka 4.4 and librdkafka 2.16, without security and callbacks.
#[test]
fn every_key_of_other_producers_is_applied_or_answered() {
    let default = format!("{:?}", with("").build_producer().unwrap());
    for key in include_str!("peer_keys.txt").split_whitespace() {
        match with("").property(key, "77").build_producer() {
            Ok(config) => {
                let shown = format!("{config:?}");
                let is_unneeded = with("").property(key, "any text").strict().build_producer().is_ok();
                assert!((shown != default || is_unneeded) && !shown.contains("NotValid"), "{key}");
            }
            Err(errors) => assert_eq!(errors.problems()[0].property(), Some(key)),
        }
    }
}

#[test]
fn a_setting_without_effect_warns_and_fails_in_strict_mode() {
    for (text, expected) in [
        ("acks=1", "acks is ignored: every record waits for all in-sync replicas"),
        (
            "linger.ms=1\ntroupe.output.linger.ms=2",
            "linger.ms is ignored: troupe.output.linger.ms is also set",
        ),
        ("linger.ms=1\nqueue.buffering.max.ms=2", "queue.buffering.max.ms is ignored: linger.ms is also set"),
        ("lingr.ms=1", "did you mean linger.ms?"),
    ] {
        let warnings = warnings(with(text));
        assert!(warnings.len() == 1 && warnings[0].contains(expected), "{warnings:?}");
        assert_eq!(refused(with(text).strict()), warnings[0]);
    }
}

#[test]
fn errors_name_the_key_as_given_and_its_variable() {
    for (key, value) in [
        ("transactional.id", "payments"),
        ("partitioner.class", "com.example.ByRegion"),
        ("partitioner", "fnv1a"),
        ("linger.ms", "-1"),
        ("linger.ms", "NaN"),
        ("buffer.memory", "0"),
        ("compression.codec", "brotli"),
        ("message.timeout.ms", "5"),
        ("request.timeout.ms", "soon"),
        ("max.block.ms", "${env:NO_SUCH_VARIABLE}"),
    ] {
        for prefix in ["KAFKA_", ""] {
            let name = format!("{prefix}{}", key.replace('.', "_").to_uppercase());
            let why = refused(with("").variables(prefix, [(&name, value)]));
            assert!(why.starts_with(&format!("property `{key}`")), "{why}");
            assert!(why.ends_with(&format!("(set by {name})")), "{why}");
        }
    }
}

#[test]
fn references_are_resolved() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "wait=250").unwrap();
    let builder = with("").property("max.block.ms", &format!("${{file:{}:wait}}", file.path().display()));
    assert_eq!(builder.build_producer().unwrap().max_block().as_millis(), 250);
}

#[test]
fn the_properties_of_a_group_are_skipped() {
    let group = "group.id=billing\nzookeeper.connect=z:2181\noffsets.storage=zookeeper\nsession.timeout.ms=soon\n\
        enable.auto.commit=false\nmax.poll.records=5\nclient.rack=a\ngroup.instance.id=${env:NO_SUCH_VARIABLE}\n\
        auto.offset.reset=never\nzookeeper.ssl.client.enable=maybe\ntroupe.exactly.once=false";
    assert_eq!(warnings(with(group).strict()), [""; 0]);
    let warnings = warnings(with(group).exactly_once(true).strict());
    assert!(warnings.len() == 1 && warnings[0].contains("outside a member's transactions"), "{warnings:?}");
}

#[test]
fn a_member_applies_no_producer_key_and_names_its_own() {
    let builder = with("group.id=g\nlinger.ms=50\ntransactional.id=t").variables("", [("RETRIES", "3")]);
    let Parsed { config, report, .. } = builder.build_with_report().unwrap();
    assert_eq!(config, with("group.id=g").build().unwrap());
    assert_eq!(report.len(), 2);
    assert!(report[0].to_string().ends_with("use troupe.output.linger.ms"), "{report:?}");
}

#[test]
fn the_builder_of_a_producer_applies_each_setting_without_a_group() {
    let sasl = SaslConfig::plain("billing", "secret");
    let builder = ProducerConfigBuilder::new()
        .bootstrap_servers("b:9092")
        .client_id("invoices")
        .linger(Duration::from_millis(20))
        .tls(TlsConfig::default())
        .sasl(sasl.clone())
        .property("max.block.ms", "250")
        .properties("delivery.timeout.ms=30000");

    let config = builder.build().unwrap();
    assert_eq!(config.max_block().as_millis(), 250);
    assert_eq!(config.delivery_timeout().as_secs(), 30);

    let client = config.client();
    assert_eq!(client.client_id, "invoices");
    assert_eq!(client.output_linger.as_millis(), 20);
    assert_eq!(client.security.tls, Some(TlsConfig::default()));
    assert_eq!(client.security.sasl, Some(sasl));

    let security = ZooKeeperSecurity::default().digest("billing", "secret");
    let builder =
        ProducerConfigBuilder::new().zookeeper_connect("z:2181").zookeeper_security(security.clone());
    assert_eq!(ProducerConfig::try_from(builder).unwrap().client().security.zookeeper, security);
}

#[test]
fn the_builder_of_a_producer_names_what_is_missing_or_unknown() {
    let why = ProducerConfigBuilder::new().env("NO_SUCH").build().unwrap_err().to_string();
    assert_eq!(why, "property `bootstrap.servers`: required; set NO_SUCH_BOOTSTRAP_SERVERS");

    let misspelt = ProducerConfigBuilder::new().bootstrap_servers("b:9092").property("lingr.ms", "1");
    assert!(misspelt.clone().build().is_ok());
    assert!(misspelt.strict().build().unwrap_err().to_string().contains("lingr.ms"));
}

#[test]
fn both_builders_take_properties_as_text_as_a_map_and_as_other_pairs() {
    // A pair has no escapes, so its backslash stays.
    let pairs = [("bootstrap.servers", "b:9092"), ("client.id", "billing"), ("client.rack", r"a\b")];
    let owned = Vec::from_iter(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let map = HashMap::<_, _>::from_iter(owned.clone());
    let text = "bootstrap.servers=b:9092\nclient.id=billing\nclient.rack=a\\\\b".to_owned();

    for member in [
        ConsumerConfig::builder().properties(&text),
        ConsumerConfig::builder().properties(pairs),
        ConsumerConfig::builder().properties(&owned),
        ConsumerConfig::builder().properties(&map),
    ] {
        let config = member.group_id("g").strict().build().unwrap();
        assert_eq!((&*config.client_id, config.client_rack.as_deref()), ("billing", Some(r"a\b")));
    }

    for producer in [
        ProducerConfigBuilder::new().properties(text),
        ProducerConfigBuilder::new().properties(&pairs[..2]),
        ProducerConfigBuilder::new().properties(map),
    ] {
        assert_eq!(producer.build().unwrap().client().client_id, "billing");
    }

    let why = refused(with("").properties([("linger.ms", "5"), ("linger.ms", "soon")]));
    assert!(why.contains("linger.ms"), "{why}");
}
