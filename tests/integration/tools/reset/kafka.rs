//! Groups that Kafka coordinates.

use std::time::Duration;

use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::{ConsumerConfig, TopicPartition};

use super::*;
use crate::support::Wait as _;

const HOUR: Duration = Duration::from_secs(3600);

/// A group that is halfway through two partitions. The first log starts at offset 2.
struct Group {
    cluster: &'static Cluster,
    topic: String,
    name: String,
}

const COMMITTED: [i64; 2] = [4, 3];

impl Group {
    fn on(cluster: &'static Cluster, name: &str) -> Self {
        topic(cluster, name, 2, 12);
        Self::of_existing(cluster, name)
    }

    /// Like [`Self::on`], with two records per partition from each of the last three hours.
    fn with_timestamps(cluster: &'static Cluster, topic: &str) -> Self {
        cluster.create_topic(topic, 2, 1).unwrap();
        let mut producer = cluster.java_producer(version_of(cluster), &[]).unwrap();
        let now = crate::support::now_ms();
        for (age, partition) in (0..3).rev().flat_map(|age| [(age, 0), (age, 0), (age, 1), (age, 1)]) {
            let timestamp = Some(now - age * HOUR.as_millis() as i64);
            let value = Some(b"value".to_vec());
            producer
                .send(topic, &JavaRecord { partition, timestamp, value, ..JavaRecord::default() })
                .unwrap();
        }
        producer.flush().unwrap();
        Self::of_existing(cluster, topic)
    }

    fn of_existing(cluster: &'static Cluster, topic: &str) -> Self {
        let group = Self { cluster, topic: topic.to_owned(), name: format!("group-of-{topic}") };
        cluster.client().delete_before(&group.topic, 0, 2).unwrap();
        group.commit();
        group
    }

    fn commit(&self) {
        for (partition, offset) in (0..).zip(COMMITTED) {
            self.cluster.client().commit_offset(&self.name, &self.topic, partition, offset).unwrap();
        }
    }

    fn committed(&self) -> BTreeMap<i32, i64> {
        self.cluster.client().committed_offsets(&self.name, &self.topic).unwrap()
    }

    fn arguments<'a>(&'a self, servers: &'a str, more: &[&'a str]) -> Vec<&'a str> {
        [&["--bootstrap-server", servers, "--group", &self.name], more].concat()
    }

    #[track_caller]
    fn old(&self, more: &[&str]) -> Ended {
        let servers = self.cluster.bootstrap();
        old_groups(self.cluster, &[&["--reset-offsets"][..], &self.arguments(&servers, more)].concat())
    }

    #[track_caller]
    fn ours(&self, more: &[&str]) -> Ended {
        reset(&self.arguments(&self.cluster.bootstrap(), more))
    }

    fn by_partition(&self, offsets: &Offsets) -> BTreeMap<i32, i64> {
        let its = offsets.iter().filter(|((topic, _), _)| *topic == self.topic);
        its.map(|((_, partition), offset)| (*partition, *offset)).collect()
    }
}

#[track_caller]
fn assert_same_table(old: &Ended, version: KafkaVersion) {
    match version {
        V1_1_1 => old.assert_reproduced(),
        // 3.9.1 omits the line breaks of this table
        _ => assert_eq!(old.replay().words().concat(), old.words().concat()),
    }
}

/// The time in UTC as the old tool takes it.
fn before_now(age: Duration) -> String {
    let time = jiff::Timestamp::now() - age;
    time.strftime("%Y-%m-%dT%H:%M:%S.000").to_string()
}

