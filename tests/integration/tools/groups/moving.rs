//! `troupe groups move`, and the other commands on a moved group.

use super::*;

/// Runs a command on the group, with both kinds of server and JSON output.
fn run_on(cluster: &Cluster, group: &str, command: &str) -> Ended {
    let (zookeeper, brokers) = (cluster.zookeeper_connect(), cluster.bootstrap());
    troupe_line(&format!(
        "--output json {command} --zookeeper {zookeeper} --bootstrap-server {brokers} --group {group}"
    ))
}

#[test]
fn a_stopped_group_moves_with_its_offsets_and_the_tools_follow_it() {
    let cluster = on_3_9_1();
    topic(cluster, "emigrant", 1, 20);
    let (znodes, zookeeper) = (Znodes::of(cluster), cluster.zookeeper_connect());
    let run = |command| run_on(cluster, "emigrant", command);
    let offsets = || (znodes.committed("emigrant", "emigrant"), committed_in_kafka(cluster, "emigrant"));
    let blocker =
        |command| run(command).assert(1, "nothing was changed").rows()[0]["blockers"][0]["reason"].clone();
    let (copy, reset) =
        ("offsets copy --from zookeeper --to kafka", "groups reset --all-topics --shift-by=-4 --execute");

    run("groups move --to kafka --execute").assert(1, "does not exist");
    znodes.commit("emigrant", "emigrant", 0, 10);
    assert_eq!(blocker("groups move --to kafka --execute --within 0"), "offsets_differ");
    let forced =
        our_table(cluster, Of::Both, "move", &words("--group emigrant --to kafka --force")).printed();
    assert!(
        forced[3].starts_with("Warning:    emigrant-0 has offset 10") && forced[4].ends_with("--execute"),
        "{forced:#?}"
    );
    run(copy).printed();
    run("groups move --to kafka --execute").assert(0, "switching group");

    // from now on the offset in ZooKeeper is out of date
    for expected in [6, 2] {
        run(reset).printed();
        assert_eq!(offsets(), (10, expected));
    }
    let file = write_file(cluster, "emigrant", "/consumers/emigrant/offsets/emigrant/0:15");
    for (command, code) in [
        (&*format!("offsets import --force --input-file {file}"), 1),
        (&format!("{copy} --group emigrant"), 1),
        ("groups delete --group emigrant --topic emigrant", 1),
        (
            "consume --group emigrant --topic emigrant --delete-consumer-offsets --consumer-property offsets.storage=kafka",
            1,
        ),
        ("offsets export --group emigrant", 0),
    ] {
        let ended = troupe_line(&format!("{command} --zookeeper {zookeeper}"));
        assert!(
            ended.code == code && format!("{ended:?}").contains("has moved to the brokers"),
            "{ended:#?}"
        );
    }
    assert_eq!(offsets(), (10, 2));
    assert_eq!(run("groups describe").rows()[0]["lag"], 18);
    assert_eq!(blocker("groups move --to zookeeper"), "offsets_differ");

    let member = java(cluster, "emigrant", "emigrant", &["client.id=java"]);
    until_eq((10, 20), offsets);
    let members =
        fields(&run("groups describe --members").rows(), ["coordination", "client_id", "owned", "note"]);
    assert_eq!(members, [["kafka", "java", "1", "-"].map(cell)]);
    let listed = fields(&ours(cluster, Of::ZooKeeper, "list", &[]).rows(), ["group", "state"]);
    assert!(listed.contains(&["emigrant", "Moved"].map(cell)), "{listed:?}");
    let watched =
        our_table(cluster, Of::ZooKeeper, "watch", &words("--group emigrant --iterations 1")).printed();
    assert!(watched[0].contains("(kafka classic Stable, stage kafka)  1 members"), "{watched:#?}");
    run("verify").assert(0, "1 partitions are being consumed by 1 members");
    assert_eq!(blocker("groups move --to zookeeper --force --execute --within 0"), "outsider");
    assert_eq!((run(reset).code, run("groups delete").code, offsets()), (1, 1, (10, 20)));

    member.leave().unwrap();
    assert_eq!(run("groups delete").assert(0, "").rows().len(), 2);
    run("groups describe").assert(1, "does not exist");
}

#[test]
fn a_running_bridge_moves_to_the_brokers_and_back() {
    let cluster = on_3_9_1();
    topic(cluster, "commuter", 2, 20);
    let run = |command: &str| run_on(cluster, "commuter", command);
    let brokers = format!("bootstrap.servers={}", cluster.bootstrap());
    let bridge = Troupe::join(cluster, "commuter", "commuter", 1, &["troupe.coordination=bridge", &brokers]);
    bridge.skip_lines(20);
    for (to, stage) in [("kafka", "switched"), ("zookeeper", "bridging")] {
        let moved = run(&format!("groups move --to {to} --execute")).assert(0, "switching group").rows();
        assert_eq!(fields(&moved, ["stage", "step"]), [[stage, "done"].map(cell)]);
        let described = run("groups describe --state").assert(0, stage).rows();
        assert_eq!(fields(&described, ["coordination", "members"]), [[to, "1"].map(cell)]);
        run("verify").assert(0, stage);
    }
    let outsider = java(cluster, "commuter", "commuter", &[]);
    until("verify finds the outsider", || run("verify").rows().iter().any(|it| it["reason"] == "two_owners"));
    outsider.leave().unwrap();
    bridge.leave();
}
