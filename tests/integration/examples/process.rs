//! Runs examples as child processes.

use std::fmt::Display;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Once;

use troupe_cluster::{Cluster, KafkaVersion, Process, Running, Signal};

/// The shared cluster, with the topics of `cargo cluster samples`. Each example has its own topics and group.
pub fn cluster() -> Running {
    static SAMPLES: Once = Once::new();
    let running = Running::at(&Cluster::shared(KafkaVersion::V3_9_1).zookeeper_connect()).unwrap();
    SAMPLES.call_once(|| running.create_samples().unwrap());
    running
}

pub struct Example(Process);

impl Example {
    /// Starts an example with the shared cluster's address and the given environment variables.
    pub fn start(name: &str, environment: &[(&str, &str)]) -> Self {
        let mut command = Command::new(program(name));
        command.env("ZOOKEEPER", cluster().zookeeper()).envs(environment.iter().copied());
        Self(Process::with_lines(&mut command).unwrap())
    }

    /// Starts an example that is a package of its own.
    pub fn of(command: &mut Command) -> Self {
        Self(Process::with_lines(command).unwrap())
    }

    /// The lines printed so far.
    pub fn lines(&self) -> Vec<String> {
        self.0.lines()
    }

    /// Waits for a matching line and returns it.
    pub fn wait_for_line(&mut self, what: &str, is: impl Fn(&str) -> bool) -> String {
        self.0.until(what, |it| {
            it.lines().into_iter().find(|line| is(line)).ok_or_else(|| it.lines().join("\n"))
        })
    }

    /// Waits until `look` accepts the output, and panics if the example exits first.
    pub fn wait_until<E: Display>(&mut self, what: &str, mut look: impl FnMut(&[String]) -> Result<(), E>) {
        self.0.until(what, |it| look(&it.lines()));
    }

    /// Sends SIGTERM once the example handles it, and asserts a successful exit.
    pub fn terminate(mut self) {
        self.interrupt();
        self.succeeds();
    }

    /// Sends SIGTERM once the example handles it, and returns the exit code.
    pub fn interrupt(&mut self) -> Option<i32> {
        self.begin_shutdown();
        self.0.wait().unwrap().code()
    }

    /// Sends SIGTERM once the example handles it.
    pub fn begin_shutdown(&mut self) {
        self.0.until("a handler of SIGTERM", |it| {
            let caught = it.status_field("SigCgt").and_then(|mask| u64::from_str_radix(&mask, 16).ok());
            caught.is_some_and(|mask| mask & 1 << (Signal::TERM.as_raw() - 1) != 0)
        });
        self.0.terminate().unwrap();
    }

    /// Waits for a successful exit and returns the output.
    pub fn succeeds(&mut self) -> Vec<String> {
        let status = self.0.wait().unwrap();
        assert!(status.success(), "{status}: {:?}", self.lines());
        self.lines()
    }

    /// Suspends the example. Its threads run on for a moment after SIGSTOP, so this waits until all have stopped.
    pub fn pause(&self) {
        self.0.pause().unwrap();
    }

    pub fn resume(&self) {
        self.0.resume().unwrap();
    }

    /// Kills the example with SIGKILL.
    pub fn kill(mut self) {
        self.0.kill().unwrap();
    }
}

/// The path of an example's executable.
pub fn program(name: &str) -> PathBuf {
    let examples = PathBuf::from(env!("CARGO_BIN_EXE_troupe")).with_file_name("examples");
    let program = examples.join(name);

    assert!(program.exists(), "{name} is not built; run `cargo build --workspace --examples` first");
    program
}