fn every_target_matches_kafkas_tool(cluster: &'static Cluster) {
    let group = Group::with_timestamps(cluster, "reset-targets");
    let before = before_now(HOUR + HOUR / 2);
    for (target, expected) in [
        (&["--to-earliest"][..], [2, 0]),
        (&["--to-latest"], [6, 6]),
        (&["--to-current"], [4, 3]),
        (&["--to-offset", "3"], [3, 3]),
        (&["--to-offset", "1"], [2, 1]),
        (&["--to-offset", "1000"], [6, 6]),
        (&["--shift-by", "-3"], [2, 0]),
        (&["--shift-by", "1"], [5, 4]),
        (&["--shift-by", "100"], [6, 6]),
        (&["--to-datetime", &before], [2, 2]),
        (&["--to-datetime", "2100-01-01T00:00:00.000"], [6, 6]),
        (&["--by-duration", "PT90M"], [2, 2]),
        (&["--by-duration", "PT30M"], [4, 4]),
    ] {
        let expected: BTreeMap<i32, i64> = (0..).zip(expected).collect();
        let all = [target, &["--all-topics"]].concat();
        let old = of_table(&group.old(&all));
        assert_eq!(group.by_partition(&old), expected, "{target:?}");

        let planned = group.ours(&all);
        assert_eq!((planned.code, of_json(&planned)), (0, old), "{planned:#?}");
        assert!(planned.errors.contains("--execute"), "{planned:#?}");
        assert_eq!(group.committed(), (0..).zip(COMMITTED).collect(), "a dry run does nothing: {target:?}");
        let old: Vec<_> = planned.rows().iter().map(|row| row["old_offset"].as_i64()).collect();
        assert_eq!(old, COMMITTED.map(Some));

        let done = group.ours(&[&all, &["--execute"][..]].concat());
        assert_eq!((done.code, group.by_partition(&of_json(&done))), (0, expected.clone()), "{done:#?}");
        assert_eq!(group.committed(), expected, "{target:?}");
        group.commit();
    }
}
test_on!(every_target_matches_kafkas_tool: on_1_1_1; long on_3_9_1);

fn one_partition_is_reset_and_the_others_stay(cluster: &'static Cluster) {
    let group = Group::on(cluster, "reset-one");
    let one = format!("{}:1", group.topic);
    let arguments = ["--topic", &one, "--to-latest", "--execute"];
    let ours = group.ours(&arguments);
    assert_eq!((ours.code, group.committed()), (0, BTreeMap::from([(0, 4), (1, 6)])), "{ours:#?}");
    group.commit();
    let old = group.old(&arguments);
    assert_eq!(of_table(&old), of_json(&ours));
    assert_same_table(&old, version_of(cluster));
    assert_eq!(group.committed(), BTreeMap::from([(0, 4), (1, 6)]));

    // the old command line, with nothing but the program before it
    group.commit();
    let servers = cluster.bootstrap();
    let line = [&["kafka-consumer-groups.sh", "--reset-offsets"][..], &group.arguments(&servers, &arguments)];
    let typed = troupe(&line.concat());
    assert_eq!((typed.code, group.committed()), (0, BTreeMap::from([(0, 4), (1, 6)])), "{typed:#?}");
}
test_on!(one_partition_is_reset_and_the_others_stay: on_3_9_1; long on_1_1_1);

fn each_tool_reads_the_others_export(cluster: &'static Cluster) {
    // longer than what the old tool writes without quotes
    let group = Group::on(cluster, "reset-exported-with-a-name-of-some-length");
    let export = ["--all-topics", "--shift-by", "1", "--export"];
    let (old, ours) = (group.old(&export), group.ours(&export));
    assert!(ours.errors.contains("dry run"), "{ours:#?}");
    let rows = Offsets::from([((group.topic.clone(), 0), 5), ((group.topic.clone(), 1), 4)]);
    for (name, exported) in [("old", old), ("ours", ours)] {
        // the old tool warns of its default on stdout too
        let lines: Vec<String> =
            exported.printed().into_iter().filter(|line| line.matches(',').count() == 2).collect();
        let file = write_file(cluster, &format!("exported-{name}.csv"), &(lines.join("\n") + "\n"));
        let arguments = ["--from-file", &file];
        assert_eq!(of_table(&group.old(&arguments)), rows, "{lines:?}");
        assert_eq!(of_json(&group.ours(&arguments)), rows, "{lines:?}");
    }
}
test_on!(each_tool_reads_the_others_export: on_3_9_1; long on_1_1_1);

