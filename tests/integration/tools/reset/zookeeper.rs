//! Groups that are coordinated through ZooKeeper.

use super::*;

/// A topic with two partitions of 10 records each, and a group of its name.
struct Group {
    cluster: &'static Cluster,
    name: &'static str,
    znodes: Znodes,
}

impl Group {
    fn on(cluster: &'static Cluster, name: &'static str) -> Self {
        topic(cluster, name, 2, 20);
        Self { cluster, name, znodes: Znodes::of(cluster) }
    }

    fn commit(&self, offsets: [i64; 2]) {
        for (partition, offset) in (0..).zip(offsets) {
            self.znodes.commit(self.name, self.name, partition, offset);
        }
    }

    fn offset(&self, partition: i32) -> Option<String> {
        self.znodes.data(&format!("/consumers/{0}/offsets/{0}/{partition}", self.name))
    }

    fn offsets(&self) -> [Option<String>; 2] {
        [0, 1].map(|partition| self.offset(partition))
    }

    #[track_caller]
    fn reset(&self, more: &[&str]) -> Ended {
        let connect = self.cluster.zookeeper_connect();
        reset(&[&["--zookeeper", &connect, "--group", self.name], more].concat())
    }

    /// The next `count` records that the Scala consumer reads, sorted.
    fn read_by_scala(&self, count: usize) -> Vec<String> {
        let (name, connect) = (self.name, self.cluster.zookeeper_connect());
        let file = write_file(self.cluster, name, &format!("group.id={name}\nauto.commit.enable=false\n"));
        let line =
            format!("--zookeeper {connect} --topic {name} --consumer.config {file} --max-messages {count}");
        sorted(old_tool(self.cluster, SCALA_CONSOLE, &words(&line)).printed())
    }

    fn read_by_ours(&self, count: usize) -> Vec<String> {
        let flags = ["--max-messages", &count.to_string(), "--property", "auto.commit.enable=false"];
        sorted(Troupe::consume(self.cluster, self.name, self.name, &flags).end().printed())
    }
}

fn texts(offsets: [i64; 2]) -> [Option<String>; 2] {
    offsets.map(|offset| Some(offset.to_string()))
}

/// The values of the records from these offsets on: records went to partitions 1 and 0 in turn.
fn from(offsets: [usize; 2]) -> Vec<String> {
    let place = |n: &usize| ((n + 1) % 2, n / 2);
    let wanted = (0..20).filter(|n| place(n).1 >= offsets[place(n).0]);
    sorted(wanted.map(|n| format!("record {n}")).collect())
}

fn both_consumers_resume_at_the_new_offsets(cluster: &'static Cluster) {
    let group = Group::on(cluster, "reset-zk-read");
    group.commit([9, 2]);
    let dry = group.reset(&["--all-topics", "--to-offset", "7"]);
    assert_eq!((dry.code, group.offsets()), (0, texts([9, 2])), "{dry:#?}");
    let done = group.reset(&["--all-topics", "--to-offset", "7", "--execute"]);
    assert_eq!((done.code, group.offsets()), (0, texts([7, 7])), "{done:#?}");
    assert_eq!(done.rows(), dry.rows());
    let old: Vec<_> = done.rows().iter().map(|row| row["old_offset"].as_i64()).collect();
    assert_eq!(old, [Some(9), Some(2)]);

    assert_eq!(group.read_by_scala(6), from([7, 7]));
    // the console consumer may have committed, so reset again
    group.reset(&["--all-topics", "--to-offset", "7", "--execute"]);
    assert_eq!(group.read_by_ours(6), from([7, 7]));
    group.reset(&["--topic", &format!("{}:0", group.name), "--shift-by", "-3", "--execute"]);
    let moved = group.offsets();
    let begin = moved.clone().map(|offset| offset.unwrap().parse().unwrap());
    let expected = from(begin);
    assert_eq!(group.read_by_ours(expected.len()), expected, "{moved:?}");
}
test_on!(both_consumers_resume_at_the_new_offsets: on_1_1_1; long on_0_8_2_2);

fn earliest_and_latest_match_update_offsets_in_zk(cluster: &'static Cluster) {
    let group = Group::on(cluster, "reset-zk-ends");
    let connect = cluster.zookeeper_connect();
    let text = format!("group.id={}\nzookeeper.connect={connect}\n", group.name);
    let file = write_file(cluster, group.name, &text);
    for (old, ours, offset) in [("latest", "--to-latest", 10), ("earliest", "--to-earliest", 0)] {
        let arguments = [old, &file, group.name];
        let old = old_tool(cluster, "kafka.tools.UpdateOffsetsInZK", &arguments);
        assert_eq!(group.offsets(), texts([offset; 2]));
        old.assert_reproduced();
        group.commit([3, 4]);
        let done = group.reset(&["--topic", group.name, ours, "--execute"]);
        assert_eq!((done.code, group.offsets()), (0, texts([offset; 2])), "{done:#?}");
    }
}
test_on!(earliest_and_latest_match_update_offsets_in_zk: on_1_1_1; long on_0_8_2_2);

