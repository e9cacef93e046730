//! A member as a process of its own, and when it delivered what.

use std::fmt;
use std::fs;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use troupe_cluster::audit::Audit;
use troupe_cluster::{Cluster, KafkaVersion, Process, cache_root};

use crate::{Arguments, Result, TOPIC};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, clap::ValueEnum)]
pub enum Kind {
    Troupe,
    Scala,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Troupe => "troupe",
            Self::Scala => "scala",
        })
    }
}

/// Microseconds since the epoch: the clock that ZooKeeper's log goes by.
pub fn now() -> i64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(elapsed.as_micros()).unwrap_or_default()
}

pub fn millis(micros: i64) -> f64 {
    micros as f64 / 1000.0
}

/// Counts the records that no member delivered, although earlier and later ones were delivered.
pub fn lost<'a>(members: impl Iterator<Item = &'a Member>) -> u64 {
    let mut audit = Audit::default();
    for member in members {
        for delivery in member.delivered().iter() {
            audit.handled(&delivery.partition, delivery.number.cast_signed());
        }
    }
    audit.gaps()
}

/// A record that came out of a member.
pub struct Delivery {
    pub partition: i32,
    /// One more than that of the record before it.
    pub number: u64,
    pub produced: i64,
    pub at: i64,
}

type Delivered = Vec<Delivery>;

/// Killed when dropped.
pub struct Member {
    pub process: Process,
    delivered: Arc<Mutex<Delivered>>,
}

impl Member {
    /// Starts the process. All is as by default, but for the name.
    pub fn start(
        cluster: &Cluster,
        arguments: &Arguments,
        kind: Kind,
        group: &str,
        name: &str,
    ) -> Result<Self> {
        let command = match kind {
            Kind::Troupe => {
                let servers = ["--zookeeper", &cluster.zookeeper_connect()];
                troupe(arguments, servers, group, &[format!("consumer.id={name}")])
            }
            Kind::Scala => scala(cluster, group, name)?,
        };
        Self::spawn(command, arguments)
    }

    /// Starts a consumer that prints the value of each record.
    pub fn spawn(mut command: Command, arguments: &Arguments) -> Result<Self> {
        let errors = if arguments.log.is_some() { Stdio::inherit() } else { Stdio::null() };
        let delivered = Arc::default();
        let all = Arc::clone(&delivered);
        // a tool's other output is not a record
        let note = move |line: String| {
            let delivery = parse(&line, now());
            lock(&all).extend(delivery);
        };
        Ok(Self { process: Process::on_each_line(command.stderr(errors), note)?, delivered })
    }

    /// All that has come out of it, in order.
    pub fn delivered(&self) -> MutexGuard<'_, Delivered> {
        lock(&self.delivered)
    }
}

fn lock(delivered: &Mutex<Delivered>) -> MutexGuard<'_, Delivered> {
    delivered.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A value as the producer makes them.
fn parse(line: &str, at: i64) -> Option<Delivery> {
    let mut numbers = line.trim_end().split(':');
    Some(Delivery {
        partition: numbers.next()?.parse().ok()?,
        number: numbers.next()?.parse().ok()?,
        produced: numbers.next()?.parse().ok()?,
        at,
    })
}

/// `troupe consume`. `servers` is a flag and its address.
pub fn troupe(arguments: &Arguments, servers: [&str; 2], group: &str, properties: &[String]) -> Command {
    let mut command = Command::new(&arguments.troupe);
    command.arg("consume").args(servers).args(["--group", group, "--topic", TOPIC]);
    for property in properties.iter().chain(&arguments.property) {
        command.args(["--property", property]);
    }
    command.env("RUST_LOG", arguments.log.as_deref().unwrap_or("off"));
    command
}

/// A JVM with the flags of Kafka's own scripts.
pub fn java(version: KafkaVersion) -> Command {
    let mut command = Command::new("java");
    command.args(["-server", "-Xmx512m", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-cp"]);
    command.arg(cache_root().join(version.to_string()).join("*"));
    command
}

fn scala(cluster: &Cluster, group: &str, name: &str) -> Result<Command> {
    let file = cluster.folder().join(format!("{group}-{name}.properties"));
    // on a busy machine its default of 4 attempts would end it for good; this changes no time before that
    fs::write(&file, format!("group.id={group}\nconsumer.id={name}\nrebalance.max.retries=20\n"))?;
    let mut command = java(KafkaVersion::V1_1_1);
    command.args(["kafka.tools.ConsoleConsumer", "--zookeeper", &cluster.zookeeper_connect()]);
    command.args(["--topic", TOPIC, "--consumer.config"]).arg(file);
    Ok(command)
}
