//! `troupe groups list`.

use super::*;

/// The groups that this module creates.
fn names(lines: &[String]) -> BTreeSet<String> {
    lines.iter().filter(|line| line.starts_with("listed")).cloned().collect()
}

fn listed(ended: &Ended) -> BTreeSet<String> {
    names(&ended.rows().iter().map(|row| field(row, "group").unwrap()).collect::<Vec<_>>())
}

fn row(ended: &Ended, group: &str, coordination: &str) -> Vec<Option<String>> {
    let rows = ended.rows();
    let is_it = |row: &&Value| row["group"] == group && row["coordination"] == coordination;
    let row = rows.iter().find(is_it).unwrap_or_else(|| panic!("no {group}: {ended:#?}"));
    ["type", "state", "members"].map(|key| field(row, key)).into()
}

fn told(told: [Option<&str>; 3]) -> Vec<Option<String>> {
    told.map(|text| text.map(str::to_owned)).into()
}

#[test]
fn zookeeper_groups_match_kafkas_tool() {
    let cluster = on_1_1_1();
    Znodes::of(cluster).commit("listed-idle", "of-listed", 0, 7);
    topic(cluster, "listed-active", 1, 1);
    let member = Troupe::join(cluster, "listed-active", "listed-active", 1, &[]);
    let ended = until("a member", || {
        let ended = ours(cluster, Of::ZooKeeper, "list", &[]);
        if listed(&ended).len() == 2 && row(&ended, "listed-active", "zookeeper")[2].as_deref() == Some("1") {
            return Ok(ended);
        }
        Err(format!("{ended:?}"))
    });
    assert_eq!(ended.code, 0);
    let old = old_groups(cluster, &["--zookeeper", &cluster.zookeeper_connect(), "--list"]);
    assert_eq!(names(&old.replay().printed()), names(&old.lines));
    assert_eq!(listed(&ended), names(&old.printed()));
    assert_eq!(row(&ended, "listed-active", "zookeeper"), told([None, Some("Active"), Some("1")]));
    assert_eq!(row(&ended, "listed-idle", "zookeeper"), told([None, Some("Empty"), Some("0")]));
    member.leave();
}

fn kafka_groups_match_kafkas_tool(cluster: &Cluster) {
    topic(cluster, "listed-topic", 2, 4);
    let _member = java(cluster, "listed-kafka", "listed-topic", &[]);
    cluster.client().commit_offset("listed-offsets", "listed-topic", 0, 1).unwrap();
    let ended = until("a stable group", || {
        let ended = ours(cluster, Of::Kafka, "list", &[]);
        let is_stable = listed(&ended).contains("listed-kafka")
            && row(&ended, "listed-kafka", "kafka") == told([Some("classic"), Some("Stable"), Some("1")]);
        if is_stable { Ok(ended) } else { Err(format!("{ended:?}")) }
    });
    let old = old_groups(cluster, &["--bootstrap-server", &cluster.bootstrap(), "--list"]);
    assert_eq!(listed(&ended), names(&old.printed()));
    assert_eq!(row(&ended, "listed-offsets", "kafka"), told([Some("classic"), Some("Empty"), Some("0")]));
}
test_on!(kafka_groups_match_kafkas_tool: on_1_1_1; long on_3_9_1);

#[test]
fn groups_of_the_new_protocol_are_listed_with_their_type() {
    let cluster = on_4_1_1();
    topic(cluster, "listed-topic", 2, 4);
    let _new = java(cluster, "listed-consumer", "listed-topic", &["group.protocol=consumer"]);
    let _classic = java(cluster, "listed-classic", "listed-topic", &[]);
    until("both", || {
        let ended = ours(cluster, Of::Kafka, "list", &[]);
        if listed(&ended).len() < 2 {
            return Err(format!("{ended:?}"));
        }
        let (new, classic) =
            (row(&ended, "listed-consumer", "kafka"), row(&ended, "listed-classic", "kafka"));
        let is_it = new == told([Some("consumer"), Some("Stable"), Some("1")])
            && classic == told([Some("classic"), Some("Stable"), Some("1")]);
        if is_it { Ok(()) } else { Err(format!("{ended:?}")) }
    });
    let flags = ["--bootstrap-server", &cluster.bootstrap(), "--list", "--type", "--state"];
    let old = old_groups(cluster, &flags);
    // the widths depend on the groups of other tests
    let table = |ended: &Ended| {
        let lines: Vec<_> = ended.words().iter().map(|words| words.join(" ")).collect();
        (lines[0].clone(), names(&lines))
    };
    assert_eq!(table(&old.replay()), table(&old));
    let new = ours(cluster, Of::Kafka, "list", &["--type", "consumer,share", "--state", "STABLE"]);
    assert_eq!(listed(&new), names(&["listed-consumer".to_owned()]));
    assert_eq!(listed(&ours(cluster, Of::Kafka, "list", &["--state", "Empty"])), BTreeSet::new());
    assert_eq!(listed(&ours(cluster, Of::Kafka, "list", &["--state"])).len(), 2);
}

#[test]
fn an_old_or_unreachable_server_is_an_error_rather_than_an_empty_list() {
    // brokers of 0.8 name no broker before there is a topic
    topic(on_0_8_2_2(), "listed-old", 1, 1);
    ours(on_0_8_2_2(), Of::Kafka, "list", &[]).assert(3, "too old").and_no_output();
    let address = closed_port();
    for flags in [closed_zookeeper(&address), format!("--bootstrap-server {address}")] {
        troupe_line(&format!("groups list {flags}")).assert(3, &address).and_no_output();
    }
}
