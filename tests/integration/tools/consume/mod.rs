//! `troupe consume`, alone and together with the Scala consumer.

mod broker_group;
mod filters;
mod formatters;
mod handover;

mod refusals;
mod script_lines;
mod stored_in_kafka;
mod temporary_groups;
mod without_group;

use std::time::{Duration, Instant};

use troupe_cluster::Proxy;

use crate::tools::support::*;

/// Starts `troupe consume` with exactly these arguments.
fn start(arguments: &[&str]) -> Troupe {
    Troupe::start(&[&["consume"], arguments].concat())
}

/// Starts to consume a topic from the beginning, in a temporary group that commits often.
fn temporary(cluster: &Cluster, topic: &str, more: &[&str]) -> Troupe {
    start(&[&words(&temporary_flags(cluster, topic)), more].concat())
}

fn temporary_flags(cluster: &Cluster, topic: &str) -> String {
    let connect = cluster.zookeeper_connect();
    format!("--zookeeper {connect} --topic {topic} --from-beginning --property auto.commit.interval.ms=50")
}

fn temporary_groups(znodes: &Znodes) -> impl Iterator<Item = String> {
    znodes.children("/consumers").into_iter().filter(|group| group.starts_with("console-consumer-"))
}

fn produce(cluster: &Cluster, topic: &str, lines: &[String]) {
    cluster.produce(topic, lines.iter().cloned().map(Into::into)).unwrap();
}

fn topic_with(cluster: &Cluster, name: &str, partitions: i32, lines: &[String]) {
    cluster.create_topic(name, partitions, 1).unwrap();
    produce(cluster, name, lines);
}

fn numbered(from: usize, to: usize) -> Vec<String> {
    (from..to).map(|n| format!("line {n} with spaces, tab\tand UTF-8: é€")).collect()
}

fn set(lines: Vec<String>) -> BTreeSet<String> {
    lines.into_iter().collect()
}

fn from_beginning_is_refused_unless_existing_offsets_are_deleted(cluster: &Cluster) {
    topic_with(cluster, "again", 2, &numbered(0, 10));
    let begin = ["--from-beginning", "--max-messages", "10"];
    assert_eq!(Troupe::consume(cluster, "again", "again", &begin).end().printed().len(), 10);
    let znodes = Znodes::of(cluster);
    znodes.assert_left("again", "again", 10);
    let ours = Troupe::consume(cluster, "again", "again", &begin).end();
    let theirs = scala_console(cluster, "again", "again", &begin);
    let refused = "Found previous offset information for this group again. Please use --delete-consumer-offsets to \
                   delete previous offsets metadata\n";
    assert_eq!((ours.code, theirs.code), (1, 1), "{ours:?} {theirs:?}");
    assert_eq!(ours.errors, refused);
    assert!(theirs.errors.ends_with(refused), "{theirs:?}");
    znodes.assert_left("again", "again", 10);

    let more = [&begin[..], &["--delete-consumer-offsets"]].concat();
    let again = Troupe::consume(cluster, "again", "again", &more).end().printed();
    assert_eq!(set(again), set(numbered(0, 10)));
    znodes.assert_left("again", "again", 10);
}
test_on!(from_beginning_is_refused_unless_existing_offsets_are_deleted: on_1_1_1; long on_3_9_1);

fn a_new_group_starts_at_the_log_end(cluster: &Cluster) {
    topic_with(cluster, "ends", 2, &numbered(0, 10));
    let troupe = Troupe::consume(cluster, "ends", "ends", &["--max-messages", "3"]);
    let znodes = Znodes::of(cluster);
    // the start position is committed before the first fetch
    until_eq(10, || znodes.committed("ends", "ends"));
    produce(cluster, "ends", &numbered(10, 13));
    assert_eq!(set(troupe.end().printed()), set(numbered(10, 13)));
    znodes.assert_left("ends", "ends", 13);
}
test_on!(a_new_group_starts_at_the_log_end: on_1_1_1; long on_3_9_1);

fn ends_when_no_record_comes(cluster: &Cluster) {
    topic_with(cluster, "quiet", 2, &numbered(0, 5));
    // on a loaded machine the timeout may expire before the first record
    let ended = until("a run that receives all records", || {
        let (begun, flags) =
            (Instant::now(), words("--from-beginning --delete-consumer-offsets --timeout-ms 2000"));
        let ended = Troupe::consume(cluster, "quiet", "quiet", &flags).end();
        assert!(begun.elapsed() >= Duration::from_secs(2), "{ended:?}");
        (ended.lines.len() == 5).then_some(ended)
    });
    assert_eq!(ended.said(), "No record for 2s.\nProcessed a total of 5 messages\n");
    assert_eq!(set(ended.printed()), set(numbered(0, 5)));
    Znodes::of(cluster).assert_left("quiet", "quiet", 5);
}
test_on!(ends_when_no_record_comes: on_1_1_1; long on_3_9_1);

fn a_signal_commits_exactly_the_printed_records(cluster: &Cluster) {
    topic_with(cluster, "signals", 3, &numbered(0, 20_000));
    let znodes = Znodes::of(cluster);
    let mut all = Vec::new();
    for (signal, begin) in [(Signal::INT, "--from-beginning"), (Signal::TERM, "--skip-on-error")] {
        let troupe = Troupe::consume(cluster, "signals", "signals", &[begin, "--threads", "2"]);
        all.extend(troupe.next_lines(100));
        let ended = troupe.stop(signal);
        all.extend(ended.printed());
        assert!(all.len() < 15_000, "{} lines: in the middle", all.len());
        znodes.assert_left("signals", "signals", all.len());
    }
    let rest = (20_000 - all.len()).to_string();
    all.extend(Troupe::consume(cluster, "signals", "signals", &["--max-messages", &rest]).end().printed());
    assert_eq!(all.len(), 20_000);
    assert_eq!(set(all), set(numbered(0, 20_000)));
}
test_on!(a_signal_commits_exactly_the_printed_records: on_1_1_1; long on_3_9_1);