fn nothing_is_reset_if_any_new_offset_is_unknown(cluster: &'static Cluster) {
    let group = Group { name: "group-half".to_owned(), ..Group::on(cluster, "reset-half") };
    cluster.client().commit_offset(&group.name, &group.topic, 0, 4).unwrap();
    let shift = ["--topic", &group.topic, "--shift-by", "1", "--execute"];
    let (old, ours) = (group.old(&shift), group.ours(&shift));
    assert!(format!("{old:?}").contains("no current committed offset"), "{old:#?}");
    assert_eq!((ours.code, group.committed()), (1, BTreeMap::from([(0, 4)])), "{ours:#?}");
    assert!(ours.rows()[1]["note"].as_str().unwrap().contains("no committed offset"), "{ours:#?}");

    // the log's end where nothing is committed, as by the old tool
    let current = ["--topic", &group.topic, "--to-current"];
    let ours = group.ours(&current);
    assert_eq!(of_json(&ours), of_table(&group.old(&current)));
    assert_eq!(ours.rows()[1]["new_offset"], 6);

    let missing = group.ours(&["--topic", "there-is-none", "--to-latest", "--execute"]);
    missing.assert(1, "there-is-none does not exist");
    let missing = group.ours(&["--topic", &format!("{}:0,7", group.topic), "--to-latest", "--execute"]);
    assert_eq!((missing.code, group.committed()), (1, BTreeMap::from([(0, 4)])), "{missing:#?}");
}
test_on!(nothing_is_reset_if_any_new_offset_is_unknown: on_1_1_1; long on_3_9_1);

fn a_group_with_a_member_is_refused(cluster: &'static Cluster) {
    let group = Group::on(cluster, "reset-live");
    let member = java(cluster, &group.name, &group.topic, &["enable.auto.commit=false"]);
    until("a stable group", || group.ours(&["--all-topics", "--to-latest"]).errors.contains("Stable"));

    let arguments = ["--all-topics", "--to-earliest", "--execute"];
    let (old, ours) = (group.old(&arguments), group.ours(&arguments));
    assert!(format!("{old:?}").contains("current state is Stable"), "{old:#?}");
    assert_same_table(&old, version_of(cluster));
    ours.assert(1, "Stable");
    assert_eq!(group.committed(), (0..).zip(COMMITTED).collect());
    member.leave().unwrap();
}
test_on!(a_group_with_a_member_is_refused: on_1_1_1; long on_3_9_1);

#[test]
fn both_tools_read_exports_of_several_groups() {
    let cluster = on_3_9_1();
    let group = Group::on(cluster, "reset-several");
    let other = "another: group, \"odd\"";
    cluster.client().commit_offset(other, &group.topic, 1, 2).unwrap();
    let export = ["--group", other, "--all-topics", "--to-current", "--export"];
    let expected = BTreeMap::from([
        ((group.name.clone(), 0), 4),
        ((group.name.clone(), 1), 3),
        ((other.to_owned(), 1), 2),
    ]);
    for (name, exported) in [("old", group.old(&export)), ("ours", group.ours(&export))] {
        let file = write_file(cluster, &format!("several-{name}.csv"), &exported.printed().join("\n"));
        let ours = group.ours(&["--group", other, "--from-file", &file]);
        let row = |row: &Value| {
            let partition = i32::try_from(row["partition"].as_i64().unwrap()).unwrap();
            ((row["group"].as_str().unwrap().to_owned(), partition), row["new_offset"].as_i64().unwrap())
        };
        assert_eq!(ours.rows().iter().map(row).collect::<BTreeMap<_, _>>(), expected, "{name}");
        let old = group.old(&["--group", other, "--from-file", &file]);
        assert_eq!(of_table(&old).len(), 2, "{old:#?}");
        assert!(old.lines.iter().any(|line| line.contains(other)), "{old:#?}");
    }
}

#[test]
fn a_new_group_can_be_given_start_offsets() {
    let cluster = on_3_9_1();
    let group = Group { name: "group-to-come".to_owned(), ..Group::on(cluster, "reset-new") };
    group.ours(&["--all-topics", "--to-latest", "--execute"]).assert(1, "does not exist");
    let made = group.ours(&["--topic", &group.topic, "--to-earliest", "--execute"]);
    assert_eq!((made.code, group.committed()), (0, BTreeMap::from([(0, 2), (1, 0)])), "{made:#?}");
    made.assert(0, "the group did not exist and was created");
}

