//! Members that run as `troupe consume` processes, and so can be killed.

use std::fs::File;
use std::process::{Command, Stdio};

use super::*;

pub fn consume(zookeeper: &str, group: &str, topic: &str) -> Command {
    consume_from(["--zookeeper", zookeeper], group, topic)
}

fn consume_from([flag, address]: [&str; 2], group: &str, topic: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_troupe"));
    command.args(["consume", flag, address, "--group", group, "--topic", topic]);
    command
}

impl Group<'_> {
    /// Starts a member process with [`Self::properties`], which reads from the beginning as a library's member does. An
    /// empty value in `more` removes a property.
    pub fn spawn(&self, member: &str, threads: u32, more: &[&str]) -> Process {
        let mut properties = self.properties(member, more);
        properties.entry("auto.offset.reset".to_owned()).or_insert_with(|| "earliest".to_owned());
        let mut take = |key| properties.remove(key).unwrap();
        let (flag, address) = match self.on_brokers {
            Some(_) => ("--bootstrap-server", take("bootstrap.servers")),
            None => ("--zookeeper", take("zookeeper.connect")),
        };
        let mut command = consume_from([flag, &address], &take("group.id"), &self.topic);
        command.args(["--threads", &threads.to_string()]);
        // each line ends with the member's name and is written at once, so the shared file has the true order
        for output in ["print.partition=true", "print.offset=true", &format!("line.separator=\t{member}\n")] {
            command.args(["--property", output]);
        }
        for (key, value) in properties.iter().filter(|(_, value)| !value.is_empty()) {
            command.args(["--property", &format!("{key}={value}")]);
        }
        let log = self.output().with_extension(format!("{member}.log"));
        let output = File::options().create(true).append(true).open(self.output()).unwrap();
        command.env("RUST_LOG", "info").env("NO_COLOR", "1").stdin(Stdio::null()).stdout(output);
        Process::with_log(&mut command, &log).unwrap()
    }
}

pub trait Logged {
    /// Waits for a log line that contains all parts.
    fn wait_for_log(&self, parts: &[&str]);
}

impl Logged for Process {
    #[track_caller]
    fn wait_for_log(&self, parts: &[&str]) {
        let matches = |line: &str| parts.iter().all(|part| line.contains(part));
        until(&format!("a log line with {parts:?}"), || self.log().lines().any(matches));
    }
}

impl Leave for Process {
    /// The member's log.
    type Report = String;

    fn leave(mut self) -> String {
        self.terminate().unwrap();
        let (status, log) = (self.wait().unwrap(), self.log());
        assert!(status.success() && !log.contains("panicked"), "{status}");
        log
    }
}
