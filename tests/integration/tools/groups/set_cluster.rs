//! Two real clusters that have a topic of the same name.

use super::*;

#[test]
fn another_cluster_is_refused_until_the_group_is_assigned_to_it() {
    let (home, away) = (on_3_9_1(), on_4_1_1());
    topic(home, "relocated", 1, 20);
    topic(away, "relocated", 1, 7);
    let (znodes, zookeeper) = (Znodes::of(home), home.zookeeper_connect());
    let (home, away) = (home.bootstrap(), away.bootstrap());
    let run = |command: &str, brokers: &str| {
        let line =
            format!("{command} --zookeeper {zookeeper} --bootstrap-server {brokers} --group relocated");
        troupe(&line.split(' ').collect::<Vec<_>>())
    };
    let consume = "consume --topic relocated --max-messages 2 --consumer-property auto.offset.reset=smallest";
    let reset = "groups reset --all-topics --to-offset 3 --execute";
    let node = |name: &str| znodes.data(&format!("/consumers/relocated/{name}"));
    let state = || ["offsets/relocated/0", "cluster", "topics/relocated"].map(node);
    let assert_refused = |brokers: &str| {
        let before = state();
        for command in [reset, "offsets copy --from zookeeper --to kafka", consume] {
            let Ended { code, lines, errors, .. } = run(command, brokers);
            assert!(code != 0 && errors.contains("troupe groups set-cluster"), "{command}: {errors}");
            assert_eq!((lines, state()), (Vec::new(), before.clone()), "{command}");
        }
    };

    // first without a recorded id, as a Scala consumer leaves the group
    znodes.commit("relocated", "relocated", 0, 10);
    assert_refused(&away);
    run(consume, &home).printed();
    let at_home = state();
    assert_eq!(at_home[0].as_deref(), Some("12"));
    assert!(znodes.data("/cluster/id").unwrap().contains(at_home[1].as_ref().unwrap()));
    assert_refused(&away);

    let rows = run("--output json groups set-cluster", &away).rows();
    assert!(rows[0]["offset"] == 12 && rows[0]["log_end"] == 7 && rows[0]["note"].is_string(), "{rows:?}");
    znodes.ephemeral("/consumers/relocated/ids/running", "{}");
    assert_eq!(run("groups set-cluster --execute", &away).code, 1);
    assert_eq!(state(), at_home);
    znodes.delete("/consumers/relocated/ids/running");

    for command in ["groups set-cluster --execute", reset, consume] {
        run(command, &away).printed();
    }
    assert_eq!(state()[0].as_deref(), Some("5"), "it resumed at the offset of the reset");
    assert_refused(&home);
    troupe(&["groups", "delete", "--zookeeper", &zookeeper, "--group", "relocated"]).printed();
    assert!(!znodes.exists("/consumers/relocated"));
}
