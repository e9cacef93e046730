//! Groups with unusual names, which other clients can create.

use super::*;

/// The last two contain control characters.
const ODD: [&str; 6] = [
    "data/x:y",
    "p_#1",
    "sp ace",
    "<img src=x onerror=1>",
    "two\nlines",
    "names\u{1b}[2J\u{1b}]0;title\u{7}names",
];

#[test]
fn kafka_groups_are_listed_described_and_deleted_by_exact_name() {
    let cluster = on_3_9_1();
    topic(cluster, "names", 1, 3);
    ODD.iter().for_each(|group| cluster.client().commit_offset(group, "names", 0, 3).unwrap());
    let listed = ours(cluster, Of::Both, "list", &[]).rows();
    for group in ODD {
        assert!(listed.iter().any(|row| row["group"] == group), "{listed:#?}");
        let described = ours(cluster, Of::Both, "describe", &["--group", group]);
        assert_eq!(described.code, 0, "{described:#?}");
        let rows = fields(&described.rows(), ["group", "topic", "committed", "lag"]);
        assert_eq!(rows, [[group, "names", "3", "0"].map(|text| Some(text.to_owned()))], "{described:#?}");
        let state = our_table(cluster, Of::Both, "describe", &["--group", group, "--state"]);
        assert_eq!(state.code, 0, "{state:#?}");
        assert!(!printed(&state).contains(char::is_control), "{state:?}");
    }
    for view in [&["list"][..], &["describe", "--all-groups"], &["describe", "--all-groups", "--members"]] {
        let table = our_table(cluster, Of::Both, view[0], &view[1..]);
        assert_eq!(table.code, 0, "{table:#?}");
        assert!(!printed(&table).contains(char::is_control), "{table:?}");
    }
    let groups: Vec<_> = ODD.iter().flat_map(|group| ["--group", group]).collect();
    let deleted = our_table(cluster, Of::Both, "delete", &groups);
    assert_eq!(deleted.code, 0, "{deleted:#?}");
    assert!(!printed(&deleted).contains(char::is_control), "{deleted:?}");
    let servers = cluster.bootstrap();
    let old = old_groups(cluster, &["--bootstrap-server", &servers, "--list"]).printed().join("\n");
    assert!(ODD.iter().all(|group| !old.contains(group)), "{old:?}");
}

/// Stdout and stderr without line breaks.
fn printed(ended: &Ended) -> String {
    ended.lines.concat() + &ended.errors.replace('\n', "")
}

#[test]
fn zookeeper_groups_are_listed_described_and_deleted_by_exact_name() {
    let cluster = on_1_1_1();
    let znodes = Znodes::of(cluster);
    for group in ["p_#1", "sp ace", "<img src=x onerror=1>", "data:y"] {
        znodes.commit(group, "names-of-others", 0, 7);
        let listed = ours(cluster, Of::ZooKeeper, "list", &[]);
        assert!(listed.rows().iter().any(|row| row["group"] == group), "{listed:#?}");
        let described = ours(cluster, Of::ZooKeeper, "describe", &["--group", group]);
        assert_eq!(field(&described.rows()[0], "committed").as_deref(), Some("7"), "{described:#?}");
        ours(cluster, Of::ZooKeeper, "delete", &["--group", group]).printed();
        assert!(!znodes.exists(&format!("/consumers/{group}")));
    }
}

#[test]
fn an_invalid_znode_name_matches_no_group() {
    let cluster = on_1_1_1();
    let znodes = Znodes::of(cluster);
    znodes.commit("names-neighbour", "names-of-others", 0, 7);
    let long = "x".repeat(5000);
    for group in ["a/b", "..", ".", "", "names-neighbour/", "x/../names-neighbour", "two\nlines", &long] {
        for command in ["describe", "delete"] {
            let ended = our_table(cluster, Of::ZooKeeper, command, &["--group", group]);
            assert_eq!(ended.code, 1, "{group:?} {ended:#?}");
            assert!(!printed(&ended).contains(char::is_control), "{ended:?}");
        }
    }
    assert!(znodes.exists("/consumers/names-neighbour/offsets/names-of-others/0"));
}

#[test]
fn consume_refuses_an_invalid_group_name_and_creates_nothing() {
    let cluster = on_1_1_1();
    let znodes = Znodes::of(cluster);
    // a tree of its own, because other tests create groups with these names
    let root = "/consumers/names-refused/root";
    znodes.put(root, "");
    let connect = cluster.zookeeper_connect() + root;
    let long = "x".repeat(5000) + "/";
    for group in ["a/b", "..", ".", "a b", "", "data/x:y", "<img src=x onerror=1>", "two\nlines", &long] {
        let ended = troupe(&["consume", "--zookeeper", &connect, "--topic", "names", "--group", group]);
        assert_ne!(ended.code, 0, "{group:?} {ended:#?}");
        assert!(
            ended.errors.contains("group.id") || ended.errors.contains("--group"),
            "{group:?} {ended:#?}"
        );
        assert!(ended.lines.is_empty(), "{ended:#?}");
    }
    assert_eq!(znodes.children(root), [""; 0]);
}
