//! `troupe offsets get` beside `GetOffsetShell`.

use crate::support::now_ms;
use crate::tools::support::*;

const CLASS: &str = "kafka.tools.GetOffsetShell";

/// A topic whose three partitions have 5, 5 and 0 records.
fn topic(cluster: &Cluster, name: &str) {
    cluster.create_topic(name, 3, 1).unwrap();
    produce(cluster, name);
}

fn produce(cluster: &Cluster, name: &str) {
    let record = |n| ProduceRecord { partition: Some(n % 2), ..ProduceRecord::value("x") };
    cluster.produce(name, (0..10).map(record)).unwrap();
}

/// Asserts that both tools print the same lines, and returns Troupe's.
fn same_lines(cluster: &Cluster, class: &str, flags: &[&str]) -> Vec<String> {
    let bootstrap = cluster.bootstrap();
    let flags = [&["--broker-list", &*bootstrap], flags].concat();
    let ours = troupe(&[&["offsets", "get"], &*flags].concat()).printed();
    let old = sorted(old_tool(cluster, class, &flags).printed());
    assert_eq!(sorted(troupe(&[&[class], &*flags].concat()).printed()), old, "{flags:?}");
    // since 3.0, Kafka's tool omits partitions without an offset
    let is_told = |line: &&String| version_of(cluster) < V3_9_1 || !line.ends_with(':');
    let told = sorted(ours.iter().filter(is_told).cloned().collect());
    assert_eq!(told, old, "{flags:?}");
    ours
}

fn ends_and_chosen_partitions(cluster: &Cluster, class: &str) {
    topic(cluster, "got");
    assert_eq!(
        same_lines(cluster, class, &["--topic", "got", "--time", "-1"]),
        ["got:0:5", "got:1:5", "got:2:0"]
    );
    let first = same_lines(cluster, class, &["--topic", "got", "--time", "-2", "--partitions", "0,2"]);
    assert_eq!(first, ["got:0:0", "got:2:0"]);
}

#[test]
#[ignore = "long run: more versions"]
fn log_offsets_and_times_match_0_8_2_2() {
    let cluster = on_0_8_2_2();
    ends_and_chosen_partitions(cluster, CLASS);
    // these brokers know only the modification times of segments
    let long_ago = same_lines(cluster, CLASS, &["--topic", "got", "--time", "1000"]);
    assert_eq!(long_ago, ["got:0:", "got:1:", "got:2:"]);
    let to_come = same_lines(cluster, CLASS, &["--topic", "got", "--time", "99999999999999"]);
    assert_eq!(to_come, ["got:0:5", "got:1:5", "got:2:0"]);
}

#[test]
fn log_offsets_match_1_1_1() {
    ends_and_chosen_partitions(on_1_1_1(), CLASS);
}

#[test]
fn log_offsets_and_times_match_3_9_1() {
    let cluster = on_3_9_1();
    let class = "org.apache.kafka.tools.GetOffsetShell";
    ends_and_chosen_partitions(cluster, class);
    let between = now_ms() + 1;
    until("a later millisecond", || now_ms() > between);
    produce(cluster, "got");
    for (time, lines) in [
        ("earliest", ["got:0:0", "got:1:0", "got:2:0"]),
        ("latest", ["got:0:10", "got:1:10", "got:2:0"]),
        ("1000", ["got:0:0", "got:1:0", "got:2:"]),
        (&between.to_string(), ["got:0:5", "got:1:5", "got:2:"]),
        ("99999999999999", ["got:0:", "got:1:", "got:2:"]),
    ] {
        assert_eq!(same_lines(cluster, class, &["--topic", "got", "--time", time]), lines, "{time}");
    }
    // a pattern, with the default time
    assert_eq!(same_lines(cluster, class, &["--topic", "go.", "--partitions", "0"]), ["got:0:10"]);
}

#[test]
fn partition_patterns_match_3_9_1() {
    let cluster = on_3_9_1();
    let class = "org.apache.kafka.tools.GetOffsetShell";
    ["got-by-pattern", "got-by-pattern-2"].iter().for_each(|name| topic(cluster, name));
    for (patterns, count) in [
        ("got-by-pattern:1", 1),
        ("got-by-pattern:0-2,got-by-pattern-2:2-", 3),
        ("got-by-.*:-1", 2),
        ("got-by-pattern", 3),
        ("got-by-pattern.*:1-,:77", 4),
    ] {
        let lines = same_lines(cluster, class, &["--topic-partitions", patterns]);
        assert_eq!(lines.len(), count, "{patterns}: {lines:?}");
    }
    let bootstrap = cluster.bootstrap();
    let get = ["offsets", "get", "--bootstrap-server", &bootstrap, "--topic-partitions"];
    let none = troupe(&[&get[..], &["got-by-pattern:3-"]].concat());
    none.assert(1, "no partition matches").and_no_output();
    for (wrong, why) in [(&["t:x"][..], "TOPIC:2-5"), (&["t:1", "--topic", "t"], "cannot be used with")] {
        troupe(&[&get[..], wrong].concat()).assert(2, why);
    }
}

#[test]
fn a_missing_topic_or_partition_exits_with_1_and_is_not_created() {
    let cluster = on_4_1_1();
    topic(cluster, "got");
    let bootstrap = cluster.bootstrap();
    let get =
        |flags: &[&str]| troupe(&[&["offsets", "get", "--bootstrap-server", &*bootstrap], flags].concat());
    let missing = get(&["--topic", "got", "--partitions", "1,9"]);
    assert_eq!((missing.code, &*missing.lines), (1, &["got:1:5".to_owned()][..]), "{missing:#?}");
    assert!(missing.said().starts_with("got-9: there is no such partition"), "{missing:#?}");
    get(&["--topic", "got-no"]).assert(1, "there is no topic got-no").and_no_output();
    assert!(!cluster.client().topics().unwrap().contains(&"got-no".to_owned()));

    let rows = get(&["--topic", "got", "--partitions", "1,9", "--output", "json"]).rows();
    assert_eq!(rows[0], json!({"topic": "got", "partition": 1, "offset": 5, "error": null}));
    assert!(rows[1]["offset"].is_null() && rows[1]["error"].is_string(), "{rows:?}");
    for wrong in [["--time", "-4"], ["--time", "yesterday"], ["--offsets", "2"]] {
        assert_eq!(get(&wrong).code, 2, "{wrong:?}");
    }
}
