//! `troupe config check`, and what the old consumers say about the same file.

use crate::tools::support::*;

/// Keys of the Scala consumer, Kafka 0.7, the Java consumer and MirrorMaker, and unknown ones.
const FILE: &str = "# as people have them\n\
    group.id=config-check\nzookeeper.session.timeout.ms=6000\nzookeeper.connection.timeout.ms=30000\n\
    zookeeper.sync.time.ms=2000\nclient.id=c\nsocket.timeout.ms=30000\nsocket.receive.buffer.bytes=65536\n\
    fetch.message.max.bytes=1048576\nnum.consumer.fetchers=1\nfetch.min.bytes=1\nfetch.wait.max.ms=100\n\
    queued.max.message.chunks=2\nauto.commit.enable=true\nauto.commit.interval.ms=60000\nrebalance.max.retries=4\n\
    rebalance.backoff.ms=2000\nrefresh.leader.backoff.ms=200\nconsumer.timeout.ms=500\n\
    offsets.storage=zookeeper\ndual.commit.enabled=false\noffsets.channel.backoff.ms=1000\n\
    offsets.channel.socket.timeout.ms=10000\noffsets.commit.max.retries=5\nexclude.internal.topics=true\n\
    partition.assignment.strategy=range\nzk.connect=z\ngroupid=g\nmirror.topics.whitelist=a\nexternal.key=1\n\
    enable.auto.commit=true\nkey.deserializer=x\nfetch.min.byte=1\npassword=geheim\n";

fn keys(ended: &Ended, treatment: &str) -> BTreeSet<String> {
    let rows = ended.rows();
    let rows = rows.iter().filter(|row| row["treatment"] == treatment);
    rows.map(|row| row["key"].as_str().unwrap().to_owned()).collect()
}

fn unknown_keys_match_the_warnings_of_the_scala_consumer(cluster: &Cluster) {
    let file =
        write_file(cluster, "check.properties", &format!("{FILE}zookeeper.connect=z\nfetch.max.bytes=1\n"));
    let ours = troupe(&["config", "check", &file, "--output", "json"]);
    assert_eq!(ours.code, 0, "{ours:#?}");
    cluster.create_topic("config-check", 1, 1).unwrap();
    let zookeeper = cluster.zookeeper_connect();
    let arguments = ["--zookeeper", &zookeeper, "--topic", "config-check", "--consumer.config", &file];
    let old = old_tool(cluster, SCALA_CONSOLE, &arguments);
    let log: Vec<&str> = old.errors.lines().chain(old.lines.iter().map(String::as_str)).collect();
    let warned = log.iter().filter_map(|line| line.split_once("Property ")?.1.split_once(" is not valid"));
    let warned: BTreeSet<String> = warned.map(|(key, _)| key.to_owned()).collect();
    let mut expected = keys(&ours, "unknown");
    // the old consumer does not know the Java consumer's name for auto.commit.enable
    expected.extend(keys(&ours, "overridden"));
    if version_of(cluster) == V0_8_2_2 {
        // added in 0.10.1
        expected.insert("fetch.max.bytes".to_owned());
    }
    assert_eq!(warned, expected, "{old:#?}");
}
test_on!(unknown_keys_match_the_warnings_of_the_scala_consumer: on_1_1_1; long on_0_8_2_2);

#[test]
fn an_invalid_file_exits_with_1_and_lists_its_problems() {
    let file =
        write_file(on_1_1_1(), "bad.properties", "group.id=g\nauto.offset.reset=smalest\npassword=geheim\n");
    let ended = troupe(&["config", "check", &file]);
    ended.assert(1, "cannot start with this file: 1 refused, 1 missing; 1 unknown");
    let first_words: Vec<_> = ended.words().into_iter().map(|words| words[..2].join(" ")).collect();
    assert_eq!(
        first_words,
        ["LINE KEY", "1 group.id", "2 auto.offset.reset", "3 password", "- zookeeper.connect"]
    );
    assert!(!format!("{ended:?}").contains("geheim"), "{ended:#?}");
}

#[test]
fn on_a_terminal_each_note_has_its_own_line() {
    let file = write_file(on_1_1_1(), "wide.properties", FILE);
    let screen = crate::tools::cli::on_a_terminal(&["config", "check", &file], "1");
    assert!(screen.lines().all(|line| line.len() <= 120 || line.starts_with(&file)), "{screen}");
    let rows = troupe(&["config", "check", &file, "--output", "json"]).rows();
    assert!(rows.iter().all(|row| screen.contains(row["note"].as_str().unwrap())), "{screen}");
    assert!(rows[0]["key"] == "group.id" && rows[0]["note"] == "", "{}", rows[0]);
}
