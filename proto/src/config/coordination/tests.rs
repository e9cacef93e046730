use super::*;
use crate::config::{AssignmentStrategy, OffsetReset, Parsed, Treatment, check_file};

const KAFKA: &str = "bootstrap.servers=b:9092";
const ZOOKEEPER: &str = "bootstrap.servers=b:9092\nzookeeper.connect=zk";
const BRIDGE: &str = "bootstrap.servers=b:9092\nzookeeper.connect=zk\ntroupe.coordination=bridge";

/// Reads `text` before the lines that choose the coordination, and asserts that `check_file` has the same verdict.
fn read(coordination: &str, text: &str) -> Result<Parsed, String> {
    let text = format!("group.id=g\n{text}\n{coordination}");
    let parsed = ConsumerConfig::from_properties(&text);
    assert_eq!(check_file(&text).iter().all(|it| it.treatment.starts()), parsed.is_ok(), "{text}");
    parsed.map_err(|errors| errors.to_string())
}

fn config(coordination: &str, text: &str) -> ConsumerConfig {
    read(coordination, text).unwrap().config
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

#[test]
fn brokers_alone_mean_kafka_coordination_with_the_documented_defaults() {
    let Parsed { config: kafka, report } = read(KAFKA, "").unwrap();
    assert_eq!((kafka.coordination, kafka.zookeeper(), report), (Coordination::Kafka, None, vec![]));
    assert_eq!(
        (kafka.session_timeout, kafka.heartbeat_interval, kafka.max_poll_interval),
        (None, ms(3000), ms(300_000))
    );
    for (key, default) in DEFAULTS.iter().filter(|(_, default)| !["none", "required"].contains(default)) {
        let expected = ConsumerConfig { has_default_assignors: *key != STRATEGY, ..kafka.clone() };
        assert_eq!(config(KAFKA, &format!("{key}={default}")), expected, "{key}");
    }
    assert_eq!(config(ZOOKEEPER, "troupe.coordination=kafka\nzookeeper.sync.time.ms=1"), kafka);
}

#[test]
fn java_keys_remain_notices_under_zookeeper_whatever_their_values() {
    let plain = config(ZOOKEEPER, "");
    assert_eq!((plain.coordination, plain.zookeeper().is_some()), (Coordination::Zookeeper, true));
    let aliases =
        ["max.partition.fetch.bytes", "fetch.max.wait.ms", "request.timeout.ms", "retry.backoff.ms"];
    for key in MEMBERSHIP.iter().chain(&aliases) {
        for value in ["7", "consumer", "a b", "${env:TROUPE_UNSET}"] {
            let parsed = read(ZOOKEEPER, &format!("{key}={value}")).unwrap();
            assert_eq!(parsed.config, plain, "{key}={value}");
            assert_eq!(parsed.report, [PropertyNotice::NotValid { key: (*key).into() }]);
        }
    }
}

#[test]
fn a_lost_zookeeper_address_does_not_start_a_second_group() {
    for line in [
        "zookeeper.session.timeout.ms=6000",
        "zookeper.connect=zk",
        "KAFKA_ZOOKEEPER_CONNECT=zk",
        "zk.connect=zk",
        "ssl.key.password=\nKAFKA_ZOOKEEPER_HOSTS=zk",
        "zookeeper.connect=",
        "zookeeper.connect=${env:TROUPE_UNSET}",
    ] {
        assert!(read(KAFKA, line).expect_err(line).starts_with("property `zookeeper.connect`"), "{line}");
    }
    let typed = ConsumerConfig::builder().group_id("g").bootstrap_servers("b:1");
    assert!(typed.zookeeper_session_timeout(ms(6000)).build().is_err());
}

#[test]
fn a_java_consumers_file_is_applied_without_warnings() {
    let text = "group.id=shop:orders/eu\nenable.auto.commit=false\nauto.offset.reset=earliest\ngroup.protocol=CLASSIC\n\
                session.timeout.ms=6000\nheartbeat.interval.ms=3000\nmax.poll.interval.ms=5000\ngroup.instance.id=pod-1\n\
                max.partition.fetch.bytes=900\nfetch.max.bytes=800\nfetch.max.wait.ms=500\nrequest.timeout.ms=700\n\
                retry.backoff.ms=50\nclient.id=a b";
    let Parsed { config, report } = read(KAFKA, text).unwrap();
    assert_eq!(
        (report, config.auto_commit_enable, config.auto_offset_reset),
        (vec![], false, OffsetReset::Smallest)
    );
    assert_eq!(
        (config.session_timeout, config.group_instance_id.as_deref()),
        (Some(ms(6000)), Some("pod-1"))
    );
    assert_eq!(
        [config.heartbeat_interval, config.max_poll_interval, config.drain_timeout],
        [2000, 6000, 3000].map(ms)
    );
    assert_eq!((config.fetch_message_max_bytes, config.fetch_response_max_bytes), (800, 800));
    assert_eq!(
        [config.fetch_wait_max, config.socket_timeout, config.refresh_leader_backoff],
        [500, 1000, 50].map(ms)
    );
    assert!(check_file(&format!("{KAFKA}\n{text}")).iter().all(|it| it.treatment == Treatment::ActedOn));
}

#[test]
fn assignors_are_read_in_each_clients_notation() {
    use Assignor::*;
    for (list, expected) in [
        ("roundrobin", &[RoundRobin][..]),
        ("kafkashaded.%RangeAssignor", &[Range]),
        ("range, roundrobin,range,", &[Range, RoundRobin]),
        ("%CooperativeStickyAssignor,\\\n  %RoundRobinAssignor", &[CooperativeSticky, RoundRobin]),
        ("[class %RangeAssignor, class %CooperativeStickyAssignor]", &[Range, CooperativeSticky]),
    ] {
        let list = list.replace('%', "org.apache.kafka.clients.consumer.");
        assert_eq!(config(KAFKA, &format!("{STRATEGY}={list}")).assignors, expected);
    }
    let typed =
        ConsumerConfig::builder().group_id("g").properties(KAFKA).assignors([CooperativeSticky, Range]);
    assert_eq!(typed.clone().build().unwrap().assignors, [CooperativeSticky, Range]);
    let replaced = typed.partition_assignment_strategy(AssignmentStrategy::RoundRobin);
    assert_eq!(replaced.build().unwrap().assignors, [RoundRobin]);
}

#[test]
fn the_later_of_a_typed_value_and_a_property_applies() {
    let builder = || ConsumerConfig::builder().group_id("g").properties(KAFKA).strict();
    let typed = builder().property(SESSION_TIMEOUT, "x").session_timeout(ms(7000));
    assert_eq!(typed.build().unwrap().session_timeout, Some(ms(7000)));
    let text = builder().session_timeout(ms(7000)).property(SESSION_TIMEOUT, "8000");
    assert_eq!(text.build().unwrap().session_timeout, Some(ms(8000)));
}

#[test]
fn a_bridge_commits_to_both_stores_and_keeps_its_zookeeper_strategy() {
    let text = "offsets.storage=zookeeper\npartition.assignment.strategy=roundrobin\nsession.timeout.ms=9000";
    let bridge = config(BRIDGE, text);
    assert_eq!((bridge.offsets_storage, bridge.dual_commit_enabled), (OffsetsStorage::Kafka, true));
    assert_eq!(bridge.partition_assignment_strategy, AssignmentStrategy::RoundRobin);
    assert_eq!(bridge.assignors, [Assignor::CooperativeSticky]);
    assert_eq!(bridge.fallback_assignors(), []);
    assert_eq!((bridge.session_timeout, bridge.drain_timeout), (Some(ms(9000)), ms(4000)));
}

#[test]
fn errors_name_the_key_as_it_was_written() {
    for (coordination, text, error) in [
        (KAFKA, "offsets.storage=zookeeper", "`offsets.storage`: a broker group"),
        (KAFKA, "dual.commit.enabled=true", "`dual.commit.enabled`"),
        (KAFKA, "group.protocol=share", "`group.protocol`: \"share\" is not one of classic, consumer"),
        (KAFKA, "session.timeout.ms=-1", "`session.timeout.ms`"),
        (KAFKA, "group.instance.id=a b", "`group.instance.id`"),
        (KAFKA, "group.instance.id=${env:TROUPE_UNSET}", "`group.instance.id`"),
        (KAFKA, "group.id=g # mine", "a comment needs a line of its own"),
        (KAFKA, "group.id=\"g\"", "remove the quotes"),
        (KAFKA, "enable.auto.commit=no", "`enable.auto.commit`"),
        (KAFKA, "max.partition.fetch.bytes=0", "`max.partition.fetch.bytes`: 0 is less than 1"),
        (
            KAFKA,
            "fetch.max.wait.ms=9\nrequest.timeout.ms=8",
            "`fetch.max.wait.ms`: 9 ms is more than the 8 ms of request.",
        ),
        (
            KAFKA,
            "partition.assignment.strategy=range,com.acme.RangeAssignor",
            "\"com.acme.RangeAssignor\" is not",
        ),
        (KAFKA, "partition.assignment.strategy=", "the list is empty"),
        (KAFKA, "troupe.drain.timeout.ms=150001", "half of max.poll.interval.ms"),
        (KAFKA, "troupe.coordination=bridge", "`zookeeper.connect`: required with"),
        ("", "troupe.coordination=kafka", "`bootstrap.servers`: required with"),
        ("", "bootstrap.servers=b:x", "`bootstrap.servers`"),
        ("", "bootstrap.servers=", "property `bootstrap.servers` (or `zookeeper.connect`"),
        (BRIDGE, "group.protocol=consumer", "`group.protocol`: a bridge"),
        (BRIDGE, "group.instance.id=a", "`group.instance.id`: a bridge"),
    ] {
        let errors = read(coordination, text).expect_err(text);
        assert!(errors.contains(error) && errors.lines().count() == 1, "{text}: {errors}");
    }
}

#[test]
fn keys_without_effect_are_explained() {
    for (text, treatment, why) in [
        ("max.poll.records=5", Treatment::NotNeeded, "batch size"),
        ("group.remote.assignor=range", Treatment::NotNeeded, "group.protocol=consumer"),
        (
            "partition.assignment.strategy=x\ngroup.protocol=consumer",
            Treatment::NotNeeded,
            "group.remote.assignor",
        ),
        ("fetch.max.wait.ms=x\nfetch.wait.max.ms=1", Treatment::Overridden, "takes precedence"),
        ("spring.kafka.session.timeout.ms=1", Treatment::Unknown, "did you mean session.timeout.ms?"),
    ] {
        let report = read(KAFKA, text).unwrap().report;
        assert!(report.len() == 1 && report[0].to_string().contains(why), "{report:?}");
        let checked = check_file(&format!("{text}\n{KAFKA}")).remove(0);
        assert!(checked.treatment == treatment && checked.note.contains(why), "{checked:?}");
    }
}

#[test]
fn librdkafkas_name_for_the_brokers_applies_only_if_nothing_else_names_a_cluster() {
    const LIST: &str = "metadata.broker.list=b:9092";
    let Parsed { config: alone, report } = read(LIST, "").unwrap();
    assert_eq!((alone, report), (config(KAFKA, ""), vec![]));
    assert_eq!(check_file(LIST)[0].note, "applied as bootstrap.servers");
    let tls = "security.protocol=ssl";
    assert_eq!(config("metadata.broker.list=SSL://b:9092", tls), config(KAFKA, tls));
    for other in ["zookeeper.connect=zk", "bootstrap.servers=c:1"] {
        let Parsed { config: both, report } = read(other, LIST).unwrap();
        assert_eq!((both, report.len()), (config(other, ""), 1));
    }
    assert!(read("metadata.broker.list=b:x", "").unwrap_err().starts_with("property `metadata.broker.list`"));
    assert!(read(LIST, "zookeeper.session.timeout.ms=6000").unwrap_err().contains("`zookeeper.connect`"));
}

#[test]
fn values_that_java_or_librdkafka_allow_are_accepted() {
    for (short, enabled) in [("0", false), ("F", false), ("1", true), ("t", true)] {
        for coordination in [KAFKA, ZOOKEEPER] {
            let config = config(coordination, &format!("enable.auto.commit={short}"));
            assert_eq!(config.auto_commit_enable, enabled);
        }
    }
    for key in
        ["metadata.max.age.ms", "heartbeat.interval.ms", "retry.backoff.ms", "offsets.channel.backoff.ms"]
    {
        assert_eq!(config(KAFKA, &format!("{key}=0")), config(KAFKA, &format!("{key}=100")), "{key}");
    }
    assert_eq!(config(KAFKA, "auto.commit.interval.ms=1").auto_commit_interval, ms(1));
}

/// The file lists the consumer keys of the Java client and librdkafka, without security and callbacks.
#[test]
fn every_key_of_other_consumers_is_applied_or_explained() {
    for key in include_str!("peer_keys.txt").split_whitespace() {
        let note = check_file(&format!("{key}=77\n{KAFKA}")).remove(0).note;
        assert!(!note.contains("not a property") && !note.contains("did you mean"), "{key}: {note}");
    }
}

#[test]
fn a_key_that_would_change_a_guarantee_gets_a_warning_that_says_what_differs() {
    for (line, difference) in [
        ("transactional.id=t", "output can repeat"),
        ("partitioner.class=ByRegion", "keys may move"),
        ("retries=0", "without a limit"),
        ("acks=0", "all in-sync replicas"),
        ("topic.blacklist=audit", "also reads these topics"),
        ("offset.store.method=file", "auto.offset.reset applies"),
        ("interceptor.classes=Decrypt", "as they are stored"),
        ("auto.commit.interval.ms=0\nauto.commit.enable=true", "enable.auto.commit=false"),
    ] {
        for coordination in [KAFKA, ZOOKEEPER, BRIDGE] {
            let report = read(coordination, line).unwrap().report;
            assert!(report.len() == 1 && report[0].to_string().contains(difference), "{line}: {report:?}");
        }
    }
    let strict = ConsumerConfig::builder().group_id("g").properties(KAFKA).strict();
    assert!(strict.auto_commit_interval(Duration::ZERO).auto_commit_enable(true).build().is_ok());
}

#[test]
fn librdkafkas_limit_for_prefetched_records_is_applied() {
    let queued = |text: &str| config(KAFKA, text).queued_max_bytes;

    assert_eq!(queued("queued.max.messages.kbytes=4096"), 4_096_000);
    assert_eq!(queued("queued.max.messages.kbytes=1"), 1 << 20, "one partition's fetch may exceed it");
    assert_eq!(queued("queued.max.messages.kbytes=1\nfetch.max.bytes=5000"), 5000);
    assert_eq!(queued("queued.max.messages.kbytes=2147483647"), i32::MAX as u32);
    assert_eq!(queued("queued.max.messages.kbytes=4096\ntroupe.queued.max.bytes=2000000"), 2_000_000);

    let why = read(KAFKA, "queued.max.messages.kbytes=0").unwrap_err();
    assert!(why.starts_with("property `queued.max.messages.kbytes`: 0 is less than 1"), "{why}");
}

#[test]
fn metadata_is_refreshed_at_least_as_often_as_librdkafka_would() {
    for (text, expected) in [
        ("10000\nmetadata.max.age.ms=86400000", [10_000, 10_000]),
        ("10000\ntroupe.filter.max.age.ms=70000", [5000, 70_000]),
        ("10000", [5000, 10_000]),
        ("1000", [1000, 1000]),
        ("3600000", [5000, 300_000]),
        ("-1", [5000, 300_000]),
    ] {
        let text = format!("topic.metadata.refresh.interval.ms={text}");
        let Parsed { config, report } = read(KAFKA, &text).unwrap();

        assert_eq!([config.metadata_max_age, config.filter_max_age], expected.map(ms), "{text}");
        assert_eq!(report, []);
        assert_eq!(check_file(&format!("{text}\n{KAFKA}"))[0].treatment, Treatment::ActedOn);
    }
}

#[test]
fn the_old_name_does_not_turn_on_commits_that_the_new_name_turns_off() {
    let both = "enable.auto.commit=false\nauto.commit.enable=true";
    let why = read(KAFKA, both).unwrap_err();
    assert!(why.starts_with("property `auto.commit.enable`: conflicts with enable.auto.commit"), "{why}");

    // The Scala consumer knows only the old name, and a typed method is the program's own decision.
    assert!(config(ZOOKEEPER, both).auto_commit_enable);
    let typed = ConsumerConfig::builder().group_id("g").properties(KAFKA).auto_commit_enable(true);
    assert!(typed.property("enable.auto.commit", "false").build().unwrap().auto_commit_enable);
}
