//! `troupe verify` beside `kafka.tools.VerifyConsumerRebalance`, which looks at owners only.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::producer::Outgoing;
use kafka_troupe_actors::broker_connection::ConnectOptions;
use kafka_troupe_proto::letters;

use crate::tools::support::*;

const OLD: &str = "kafka.tools.VerifyConsumerRebalance";
const SUCCESSFUL: &str = "Rebalance operation successful !";
const FAILED: &str = "Rebalance operation failed !";
const AT_ONCE: [&str; 4] = ["--within", "0", "--moving-within", "0"];

fn verify(cluster: &Cluster, group: &str, more: &[&str]) -> Ended {
    let connect = cluster.zookeeper_connect();
    troupe(&[&["verify", "--zookeeper.connect", &connect, "--group", group], more].concat())
}

/// Whether the group passes Kafka's tool.
#[track_caller]
fn old(cluster: &Cluster, group: &str) -> bool {
    let connect = cluster.zookeeper_connect();
    let arguments = ["--zookeeper.connect", connect.as_str(), "--group", group];
    let ended = old_tool(cluster, OLD, &arguments);
    let says = |line: &str| ended.lines.iter().any(|it| it == line);
    assert_ne!(says(SUCCESSFUL), says(FAILED), "{ended:#?}");
    // Troupe checks more than owners, so it may fail a group that the old tool passes
    let ours = troupe(&[&[OLD], &arguments[..], &AT_ONCE].concat());
    assert_eq!(ours.lines, if ours.code == 0 { ended.lines.clone() } else { vec![FAILED.to_owned()] });
    says(SUCCESSFUL)
}

#[track_caller]
fn is_good(ended: &Ended) {
    assert_eq!((ended.code, ended.lines.len()), (0, 0), "{ended:#?}");
    assert!(ended.errors.lines().any(|line| line == SUCCESSFUL), "{ended:#?}");
}

/// Hand-made znodes of a member whose two streams own two partitions, and have consumed all four records of each.
struct ByHand {
    group: &'static str,
    nodes: Znodes,
}

const TOPIC: &str = "verified";

