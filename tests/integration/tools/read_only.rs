//! Inspecting groups changes nothing on the servers.

use crate::tools::support::*;

fn assert_reading_creates_no_topic(cluster: &Cluster) {
    cluster.create_topic("seen", 1, 1).unwrap();
    Znodes::of(cluster).commit("seen", "seen", 0, 0);
    let (connect, bootstrap) = (cluster.zookeeper_connect(), cluster.bootstrap());
    let before = sorted(cluster.client().topics().unwrap());
    assert_no_offsets_topic(cluster);
    for (line, code) in [
        ("groups list", 0),
        ("groups describe --group seen", 0),
        ("groups describe --group nobody", 1),
        ("groups delete --group nobody", 1),
        ("groups reset --group seen --all-topics --to-earliest", 0),
        ("groups reset --group nobody --all-topics --to-earliest", 1),
        ("offsets copy --group seen --from zookeeper --to kafka --dry-run", 0),
        ("offsets get", 0),
        ("verify --group nobody", 1),
        ("verify --group seen --within 0", 1),
    ] {
        let ended = troupe_line(&format!("{line} --zookeeper {connect} --bootstrap-server {bootstrap}"));
        assert_eq!((ended.code, &sorted(cluster.client().topics().unwrap())), (code, &before), "{ended:#?}");
    }
}

#[test]
#[ignore = "long run: more versions"]
fn reading_creates_no_topic_on_other_versions() {
    for version in [V0_8_2_2, V4_1_1] {
        assert_reading_creates_no_topic(&Cluster::start(version, 1).unwrap());
    }
}

#[test]
fn reading_creates_no_topic_on_1_1_1() {
    let (cluster, _lock) = exclusive();
    assert_reading_creates_no_topic(cluster);
}

#[test]
fn offsets_are_read_even_if_an_acl_hides_the_offsets_topic() {
    let cluster = secured();
    topic(cluster, "hidden", 1, 1);
    cluster.client().commit_offset("hidden", "hidden", 0, 1).unwrap();
    let nodes = Znodes::of(cluster);
    nodes.commit("hidden", "hidden", 0, 0);
    let denied = r#"{"version":1,"acls":[{"principal":"User:*","permissionType":"Deny","operation":"Describe","host":"*"}]}"#;
    nodes.put("/kafka-acl/Topic/__consumer_offsets", denied);
    nodes.put("/kafka-acl-changes/acl_changes_0000000000", "Topic:__consumer_offsets");
    let (connect, bootstrap) = (cluster.zookeeper_connect(), cluster.bootstrap());
    until_eq(false, || cluster.client().topics().unwrap().contains(&"__consumer_offsets".to_owned()));
    let servers = ["--zookeeper", &connect, "--bootstrap-server", &bootstrap, "--group", "hidden"];
    let copy = ["offsets", "copy", "--from", "zookeeper", "--to", "kafka", "--output", "json"];
    let ended = troupe(&[&copy[..], &servers].concat());
    let rows = ended.rows();
    assert_eq!((ended.code, rows[0]["old_offset"].as_i64()), (0, Some(1)), "{ended:#?}");
    assert!(rows[0]["note"].as_str().unwrap().contains("is lower: not set"), "{ended:#?}");
    assert_eq!(cluster.client().committed_offsets("hidden", "hidden").unwrap()[&0], 1);
}
