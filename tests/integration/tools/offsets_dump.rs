//! `troupe offsets dump` and `offsets partition`, beside Kafka's own formatters of the same release.

use crate::tools::support::*;

const TOPIC: &str = "__consumer_offsets";
const OFFSETS: &str = "kafka.coordinator.group.GroupMetadataManager$OffsetsMessageFormatter";
const GROUPS: &str = "kafka.coordinator.group.GroupMetadataManager$GroupMetadataMessageFormatter";

const OLD: &str = "kafka.server.OffsetManager$OffsetsMessageFormatter";

/// Commits offsets for two partitions, one of them twice.
fn write(cluster: &Cluster, group: &str) {
    cluster.create_topic(group, 2, 1).unwrap();
    let client = cluster.client();
    for (partition, offset) in [(0, 5), (1, 7), (0, 1 << 53)] {
        client.commit_offset(group, group, partition, offset).unwrap();
    }
}

fn come_and_go(cluster: &Cluster, group: &str) {
    cluster.produce(group, ["a", "b", "c", "d"].map(ProduceRecord::value)).unwrap();
    let member = java(cluster, group, group, &[]);
    until_eq(4, || committed_in_kafka(cluster, group));
    member.leave().unwrap();
}

/// The partition of the offsets topic that the group is in, as `troupe` says.
fn partition(cluster: &Cluster, group: &str) -> String {
    let line = format!("offsets partition --bootstrap-server {} --group {group}", cluster.bootstrap());
    troupe_line(&(line + " --output json")).rows()[0]["partition"].to_string()
}

/// Runs Kafka's own consumer over the group's partition, up to its current end.
fn read_partition(cluster: &Cluster, group: &str, formatter: &str) -> Ended {
    let (servers, partition) = (cluster.bootstrap(), partition(cluster, group));
    let (class, flags) = if version_of(cluster) >= V3_9_1 {
        let count = cluster.log_end_offsets(TOPIC).unwrap()[partition.parse::<usize>().unwrap()];
        (JAVA_CONSOLE, format!("--bootstrap-server {servers} --offset earliest --max-messages {count}"))
    } else {
        ("kafka.tools.SimpleConsumerShell", format!("--broker-list {servers} --no-wait-at-logend"))
    };
    let line = format!("{flags} --topic {TOPIC} --partition {partition} --formatter {formatter}");
    old_tool(cluster, class, &words(&line))
}

/// The lines of Kafka's formatter that are about this group.
fn java_lines(cluster: &Cluster, group: &str, formatter: &str) -> Vec<String> {
    of_group(read_partition(cluster, group, formatter).lines, group)
}

fn of_group(lines: Vec<String>, group: &str) -> Vec<String> {
    let (offset, metadata) = (format!("[{group},"), format!("{group}::"));
    lines.into_iter().filter(|line| line.starts_with(&offset) || line.starts_with(&metadata)).collect()
}

fn dump(cluster: &Cluster, group: &str, more: &[&str]) -> Vec<String> {
    let servers = cluster.bootstrap();
    let line = [&["offsets", "dump", "--bootstrap-server", &servers, "--group", group], more].concat();
    troupe(&line).printed()
}

fn text_matches_kafkas_formatters(cluster: &Cluster) {
    let group = "dumped";
    write(cluster, group);
    come_and_go(cluster, group);
    let offsets = java_lines(cluster, group, OFFSETS);
    let groups = java_lines(cluster, group, GROUPS);
    assert!(offsets.len() >= 3 && groups.len() >= 2, "{offsets:#?} {groups:#?}");
    assert_eq!(dump(cluster, group, &["--formatter", OFFSETS]), offsets);
    assert_eq!(dump(cluster, group, &["--formatter", GROUPS]), groups);
    let both = dump(cluster, group, &[]);
    assert_eq!(both.len(), offsets.len() + groups.len(), "{both:#?}");
    // a dump of all groups has the same lines
    let servers = cluster.bootstrap();
    let all = troupe(&["offsets", "dump", "--bootstrap-server", &servers, "--formatter", "offsets"]);
    assert_eq!(of_group(all.printed(), group), offsets);
    let unknown = troupe(&["offsets", "dump", "--bootstrap-server", &servers, "--group", "unheard-of"]);
    unknown.assert(1, "has no records for group unheard-of").and_no_output();
}
test_on!(text_matches_kafkas_formatters: on_1_1_1; long on_3_9_1);

