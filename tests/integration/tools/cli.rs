//! Help, completions, exit codes, colours and secrets.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::process::Command;

use nix::pty::{OpenptyResult, openpty};

use crate::tools::support::*;

#[test]
fn help_lists_exit_codes_and_the_replaced_tools() {
    let help = troupe(&["--help"]).printed().join("\n");
    for part in ["Exit codes:", "  0  ", "  1  ", "  2  ", "  3  ", "NO_COLOR", "RUST_LOG", "Examples:"] {
        assert!(help.contains(part), "{part}: {help}");
    }
    for (command, old) in [
        ("consume", "kafka-console-consumer.sh"),
        ("consume", "kafka-simple-consumer-shell.sh"),
        ("consume", "With --bootstrap-server alone"),
        ("groups", "kafka-consumer-groups.sh"),
        ("groups", "kafka-consumer-offset-checker.sh"),
        ("offsets", "kafka.tools.ExportZkOffsets"),
        ("offsets", "GetOffsetShell"),
        ("verify", "kafka.tools.VerifyConsumerRebalance"),
        ("completions", "bash-completion/completions/troupe"),
    ] {
        let help = troupe(&[command, "--help"]).printed().join("\n");
        assert!(help.contains(old), "{command}: {old}: {help}");
    }
    for (command, rule) in [
        (["groups", "watch"], "the group in ZooKeeper takes precedence"),
        (["offsets", "get"], "The offset is empty"),
        (["offsets", "copy"], "must be stopped"),
    ] {
        let help = troupe(&[&command[..], &["--help"]].concat()).printed().join("\n");
        assert!(help.contains(rule), "{command:?}: {rule}: {help}");
    }
}

#[test]
fn completions_know_the_commands() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = troupe(&["completions", shell]).printed().join("\n");
        for word in ["consume", "describe", "from-beginning", "redrive", "completions"] {
            assert!(script.contains(word), "{shell}: {word}");
        }
        // hidden spellings are not offered
        assert!(!script.contains("new-consumer"), "{shell}");
    }
}

#[test]
fn invalid_arguments_exit_with_2_and_are_explained_on_stderr() {
    let check = |line: &str, parts: &[&str]| {
        let ended = troupe_line(line);
        parts.iter().for_each(|part| ended.assert(2, part).and_no_output());
    };
    for (line, parts) in [
        ("no-such-command", &["no-such-command"][..]),
        ("groups list --no-such-flag", &["--no-such-flag"]),
        ("groups list", &["--zookeeper", "--bootstrap-server"]),
        ("groups describe --group g", &["--zookeeper", "--bootstrap-server"]),
        ("groups delete --group g", &["--zookeeper", "--bootstrap-server"]),
        ("groups delete --bootstrap-server 127.0.0.1:1 --topic t", &["--group", "--zookeeper"]),
        ("groups list --zookeeper zk:no-port", &["no-port"]),
        ("groups list --zookeeper z1:2181/kafka,z2:2181", &["write z1:2181,z2:2181/kafka"]),
        ("groups list --bootstrap-server localhost,9092", &["9092", "has no port"]),
        ("groups list --zookeeper zk --command-config /no/such/file", &["/no/such/file"]),
        ("config check /no/such/file", &["/no/such/file"]),
    ] {
        check(line, parts);
    }
    for time in ["max-timestamp", "-3", "earliest-local", "latest-tiered"] {
        check(
            &format!("offsets get --bootstrap-server localhost:1 --time {time}"),
            &[&format!("{time} is not supported")],
        );
    }
}

/// As with `| head -1`.
#[test]
fn a_closed_pipe_exits_silently() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("consumer.properties");
    let text: String = (0..50).map(|n| format!("some.key.of.nobody.{n}=1\n")).collect();
    std::fs::write(&file, format!("zookeeper.connect=zk\ngroup.id=g\n{text}")).unwrap();
    for output in ["table", "json"] {
        let mut command = troupe_command(&["--output", output, "config", "check"]);
        let (_, closed) = std::io::pipe().unwrap();
        let ended = command.arg(&file).stdout(closed).output().unwrap();
        assert_eq!(ended.status.code(), Some(0), "{output}");
        assert_eq!(String::from_utf8_lossy(&ended.stderr), "", "{output}");
    }
}

#[test]
fn a_closed_stdout_hides_no_refusal() {
    let connect = on_1_1_1().zookeeper_connect();
    let znodes = Znodes::of(on_1_1_1());
    znodes.commit("closed-stdout", "closed-stdout", 0, 1);
    znodes.ephemeral("/consumers/closed-stdout/ids/closed-stdout_a", "{}");
    for (arguments, says) in [
        (&["groups", "delete", "--group", "closed-nobody"][..], "does not exist"),
        (&["groups", "delete", "--group", "closed-stdout"], "is active"),
        (
            &["groups", "reset", "--group", "closed-stdout", "--all-topics", "--to-offset", "0", "--execute"],
            "not reset",
        ),
    ] {
        let (_, closed) = std::io::pipe().unwrap();
        let ended =
            troupe_command(arguments).args(["--zookeeper", &connect]).stdout(closed).output().unwrap();
        let errors = String::from_utf8_lossy(&ended.stderr);
        assert_eq!(ended.status.code(), Some(1), "{arguments:?}: {errors}");
        assert!(errors.contains(says), "{arguments:?}: {errors}");
    }
}