#[test]
fn a_group_of_the_new_protocol_is_reset_once_its_members_have_gone() {
    let cluster = on_4_1_1();
    let group = Group::on(cluster, "reset-kip-848");
    let properties = ["group.protocol=consumer", "enable.auto.commit=false"];
    let member = java(cluster, &group.name, &group.topic, &properties);
    let arguments = ["--all-topics", "--to-earliest", "--execute"];
    until("a member", || group.ours(&arguments[..2]).errors.contains("not Empty"));
    let ours = group.ours(&arguments);
    assert_eq!((ours.code, group.committed()), (1, (0..).zip(COMMITTED).collect()), "{ours:#?}");
    member.leave().unwrap();
    let old = of_table(&group.old(&arguments[..2]));
    let ours = group.ours(&arguments);
    assert_eq!((ours.code, of_json(&ours)), (0, old), "{ours:#?}");
    assert_eq!(group.committed(), BTreeMap::from([(0, 2), (1, 0)]));
}

#[test]
fn missing_or_conflicting_flags_are_refused() {
    troupe_line("groups reset --group g --to-latest --all-topics").assert(2, "--bootstrap-server");
    for (flags, message) in [
        ("--group g --to-latest", "--all-topics"),
        ("--group g --all-topics", "--to-earliest"),
        ("--to-latest --all-topics", "--group"),
        ("--group g --all-topics --to-latest --to-earliest", "cannot be used with"),
        ("--group g --from-file /there/is/none", "/there/is/none"),
    ] {
        troupe_line(&format!("groups reset --bootstrap-server {} {flags}", closed_port())).assert(2, message);
    }
}

/// Kafka Streams decodes only metadata that is not empty.
#[test]
fn the_manuals_way_back_to_kafka_streams_removes_the_stamps_and_keeps_the_offsets() {
    let (cluster, name) = (on_4_1_1(), "back-to-streams");
    let servers = cluster.bootstrap();
    topic(cluster, name, 1, 10);
    let flags = format!("--bootstrap-server {servers} --group {name}");
    troupe_line(&format!("consume {flags} --topic {name} --from-beginning --max-messages 4")).printed();
    let stored = || {
        actix::System::new().block_on(async {
            let config = ConsumerConfig::builder().bootstrap_servers(&*servers);
            let admin = KafkaAdmin::from_config(config).await.unwrap();
            let committed = admin.committed(name, None).await.unwrap().into_values();
            Vec::from_iter(committed.map(|it| (it.offset, it.metadata.is_empty())))
        })
    };
    assert_eq!(stored(), [(4, false)]);
    let (_, section) =
        include_str!("../../../../docs/migration.md").split_once("## Back to Kafka Streams").unwrap();
    let command = section.lines().find_map(|line| line.strip_prefix("troupe ")).unwrap();
    troupe_line(&command.replace("--bootstrap-server B --group G", &flags)).printed();
    assert_eq!(stored(), [(4, true)]);
}

#[test]
fn a_reset_warns_of_omitted_partitions_and_of_durable_state() {
    let group = Group::on(on_3_9_1(), "reset-warnings");
    let plan = || group.ours(&["--all-topics", "--to-earliest"]);
    assert!(!plan().assert(0, "dry run").said().contains("warning"));

    group.cluster.add_partitions(&group.topic, 3).unwrap();
    plan()
        .assert(0, "omits the partitions of reset-warnings that have no offset (1); --topic reset-warnings");
    assert_eq!(of_json(&group.ours(&["--topic", &group.topic, "--to-earliest"])).len(), 3);

    let config = ConsumerConfig::builder().bootstrap_servers(group.cluster.bootstrap());
    let admin = KafkaAdmin::from_config(config).wait().unwrap();
    let sealed = (TopicPartition::new(&*group.topic, 0), 4, "troupe:partitions=2,state=7".to_owned());
    admin.commit_with_metadata(&group.name, &[sealed]).wait().unwrap();
    plan().assert(0, "the durable state of reset-warnings-0 does not change");
    assert!(!group.ours(&["--all-topics", "--to-current"]).said().contains("durable"));
}
