//! Members that run as `troupe consume` processes, and so can be killed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::*;

/// A running `troupe consume`, which is killed when dropped.
pub struct Process {
    child: Child,
    log: PathBuf,
}

pub fn consume(zookeeper: &str, group: &str, topic: &str) -> Command {
    consume_from(["--zookeeper", zookeeper], group, topic)
}

fn consume_from([flag, address]: [&str; 2], group: &str, topic: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_troupe"));
    command.args(["consume", flag, address, "--group", group, "--topic", topic]);
    command
}

impl Group<'_> {
    /// Starts a member process with [`Self::properties`]. An empty value in `more` removes a property.
    pub fn spawn(&self, member: &str, threads: u32, more: &[&str]) -> Process {
        let mut properties = self.properties(member, more);
        let mut take = |key| properties.remove(key).unwrap();
        let (flag, address) = match self.on_brokers {
            Some(_) => ("--bootstrap-server", take("bootstrap.servers")),
            None => ("--zookeeper", take("zookeeper.connect")),
        };
        let mut command = consume_from([flag, &address], &take("group.id"), &self.topic);
        // the timeout ends a member that outlives the test process
        command.args(["--threads", &threads.to_string(), "--timeout-ms", "120000"]);
        // each line ends with the member's name and is written at once, so the shared file has the true order
        for output in ["print.partition=true", "print.offset=true", &format!("line.separator=\t{member}\n")] {
            command.args(["--property", output]);
        }
        for (key, value) in properties.iter().filter(|(_, value)| !value.is_empty()) {
            command.args(["--property", &format!("{key}={value}")]);
        }
        let log = self.output().with_extension(format!("{member}.log"));
        let append = |path: &Path| fs::OpenOptions::new().create(true).append(true).open(path).unwrap();
        command.env("RUST_LOG", "info").env("NO_COLOR", "1").stdin(Stdio::null());
        Process { child: command.stdout(append(&self.output())).stderr(append(&log)).spawn().unwrap(), log }
    }
}

impl Process {
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        self.wait();
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    pub fn wait(&mut self) -> ExitStatus {
        until("the member's exit", || self.child.try_wait().unwrap())
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    /// Waits for a log line that contains all parts.
    #[track_caller]
    pub fn wait_for_log(&self, parts: &[&str]) {
        let matches = |line: &str| parts.iter().all(|part| line.contains(part));
        until(&format!("a log line with {parts:?}"), || self.log().lines().any(matches));
    }

    fn cpu_time(&self) -> Duration {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.child.id())).unwrap();
        let ticks = stat.rsplit_once(')').unwrap().1.split_whitespace().skip(11).take(2);
        Duration::from_millis(ticks.map(|ticks| 10 * ticks.parse::<u64>().unwrap()).sum())
    }
}

impl Leave for Process {
    /// The member's log.
    type Report = String;

    fn leave(mut self) -> String {
        self.signal(Signal::TERM);
        let (status, log) = (self.wait(), self.log());
        assert!(status.success() && !log.contains("panicked"), "{status}");
        log
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.log.display(), self.log());
        }
    }
}

/// Asserts that no member spins: each uses less than `limit` of a core over so many seconds.
#[track_caller]
pub fn check_idle(members: &[&Process], seconds: u64, limit: f64) {
    let (before, begun) = (members.iter().map(|it| it.cpu_time()).collect::<Vec<_>>(), Instant::now());
    std::thread::sleep(Duration::from_secs(seconds));
    for (member, before) in members.iter().zip(before) {
        let used = (member.cpu_time() - before).div_duration_f64(begun.elapsed());
        assert!(used < limit, "{used:.3} of a core");
    }
}
