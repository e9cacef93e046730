//! Kafka's own consumers as members: the Scala console consumer, and the Java consumer.

use std::fs;
use std::io::{BufRead, BufReader};
use std::thread::{self, JoinHandle};

use troupe_cluster::{JavaChild, JavaMember};

use super::*;

/// A running console consumer of `partition:offset` values, which is killed when dropped.
pub struct Scala {
    child: JavaChild,
    output: Option<JoinHandle<Vec<String>>>,
}

impl Group<'_> {
    /// A Scala member's properties. The member gives up after its last rebalance attempt, so it gets many.
    pub fn scala_properties(&self, member: &str, more: &[&str]) -> String {
        format!(
            "group.id={}\nconsumer.id={member}\n{LONG_SESSION}\nzookeeper.connection.timeout.ms=30000\n\
             rebalance.max.retries=60\nrebalance.backoff.ms=300\nauto.commit.interval.ms=200\n{}",
            self.name,
            more.join("\n")
        )
    }

    /// Starts a console consumer whose white list is the topic. Only the group's first member may set
    /// `auto.offset.reset=smallest`: the console refuses that once the group has offsets.
    pub fn scala(&self, version: KafkaVersion, member: &str, more: &[&str]) -> Scala {
        let file = self.output().with_extension(format!("{member}.properties"));
        fs::write(&file, self.scala_properties(member, more)).unwrap();
        let (connect, file) = (self.cluster.zookeeper_connect(), file.display().to_string());
        let arguments = ["--zookeeper", &connect, "--whitelist", &self.topic, "--consumer.config", &file];
        let mut child = self.cluster.java(version, "kafka.tools.ConsoleConsumer", &arguments).unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Scala { child, output: Some(thread::spawn(move || lines.map_while(Result::ok).collect())) }
    }

    /// A Java consumer of the brokers' release, named `java` and ready to join. From 4.x it uses the new protocol.
    pub fn java(&self, more: &[&str]) -> JavaMember {
        let (version, id) = (self.cluster.broker(0).version(), format!("group.id={}", self.name));
        let mut properties =
            vec![&*id, "auto.offset.reset=none", "enable.auto.commit=true", "auto.commit.interval.ms=100"];
        properties.extend(version.is_kraft().then_some("group.protocol=consumer"));
        properties.extend(more);
        self.cluster.group_member(version, &self.topic, (&self.output(), "java"), &properties).unwrap()
    }
}

impl Scala {
    pub fn log(&self) -> String {
        fs::read_to_string(self.child.log()).unwrap_or_default()
    }

    /// Sends SIGTERM, and returns the partition and offset of each printed record.
    pub fn leave(mut self) -> Vec<(i32, i64)> {
        self.child.term().unwrap();
        self.child.wait().unwrap();
        let lines = self.output.take().unwrap().join().unwrap();
        let places = lines.iter().map(|line| line.split_once(':').expect(line));
        places.map(|(partition, offset)| (partition.parse().unwrap(), offset.parse().unwrap())).collect()
    }
}

impl Drop for Scala {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("--- {}\n{}", self.child.log().display(), self.log());
        }
    }
}
