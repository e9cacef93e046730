//! Groups with odd offsets or unavailable servers.

use super::*;

/// Topic, partition, offset, end, lag, owner; and whether something is noted.
fn facts(ended: &Ended) -> Vec<Value> {
    let fact = |row: &Value| {
        json!([
            row["topic"],
            row["partition"],
            row["committed"],
            row["log_end"],
            row["lag"],
            row["owner"],
            row["note"].is_string()
        ])
    };
    ended.rows().iter().map(fact).collect()
}

#[track_caller]
fn note(ended: &Ended, partition: i32, what: &str) {
    let rows = ended.rows();
    let row = rows.iter().find(|row| row["partition"] == partition).unwrap();
    assert!(row["note"].as_str().is_some_and(|note| note.contains(what)), "{row}");
}

fn describe(cluster: &Cluster, of: Of, group: &str) -> Ended {
    ours(cluster, of, "describe", &["--group", group])
}

#[test]
fn an_empty_kafka_group_shows_all_its_offsets() {
    let (cluster, group, gone) = (on_3_9_1(), "odd-stored", "odd-k-gone");
    topic(cluster, group, 3, 12);
    topic(cluster, gone, 1, 4);
    let client = cluster.client();
    client.commit_offset(group, group, 0, 3).unwrap();
    client.commit_offset(group, group, 1, 99).unwrap();
    client.commit_offset(group, gone, 0, 2).unwrap();
    // the broker may forget its offset, a while later
    cluster.delete_topic(gone).unwrap();
    let ended = until("the topic is gone", || {
        let ended = describe(cluster, Of::Kafka, group);
        let ends = ended.rows().iter().all(|row| row["topic"] != gone || row["log_end"].is_null());
        if ended.code == 0 && ends { Ok(ended) } else { Err(format!("{ended:?}")) }
    });
    let end = cluster.log_end_offsets(group).unwrap();
    let expected =
        [json!([group, 0, 3, end[0], end[0] - 3, null, false]), json!([group, 1, 99, end[1], 0, null, true])];
    let told: Vec<_> = facts(&ended).into_iter().filter(|row| row[0] == group).collect();
    assert_eq!(told, expected, "{ended:#?}");
    note(&ended, 1, "beyond the end");
    for row in facts(&ended).into_iter().filter(|row| row[0] == gone) {
        assert_eq!(row, json!([gone, 0, 2, null, null, null, true]));
    }
}

#[test]
fn zookeeper_groups_are_shown_with_brokers_that_coordinate_none() {
    let (cluster, group) = (on_0_8_2_2(), "odd-old");
    topic(cluster, group, 1, 4);
    Znodes::of(cluster).commit(group, group, 0, 3);
    let ended = ours(cluster, Of::Both, "describe", &["--group", group]);
    assert_eq!((ended.code, facts(&ended).len()), (0, 1), "{ended:#?}");
    ours(cluster, Of::Both, "describe", &["--group", "odd-nobody"]).assert(1, "does not exist");
    let ended = ours(cluster, Of::Both, "list", &[]);
    assert_eq!(ended.code, 0, "{ended:#?}");
    assert!(ended.rows().iter().any(|row| row["group"] == group), "{ended:#?}");
    let ended = ours(cluster, Of::Both, "delete", &["--group", group]);
    assert_eq!((ended.code, ended.rows().len()), (0, 1), "{ended:#?}");
    // offsets that these brokers store are shown
    Znodes::of(cluster).commit("odd-old-stored", group, 0, 2);
    let copy = ["offsets", "copy", "--zookeeper", &cluster.zookeeper_connect(), "--group", "odd-old-stored"];
    troupe(&[&copy[..], &["--from", "zookeeper", "--to", "kafka"]].concat()).printed();
    let ended = ours(cluster, Of::Kafka, "describe", &["--group", "odd-old-stored"]);
    assert_eq!((ended.code, ended.rows()[0]["committed"].as_i64()), (0, Some(2)), "{ended:#?}");
}

