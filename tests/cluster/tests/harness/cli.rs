//! The `cluster` command works, and no server outlives it.

use std::{
    collections::HashMap,
    io::{BufRead, BufReader},
    net::TcpListener,
    path::Path,
    process::{Command, Output, Stdio},
};

use troupe_cluster::{Process, Signal};

use crate::Result;

/// `cluster up` with what it printed.
struct Up {
    process: Process,
    printed: HashMap<String, String>,
    /// Holds the state file.
    folder: tempfile::TempDir,
}

impl Up {
    fn start(kafka: &str) -> Result<Self> {
        Self::with(&["--kafka", kafka, "--any-ports"])
    }

    fn with(flags: &[&str]) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut up = cluster(folder.path());
        let mut process = Process::spawn(up.arg("up").args(flags).stdout(Stdio::piped()))?;
        let stdout = process.stdout.take().ok_or("no stdout")?;
        let mut up = Self { process, printed: HashMap::new(), folder };
        for line in BufReader::new(stdout).lines() {
            match line?.split_once('=') {
                Some((key, value)) => up.printed.insert(key.to_owned(), value.to_owned()),
                None => break,
            };
        }
        Ok(up)
    }

    fn run(&self, arguments: &[&str]) -> Result<Output> {
        Ok(cluster(self.folder.path()).args(arguments).output()?)
    }

    fn succeed(&self, arguments: &[&str]) -> Result<String> {
        let output = self.run(arguments)?;
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Waits until the servers and their folder are gone.
    fn assert_nothing_left(&self) {
        let pid = |server: &str| Path::new("/proc").join(&self.printed[server]);
        let traces = [pid("pid.zookeeper"), pid("pid.broker-0"), self.printed["folder"].clone().into()];
        traces.iter().for_each(|trace| troupe_cluster::until(&trace.to_string_lossy(), || !trace.exists()));
    }
}

/// Runs through `env`, because a shell's background job ignores SIGINT and its children inherit that.
fn cluster(folder: &Path) -> Command {
    let mut command = Command::new("env");
    command.args(["--default-signal=INT", env!("CARGO_BIN_EXE_cluster")]);
    command.arg("--state").arg(folder.join("running"));
    command
}

#[test]
fn nothing_outlives_a_process_that_is_killed() -> Result {
    for signal in [Signal::KILL, Signal::INT] {
        let mut up = Up::start("1.1.1")?;
        up.process.signal(signal)?;
        up.process.wait()?;
        up.assert_nothing_left();

        let stale = up.run(&["down"])?;
        assert!(String::from_utf8(stale.stderr)?.contains("no cluster is running"));
    }
    Ok(())
}

/// A login shell of Debian has this limit, which a chaos run exceeds.
#[test]
fn a_soft_limit_of_1024_open_files_is_raised() -> Result {
    let folder = tempfile::tempdir()?;
    let mut up = Command::new("prlimit");
    up.args(["--nofile=1024:", env!("CARGO_BIN_EXE_cluster"), "--state"]).arg(folder.path().join("running"));
    up.args(["up", "--kafka", "1.1.1", "--any-ports"]).stdout(Stdio::piped());

    let mut process = Process::spawn(&mut up)?;
    let mut endpoints = BufReader::new(process.stdout.take().ok_or("no stdout")?).lines();
    endpoints.next().ok_or("no endpoint")??;

    let limits = std::fs::read_to_string(format!("/proc/{}/limits", process.pid()))?;
    let open_files = limits.lines().find_map(|line| line.strip_prefix("Max open files")).ok_or("no limit")?;
    let soft_and_hard = Vec::from_iter(open_files.split_whitespace().take(2));
    assert_eq!(soft_and_hard[0], soft_and_hard[1]);
    Ok(())
}

#[test]
fn commands_act_on_the_running_cluster() -> Result {
    // topics of 0.8 are changed in ZooKeeper, whose address only the state file has
    let mut up = Up::start("0.8.2.2")?;
    assert!(!up.run(&["up"])?.status.success());
    up.succeed(&["topic", "orders", "--partitions", "2"])?;
    assert_eq!(up.succeed(&["topic", "orders", "--partitions", "4"])?, "orders has 4 partitions\n");
    assert!(!up.run(&["topic", "orders", "--partitions", "3"])?.status.success());

    up.succeed(&["kill", "broker-0"])?;
    assert!(!up.run(&["pause", "broker-0"])?.status.success());
    up.succeed(&["restart", "broker-0"])?;
    up.succeed(&["pause", "zookeeper"])?;
    up.succeed(&["resume", "zookeeper"])?;
    assert!(up.succeed(&["produce", "orders", "--records", "20000"])?.starts_with("20000 records to orders"));

    let unknown = up.run(&["kill", "broker-7"])?;
    assert!(String::from_utf8(unknown.stderr)?.contains("unknown server broker-7"));
    up.succeed(&["down"])?;
    assert!(up.process.wait()?.success());
    up.assert_nothing_left();
    Ok(())
}

#[test]
fn the_ports_of_the_readme_are_used_only_while_they_are_free() -> Result {
    let usual = [("bootstrap", "127.0.0.1:9092"), ("zookeeper", "127.0.0.1:2181")];
    // the machine may run servers of its own
    let were_free = usual.map(|(_, address)| TcpListener::bind(address).is_ok());

    let first = Up::with(&["--kafka", "1.1.1"])?;
    let second = Up::with(&["--kafka", "1.1.1"])?;

    for ((key, address), was_free) in usual.into_iter().zip(were_free) {
        assert_eq!(first.printed[key] == address, was_free, "{:?}", first.printed);
        assert_ne!(second.printed[key], address);
    }

    for mut up in [first, second] {
        up.succeed(&["topic", "events", "--partitions", "1"])?;

        // servers that were still dying would hold the ports for the next run of this test
        up.succeed(&["down"])?;
        assert!(up.process.wait()?.success());
        up.assert_nothing_left();
    }
    Ok(())
}
