//! Broker registrations in ZooKeeper: named listeners, each version of the format, and unusable entries.

use serde_json::{Value, json};

use crate::support::*;

#[test]
#[ignore = "long run"]
fn brokers_with_named_listeners_are_used() {
    let cluster = Cluster::like_shared(V3_9_1).brokers(2).listeners(["INSIDE", "OUTSIDE"]).start().unwrap();
    for name in ["INSIDE", "OUTSIDE"] {
        let address = cluster.broker(1).listener(name).unwrap();
        assert!(troupe_cluster::Client::new(address.clone()).brokers().unwrap().contains(&(1, address)));
    }
    let group = Group::new(&cluster, "listeners", 4).with_records(400);
    let member = group.spawn("m", 1, &[]);
    group.wait_for_ends(Group::in_zookeeper);
    assert!(!member.log().contains("ERROR"));
    group.finish([member]);
}

fn entry(mut fields: Value) -> String {
    for (key, default) in
        [("jmx_port", json!(-1)), ("timestamp", json!("1")), ("host", Value::Null), ("port", json!(-1))]
    {
        fields.as_object_mut().unwrap().entry(key).or_insert(default);
    }
    fields.to_string()
}

/// Each member has its own chroot, which no broker knows, with a copy of a real topic's node.
#[test]
fn unusable_entries_are_reported_and_each_valid_form_is_used() {
    let (port, closed) = (Cluster::shared(V3_9_1).broker(0).port(), troupe_cluster::free_port().unwrap());
    let at = |listener: &str, port: u16| format!("{listener}://127.0.0.1:{port}");
    let encrypted = entry(json!({"version": 4, "endpoints": [at("SASL_SSL", closed)],
        "listener_security_protocol_map": {"SASL_SSL": "SASL_SSL"}}));
    let forms = [
        json!({"version": 1, "host": "127.0.0.1", "port": port}),
        json!({"version": 2, "endpoints": [at("SSL", closed), at("PLAINTEXT", port)]}),
        // an IPv4-mapped address also works without an IPv6 loopback
        json!({"version": 3, "host": "::ffff:127.0.0.1", "port": port,
            "endpoints": [format!("PLAINTEXT://[::ffff:127.0.0.1]:{port}")]}),
        json!({"version": 5, "features": {}, "rack": "a", "endpoints": [at("OUT", closed), at("IN", port)],
            "listener_security_protocol_map": {"OUT": "SASL_SSL", "IN": "PLAINTEXT"}}),
    ];
    for form in forms {
        let name = format!("entry-{}", form["version"]);
        let group = Group::shared(V3_9_1, &name, 1).with_records(100);
        let zookeeper = ZkClient::of(&group);
        let put = |path: &str, data: &str| zookeeper.put(&format!("/{name}/brokers/{path}"), data);
        put(&format!("topics/{name}"), r#"{"version":1,"partitions":{"0":[0]}}"#);
        put("ids/7", "no JSON");
        put("ids/8", &format!("creator:127.0.0.1:{closed}"));
        put("ids/9", &encrypted);
        let member = group.spawn(
            "m",
            1,
            &[&format!("zookeeper.connect={}/{name}", group.cluster.zookeeper_connect())],
        );
        member.wait_for_log(&["WARN", "/brokers/ids/7 cannot be read", "not JSON"]);
        member.wait_for_log(&["WARN", "/brokers/ids/8 cannot be read", "Kafka 0.7"]);
        member.wait_for_log(&["WARN", "broker 9 has no PLAINTEXT listener", &at("SASL_SSL", closed)]);
        if form["version"] == 1 {
            member.wait_for_log(&["ERROR", "no broker in /brokers/ids can be used"]);
        }
        put("ids/0", &entry(form));
        group.wait_for_all();
        member.leave();
    }
}
