//! The member's process, and what its output says.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, Instant};

use troupe_cluster::audit::Audit;
use troupe_cluster::{Process, Signal, until};

use crate::examples::process::program;

pub struct Member(Process);

impl Member {
    pub fn start(how: &str, name: &str, zookeeper: &str, more: &[&str]) -> Self {
        let mut command = Command::new(program("ended_member"));
        command
            .env("RUST_LOG", "error,kafka_troupe_actors::system::consumer_system::control::shutdown=info")
            .args([how, name, "auto.offset.reset=smallest", "rebalance.backoff.ms=1000"])
            // no commit but the last, and a session that outlasts the test
            .args(["auto.commit.interval.ms=3600000", "zookeeper.session.timeout.ms=40000"])
            .args([format!("zookeeper.connect={zookeeper}"), format!("group.id={name}")])
            .args(more);
        Self(Process::with_lines(&mut command).unwrap())
    }

    pub fn signal(&self, signal: Signal) {
        self.0.signal(signal).unwrap();
    }

    #[track_caller]
    pub fn signal_until_it_ends(&mut self, signal: Signal) {
        until("the exit", || self.0.ended().unwrap().is_some() || self.0.signal(signal).is_err());
        self.wait();
    }

    #[track_caller]
    pub fn wait_for_handled(&mut self, count: usize) {
        self.0.until("handled records", |process| handled(process).count() >= count);
    }

    /// Waits for a successful exit.
    #[track_caller]
    pub fn wait(&mut self) {
        let status = self.0.wait().unwrap();
        assert!(status.success(), "{status}: {}", self.last_line());
    }

    /// Like [`wait`](Self::wait), for a process that may run for longer than usual.
    #[track_caller]
    pub fn wait_within(&mut self, limit: Duration) {
        let deadline = Instant::now() + limit;
        while self.0.ended().unwrap().is_none() {
            assert!(Instant::now() < deadline, "no exit within {limit:?}: {:?}", self.lines());
            std::thread::sleep(Duration::from_millis(100));
        }
        self.wait();
    }

    pub fn lines(&self) -> Vec<String> {
        self.0.lines()
    }

    /// The next offset of each partition. Asserts that each earlier record was handled once.
    #[track_caller]
    pub fn next_offsets(&self) -> BTreeMap<i32, i64> {
        let mut audit = Audit::default();
        handled(&self.0)
            .try_for_each(|(partition, offset)| audit.handled_in_order(&partition, offset))
            .unwrap();
        assert_eq!(audit.repeated(), 0);
        handled(&self.0).map(|(partition, _)| (partition, audit.next(&partition))).collect()
    }

    /// The start and the end of each member's shutdown, in the order of the log.
    pub fn shutdown_steps(&self) -> Vec<&'static str> {
        let step = |line: String| {
            ["leaving", "left"].into_iter().find(|it| line.contains(&format!("{it} the group")))
        };
        self.0.lines().into_iter().filter_map(step).collect()
    }

    pub fn has(&self, line: &str) -> bool {
        self.0.lines().iter().any(|its| its == line)
    }

    /// Waits for a line with this prefix, and returns the rest of it.
    #[track_caller]
    pub fn wait_for(&mut self, start: &str) -> String {
        self.0
            .until(start, |it| it.lines().iter().find_map(|line| line.strip_prefix(start).map(str::to_owned)))
    }

    pub fn has_start_of(&self, start: &str) -> bool {
        self.0.lines().iter().any(|its| its.starts_with(start))
    }

    pub fn last_line(&self) -> String {
        self.0.lines().pop().unwrap_or_default()
    }
}

fn handled(process: &Process) -> impl Iterator<Item = (i32, i64)> {
    process.lines().into_iter().filter_map(|line| {
        let (partition, offset) = line.strip_prefix("handled ")?.split_once(' ')?;
        Some((partition.parse().expect("a number"), offset.parse().expect("a number")))
    })
}