#[test]
fn an_unresponsive_broker_is_reported_and_the_others_results_are_shown() {
    let cluster = Cluster::start(V1_1_1, 2).unwrap();
    topic(&cluster, "odd-silent", 1, 4);
    // each broker leads one of them
    cluster.create_topic("odd-halves", 2, 1).unwrap();
    let names: Vec<_> = (0..8).map(|it| format!("odd-silent-{it}")).collect();
    names.iter().for_each(|group| cluster.client().commit_offset(group, "odd-silent", 0, 3).unwrap());
    let more = ["--command-config", &write_file(&cluster, "silent.properties", "socket.timeout.ms=9000")];
    let all = ours(&cluster, Of::Kafka, "list", &more);
    assert_eq!((all.code, all.rows().len()), (0, 8), "{all:#?}");
    // broker 0 is the first bootstrap server
    cluster.broker(0).pause().unwrap();
    let get = ["offsets", "get", "--bootstrap-server", &cluster.bootstrap(), "--topic", "odd-halves"];
    let getting = Troupe::start(&[&get[..], &more].concat());
    let list = ours(&cluster, Of::Kafka, "list", &more);
    let listed = list.rows();
    list.assert(3, "groups may be missing");
    assert!(!listed.is_empty() && listed.len() < 8, "{list:#?}");
    // each listed group's coordinator is reachable
    assert!(listed.iter().all(|row| row["members"] == 0), "{list:#?}");
    let got = getting.end();
    assert_eq!((got.code, got.lines.len()), (3, 1), "{got:#?}");
    assert!(got.lines[0].ends_with(":0") && got.errors.contains("offsets of 1 partitions"), "{got:#?}");
    cluster.broker(0).resume().unwrap();
}

#[test]
fn an_unreadable_group_does_not_hide_the_others() {
    // a chroot of its own hides the locked group from other tests
    Znodes::of(on_3_9_1()).put("/locked", "");
    let connect = on_3_9_1().zookeeper_connect() + "/locked";
    let nodes = Znodes::at(&connect);
    nodes.commit("odd-open", "odd-open", 0, 3);
    nodes.put("/consumers/odd-locked/owners", "");
    ["ids", "offsets"].iter().for_each(|it| nodes.lock(&format!("/consumers/odd-locked/{it}")));
    let list = troupe_line(&format!("groups list --zookeeper {connect} --output json"));
    let listed: Vec<_> = list.rows().iter().map(|row| json!([row["group"], row["members"]])).collect();
    assert_eq!(listed, [json!(["odd-locked", null]), json!(["odd-open", 0])], "{list:#?}");
    let described = troupe_line(&format!("groups describe --zookeeper {connect} --all-groups --output json"));
    assert_eq!(facts(&described).len(), 1, "{described:#?}");
    let exported = troupe(&["offsets", "export", "--zookeeper", &connect]);
    assert_eq!(exported.lines, ["/consumers/odd-open/offsets/odd-open/0:3"], "{exported:#?}");
    for ended in [list, described, exported] {
        ended.assert(3, "odd-locked");
    }
}

#[test]
fn a_missing_group_does_not_hide_the_others() {
    let (cluster, group) = (on_3_9_1(), "odd-known");
    topic(cluster, group, 1, 4);
    cluster.client().commit_offset(group, group, 0, 3).unwrap();
    Znodes::of(cluster).commit(group, group, 0, 3);
    for of in [Of::ZooKeeper, Of::Kafka, Of::Both] {
        let ended = ours(cluster, of, "describe", &["--group", "odd-unknown", "--group", group]);
        ended.assert(1, "odd-unknown\" does not exist");
        assert!(facts(&ended).iter().all(|row| row[2] == 3), "{ended:#?}");
        assert_eq!(ended.rows().len(), if of == Of::Both { 2 } else { 1 }, "{ended:#?}");
    }
}
