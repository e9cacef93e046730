//! Runs examples as child processes.

use std::fmt::Display;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, LazyLock, Mutex};
use std::thread;

use rustix::process::{Pid, Signal, kill_process};
use troupe_cluster::{Cluster, KafkaVersion, Running, until};

static CLUSTER: LazyLock<Cluster> = LazyLock::new(|| {
    let cluster = Cluster::start(KafkaVersion::V3_9_1, 1).unwrap();
    Running::at(&cluster.zookeeper_connect()).unwrap().create_samples().unwrap();
    cluster
});

/// The shared cluster, with the topics of `cargo cluster samples`. Each example has its own topics and group.
pub fn cluster() -> Running {
    Running::at(&CLUSTER.zookeeper_connect()).unwrap()
}

/// A running example; it is killed when this is dropped.
pub struct Example {
    name: &'static str,
    child: Child,
    lines: Arc<Mutex<Vec<String>>>,
    reader: thread::JoinHandle<()>,
}

impl Example {
    /// Starts an example with the shared cluster's address and the given environment variables.
    pub fn start(name: &'static str, environment: &[(&str, &str)]) -> Self {
        let program = program(name);
        let mut child = Command::new(&program)
            .env("ZOOKEEPER", cluster().zookeeper())
            .envs(environment.iter().copied())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("{}: {error}: run `cargo build --examples`", program.display()));
        let lines = Arc::<Mutex<Vec<String>>>::default();
        let (read, output) = (Arc::clone(&lines), child.stdout.take().unwrap());
        let reader = thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                read.lock().unwrap().push(line);
            }
        });
        Self { name, child, lines, reader }
    }

    /// The lines printed so far.
    pub fn lines(&self) -> Vec<String> {
        self.lines.lock().unwrap().clone()
    }

    /// Waits for a matching line and returns it.
    pub fn wait_for_line(&mut self, what: &str, is: impl Fn(&str) -> bool) -> String {
        let mut found = None;
        self.wait_until(what, |lines| {
            found = lines.iter().find(|line| is(line)).cloned();
            if found.is_some() { Ok(()) } else { Err(lines.join("\n")) }
        });
        found.unwrap()
    }

    /// Waits until `look` accepts the output, and panics if the example exits first.
    pub fn wait_until<E: Display>(&mut self, what: &str, mut look: impl FnMut(&[String]) -> Result<(), E>) {
        until(&format!("{}: {what}", self.name), || {
            // check for an exit first, so that the final output is included
            let ended = self.child.try_wait().unwrap();
            look(&self.lines()).inspect_err(|seen| {
                assert!(ended.is_none(), "{} ended: {ended:?}, without {what}: {seen}", self.name);
            })
        });
    }

    /// Sends SIGTERM once the example handles it, and asserts a successful exit.
    pub fn terminate(mut self) {
        let status = format!("/proc/{}/status", self.child.id());
        self.wait_until("a handler of SIGTERM", |_| {
            let status = std::fs::read_to_string(&status).unwrap_or_default();
            let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
            let caught = caught.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
            if caught.is_some_and(|mask| mask & 1 << (15 - 1) != 0) { Ok(()) } else { Err(status) }
        });
        self.signal(Signal::TERM);
        self.succeeds();
    }

    /// Waits for a successful exit and returns the output.
    pub fn succeeds(&mut self) -> Vec<String> {
        let mut status: Option<ExitStatus> = None;
        until(&format!("{} ends", self.name), || {
            status = self.child.try_wait().unwrap();
            status.filter(|_| self.reader.is_finished()).map(drop).ok_or("still running")
        });
        assert!(status.is_some_and(|status| status.success()), "{}: {status:?}", self.name);
        self.lines()
    }

    /// Kills the example with SIGKILL.
    pub fn kill(mut self) {
        self.signal(Signal::KILL);
        self.child.wait().unwrap();
    }

    fn signal(&self, signal: Signal) {
        let id = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw).unwrap();
        kill_process(id, signal).unwrap();
    }
}

impl Drop for Example {
    fn drop(&mut self) {
        // fails if the process has already exited
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The path of an example's executable.
pub fn program(name: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let folder = test.ancestors().nth(2).unwrap();
    folder.join("examples").join(name)
}
