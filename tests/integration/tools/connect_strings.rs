//! The forms of a ZooKeeper connect string, and missing chroots.

use crate::tools::support::*;

const TOPIC: &str = "forms";

/// A topic with three records, made once for all tests here.
fn topic() -> &'static Cluster {
    static MADE: std::sync::Once = std::sync::Once::new();
    let cluster = on_1_1_1();
    MADE.call_once(|| {
        cluster.create_topic(TOPIC, 1, 1).unwrap();

        cluster.produce(TOPIC, ["a", "b", "c"].map(Into::into)).unwrap();
    });
    cluster
}

fn consume(zookeeper: &str, group: &str, more: &[&str]) -> Ended {
    let arguments =
        ["consume", "--zookeeper", zookeeper, "--group", group, "--topic", TOPIC, "--from-beginning"];
    troupe(&[&arguments, more].concat())
}

fn listed(zookeeper: &str) -> Vec<String> {
    let ended = troupe(&["groups", "list", "--zookeeper", zookeeper, "--output", "json"]);
    assert_eq!(ended.code, 0, "{ended:#?}");
    ended.rows().iter().map(|row| row["group"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn forms_of_a_connect_string_reach_the_same_tree() {
    let cluster = topic();
    let (znodes, server) = (Znodes::of(cluster), cluster.zookeeper().connect());
    // the Scala consumer's znodes are the reference
    let plain = format!("{server},{server}{CHROOT}");
    let old =
        format!("--zookeeper {plain} --topic {TOPIC} --from-beginning --max-messages 3 --group forms-old");
    let old = old_tool(cluster, SCALA_CONSOLE, &words(&old));
    assert_eq!(old.printed(), ["a", "b", "c"]);
    let tree = znodes.tree("/consumers/forms-old");
    assert!(tree.contains(&format!("/offsets/{TOPIC}/0")), "{tree:?}");
    for (form, group) in [
        (plain, "forms-plain"),
        (format!("{server}{CHROOT},{server}{CHROOT}"), "forms-repeated"),
        (format!("{server},{server}{CHROOT}/"), "forms-slash"),
        (format!("{server}, {server}{CHROOT}"), "forms-spaces"),
    ] {
        assert_eq!(consume(&form, group, &["--max-messages", "3"]).printed(), ["a", "b", "c"], "{form}");
        assert_eq!(znodes.tree(&format!("/consumers/{group}")), tree, "{form}");
        assert_eq!(znodes.committed(group, TOPIC), 3, "{form}");
        let groups = listed(&form);
        assert!(groups.iter().any(|listed| listed == group), "{form}: {groups:?}");
        assert!(groups.iter().any(|listed| listed == "forms-old"), "{form}: {groups:?}");
    }
}

#[test]
fn a_lone_slash_is_the_root() {
    let cluster = topic();
    let server = cluster.zookeeper().connect();
    let root = Znodes::at(&server);
    // no brokers are registered at the root
    let more = ["--max-messages", "3", "--bootstrap-server", &cluster.bootstrap()];
    for (form, group) in [(format!("{server}/"), "forms-root"), (server.clone(), "forms-bare")] {
        assert_eq!(consume(&form, group, &more).printed(), ["a", "b", "c"], "{form}");
        assert_eq!(root.committed(group, TOPIC), 3, "{form}");
        let groups = listed(&form);
        assert!(groups.iter().any(|listed| listed == group), "{form}: {groups:?}");
        assert!(!groups.iter().any(|listed| listed == "forms-plain"), "{form}: {groups:?}");
    }
    assert_eq!(root.tree("/consumers/forms-root"), root.tree("/consumers/forms-bare"));
}

#[test]
fn a_missing_chroot_is_reported_once_and_nothing_is_created() {
    let server = topic().zookeeper().connect();
    let root = Znodes::at(&server);
    // another test creates /consumers at the root
    let top = || root.children("/").into_iter().filter(|name| name != "consumers").collect::<Vec<_>>();
    let around = || (top(), root.children("/kafka"), root.children(CHROOT));
    let before = around();
    let missing = format!("{CHROOT}/missing");
    for connect in [format!("{server}{missing}"), format!("{server}/forms/missing")] {
        let chroot = connect.split_once('/').unwrap().1;
        for ended in [
            consume(&connect, "forms-missing", &["--timeout-ms", "1000"]),
            troupe(&["groups", "list", "--zookeeper", &connect]),
            troupe(&["groups", "describe", "--group", "forms-missing", "--zookeeper", &connect]),
        ] {
            assert_eq!((ended.code, ended.lines.len()), (3, 0), "{ended:#?}");
            let said: Vec<_> = ended.errors.lines().collect();
            assert_eq!(said.len(), 1, "one error: {ended:#?}");
            assert!(said[0].contains(&format!("/{chroot}")), "{ended:#?}");
        }
    }
    assert_eq!(around(), before);
}

#[test]
fn an_ambiguous_connect_string_is_refused_with_a_suggestion() {
    let ended = troupe(&["groups", "list", "--zookeeper", "z1:2181/kafka,z2:2181"]);
    ended.assert(2, "write z1:2181,z2:2181/kafka");
}