fn a_group_with_a_member_is_refused(cluster: &'static Cluster) {
    let group = Group::on(cluster, "reset-zk-live");
    let refused = |member: &str| {
        until_eq((texts([10, 10]), vec![member.to_owned()]), || {
            (group.offsets(), group.znodes.members(group.name))
        });
        for action in ["--execute", "--dry-run"] {
            let ended = group.reset(&["--all-topics", "--to-earliest", action]);
            assert_eq!((ended.code, group.offsets()), (1, texts([10, 10])), "{member}: {ended:#?}");
            assert!(ended.errors.contains("it has members") && ended.errors.contains(member), "{ended:#?}");
        }
    };
    let ours = Troupe::join(cluster, group.name, group.name, 1, &["consumer.id=ours"]);
    refused("reset-zk-live_ours");
    ours.leave();
    let scala = scala(cluster, group.name, (group.name, 1), &["consumer.id=scala"]);
    refused("reset-zk-live_scala");
    scala.leave().unwrap();
    let ended = group.reset(&["--all-topics", "--to-earliest", "--execute"]);
    assert_eq!((ended.code, group.offsets()), (0, texts([0, 0])), "{ended:#?}");
}
test_on!(a_group_with_a_member_is_refused: on_1_1_1; long on_0_8_2_2);

#[test]
fn with_dual_commit_both_stores_are_lowered() {
    let group = Group::on(on_1_1_1(), "reset-zk-dual");
    let client = group.cluster.client();
    group.commit([9, 5]);
    client.commit_offset(group.name, group.name, 0, 8).unwrap();
    client.commit_offset(group.name, group.name, 1, 10).unwrap();
    let ended = group.reset(&["--all-topics", "--to-offset", "4", "--execute"]);
    assert_eq!((ended.code, group.offsets()), (0, texts([4, 4])), "{ended:#?}");
    let stored = client.committed_offsets(group.name, group.name).unwrap();
    assert_eq!(stored, BTreeMap::from([(0, 4), (1, 4)]));
    // the larger was the position
    let old: Vec<_> = ended.rows().iter().map(|row| row["old_offset"].as_i64()).collect();
    assert_eq!(old, [Some(9), Some(10)]);
    let notes = |ended: &Ended| ended.rows().iter().map(|row| row["note"].clone()).collect::<Vec<_>>();
    assert_eq!(notes(&ended), ["stored 9 in ZooKeeper, 8 in Kafka", "stored 5 in ZooKeeper, 10 in Kafka"]);
    let ended = group.reset(&["--all-topics", "--to-offset", "4"]);
    assert_eq!(notes(&ended), [Value::Null, Value::Null], "the same in both");

    // a group whose offsets are in Kafka alone gets none in ZooKeeper
    group.znodes.delete(&format!("/consumers/{0}/offsets/{0}/0", group.name));
    group.znodes.delete(&format!("/consumers/{0}/offsets/{0}/1", group.name));
    let ended = group.reset(&["--all-topics", "--to-latest", "--execute"]);
    assert_eq!((ended.code, group.offsets()), (0, [None, None]), "{ended:#?}");
    let stored = client.committed_offsets(group.name, group.name).unwrap();
    assert_eq!(stored, BTreeMap::from([(0, 10), (1, 10)]));
}

#[test]
fn a_group_on_a_kraft_cluster_is_reset() {
    let group = Group::on(on_4_1_1(), "reset-zk-kraft");
    group.commit([9, 2]);
    let servers = group.cluster.bootstrap();
    let arguments = ["--bootstrap-server", &servers, "--all-topics", "--to-offset", "7", "--execute"];
    let ended = group.reset(&arguments);
    assert_eq!((ended.code, group.offsets()), (0, texts([7, 7])), "{ended:#?}");
}

