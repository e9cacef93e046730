//! `troupe groups describe`, compared row by row with Kafka's tools.

use super::*;

/// The rows of `group`, which must be there.
fn described(cluster: &Cluster, of: Of, group: &str, more: &[&str]) -> Vec<Value> {
    let ended = ours(cluster, of, "describe", &[&["--group", group], more].concat());
    assert_eq!(ended.code, 0, "{ended:#?}");
    ended.rows()
}

/// Waits until the group has `members` members and every partition is owned and consumed. Returns the rows.
fn settled(cluster: &Cluster, of: Of, group: &str, partitions: usize, members: usize) -> Vec<Value> {
    until("a group that has read all", || {
        let ended = ours(cluster, of, "describe", &["--group", group]);
        if ended.code == 1 {
            return Err(format!("{ended:?}"));
        }
        let rows = ended.rows();
        let done = rows.iter().filter(|row| row["lag"] == 0 && !row["owner"].is_null()).count();
        let known: BTreeSet<_> = rows.iter().filter_map(|row| field(row, "member")).collect();
        if done == partitions && known.len() == members { Ok(rows) } else { Err(format!("{rows:#?}")) }
    })
}

/// Troupe's rows and the output of Kafka's tool, taken while the group does not change.
fn beside(
    cluster: &Cluster,
    of: Of,
    group: &str,
    (partitions, members): (usize, usize),
    old: impl Fn() -> Ended,
) -> (Vec<Value>, Ended) {
    until("a group that stands still", || {
        let before = settled(cluster, of, group, partitions, members);
        let old = old();
        let after = described(cluster, of, group, &[]);
        if before == after { Ok((before, old)) } else { Err(format!("{before:#?} then {after:#?}")) }
    })
}

/// Topic, partition, offset, end, lag and member of partitions.
fn facts(rows: &[Value]) -> Vec<[Option<String>; 6]> {
    let rows: Vec<_> = rows.iter().filter(|row| !row["partition"].is_null()).cloned().collect();
    fields(&rows, ["topic", "partition", "committed", "log_end", "lag", "member"])
}

/// Members that have no partition.
fn spare(rows: &[Value]) -> BTreeSet<String> {
    rows.iter().filter(|row| row["partition"].is_null()).filter_map(|row| field(row, "member")).collect()
}

/// [`facts`] and [`spare`] for the table of a Kafka tool, given the columns of the topic and the member id.
fn old_facts(ended: &Ended, topic: usize, member: usize) -> (Vec<[Option<String>; 6]>, BTreeSet<String>) {
    let first = if topic == 0 { "TOPIC" } else { "GROUP" };
    let columns = [topic, topic + 1, topic + 2, topic + 3, topic + 4, member];
    let (spare, partitions): (Vec<_>, Vec<_>) =
        cells(ended, first, columns).into_iter().partition(|row| row[1].is_none());
    (partitions, spare.into_iter().filter_map(|[.., member]| member).collect())
}

#[test]
fn a_mixed_group_with_an_idle_member_matches_kafkas_tool() {
    let (cluster, group) = (on_1_1_1(), "described-mixed");
    topic(cluster, group, 3, 30);
    let ours = Troupe::join(cluster, group, group, 2, &[]);
    let first = scala(cluster, group, (group, 2), &[]);
    let second = scala(cluster, group, (group, 1), &[]);
    let old = || in_zookeeper(cluster, group);
    let (rows, old) = beside(cluster, Of::ZooKeeper, group, (3, 3), old);
    let (partitions, without) = old_facts(&old, 0, 5);
    assert_eq!(facts(&rows), partitions, "{old:#?}");
    assert_eq!(spare(&rows), without, "{old:#?}");
    assert_eq!(without.len(), 1, "{old:#?}");
    old.assert_reproduced();
    assert!(rows.iter().all(|row| !row["client_host"].is_null()), "{rows:#?}");
    owners_are_threads(cluster, group, &rows);
    members_are_shown(cluster, group);
    state_is_shown(cluster, group);
    ours.leave();
    first.leave().unwrap();
    second.leave().unwrap();
    without_members_the_offsets_stay(cluster, group);
}

fn in_zookeeper(cluster: &Cluster, group: &str) -> Ended {
    let connect = cluster.zookeeper_connect();
    old_groups(cluster, &["--zookeeper", &connect, "--describe", "--group", group])
}

fn owners_are_threads(cluster: &Cluster, group: &str, rows: &[Value]) {
    let znodes = Znodes::of(cluster);
    for row in rows.iter().filter(|row| !row["partition"].is_null()) {
        let node = znodes.data(&format!("/consumers/{group}/owners/{group}/{}", row["partition"]));
        assert_eq!(field(row, "owner"), node);
        assert!(
            row["since"].as_str().is_some_and(|since| since.starts_with("20") && since.ends_with('Z')),
            "{row}"
        );
        assert_eq!(row["offset_store"], "zookeeper");
    }
}