/// Compares with Kafka's formatter, which prints no line breaks and in 4.x calls the key's version `type`.
fn json_lines(cluster: &Cluster, group: &str, class: &str, least: usize) -> Vec<Value> {
    let theirs = read_partition(cluster, group, &format!("org.apache.kafka.tools.consumer.{class}"));
    let (ours, theirs) = (theirs.replay().printed(), theirs.lines.concat());
    let theirs = theirs.replace("}{\"key\"", "}\n{\"key\"").replace("{\"type\":", "{\"version\":");
    // others write to the partition as well
    let is_its = |line: &&str| line.contains(&format!("\"group\":\"{group}\""));
    let (ours, theirs) = (ours.iter().map(String::as_str).filter(is_its), theirs.lines().filter(is_its));
    let ours: Vec<_> = ours.collect();
    let theirs: Vec<_> = theirs.collect();
    assert!(theirs.len() >= least, "{class}: {theirs:#?}");
    assert_eq!(ours, theirs, "{class}");
    ours.iter().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn json_matches_kafkas_formatters(cluster: &Cluster) {
    let group = "dumped-json";
    write(cluster, group);
    come_and_go(cluster, group);
    let offsets = json_lines(cluster, group, "OffsetsMessageFormatter", 3);
    assert_eq!(
        offsets[0]["key"],
        json!({"version": 1, "data": {"group": group, "topic": group, "partition": 0}})
    );
    assert_eq!(offsets[0]["value"]["data"]["offset"], 5);
    let groups = json_lines(cluster, group, "GroupMetadataMessageFormatter", 2);
    let members = |line: &Value| line["value"]["data"]["members"].as_array().map(Vec::len);
    assert!(groups.iter().any(|line| members(line) == Some(1)), "{groups:#?}");
    cluster.client().delete_group(group).unwrap();
    // adds a tombstone for each partition
    let deleted = json_lines(cluster, group, "OffsetsMessageFormatter", offsets.len() + 2);
    assert!(deleted.iter().any(|line| line["value"].is_null()), "{deleted:#?}");
}
test_on!(json_matches_kafkas_formatters: on_3_9_1; long on_4_1_1);

#[test]
#[ignore = "long run: more versions"]
fn text_matches_the_formatter_of_0_8_2_2() {
    let (cluster, group) = (on_0_8_2_2(), "dumped");
    cluster.create_topic(group, 2, 1).unwrap();
    cluster.produce(group, (0..40).map(|n| ProduceRecord::value(n.to_string()))).unwrap();
    let zookeeper = cluster.zookeeper_connect();
    let base = ["consume", "--zookeeper", &zookeeper, "--group", group, "--topic", group, "--from-beginning"];
    let more = ["--consumer-property", "offsets.storage=kafka", "--max-messages", "40"];
    assert_eq!(troupe(&[&base[..], &more].concat()).printed().len(), 40);
    let said = java_lines(cluster, group, OLD);
    assert!(said.len() >= 2, "{said:#?}");
    assert_eq!(dump(cluster, group, &["--formatter", OLD]), said);
}

#[test]
fn json_rows_have_every_field_and_latest_keeps_the_last_value() {
    let (cluster, group) = (on_4_1_1(), "rows");
    write(cluster, group);
    let servers = cluster.bootstrap();
    let base = ["offsets", "dump", "--bootstrap-server", &servers, "--group", group, "--output", "json"];
    let rows = troupe(&base).rows();
    let offsets = |rows: &[Value]| -> Vec<(Value, Value)> {
        let of = rows.iter().filter(|row| row["kind"] == "offset");
        of.map(|row| (row["partition"].clone(), row["value"]["offset"].clone())).collect()
    };
    assert_eq!(offsets(&rows), [(json!(0), json!(5)), (json!(1), json!(7)), (json!(0), json!(1_u64 << 53))]);
    let first = &rows[0];
    assert_eq!((&first["group"], &first["topic"]), (&json!(group), &json!(group)));
    assert_eq!(first["value"]["expire_timestamp"], Value::Null, "{first}");
    assert_eq!(first["record"]["partition"].to_string(), partition(cluster, group));
    assert!(first["value"]["commit_timestamp"].as_i64() > Some(1_600_000_000_000), "{first}");
    let latest = troupe(&[&base[..], &["--latest"]].concat()).rows();
    assert_eq!(offsets(&latest), [(json!(1), json!(7)), (json!(0), json!(1_u64 << 53))]);
    cluster.client().delete_group(group).unwrap();
    let deleted = troupe(&base).rows();
    assert!(deleted.iter().any(|row| row["deleted"] == true && row["value"].is_null()), "{deleted:#?}");
    let nothing = troupe(&[&base[..], &["--latest"]].concat());
    assert_eq!((nothing.code, nothing.rows().len()), (1, 0), "{nothing:#?}");
}

/// Has its own cluster, because an open transaction hides the commits of other groups too.
#[test]
fn latest_omits_the_offsets_of_aborted_and_open_transactions() {
    let (cluster, group) = (&Cluster::like_shared(V3_9_1).start().unwrap(), "transactional");
    write(cluster, group);
    let mut producer = cluster.java_producer(V3_9_1, &[("transactional.id", group)]).unwrap();
    for offset in [8, 9, 10] {
        producer.begin().unwrap();
        producer.send_offset(group, group, 1, offset).unwrap();
        match offset {
            8 => producer.commit().map(drop).unwrap(),
            9 => producer.abort().unwrap(),
            _ => {}
        }
    }
    let line =
        format!("offsets dump --bootstrap-server {} --group {group} --output json", cluster.bootstrap());
    let last = |ended: &Ended| ended.rows().last().unwrap()["value"]["offset"].clone();
    assert_eq!(last(&troupe_line(&line)), 10, "the history has every record");
    let latest = || troupe_line(&format!("{line} --latest"));
    assert_eq!(last(latest().assert(0, "has an open transaction")), 8);
    producer.abort().unwrap();
    until_eq(false, || latest().errors.contains("open transaction"));
    assert_eq!(last(&latest()), 8);
}

#[test]
fn an_offsets_formatter_says_once_that_an_ordinary_topic_has_no_offsets() {
    let cluster = on_4_1_1();
    topic(cluster, "not-offsets", 1, 3);
    for formatter in [OFFSETS, "org.apache.kafka.tools.consumer.GroupMetadataMessageFormatter"] {
        let ended = troupe_line(&format!(
            "consume --bootstrap-server {} --topic not-offsets --from-beginning --max-messages 3 --formatter {formatter}",
            cluster.bootstrap()
        ));
        ended.assert(0, "not-offsets-0 at offset 0 is not a record of __consumer_offsets").and_no_output();
        assert_eq!(ended.errors.matches("is not a record").count(), 1, "{ended:#?}");
    }
}

#[test]
fn the_partition_of_a_group_follows_its_java_hash_code() {
    let base = ["offsets", "partition", "--group", "console-consumer-50059"];
    let said = |more: &[&str]| troupe(&[&base[..], more].concat());
    assert_eq!(said(&["--count", "50"]).words()[1][1..], ["10", "50"]);
    assert_eq!(said(&[]).words()[1][1..], ["10", "50"], "the default count");
    assert_eq!(said(&["--count", "0"]).code, 2);
    let cluster = on_1_1_1();
    write(cluster, "partition-of");
    let by_zookeeper = said(&["--zookeeper", &cluster.zookeeper_connect(), "--output", "json"]).rows();
    let by_brokers = said(&["--bootstrap-server", &cluster.bootstrap(), "--output", "json"]).rows();
    assert_eq!(by_zookeeper, by_brokers);
}

#[test]
fn follow_prints_later_commits() {
    let (cluster, group) = (on_3_9_1(), "followed");
    write(cluster, group);
    let servers = cluster.bootstrap();
    let line =
        ["offsets", "dump", "--bootstrap-server", &servers, "--group", group, "--follow", "--output", "json"];
    let mut dump = Troupe::start(&line);
    let offset = || -> i64 {
        let row: Value = serde_json::from_str(&dump.next_lines(1)[0]).unwrap();
        row["value"]["offset"].as_i64().expect("an offset")
    };
    assert_eq!([offset(), offset(), offset()], [5, 7, 1 << 53]);
    cluster.client().commit_offset(group, group, 1, 8).unwrap();
    assert_eq!(offset(), 8);
    assert_eq!(dump.process.ended().unwrap(), None);
}