#[test]
fn members_of_a_kafka_group_of_the_same_name_prevent_the_reset() {
    let group = Group::on(on_1_1_1(), "reset-zk-kafka");
    group.commit([3, 4]);
    let member = java(group.cluster, group.name, group.name, &[]);
    until_eq(20, || committed_in_kafka(group.cluster, group.name));
    let ended = group.reset(&["--all-topics", "--to-earliest", "--execute"]);
    assert_eq!((ended.code, group.offsets()), (1, texts([3, 4])), "{ended:#?}");
    assert!(ended.errors.contains("its state in Kafka is Stable"), "{ended:#?}");
    member.leave().unwrap();
    until_eq(0, || group.reset(&["--all-topics", "--to-earliest", "--execute"]).code);
    assert_eq!(group.offsets(), texts([0, 0]));
    let stored = group.cluster.client().committed_offsets(group.name, group.name).unwrap();
    assert_eq!(stored, BTreeMap::from([(0, 0), (1, 0)]));
}

#[test]
fn an_owner_node_without_a_member_prevents_the_reset() {
    let group = Group::on(on_1_1_1(), "reset-zk-owned");
    group.commit([9, 2]);
    let owner = format!("/consumers/{0}/owners/{0}/1", group.name);
    group.znodes.put(&owner, "reset-zk-owned_gone-0");
    let ended = group.reset(&["--all-topics", "--to-earliest", "--execute"]);
    assert_eq!((ended.code, group.offsets()), (1, texts([9, 2])), "{ended:#?}");
    assert!(ended.errors.contains("reset-zk-owned_gone-0"), "{ended:#?}");
    group.znodes.delete(&owner);
    let ended = group.reset(&["--all-topics", "--to-earliest", "--execute"]);
    assert_eq!((ended.code, group.offsets()), (0, texts([0, 0])), "{ended:#?}");
}

#[test]
fn an_invalid_offset_is_reported_and_can_be_overwritten() {
    let group = Group::on(on_1_1_1(), "reset-zk-odd");
    group.znodes.put(&format!("/consumers/{0}/offsets/{0}/0", group.name), "nine");
    group.znodes.commit(group.name, group.name, 1, -1);
    let shift = group.reset(&["--all-topics", "--shift-by", "1", "--execute"]);
    assert_eq!(shift.code, 1, "{shift:#?}");
    assert_eq!(group.offset(0).as_deref(), Some("nine"));
    let ended = group.reset(&["--all-topics", "--to-offset", "5", "--execute"]);
    assert_eq!((ended.code, group.offsets()), (0, texts([5, 5])), "{ended:#?}");
    assert!(ended.rows()[0]["note"].as_str().unwrap().contains("nine"), "{ended:#?}");
    assert_eq!(ended.rows()[1]["old_offset"], Value::Null);
}

#[test]
fn creating_a_group_requires_a_topic_and_is_reported() {
    let group = Group::on(on_1_1_1(), "reset-zk-new");
    group.reset(&["--all-topics", "--to-earliest", "--execute"]).assert(1, "does not exist");
    assert!(!group.znodes.exists("/consumers/reset-zk-new"));
    let flags = ["--topic", group.name, "--to-offset", "6", "--execute"];
    group.reset(&flags[..4]).assert(0, "the group does not exist; --execute would create it");
    group.reset(&flags).assert(0, "the group did not exist and was created");
    let ended = group.reset(&flags);
    assert_eq!(ended.said(), "");
    assert_eq!((ended.code, group.offsets()), (0, texts([6, 6])), "{ended:#?}");
    assert_eq!(group.read_by_scala(8), from([6, 6]));
}

#[test]
fn an_invalid_group_name_is_refused() {
    let connect = on_1_1_1().zookeeper_connect();
    for odd in ["a/b", "..", ".", ""] {
        let arguments =
            ["--zookeeper", &connect, "--group", odd, "--all-topics", "--to-earliest", "--execute"];
        reset(&arguments).assert(2, "invalid group name");
    }
}

#[test]
fn a_concurrent_commit_or_join_stops_the_reset() {
    let (cluster, _lock) = exclusive();
    let group = Group::on(cluster, "meanwhile");
    let reset = "groups reset --group meanwhile --all-topics --to-earliest --execute";
    group.commit([9, 2]);
    // both znodes get a new version, although the first keeps its value
    interleave(cluster, reset, || group.commit([9, 3])).assert(1, "another client is writing its offsets");
    let member = "/consumers/meanwhile/ids/newcomer";
    interleave(cluster, reset, || group.znodes.ephemeral(member, "{}")).assert(1, "newcomer");
    assert_eq!(group.offsets(), texts([9, 3]));
    group.znodes.delete(member);
    interleave(cluster, reset, || ()).printed();
    assert_eq!(group.offsets(), texts([0, 0]));
    assert_no_offsets_topic(cluster);
}