fn members_are_shown(cluster: &Cluster, group: &str) {
    let rows = described(cluster, Of::ZooKeeper, group, &["--members"]);
    assert_eq!(rows.len(), 3, "{rows:#?}");
    let owned: u64 = rows.iter().map(|row| row["owned"].as_u64().unwrap()).sum();
    assert_eq!(owned, 3);
    let mut streams: Vec<_> = rows.iter().map(|row| row["streams"].as_u64().unwrap()).collect();
    streams.sort_unstable();
    assert_eq!(streams, [1, 2, 2]);
    for row in &rows {
        let expected = format!("{group} ({})", row["streams"]);
        assert_eq!(field(row, "subscription"), Some(expected));
    }
    let registered = Znodes::of(cluster).children(&format!("/consumers/{group}/ids"));
    let shown: Vec<_> = rows.iter().filter_map(|row| field(row, "member")).collect();
    assert_eq!(shown, registered);
}

fn state_is_shown(cluster: &Cluster, group: &str) {
    let rows = described(cluster, Of::ZooKeeper, group, &["--state"]);
    let expected = [["zookeeper", "Active", "3", "3", "0"].map(|text| Some(text.to_owned()))];
    assert_eq!(fields(&rows, ["coordination", "state", "members", "partitions", "lag"]), expected);
}

fn without_members_the_offsets_stay(cluster: &Cluster, group: &str) {
    let rows = described(cluster, Of::ZooKeeper, group, &[]);
    let old = in_zookeeper(cluster, group);
    old.assert_reproduced();
    assert_eq!(facts(&rows), old_facts(&old, 0, 5).0, "{old:#?}");
    assert_eq!(rows.len(), 3);
    assert!(rows.iter().all(|row| row["owner"].is_null() && row["lag"] == 0), "{rows:#?}");
    let state = described(cluster, Of::ZooKeeper, group, &["--state"]);
    assert_eq!(field(&state[0], "state").as_deref(), Some("Empty"));
}

#[test]
fn offsets_in_either_store_match_the_offset_checker() {
    let (cluster, connect) = (on_0_8_2_2(), on_0_8_2_2().zookeeper_connect());
    for store in ["zookeeper", "kafka"] {
        let group = &format!("described-checked-{store}");
        topic(cluster, group, 3, 30);
        let stored = [&format!("offsets.storage={store}"), "dual.commit.enabled=false"];
        let ours = Troupe::join(cluster, group, group, 2, &stored);
        let theirs = scala(cluster, group, (group, 2), &stored);
        let class = "kafka.tools.ConsumerOffsetChecker";
        let old = || old_tool(cluster, class, &["--zookeeper", &connect, "--group", group, "--broker-info"]);
        let (rows, mut old) = beside(cluster, Of::ZooKeeper, group, (3, 2), old);
        old.assert_reproduced();
        old.lines.retain(|line| line != "BROKER INFO" && !line.contains(" -> "));
        let columns = ["topic", "partition", "committed", "log_end", "lag", "owner"];
        assert_eq!(fields(&rows, columns), cells(&old, "Group", [1, 2, 3, 4, 5, 6]), "{old:#?}");
        assert!(rows.len() == 3 && rows.iter().all(|row| row["offset_store"] == store), "{rows:#?}");
        ours.leave();
        theirs.leave().unwrap();
    }
}

