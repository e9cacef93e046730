//! `troupe offsets copy`, read by the old tools.

use crate::tools::support::*;

/// A group and a topic of its name, of 4 partitions.
struct Case {
    cluster: &'static Cluster,
    group: &'static str,
    znodes: Znodes,
}

impl Case {
    fn new(cluster: &'static Cluster, group: &'static str) -> Self {
        topic(cluster, group, 4, 100);
        Self { cluster, group, znodes: Znodes::of(cluster) }
    }

    fn copy(&self, from: &str, to: &str, flags: &[&str]) -> Ended {
        let (connect, bootstrap) = (self.cluster.zookeeper_connect(), self.cluster.bootstrap());
        let servers = ["--zookeeper", &connect, "--bootstrap-server", &bootstrap, "--group", self.group];
        troupe(&[&["offsets", "copy"], &servers[..], &["--from", from, "--to", to], flags].concat())
    }

    /// Old offset, new offset and note of each row, as JSON.
    fn rows(&self, from: &str, to: &str, flags: &[&str], code: i32) -> Vec<[Value; 3]> {
        let copied = self.copy(from, to, &[flags, &["--output", "json"]].concat());
        assert_eq!(copied.code, code, "{copied:#?}");
        copied
            .rows()
            .iter()
            .map(|row| ["old_offset", "new_offset", "note"].map(|key| row[key].clone()))
            .collect()
    }

    fn commit(&self, offsets: &[(i32, i64)]) {
        offsets.iter().for_each(|(partition, offset)| {
            self.znodes.commit(self.group, self.group, *partition, *offset);
        });
    }

    fn in_kafka(&self) -> BTreeMap<i32, i64> {
        self.cluster.client().committed_offsets(self.group, self.group).unwrap()
    }

    fn in_zookeeper(&self) -> BTreeMap<i32, i64> {
        self.znodes.offsets(self.group, self.group)
    }
}

#[test]
fn kafkas_tools_read_offsets_copied_in_either_direction() {
    let case = Case::new(on_1_1_1(), "copied");
    let (connect, bootstrap) = (case.cluster.zookeeper_connect(), case.cluster.bootstrap());
    case.commit(&[(0, 3), (1, 5), (2, 7)]);
    let all_new = [3, 5, 7].map(|offset| [Value::Null, json!(offset), Value::Null]);
    assert_eq!(case.rows("zookeeper", "kafka", &["--dry-run"], 0), all_new);
    assert_eq!(case.in_kafka(), BTreeMap::new(), "a dry run");
    assert_eq!(case.rows("zookeeper", "kafka", &[], 0), all_new);
    let described =
        old_groups(case.cluster, &["--bootstrap-server", &bootstrap, "--describe", "--group", "copied"]);
    let offsets = described.words()[1..].iter().map(|row| row[..3].join(" ")).collect();
    assert_eq!(sorted(offsets), ["copied 0 3", "copied 1 5", "copied 2 7"]);

    // the offsets in Kafka advance, except for one that is lowered
    let client = case.cluster.client();
    [(0, 9), (1, 1), (3, 2)].iter().for_each(|(partition, offset)| {
        client.commit_offset("copied", "copied", *partition, *offset).unwrap();
    });
    let back = case.rows("kafka", "zookeeper", &[], 0);
    assert_eq!(back[0], [json!(3), json!(9), Value::Null]);
    assert_eq!(back[1], [json!(5), Value::Null, json!("1 in kafka is lower: not set (see --allow-lower)")]);
    assert_eq!(back[2], [json!(7), Value::Null, json!("the same in both")]);
    assert_eq!(back[3], [Value::Null, json!(2), Value::Null]);
    assert_eq!(case.in_zookeeper(), BTreeMap::from([(0, 9), (1, 5), (2, 7), (3, 2)]));
    let lowered = case.rows("kafka", "zookeeper", &["--allow-lower"], 0);
    assert_eq!(lowered[1], [json!(5), json!(1), Value::Null]);
    // the group's description by --zookeeper leaves out what has no owner
    let file = case.cluster.folder().join("copied.offsets");
    let flags = ["--zkconnect", &connect, "--group", "copied", "--output-file", file.to_str().unwrap()];
    old_tool(case.cluster, "kafka.tools.ExportZkOffsets", &flags).printed();
    let mut exported: Vec<_> = std::fs::read_to_string(file).unwrap().lines().map(str::to_owned).collect();
    exported.sort_unstable();
    let line = |(partition, offset)| format!("/consumers/copied/offsets/copied/{partition}:{offset}");
    assert_eq!(exported, [(0, 9), (1, 1), (2, 7), (3, 2)].map(line));
}

