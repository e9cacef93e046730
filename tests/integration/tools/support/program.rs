//! Runs `troupe`.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::thread::{self, JoinHandle};

use bytes::Bytes;

use super::*;

/// The result of a program that has exited.
#[derive(Clone, Debug)]
pub struct Ended {
    pub code: i32,
    pub stdout: Bytes,
    /// The lines of `stdout`.
    pub lines: Vec<String>,
    /// All of stderr.
    pub errors: String,
    /// The arguments, which for a Kafka tool start with its class.
    pub command: Vec<String>,
}

impl Ended {
    pub fn new(command: Vec<String>, code: i32, stdout: Vec<u8>, errors: String) -> Self {
        let lines = String::from_utf8_lossy(&stdout).lines().map(str::to_owned).collect();
        Self { code, stdout: stdout.into(), lines, errors, command }
    }

    /// Asserts success, and returns the lines of stdout.
    #[track_caller]
    pub fn printed(self) -> Vec<String> {
        assert_eq!(self.code, 0, "{self:#?}");
        self.lines
    }

    /// Asserts the exit code, and that stderr contains the message.
    #[track_caller]
    pub fn assert(&self, code: i32, message: &str) -> &Self {
        assert!(
            self.code == code && self.errors.contains(message),
            "expected {code}, {message:?}: {self:#?}"
        );
        self
    }

    #[track_caller]
    pub fn and_no_output(&self) {
        assert!(self.lines.is_empty(), "{self:#?}");
    }

    /// Stderr without log lines, which start with the year.
    pub fn said(&self) -> String {
        self.errors.split_inclusive('\n').filter(|line| !line.starts_with("20")).collect()
    }

    /// The flags and commands that stderr suggests in backticks.
    pub fn advice(&self) -> Vec<String> {
        self.said().split('`').skip(1).step_by(2).map(str::to_owned).collect()
    }