fn a_kafka_group_matches_kafkas_tool(cluster: &Cluster) {
    let (group, version) = ("described-java", version_of(cluster));
    let properties: &[&str] = if version == V4_1_1 { &["group.protocol=consumer"] } else { &[] };
    topic(cluster, group, 2, 20);
    let members: Vec<_> = (0..3).map(|_| java(cluster, group, group, properties)).collect();
    let servers = cluster.bootstrap();
    let old = || old_groups(cluster, &["--bootstrap-server", &servers, "--describe", "--group", group]);
    // the new protocol is slow to take one of two partitions from its owner
    let (rows, told) = until("a member for each partition", || {
        let (rows, told) = beside(cluster, Of::Kafka, group, (2, 3), old);
        if spare(&rows).len() == 1 { Ok((rows, told)) } else { Err(format!("{rows:#?}")) }
    });
    // the formats are those of 1.1.1 and 3.9.1
    let compare = |old: &Ended| {
        if version <= V3_9_1 {
            old.assert_reproduced();
        }
    };
    compare(&told);
    let topic = usize::from(version > V1_1_1);
    assert_eq!(facts(&rows), old_facts(&told, topic, topic + 5).0, "{told:#?}");
    let without = spare(&rows);
    assert_eq!(without.len(), 1);
    // Kafka's tool shows idle members only with --members
    let describe = ["--bootstrap-server", &servers, "--describe", "--group", group];
    let view = |flags: &[&str]| old_groups(cluster, &[&describe, flags].concat());
    let told = view(if version == V1_1_1 { &["--members", "--verbose"] } else { &["--members"] });
    compare(&told);
    if version <= V3_9_1 {
        view(&["--state"]).assert_reproduced();
    }
    let rows = described(cluster, Of::Kafka, group, &["--members", "--verbose"]);
    let old_members = match topic {
        0 => cells(&told, "CONSUMER-ID", [0, 1, 2, 3]),
        _ => {
            let instance = usize::from(told.words().iter().any(|words| words.contains(&"GROUP-INSTANCE-ID")));
            cells(&told, "GROUP", [1, 2 + instance, 3 + instance, 4 + instance])
        }
    };
    let old_members: Vec<_> = old_members
        .into_iter()
        .map(|[id, host, client, owned]| [id, host.map(|host| host.replace('/', "")), client, owned])
        .collect();
    assert_eq!(fields(&rows, ["member", "client_host", "client_id", "owned"]), old_members, "{told:#?}");
    let old_spare = old_members.into_iter().filter(|[.., owned]| owned.as_deref() == Some("0"));
    assert_eq!(without, old_spare.filter_map(|[member, ..]| member).collect());
    for member in members {
        member.leave().unwrap();
    }
    let rows = described(cluster, Of::Kafka, group, &[]);
    let told = old();
    compare(&told);
    assert_eq!(facts(&rows), old_facts(&told, topic, topic + 5).0, "{told:#?}");
    assert_eq!(rows.len(), 2);
    let state = described(cluster, Of::Kafka, group, &["--state"]);
    assert_eq!(state[0]["type"], if version == V4_1_1 { "consumer" } else { "classic" });
}
test_on!(a_kafka_group_matches_kafkas_tool: on_4_1_1; long on_1_1_1 on_3_9_1);

#[test]
fn log_ends_on_a_kraft_cluster_require_bootstrap_servers() {
    let (cluster, group) = (on_4_1_1(), "described-kraft");
    topic(cluster, group, 2, 20);
    let servers = format!("bootstrap.servers={}", cluster.bootstrap());
    let member = Troupe::join(cluster, group, group, 1, &[&servers]);
    let rows = settled(cluster, Of::Both, group, 2, 1);
    assert_eq!(rows.len(), 2, "{rows:#?}");
    let ended = ours(cluster, Of::ZooKeeper, "describe", &["--group", group]);
    ended.assert(0, "log end offsets");
    assert_eq!(ended.rows().len(), 2, "{ended:#?}");
    assert!(ended.rows().iter().all(|row| row["log_end"].is_null() && row["committed"].is_number()));
    member.leave();
}

#[test]
fn a_name_in_both_places_is_listed_and_described_twice() {
    let (cluster, group) = (on_3_9_1(), "described-twice");
    topic(cluster, group, 1, 9);
    Znodes::of(cluster).commit(group, group, 0, 7);
    cluster.client().commit_offset(group, group, 0, 4).unwrap();

    let listed = our_table(cluster, Of::Both, "list", &[]);
    let words = listed.words();
    assert_eq!(words[0], ["GROUP", "COORDINATION", "TYPE", "STATE", "#MEMBERS"]);
    assert!(words.contains(&vec![group, "zookeeper", "-", "Empty", "0"]), "{listed:#?}");
    assert!(words.contains(&vec![group, "kafka", "classic", "Empty", "0"]), "{listed:#?}");
    let ended = ours(cluster, Of::Both, "describe", &["--group", group]);
    let rows = fields(&ended.rows(), ["coordination", "committed", "offset_store", "committed_kafka"]);
    let expected = [["kafka", "4", "kafka", "4"], ["zookeeper", "7", "zookeeper", "4"]];
    assert_eq!(rows, expected.map(|row| row.map(|text| Some(text.to_owned()))), "{ended:#?}");
    let said = format!("{group:?}: separate groups with this name exist in ZooKeeper and in Kafka");
    assert!(ended.errors.contains(&said), "{ended:#?}");
    let all = ours(cluster, Of::Both, "describe", &["--all-groups"]);
    assert_eq!(all.rows().iter().filter(|row| row["group"] == group).count(), 2, "{all:#?}");
    let table = our_table(cluster, Of::ZooKeeper, "describe", &["--group", group]);
    let head = &table.words()[0];
    assert_eq!(head[..4], ["GROUP", "COORDINATION", "TOPIC", "PARTITION"]);
    let row = &table.words()[1];
    assert_eq!(row[..9], [group, "zookeeper", group, "0", "7", "zookeeper", "9", "2", "-"]);
}