#[test]
fn nothing_is_coloured_without_a_terminal() {
    for arguments in [&["--help"][..], &["groups", "list", "--no-such-flag"], &["consume", "--topic", "t"]] {
        let Ended { lines, errors, .. } = troupe(arguments);
        assert!(!lines.join("\n").contains('\u{1b}') && !errors.contains('\u{1b}'), "{arguments:?}");
    }
}

/// Runs `troupe` on a pseudo-terminal, and returns its output.
pub fn on_a_terminal(arguments: &[&str], no_color: &str) -> String {
    let OpenptyResult { master, slave } = openpty(None, None).unwrap();
    let mut command = troupe_command(arguments);
    command.env("TERM", "xterm").env("NO_COLOR", no_color).env("RUST_LOG", "debug");
    command.stdout(slave.try_clone().unwrap()).stderr(slave.try_clone().unwrap());
    let mut child = Process::spawn(&mut command).unwrap();
    // a zero byte marks the end: a server that another test starts may inherit the terminal and keep it open
    let mut written = Vec::new();
    let mut slave = File::from(slave);
    std::thread::scope(|scope| {
        scope.spawn(|| BufReader::new(File::from(master)).read_until(0, &mut written).unwrap());
        child.wait().unwrap();
        slave.write_all(&[0]).unwrap();
    });
    assert_eq!(written.pop(), Some(0));
    String::from_utf8_lossy(&written).into_owned()
}

#[test]
fn a_terminal_has_colours_unless_no_color_is_set() {
    let zookeeper = on_1_1_1().zookeeper_connect();
    let waits = format!("consume --zookeeper {zookeeper} --group colours --topic no-such --timeout-ms 500");
    // help, an error of clap, and the log
    for arguments in [&["--help"][..], &["groups", "list", "--no-such-flag"], &words(&waits)] {
        let (coloured, plain) = (on_a_terminal(arguments, ""), on_a_terminal(arguments, "1"));
        assert!(coloured.contains('\u{1b}'), "{arguments:?}: {coloured}");
        assert!(!plain.is_empty() && !plain.contains('\u{1b}'), "{arguments:?}: {plain}");
    }
}

#[test]
fn secrets_are_never_printed() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("consumer.properties");
    let text = "zookeeper.connection.timeout.ms=500\ngroup.id=g\n\
                zookeeper.connect=me:hunter2@127.0.0.1:1\nssl.key.password=hunter2\n\
                sasl.jaas.config=org.x.Login required password=\"hunter2\";\n\
                sasl.jaas.config=\norg.x.PlainLoginModule required username=\"u\" password=\"hunter2\";\n\
                username=\"u\" \\\n  password=\"hunter2\";\npassword\\=\"hunter2\";\n";
    std::fs::write(&file, text).unwrap();
    let file = file.to_str().unwrap();
    for arguments in [
        &["config", "check", file][..],
        &["--output", "json", "config", "check", file],
        &["groups", "list", "--zookeeper", "me:hunter2@127.0.0.1:1"],
        &["groups", "list", "--zookeeper", &closed_port(), "--command-config", file],
        &["groups", "list", "--bootstrap-server", "me:hunter2@127.0.0.1:1"],
        &["groups", "list", "--bootstrap-server", "SASL://me:hunter2@127.0.0.1:1"],
        &["consume", "--topic", "t", "--consumer-config", file],
        &["consume", "--topic", "t", "--zookeeper", "me:hunter2@127.0.0.1:1", "--group", "g"],
        &["consume", "--topic", "t", "--group", "g", "--property", "password=hunter2"],
        &["consume", "--topic", "t", "--group", "g", "--consumer-property", "ssl.key.password=hunter2"],
    ] {
        let ended = Troupe::spawn(troupe_command(arguments).env("RUST_LOG", "trace")).end();
        let printed = ended.lines.concat() + &ended.errors;
        assert!(!printed.is_empty() && !printed.contains("hunter2"), "{arguments:?}: {printed}");
    }
}

#[test]
fn the_library_brings_no_tool_dependencies_or_intrusive_features() {
    let arguments =
        ["tree", "--offline", "--package", "kafka-troupe", "--edges", "normal", "--prefix", "none"];
    let tree = |more: &[&str]| {
        let mut cargo = Command::new(env!("CARGO"));
        let ended =
            cargo.args(arguments).args(more).current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap();
        assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
        String::from_utf8(ended.stdout).unwrap()
    };
    let has = |tree: &str, name: &str| tree.lines().any(|line| line.split(' ').next() == Some(name));
    let (library, program) = (tree(&["--features", "metrics,web,testkit"]), tree(&["--features", "cli"]));
    for name in ["clap", "clap_complete", "comfy-table", "indicatif", "jiff", "prost-reflect", "ratatui"] {
        assert!(!has(&library, name) && has(&program, name), "{name}");
    }
    let with_axum = tree(&["--features", "axum"]);
    assert_eq!(
        ["axum", "actix-web"].map(|it| (has(&with_axum, it), has(&library, it))),
        [(true, false), (false, true)]
    );
    // these would change how the application's own rustls, flate2 or serde_json behaves
    let features = tree(&["--features", "metrics,testkit", "--format", "{p} {f}"]);
    for (name, feature) in
        [("rustls ", "ring"), ("rustls ", "aws"), ("flate2 ", "zlib"), ("serde_json ", "preserve_order")]
    {
        assert!(
            !features.lines().any(|line| line.starts_with(name) && line.contains(feature)),
            "{name}{feature}"
        );
    }
}