/// A proxy to the cluster's ZooKeeper, and its connect string.
fn proxied(cluster: &Cluster) -> (Proxy, String) {
    let zookeeper = cluster.zookeeper().connect();
    let proxy = Proxy::start(zookeeper.as_str()).unwrap();
    let connect = cluster.zookeeper_connect().replacen(&zookeeper, &proxy.address(), 1);
    (proxy, connect)
}

fn a_signal_during_startup_leaves_no_znodes(cluster: &Cluster) {
    let (zookeeper, connect) = proxied(cluster);
    let start = || {
        until_eq(0, || zookeeper.connections());
        zookeeper.freeze();
        // these outlast the test's patience
        let timeouts = "--property zookeeper.connection.timeout.ms=120000 --property zookeeper.session.timeout.ms=120000";
        let troupe = start(&words(&format!("--zookeeper {connect} --group early --topic early {timeouts}")));
        until("a connection", || zookeeper.connections() > 0);
        troupe.process.signal(Signal::INT).unwrap();
        troupe
    };
    let troupe = start();
    zookeeper.heal();
    assert_eq!(troupe.end().printed(), [""; 0]);
    Znodes::of(cluster).assert_left("early", "early", 0);

    // a second signal, over a second later, exits without waiting for ZooKeeper
    let mut troupe = start();
    until("the exit", || {
        troupe.process.signal(Signal::TERM).unwrap();
        troupe.process.ended().unwrap()
    });
    assert_eq!(troupe.end().printed(), [""; 0]);
}
test_on!(a_signal_during_startup_leaves_no_znodes: on_1_1_1; long on_3_9_1);

/// The final commit fails, so the records are redelivered.
fn a_signal_exits_while_zookeeper_is_unreachable(cluster: &Cluster) {
    topic_with(cluster, "cut", 1, &numbered(0, 3));
    let (zookeeper, connect) = proxied(cluster);
    let arguments = ["--zookeeper", &connect, "--group", "cut", "--topic", "cut", "--from-beginning"];
    let troupe = start(&[&arguments[..], &["--property", "zookeeper.session.timeout.ms=3000"]].concat());
    assert_eq!(troupe.next_lines(3), numbered(0, 3));
    zookeeper.cut();
    assert_eq!(troupe.stop(Signal::INT).printed(), [""; 0]);
    let again = Troupe::consume(cluster, "cut", "cut", &["--max-messages", "3"]).end().printed();
    assert_eq!(again, numbered(0, 3));
    Znodes::of(cluster).assert_left("cut", "cut", 3);
}
test_on!(a_signal_exits_while_zookeeper_is_unreachable: on_1_1_1; long on_3_9_1);

/// The file that Kafka shipped, with common additions.
fn takes_a_consumer_properties_file(cluster: &Cluster) {
    topic_with(cluster, "file", 1, &numbered(0, 6));
    let text = format!(
        "# Licensed to the Apache Software Foundation (ASF) under one or more\n\
         # see kafka.consumer.ConsumerConfig for more details\n\n\
         # Zookeeper connection string\n\
         # comma separated host:port pairs, each corresponding to a zk\n\
         zookeeper.connect={}\n\n\
         # timeout in ms for connecting to zookeeper\n\
         zookeeper.connection.timeout.ms=30000\n\n\
         #consumer group id\n\
         group.id=file\n\n\
         #consumer timeout\n\
         #consumer.timeout.ms=5000\n\
         auto.offset.reset : smallest\n\
         num.consumer.fetchers=2\n\
         socket.receive.buffer.bytes=1048576\n\
         key.deserializer=org.apache.kafka.common.serialization.StringDeserializer\n\
         zk.connect=localhost:1\n",
        cluster.zookeeper_connect()
    );
    let file = &write_file(cluster, "consumer.properties", &text);
    let printing = ["--property", "print.offset=true", "--property", "print.partition=true"];
    let arguments = ["--consumer.config", file, "--property", "num.consumer.fetchers=1", "--topic", "file"];
    let more = ["--max-messages", "6", "--group", "file"];
    let ended = start(&[&arguments[..], &printing, &more].concat()).end();
    assert_eq!(
        ended.said(),
        "Property socket.receive.buffer.bytes is ignored: the operating system sizes the receive buffer\n\
         Property key.deserializer is not valid: Java consumer property; set a decoder on the subscription\n\
         Property zk.connect is not valid: obsolete Kafka 0.7 property; use zookeeper.connect\n\
         Processed a total of 6 messages\n"
    );
    let expected = numbered(0, 6).into_iter().enumerate();
    let expected: Vec<_> = expected.map(|(n, line)| format!("Partition:0\tOffset:{n}\t{line}")).collect();
    assert_eq!(ended.code, 0);
    assert_eq!(ended.lines, expected);
    let znodes = Znodes::of(cluster);
    znodes.assert_left("file", "file", 6);
}
test_on!(takes_a_consumer_properties_file: on_1_1_1; long on_3_9_1);