    /// Pastes the command that stderr suggests last into a shell. It gets the brokers only if stderr asks for that.
    #[track_caller]
    pub fn follow_advice(&self, cluster: &Cluster) {
        let mut line = self.advice().pop().unwrap().replacen("troupe", r#"exec "$TROUPE""#, 1);
        if self.errors.contains("with the same connection flags") {
            line += &format!(" --bootstrap-server {}", cluster.bootstrap());
        }
        Troupe::shell(cluster, &line).end().printed();
    }

    /// Runs `troupe` under this Kafka tool's name, with the same arguments.
    pub fn replay(&self) -> Self {
        troupe(&self.command.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Asserts that `troupe` prints exactly the same lines under this Kafka tool's name. Rows may be in another order,
    /// because the tools print them from hash maps.
    #[track_caller]
    pub fn assert_reproduced(&self) {
        let ours = self.replay();
        let [expected, actual] = [self, &ours].map(|ended| {
            let mut lines = ended.lines.clone();
            let header = lines.iter().position(|line| !line.is_empty()).map_or(0, |at| at + 1);
            lines[header..].sort_unstable();
            lines
        });
        assert_eq!(actual, expected, "{:?}: {}", self.command, ours.errors);
    }

    /// The array that `--output json` prints.
    #[track_caller]
    pub fn rows(&self) -> Vec<Value> {
        serde_json::from_slice(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self:#?}"))
    }

    /// The words of each non-empty line.
    pub fn words(&self) -> Vec<Vec<&str>> {
        self.lines.iter().map(|line| words(line)).filter(|words| !words.is_empty()).collect()
    }
}

/// Runs `troupe` to completion.
pub fn troupe(arguments: &[&str]) -> Ended {
    Troupe::start(arguments).end()
}

/// Like [`troupe`], with arguments that are separated by blanks.
pub fn troupe_line(line: &str) -> Ended {
    troupe(&words(line))
}

/// A command for `troupe` that is independent of the test's environment, including an ignored SIGHUP.
pub fn troupe_command(arguments: &[&str]) -> Command {
    let mut command = Command::new("env");
    command.args(["--default-signal=HUP", env!("CARGO_BIN_EXE_troupe")]).args(arguments);
    command.env_remove("RUST_LOG").env_remove("NO_COLOR").stdin(Stdio::null());
    command
}

/// A running `troupe`, which blocks if the test does not read its output.
pub struct Troupe {
    pub process: Process,
    lines: Receiver<Vec<u8>>,
    errors: JoinHandle<String>,
    command: Vec<String>,
}

impl Troupe {
    pub fn start(arguments: &[&str]) -> Self {
        Self::spawn(&mut troupe_command(arguments))
    }

    /// Starts `troupe consume` as a member of a group.
    pub fn consume(cluster: &Cluster, group: &str, topic: &str, more: &[&str]) -> Self {
        let connect = cluster.zookeeper_connect();
        Self::start(
            &[&["consume", "--zookeeper", &connect, "--group", group, "--topic", topic], more].concat(),
        )
    }

    /// Starts a member that reads from the beginning and commits often.
    pub fn join(cluster: &Cluster, group: &str, topic: &str, streams: u32, properties: &[&str]) -> Self {
        let properties = [&EAGER, properties].concat().join(" --consumer-property ");
        let flags = format!("--threads {streams} --consumer-property {properties}");
        Self::consume(cluster, group, topic, &words(&flags))
    }

    /// Starts a shell line, which must `exec "$TROUPE"`, in the cluster's folder.
    pub fn shell(cluster: &Cluster, line: &str) -> Self {
        let mut command = Command::new("sh");
        command.args(["-c", line]).current_dir(cluster.folder()).env_remove("RUST_LOG");
        Self::spawn(command.env("TROUPE", env!("CARGO_BIN_EXE_troupe")))
    }

    pub fn spawn(command: &mut Command) -> Self {
        let mut process = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped())).unwrap();
        let mut stdout = BufReader::new(process.stdout.take().unwrap());
        let (sender, lines) = sync_channel(0);
        thread::spawn(move || {
            let mut line = Vec::new();
            while stdout.read_until(b'\n', &mut line).unwrap() > 0 && sender.send(line.clone()).is_ok() {
                line.clear();
            }
        });
        let stderr = process.stderr.take().unwrap();
        let errors = thread::spawn(move || std::io::read_to_string(stderr).unwrap());
        let command = command.get_args().map(|word| word.display().to_string()).collect();
        Self { process, lines, errors, command }
    }

    pub fn next_lines(&self, count: usize) -> Vec<String> {
        let line = || self.lines.recv_timeout(PATIENCE).expect("no line was printed");
        (0..count).map(|_| String::from_utf8_lossy(&line()).replace('\n', "")).collect()
    }

    /// Discards `count` lines, or fewer if the program exits first.
    pub fn skip_lines(&self, count: usize) {
        self.lines.iter().take(count).for_each(drop);
    }

    /// Closes the pipe when the next line arrives.
    pub fn close_stdout(&mut self) {
        (_, self.lines) = sync_channel(0);
    }

    /// Sends a signal, and waits for the exit.
    pub fn stop(self, signal: Signal) -> Ended {
        self.process.signal(signal).unwrap();
        self.end()
    }

    /// Sends Ctrl-C, and asserts a successful exit.
    pub fn leave(self) {
        self.stop(Signal::INT).printed();
    }

    /// Waits for the exit. The result has the lines that [`next_lines`](Self::next_lines) did not return.
    pub fn end(mut self) -> Ended {
        let mut stdout = Vec::new();
        loop {
            match self.lines.recv_timeout(2 * PATIENCE) {
                Ok(line) => stdout.extend(line),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => {
                    drop(self.process);
                    panic!("{:?} hangs: {}", self.command, self.errors.join().unwrap());
                }
            }
        }
        Ended::new(self.command, exit_code(&mut self.process), stdout, self.errors.join().unwrap())
    }
}

#[track_caller]
pub fn exit_code(process: &mut Process) -> i32 {
    process.wait().unwrap().code().expect("killed by a signal")
}