impl ByHand {
    fn healthy(group: &'static str) -> Self {
        static MADE: std::sync::Once = std::sync::Once::new();
        MADE.call_once(|| topic(on_1_1_1(), TOPIC, 2, 8));
        let by_hand = Self { group, nodes: Znodes::of(on_1_1_1()) };
        let record =
            format!(r#"{{"version":1,"subscription":{{"{TOPIC}":2}},"pattern":"static","timestamp":"1"}}"#);
        by_hand.nodes.ephemeral(&by_hand.path(&format!("ids/{group}_a")), &record);
        for partition in 0..2 {
            let thread = format!("{group}_a-{partition}");
            by_hand.nodes.ephemeral(&by_hand.owner(partition), &thread);
            by_hand.nodes.commit(group, TOPIC, partition, 4);
        }
        by_hand
    }

    fn path(&self, below: &str) -> String {
        format!("/consumers/{}/{below}", self.group)
    }

    fn owner(&self, partition: i32) -> String {
        self.path(&format!("owners/{TOPIC}/{partition}"))
    }

    /// The only problem that `troupe verify` reports, and whether the group passes Kafka's tool.
    #[track_caller]
    fn found(&self) -> (Value, bool) {
        let ended = verify(on_1_1_1(), self.group, &[&AT_ONCE[..], &["--output", "json"]].concat());
        assert_eq!(ended.code, 1, "{ended:#?}");
        assert!(ended.errors.lines().any(|line| line == FAILED), "{ended:#?}");
        let rows = ended.rows();
        let [reason] = &rows[..] else { panic!("{ended:#?}") };
        (reason.clone(), old(on_1_1_1(), self.group))
    }
}

#[track_caller]
fn is_about(reason: &Value, kind: &str, partition: i32, member: Option<&str>, path: &str) {
    let about = ["reason", "topic", "partition", "member", "path"].map(|key| reason[key].clone());
    assert_eq!(json!(about), json!([kind, TOPIC, partition, member, path]), "{reason:#}");
}

#[test]
fn a_healthy_group_passes_with_and_without_a_scala_member() {
    let (cluster, name) = (on_1_1_1(), "verify-mixed");
    topic(cluster, name, 4, 40);
    let ours = Troupe::join(cluster, name, name, 2, &[]);
    let nodes = Znodes::of(cluster);
    let owned_by = |members: usize| {
        until_eq((4, members), || {
            let owners = nodes.owners(name, name);
            let members: BTreeSet<_> = owners.values().map(|it| it.rsplit_once('-').unwrap().0).collect();
            (owners.len(), members.len())
        });
    };
    owned_by(1);
    is_good(&verify(cluster, name, &["--within", "60000", "--moving-within", "60000"]));
    assert!(old(cluster, name), "the old tool agrees");

    let scala = scala(cluster, name, (name, 2), &[]);
    let mixed = verify(cluster, name, &["--within", "60000", "--moving-within", "60000"]);
    is_good(&mixed);
    owned_by(2);
    is_good(&verify(cluster, name, &["--within", "60000", "--moving-within", "60000", "--output", "table"]));
    assert!(old(cluster, name), "the old tool agrees");
    let json = verify(cluster, name, &["--within", "60000", "--moving-within", "60000", "--output", "json"]);
    assert_eq!((json.code, json.rows()), (0, vec![]));
    scala.leave().unwrap();
    ours.leave();
}

#[test]
fn an_unowned_partition_fails_both_tools() {
    let by_hand = ByHand::healthy("verify-unowned");
    is_good(&verify(on_1_1_1(), by_hand.group, &AT_ONCE));
    assert!(old(on_1_1_1(), by_hand.group));
    by_hand.nodes.delete(&by_hand.owner(1));
    let (reason, old) = by_hand.found();
    is_about(&reason, "not_owned", 1, None, &by_hand.owner(1));
    assert!(!old);
    let table = verify(on_1_1_1(), by_hand.group, &AT_ONCE);
    let words: Vec<_> = table.words();
    assert_eq!(
        (words[0].as_slice(), words.len()),
        (["TOPIC", "PARTITION", "MEMBER", "WHY", "PATH"].as_slice(), 2)
    );
    assert_eq!(words[1].join(" "), format!("{TOPIC} 1 - the partition has no owner {}", by_hand.owner(1)));
}

#[test]
fn an_owner_without_a_member_or_stream_fails_both_tools() {
    let by_hand = ByHand::healthy("verify-gone");
    by_hand.nodes.put(&by_hand.owner(0), "verify-gone_b-0");
    let (reason, old) = by_hand.found();
    is_about(&reason, "owner_gone", 0, Some("verify-gone_b"), &by_hand.owner(0));
    assert!(!old);
    by_hand.nodes.put(&by_hand.owner(0), "verify-gone_a-2");
    let (reason, old) = by_hand.found();
    is_about(&reason, "no_such_stream", 0, Some("verify-gone_a"), &by_hand.owner(0));
    assert!(!old);
}

#[test]
fn an_owner_node_outside_the_members_session_fails_only_troupe() {
    let by_hand = ByHand::healthy("verify-session");
    let replace = |how: &dyn Fn(&str, &str)| {
        by_hand.nodes.delete(&by_hand.owner(0));
        how(&by_hand.owner(0), "verify-session_a-0");
    };
    replace(&|path, thread| by_hand.nodes.put(path, thread));
    let (reason, old) = by_hand.found();
    is_about(&reason, "owner_without_session", 0, Some("verify-session_a"), &by_hand.owner(0));
    assert!(old, "it looks at what the node holds");
    let other = Znodes::of(on_1_1_1());
    replace(&|path, thread| other.ephemeral(path, thread));
    let (reason, old) = by_hand.found();
    is_about(&reason, "other_session", 0, Some("verify-session_a"), &by_hand.owner(0));
    assert!(old);
}

#[test]
fn a_stuck_invalid_or_missing_offset_fails_only_troupe() {
    let by_hand = ByHand::healthy("verify-offset");
    let path = by_hand.path(&format!("offsets/{TOPIC}/1"));
    let owner = Some("verify-offset_a");
    by_hand.nodes.commit(by_hand.group, TOPIC, 1, 3);
    let (reason, old) = by_hand.found();
    is_about(&reason, "offset_stuck", 1, owner, &path);
    assert!(reason["why"].as_str().unwrap().contains("the lag is 1,") && old, "{reason}");
    by_hand.nodes.commit(by_hand.group, TOPIC, 1, 5);
    is_about(&by_hand.found().0, "offset_beyond_end", 1, owner, &path);
    by_hand.nodes.put(&path, "4 ");
    is_about(&by_hand.found().0, "offset_unreadable", 1, owner, &path);
    by_hand.nodes.delete(&path);
    is_about(&by_hand.found().0, "no_offset", 1, owner, &path);
}

#[test]
fn a_retry_that_is_not_due_is_no_stuck_offset() {
    let (cluster, name) = (on_1_1_1(), "verify-retry");
    topic(cluster, name, 1, 0);
    actix::System::new().block_on(async {
        let servers = cluster.bootstrap().split(',').map(|it| it.parse().unwrap()).collect();
        let out = KafkaAdmin::connect(servers, ConnectOptions::new(name, PATIENCE)).await.unwrap().output();
        for due in [4_102_444_800_000_i64, 1_000, 4_102_444_800_000] {
            out.send(Outgoing::to(name).header(letters::DUE, due.to_be_bytes())).await.unwrap();
        }
    });
    let nodes = Znodes::of(cluster);
    let record = r#"{"version":1,"subscription":{"verify-retry":1},"pattern":"static","timestamp":"1"}"#;
    nodes.ephemeral("/consumers/verify-retry/ids/verify-retry_a", record);
    nodes.ephemeral("/consumers/verify-retry/owners/verify-retry/0", "verify-retry_a-0");
    verify(cluster, name, &AT_ONCE).assert(0, "verify-retry-0 is a retry that is due at 2100-01-01");
    nodes.commit(name, name, 0, 1);
    verify(cluster, name, &AT_ONCE).assert(1, FAILED);
    nodes.commit(name, name, 0, 2);
    is_good(&verify(cluster, name, &AT_ONCE));
}

#[test]
fn the_check_waits_for_offsets_to_advance() {
    let by_hand = ByHand::healthy("verify-moving");
    by_hand.nodes.commit(by_hand.group, TOPIC, 0, 0);
    let is_over = AtomicBool::new(false);
    let ended = thread::scope(|scope| {
        let commits = Znodes::of(on_1_1_1());
        let is_over = &is_over;
        scope.spawn(move || {
            // slowly enough for two polls, and never up to the log end
            let mut moves = 0;
            while !is_over.load(Ordering::Acquire) {
                thread::sleep(Duration::from_millis(100));
                moves += 1;
                commits.commit("verify-moving", TOPIC, 0, (moves / 50).min(3));
            }
        });
        // the first commit comes after --within has expired
        let ended = verify(on_1_1_1(), "verify-moving", &["--within", "0"]);
        is_over.store(true, Ordering::Release);
        ended
    });
    is_good(&ended);
}

#[test]
fn a_missing_group_exits_with_1_and_an_unreachable_server_with_3() {
    let cluster = on_1_1_1();
    verify(cluster, "verify-nobody", &[]).assert(1, "verify-nobody\" does not exist").and_no_output();
    let empty = Znodes::of(cluster);
    empty.put("/consumers/verify-empty/ids", "");
    let empty = verify(cluster, "verify-empty", &[&AT_ONCE[..], &["--output", "json"]].concat());
    assert_eq!((empty.code, empty.rows()[0]["reason"].as_str()), (1, Some("no_member")), "{empty:#?}");
    let by_hand = ByHand::healthy("verify-dark");
    let dark = verify(cluster, by_hand.group, &["--bootstrap-server", &closed_port()]);
    assert_eq!(dark.code, 3, "{dark:#?}");
    let dark = troupe_line(&format!("verify --group g {}", closed_zookeeper(&closed_port())));
    assert_eq!(dark.code, 3, "{dark:#?}");
    assert_eq!(troupe(&["verify", "--group", "g"]).code, 2);
}

#[test]
fn a_topic_that_does_not_exist_is_named() {
    let nodes = Znodes::of(on_1_1_1());
    let record = r#"{"version":1,"subscription":{"verify-no-topic":1},"pattern":"static","timestamp":"1"}"#;
    nodes.ephemeral("/consumers/verify-no-topic/ids/verify-no-topic_a", record);
    let ended = verify(on_1_1_1(), "verify-no-topic", &AT_ONCE);
    is_good(&ended);
    assert!(ended.errors.contains("the topic verify-no-topic, to which members subscribe"), "{ended:#?}");
}

#[test]
fn a_kafka_group_is_identified() {
    let cluster = on_4_1_1();
    topic(cluster, "verify-kafka", 1, 1);
    let member = java(cluster, "verify/kafka", "verify-kafka", &["group.protocol=consumer"]);
    let bootstrap = cluster.bootstrap();
    let of = |group| verify(cluster, group, &["--bootstrap-server", &bootstrap]);
    let what =
        "does not exist in ZooKeeper: brokers coordinate a group of that name (consumer, Stable, 1 members)";
    until("a member that has joined", || match of("verify/kafka") {
        ended if (ended.code, ended.lines.len()) == (1, 0) && ended.errors.contains(what) => Ok(()),
        ended => Err(format!("{ended:#?}")),
    });
    // neither a valid znode name nor a group in Kafka
    assert_eq!(of("verify/nobody").code, 2);
    member.leave().unwrap();
    cluster.client().commit_offset("verify-stored", "verify-kafka", 0, 1).unwrap();
    of("verify-stored").assert(1, "(classic, Empty, 0 members)");
    // an empty group in both systems
    Znodes::of(cluster).put("/consumers/verify-stored/ids", "");
    let ended =
        verify(cluster, "verify-stored", &[&AT_ONCE[..], &["--bootstrap-server", &bootstrap]].concat());
    ended.assert(1, "(classic, Empty, 0 members)");
}