#[test]
fn deleted_topics_and_invalid_offsets_are_not_copied() {
    let case = Case::new(on_3_9_1(), "copied-odd");
    case.commit(&[(0, 3)]);
    case.znodes.commit("copied-odd", "deleted", 0, 9);
    let rows = case.rows("zookeeper", "kafka", &[], 0);
    assert_eq!(rows[1], [Value::Null, Value::Null, json!("no such topic: not set")]);
    assert_eq!(case.in_kafka(), BTreeMap::from([(0, 3)]));
    assert_eq!(
        case.cluster.client().committed_offsets_of("copied-odd", "deleted", 1).unwrap(),
        BTreeMap::new()
    );

    case.commit(&[(0, 4)]);
    case.znodes.put("/consumers/copied-odd/offsets/copied-odd/1", "five");
    case.copy("zookeeper", "kafka", &[]).assert(1, "copied-odd/1");
    assert_eq!(case.in_kafka(), BTreeMap::from([(0, 3)]), "nothing is set");
    case.copy("zookeeper", "kafka", &["--topic", "no"]).assert(1, "has no offsets in zookeeper");
    assert_eq!(case.copy("kafka", "kafka", &[]).code, 2);
}

#[test]
fn only_missing_offsets_are_copied_while_members_commit_to_both_stores() {
    let case = Case::new(on_1_1_1(), "copied-two");
    topic(case.cluster, "copied-two-left", 2, 10);
    let both = ["offsets.storage=kafka", "dual.commit.enabled=true"];
    let member = Troupe::join(case.cluster, "copied-two", "copied-two", 1, &both);
    until_committed(|| case.in_zookeeper());
    until_committed(|| case.in_kafka());
    // a topic that the group no longer consumes
    case.znodes.commit("copied-two", "copied-two-left", 0, 3);
    case.znodes.commit("copied-two", "copied-two-left", 1, 4);
    case.cluster.client().commit_offset("copied-two", "copied-two-left", 1, 1).unwrap();
    let rows = case.rows("zookeeper", "kafka", &[], 0);
    let same = json!("the same in both");
    assert!(rows[..4].iter().all(|row| row[1].is_null() && row[2] == same), "{rows:#?}");
    assert_eq!(rows[4], [Value::Null, json!(3), Value::Null]);
    assert_eq!(
        rows[5][1..],
        [Value::Null, json!("4 in zookeeper; kafka has an offset and the group has members: not set")]
    );
    let left = case.cluster.client().committed_offsets("copied-two", "copied-two-left").unwrap();
    assert_eq!(left, BTreeMap::from([(0, 3), (1, 1)]));
    member.leave();
}

#[test]
fn nothing_is_copied_during_a_rebalance() {
    let case = Case::new(on_1_1_1(), "copied-moving");
    case.commit(&[(0, 3), (1, 5)]);
    let record = r#"{"version":1,"subscription":{"copied-moving":1},"pattern":"static","timestamp":"1"}"#;
    case.znodes.ephemeral("/consumers/copied-moving/ids/copied-moving_a", record);
    let owner = |partition: i32| format!("/consumers/copied-moving/owners/copied-moving/{partition}");
    // its partitions have no owner for a moment; it commits to ZooKeeper alone
    let refused = case.copy("zookeeper", "kafka", &[]);
    refused.assert(1, "copied-moving-0");
    assert!(refused.errors.contains("has no owner"), "{refused:#?}");
    (0..4).for_each(|partition| case.znodes.ephemeral(&owner(partition), "copied-moving_a-0"));
    case.copy("zookeeper", "kafka", &[]).assert(1, "do not commit to both stores");
    assert_eq!(case.in_kafka(), BTreeMap::new());
}

#[test]
fn a_member_that_joins_during_the_copy_is_detected() {
    let (cluster, _lock) = exclusive();
    let case = Case::new(cluster, "copied-late");
    case.commit(&[(0, 3)]);
    let join = || case.znodes.ephemeral("/consumers/copied-late/ids/copied-late_a", "{}");
    let line = "offsets copy --group copied-late --from zookeeper --to kafka";
    interleave(cluster, line, join).assert(1, "have just changed");
    assert_no_offsets_topic(cluster);
}

fn until_committed(look: impl Fn() -> BTreeMap<i32, i64>) {
    until_eq(100, || look().values().sum::<i64>());
}

#[test]
fn nothing_is_copied_while_members_of_the_new_protocol_run() {
    let case = Case::new(on_4_1_1(), "copied-new");
    case.commit(&[(0, 3)]);
    let java = java(case.cluster, "copied-new", "copied-new", &["group.protocol=consumer"]);
    until_committed(|| case.in_kafka());
    case.copy("zookeeper", "kafka", &[]).assert(1, "members that brokers coordinate");
    java.leave().unwrap();
    case.znodes.commit("copied-new", "copied-new", 0, 1);
    let back = case.rows("kafka", "zookeeper", &[], 0);
    assert!(back.iter().all(|row| row[1].is_i64()), "{back:#?}");
    assert_eq!(case.in_zookeeper(), case.in_kafka());
}
