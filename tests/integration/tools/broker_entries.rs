//! How the tools read broker registrations in ZooKeeper.

use crate::tools::support::*;

/// A hand-made chroot with a real topic of 10 records, and a group that has consumed 4 of them.
struct Tree {
    connect: String,
    name: &'static str,
    znodes: Znodes,
}

impl Tree {
    fn grow(cluster: &Cluster, name: &'static str) -> Self {
        topic(cluster, name, 1, 10);
        let tree = Self {
            connect: format!("{}/{name}", cluster.zookeeper_connect()),
            name,
            znodes: Znodes::of(cluster),
        };
        tree.put(&format!("brokers/topics/{name}"), r#"{"version":1,"partitions":{"0":[0]}}"#);
        tree.put(&format!("consumers/{name}/offsets/{name}/0"), "4");
        tree
    }

    fn put(&self, path: &str, data: &str) {
        self.znodes.put(&format!("/{}/{path}", self.name), data);
    }

    fn register(&self, id: i32, entry: &str) {
        self.put(&format!("brokers/ids/{id}"), entry);
    }

    fn offsets_get(&self) -> Ended {
        troupe(&["offsets", "get", "--zookeeper", &self.connect, "--topic", self.name, "--output", "json"])
    }

    fn describe(&self) -> Ended {
        described(&self.connect, self.name)
    }
}

fn described(connect: &str, group: &str) -> Ended {
    troupe(&["groups", "describe", "--zookeeper", connect, "--group", group, "--output", "json"])
}

/// Asserts the log end and the lag, which require a connection to the broker.
#[track_caller]
fn assert_lag(ended: &Ended) {
    assert_eq!(ended.code, 0, "{ended:?}");
    let rows = ended.rows();
    assert_eq!(rows.len(), 1, "{ended:?}");
    let facts = ["partition", "committed", "log_end", "lag"].map(|key| &rows[0][key]);
    assert_eq!(facts, [0, 4, 10, 6].map(Value::from).each_ref(), "{ended:?}");
}

/// The rest of every entry.
const REST: &str = r#""jmx_port":-1,"timestamp":"1""#;

/// Unusable registrations: no host, not JSON, Kafka 0.7's format, and SASL_SSL only.
const BAD: [(i32, &str, &str); 4] = [
    (6, r#"{"version":1,"host":null,"port":-1}"#, "broker 6 has no PLAINTEXT listener"),
    (7, "no JSON", "/brokers/ids/7 cannot be read: not JSON"),
    (8, "creator:host:9092", "/brokers/ids/8 cannot be read: written by Kafka 0.7"),
    (
        9,
        r#"{"listener_security_protocol_map":{"SASL_SSL":"SASL_SSL"},"endpoints":["SASL_SSL://elsewhere:9093"],"jmx_port":-1,"host":null,"timestamp":"1","port":-1,"version":4}"#,
        "broker 9 has no PLAINTEXT listener to connect to; it offers SASL_SSL://elsewhere:9093",
    ),
];

/// A broker's registration in several format versions. The IPv4-mapped address works without an IPv6 loopback.
fn entries(port: u16) -> [String; 4] {
    [
        format!(r#"{{{REST},"version":1,"host":"127.0.0.1","port":{port}}}"#),
        format!(
            r#"{{{REST},"version":3,"host":null,"port":-1,"endpoints":["SSL://elsewhere:1","PLAINTEXT://127.0.0.1:{port}"]}}"#
        ),
        format!(
            r#"{{{REST},"version":5,"host":null,"port":-1,"features":{{}},"endpoints":["OUTSIDE://elsewhere:1","INSIDE://127.0.0.1:{port}"],"listener_security_protocol_map":{{"OUTSIDE":"SASL_SSL","INSIDE":"PLAINTEXT"}}}}"#
        ),
        format!(
            r#"{{{REST},"version":2,"host":"::ffff:127.0.0.1","port":{port},"endpoints":["PLAINTEXT://[::ffff:127.0.0.1]:{port}"]}}"#
        ),
    ]
}

#[test]
fn every_registration_format_is_used_and_invalid_ones_are_skipped_with_a_warning() {
    let cluster = on_3_9_1();
    let tree = Tree::grow(cluster, "entries-forms");
    BAD.iter().for_each(|(id, bad, _)| tree.register(*id, bad));
    for entry in entries(cluster.broker(0).port()) {
        tree.register(0, &entry);
        for ended in [tree.describe(), tree.offsets_get()] {
            assert_eq!(ended.code, 0, "{entry}: {ended:?}");
            for (_, _, why) in BAD {
                assert!(ended.errors.contains(why), "{why}: {ended:?}");
            }
        }
        assert_lag(&tree.describe());
        let got = tree.offsets_get().rows();
        assert_eq!((got.len(), &got[0]["offset"]), (1, &10.into()), "{entry}: {got:?}");
    }
}

#[test]
fn without_a_plaintext_listener_the_error_lists_the_others() {
    let tree = Tree::grow(on_3_9_1(), "entries-none");
    let (id, entry, why) = BAD[3];
    tree.register(id, entry);
    tree.offsets_get().assert(3, why).and_no_output();
    // the offsets in ZooKeeper are still shown
    let ended = tree.describe();
    ended.assert(0, why);
    let rows = ended.rows();
    assert_eq!((&rows[0]["committed"], &rows[0]["log_end"]), (&4.into(), &Value::Null), "{ended:?}");
}

#[test]
#[ignore = "long run"]
fn the_plaintext_listener_is_chosen_among_named_listeners() {
    let cluster = secured();
    let name = "entries-named";
    topic(cluster, name, 1, 10);
    let znodes = Znodes::of(cluster);
    let entry = znodes.data("/brokers/ids/0").unwrap();
    assert!(entry.contains(r#""OUTSIDE":"SASL_PLAINTEXT""#) && entry.contains("OUTSIDE://"), "{entry}");
    znodes.commit(name, name, 0, 4);
    let connect = cluster.zookeeper_connect();
    assert_lag(&described(&connect, name));
    let got = troupe(&["offsets", "get", "--zookeeper", &connect, "--topic", name, "--output", "json"]);
    assert_eq!(got.rows()[0]["offset"], 10);
}
