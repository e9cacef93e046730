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
        troupe_line(&format!(
            "groups describe --zookeeper {} --group {} --output json",
            self.connect, self.name
        ))
    }
}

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

#[test]
fn invalid_registrations_are_skipped_with_a_warning() {
    let cluster = on_3_9_1();
    let (tree, port) = (Tree::grow(cluster, "entries-forms"), cluster.broker(0).port());
    BAD.iter().for_each(|(id, bad, _)| tree.register(*id, bad));
    // the IPv4-mapped address works without an IPv6 loopback
    let endpoints = [format!("PLAINTEXT://[::ffff:127.0.0.1]:{port}")];
    let entry = json!({ "version": 2, "host": "::ffff:127.0.0.1", "port": port, "endpoints": endpoints });
    tree.register(0, &entry.to_string());
    let (described, got) = (tree.describe(), tree.offsets_get());
    for (_, _, why) in BAD {
        described.assert(0, why);
        got.assert(0, why);
    }
    let facts = |row: &Value| json!([row["partition"], row["committed"], row["log_end"], row["lag"]]);
    assert_eq!(Vec::from_iter(described.rows().iter().map(facts)), [json!([0, 4, 10, 6])]);
    assert_eq!(Vec::from_iter(got.rows().iter().map(|row| &row["offset"])), [10]);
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
