//! Runs Kafka's own tools and consumers.

use std::io::{Read, Write};
use std::thread::{self, JoinHandle};

use troupe_cluster::{JavaChild, JavaMember};

use super::*;

pub const SCALA_CONSOLE: &str = "kafka.tools.ConsoleConsumer";
pub const JAVA_CONSOLE: &str = "org.apache.kafka.tools.consumer.ConsoleConsumer";
/// The properties of a member that reads from the beginning and commits often.
pub const EAGER: [&str; 2] = ["auto.offset.reset=smallest", "auto.commit.interval.ms=100"];

/// Runs a tool of the cluster's release to completion.
pub fn old_tool(cluster: &Cluster, class: &str, arguments: &[&str]) -> Ended {
    run_tool(cluster, version_of(cluster), &[&[class], arguments].concat())
}

/// Runs `kafka-consumer-groups` of the cluster's release.
pub fn old_groups(cluster: &Cluster, arguments: &[&str]) -> Ended {
    let is_new = version_of(cluster) >= V3_9_1;
    let package = if is_new { "org.apache.kafka.tools.consumer.group" } else { "kafka.admin" };
    // the default of 5 s is too short for a loaded machine
    let has_timeout =
        is_new || arguments.contains(&"--bootstrap-server") && arguments.contains(&"--describe");
    let timeout: &[&str] = if has_timeout { &["--timeout", "60000"] } else { &[] };
    old_tool(cluster, &format!("{package}.ConsumerGroupCommand"), &[arguments, timeout].concat())
}

/// Runs a class and its arguments in an idle JVM (see `Tools.java`). Old releases call `System.exit`, and need their own.
fn run_tool(cluster: &Cluster, version: KafkaVersion, command: &[&str]) -> Ended {
    static IDLE: Mutex<Vec<(KafkaVersion, JavaChild)>> = Mutex::new(Vec::new());
    if version < V1_1_1 {
        return Scala::start(cluster, version, command).end();
    }
    let idle = IDLE.lock().unwrap().extract_if(.., |(release, _)| *release == version).next();
    let mut jvm = idle.map_or_else(|| cluster.java_source(version, "Tools", &[]).unwrap(), |(_, jvm)| jvm);
    let request = command.join("\0");
    let request = [&u32::try_from(request.len()).unwrap().to_be_bytes(), request.as_bytes()].concat();
    jvm.stdin.as_mut().unwrap().write_all(&request).unwrap();
    let [code, stdout, errors] = [(); 3].map(|()| {
        let (pipe, mut length) = (jvm.stdout.as_mut().unwrap(), [0; 4]);
        pipe.read_exact(&mut length).unwrap_or_else(|_| panic!("{command:?} ended the JVM"));
        let mut part = vec![0; u32::from_be_bytes(length) as usize];
        pipe.read_exact(&mut part).unwrap();
        part
    });
    let [code, errors] = [code, errors].map(|part| String::from_utf8_lossy(&part).into_owned());
    let code = code.parse().unwrap_or_else(|_| panic!("{command:?} hangs: {errors}"));
    IDLE.lock().unwrap().push((version, jvm));
    Ended::new(command.iter().map(ToString::to_string).collect(), code, stdout, errors)
}

/// A Scala tool that runs in its own JVM.
pub struct Scala {
    pub child: JavaChild,
    stdout: JoinHandle<Vec<u8>>,
    command: Vec<String>,
}

impl Scala {
    pub fn start(cluster: &Cluster, version: KafkaVersion, command: &[&str]) -> Self {
        let mut child = cluster.java(version, command[0], &command[1..]).unwrap();
        let (mut pipe, mut bytes) = (child.stdout.take().unwrap(), Vec::new());
        let stdout = thread::spawn(move || pipe.read_to_end(&mut bytes).map(|_| bytes).unwrap());
        Self { child, stdout, command: command.iter().map(ToString::to_string).collect() }
    }

    /// Starts the console consumer of 1.1.1 as a member of a group.
    pub fn consume(cluster: &Cluster, group: &str, whitelist: &str, more: &[&str]) -> Self {
        let connect = cluster.zookeeper_connect();
        let command = [SCALA_CONSOLE, "--zookeeper", &connect, "--group", group, "--whitelist", whitelist];
        Self::start(cluster, V1_1_1, &[&command, more].concat())
    }

    /// Sends SIGTERM, and returns the printed lines.
    pub fn stop(mut self) -> Vec<String> {
        self.child.term().unwrap();
        self.end().lines
    }

    pub fn end(mut self) -> Ended {
        let status = until(&format!("the exit of {:?}", self.command), || self.child.try_wait().unwrap());
        let errors = String::from_utf8_lossy(&std::fs::read(self.child.log()).unwrap()).into_owned();
        Ended::new(self.command, status.code().unwrap(), self.stdout.join().unwrap(), errors)
    }
}

/// Runs the console consumer of 1.1.1 to completion, as a member of a group.
pub fn scala_console(cluster: &Cluster, group: &str, topic: &str, more: &[&str]) -> Ended {
    let connect = cluster.zookeeper_connect();
    let command = [SCALA_CONSOLE, "--zookeeper", &connect, "--group", group, "--topic", topic];
    run_tool(cluster, V1_1_1, &[&command, more].concat())
}

/// Starts an [`EAGER`] Scala consumer of the cluster's release.
pub fn scala(cluster: &Cluster, group: &str, streams: (&str, u32), properties: &[&str]) -> JavaMember {
    let (group, journal) = (format!("group.id={group}"), cluster.folder().join("journal"));
    let properties = [&[group.as_str()], &EAGER[..], properties].concat();
    let mut member = cluster.old_member(version_of(cluster), streams, (&journal, "m"), &properties).unwrap();
    member.join().unwrap();
    member
}

/// Starts a Java consumer of the cluster's release, which reads from the beginning and commits often.
pub fn java(cluster: &Cluster, group: &str, topic: &str, properties: &[&str]) -> JavaMember {
    let (group, journal) = (format!("group.id={group}"), cluster.folder().join("journal"));
    let properties = [&[&group, "auto.offset.reset=earliest", EAGER[1]], properties].concat();
    let mut member = cluster.group_member(version_of(cluster), topic, (&journal, "m"), &properties).unwrap();
    member.join().unwrap();
    member
}

/// The sum of a group's offsets in Kafka for the topic of the same name.
pub fn committed_in_kafka(cluster: &Cluster, group: &str) -> i64 {
    cluster.client().committed_offsets(group, group).unwrap().values().sum()
}
