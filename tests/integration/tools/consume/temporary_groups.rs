//! Signals and closed pipes, and the deletion of the temporary group on exit.

use super::*;

fn a_signal_exits_while_stdout_is_blocked(cluster: &Cluster) {
    let name = "unread";
    topic_with(cluster, name, 1, &numbered(0, 20_000));
    let (znodes, mut troupe) = (Znodes::of(cluster), temporary(cluster, name, &[]));
    troupe.next_lines(10);
    let group = its_group(&znodes, name);
    troupe.process.signal(Signal::TERM).unwrap();
    assert_eq!(exit_code(&mut troupe.process), 0);
    assert!(!znodes.exists(&format!("/consumers/{group}")), "{group} is left behind");
}
test_on!(a_signal_exits_while_stdout_is_blocked: on_1_1_1; long on_3_9_1);

/// As with `2>&1 | less`, where the log fills the same pipe.
fn a_signal_exits_while_stderr_is_blocked_too(cluster: &Cluster) {
    let name = "unheard";
    topic_with(cluster, name, 1, &numbered(0, 20_000));
    let znodes = Znodes::of(cluster);
    let (unread, pipe) = std::io::pipe().unwrap();
    let mut command = troupe_command(&["consume"]);
    command.args(words(&temporary_flags(cluster, name))).env("RUST_LOG", "trace");
    let mut troupe = Process::spawn(command.stdout(pipe.try_clone().unwrap()).stderr(pipe)).unwrap();
    // closes our copies of the pipe's write end
    drop(command);
    let group =
        until("an owner", || temporary_groups(&znodes).find(|it| !znodes.owners(it, name).is_empty()));
    troupe.signal(Signal::TERM).unwrap();
    assert_eq!(exit_code(&mut troupe), 0);
    assert!(!znodes.exists(&format!("/consumers/{group}")), "{group} is left behind");
    drop(unread);
}
test_on!(a_signal_exits_while_stderr_is_blocked_too: on_1_1_1; long on_3_9_1);

/// The temporary group that has committed offsets for the topic.
fn its_group(znodes: &Znodes, topic: &str) -> String {
    until("a commit", || temporary_groups(znodes).find(|group| znodes.committed(group, topic) > 0))
}

fn a_temporary_group_is_deleted_on_every_kind_of_exit(cluster: &Cluster) {
    let name = "tidy";
    topic_with(cluster, name, 2, &numbered(0, 40));
    let znodes = Znodes::of(cluster);
    let start = |more: &[&str]| {
        let troupe = temporary(cluster, name, more);
        troupe.next_lines(10);
        let group = its_group(&znodes, name);
        (troupe, group)
    };
    let gone = |group: &str, how: &str| {
        assert!(!znodes.exists(&format!("/consumers/{group}")), "{group} is left behind by {how}");
    };
    for (how, more) in [("--max-messages", "50"), ("--timeout-ms", "5000")] {
        let (troupe, group) = start(&[how, more]);
        // the limit must not be reached before the test has seen the group
        produce(cluster, name, &numbered(0, 10));
        assert_eq!(troupe.end().code, 0);
        gone(&group, how);
    }
    // `timeout` sends each twice
    let twice = [Signal::TERM, Signal::TERM, Signal::CONT];
    for signals in [&[Signal::INT][..], &[Signal::TERM], &[Signal::HUP], &twice, &[Signal::INT, Signal::TERM]]
    {
        let (troupe, group) = start(&[]);
        signals.iter().for_each(|signal| troupe.process.signal(*signal).unwrap());
        let ended = troupe.end();
        assert_eq!(ended.code, 0, "{signals:?}: {ended:?}");
        assert!(ended.said().starts_with("Processed a total of "), "{signals:?}: {ended:?}");
        gone(&group, &format!("{signals:?}"));
    }
    let produce_until_exit = |mut troupe: Troupe| {
        until("the exit", || {
            produce(cluster, name, &numbered(0, 1));
            troupe.process.ended().unwrap()
        });
        troupe.end()
    };
    let (mut troupe, group) = start(&[]);
    troupe.close_stdout();
    let ended = produce_until_exit(troupe);
    assert!(ended.said().starts_with("Unable to write to standard out, closing consumer.\n"), "{ended:?}");
    gone(&group, "a closed pipe");
    // as with `2>&1 | head`
    let line = format!("exec \"$TROUPE\" consume {} 2>&1", temporary_flags(cluster, name));
    let mut troupe = Troupe::shell(cluster, &line);
    troupe.next_lines(10);
    let group = its_group(&znodes, name);
    troupe.close_stdout();
    produce_until_exit(troupe).printed();
    gone(&group, "a closed pipe and a closed stderr");
    // a decode error
    temporary(cluster, name, &["--value-decoder", "long"]).end().assert(3, "cannot decode");
    let is_ours = |group: &String| znodes.exists(&format!("/consumers/{group}/offsets/{name}"));
    assert_eq!(temporary_groups(&znodes).find(is_ours), None);
}
test_on!(a_temporary_group_is_deleted_on_every_kind_of_exit: on_1_1_1; long on_3_9_1);

fn records_not_written_to_a_closed_pipe_are_not_committed(cluster: &Cluster) {
    topic_with(cluster, "pipe", 3, &numbered(0, 20_000));
    let mut troupe = Troupe::consume(cluster, "pipe", "pipe", &["--from-beginning", "--threads", "2"]);
    troupe.next_lines(100);
    troupe.close_stdout();
    let ended = troupe.end();
    assert_eq!(ended.code, 0, "{ended:?}");
    let said = ended.said();
    let count = said
        .strip_prefix("Unable to write to standard out, closing consumer.\nProcessed a total of ")
        .and_then(|rest| rest.strip_suffix(" messages\n"));
    let count: usize = count.unwrap_or_else(|| panic!("{said}")).parse().unwrap();
    assert!((100..20_000).contains(&count), "{count}");
    Znodes::of(cluster).assert_left("pipe", "pipe", count);
}
test_on!(records_not_written_to_a_closed_pipe_are_not_committed: on_1_1_1; long on_3_9_1);
