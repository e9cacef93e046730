//! The manual's table of old scripts: each new command runs on a real cluster.

use crate::tools::support::*;

/// The new commands, in the order of the table, each with its words.
fn commands() -> Vec<Vec<&'static str>> {
    let text = include_str!("../../../docs/old-scripts.md");
    let from = text.find("<!-- old scripts").expect("the table's mark");
    let table = &text[from..from + text[from..].find("<!-- end of old scripts").expect("its end")];
    let commands = table.lines().filter_map(|row| row.split_once("`troupe "));
    let commands = commands.map(|(_, rest)| rest.split('`').next().unwrap().split(' ').collect());
    commands.collect()
}

#[test]
fn every_command_in_the_manual_runs() {
    let cluster = on_1_1_1();
    let (zookeeper, brokers, znodes) =
        (cluster.zookeeper_connect(), cluster.bootstrap(), Znodes::of(cluster));
    cluster.create_topic("manual", 1, 1).unwrap();
    cluster.produce("manual", ["a", "b", "c"].map(Into::into)).unwrap();
    let offsets = write_file(cluster, "manual.offsets", "");
    let commands = commands();
    assert!(commands.len() > 15, "{commands:#?}");
    for command in commands {
        // undo the previous command's changes
        znodes.commit("manual", "manual", 0, 2);
        znodes.put("/consumers/manual/ids", "");
        let line = command.iter().map(|word| match *word {
            "Z" => &zookeeper,
            "B" => &brokers,
            "T" | "G" => "manual",
            "F" => &offsets,
            word => word,
        });
        let limit = if command[0] == "consume" { "--max-messages 3" } else { "" };
        let ended = troupe(&line.chain(words(limit)).collect::<Vec<_>>());
        // the group has no members
        let code = i32::from(command[0] == "verify");
        assert_eq!(ended.code, code, "{command:?}: {ended:#?}");
        if command[0] == "consume" {
            assert_eq!(ended.lines, ["a", "b", "c"], "{command:?}: {ended:#?}");
        }
    }
}
