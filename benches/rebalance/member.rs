//! A member as a process of its own, and when it delivered what.

use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{SystemTime, UNIX_EPOCH};

use troupe_cluster::audit::Audit;
use troupe_cluster::{Cluster, KafkaVersion, Process, debian_program, jars};

use crate::group::LIMIT;
use crate::{Arguments, Result, TOPIC};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, clap::ValueEnum)]
pub enum Kind {
    Troupe,
    /// With a backoff of 50 ms after a conflict, instead of 2 s.
    Scala,
    ScalaDefaults,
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
            Kind::Scala | Kind::ScalaDefaults => {
                // on a busy machine its default of 4 attempts would end it for good; this changes no time before that
                let own = format!("group.id={group} consumer.id={name} rebalance.max.retries=1000");
                let mut command = java("ScalaMember", KafkaVersion::V1_1_1)?;
                command.args((kind == Kind::Scala).then_some("rebalance.backoff.ms=50"));
                command
                    .args(own.split(' '))
                    .arg(format!("zookeeper.connect={}", cluster.zookeeper_connect()));
                // conflicts would otherwise make the warm-up last for minutes
                command.arg("warm.rebalance.backoff.ms=100");
                command
            }
        };
        Self::spawn(command, arguments)
    }

    /// Starts a consumer that prints the value of each record. For a JVM, waits for the end of its warm-up.
    pub fn spawn(mut command: Command, arguments: &Arguments) -> Result<Self> {
        let errors = if arguments.log.is_some() { Stdio::inherit() } else { Stdio::null() };
        let delivered = Arc::default();
        let all = Arc::clone(&delivered);
        let (warm, warmed) = mpsc::channel();
        let note = move |line: String| match parse(&line, now()) {
            Some(delivery) => lock(&all).push(delivery),
            None if line == "warm" => warm.send(()).unwrap_or_default(),
            None => {}
        };
        let process = Process::on_each_line(command.stderr(errors), note)?;
        if command.get_program() == "java" {
            warmed.recv_timeout(LIMIT).map_err(|_| "a JVM has not warmed up; run with --log warn")?;
        }
        Ok(Self { process, delivered })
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
    let mut command = Command::new(env!("CARGO_BIN_EXE_troupe"));
    command.arg("consume").args(servers).args(["--group", group, "--topic", TOPIC]);
    for property in properties.iter().chain(&arguments.property) {
        command.args(["--property", property]);
    }
    command.env("RUST_LOG", arguments.log.as_deref().unwrap_or("off"));
    command
}

/// Compiles a member of `peers/java`, and returns a JVM for it with the flags of Kafka's own scripts.
pub fn java(class: &str, version: KafkaVersion) -> Result<Command> {
    let peers = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/peers");
    let path = format!("{peers}/target/java:{}/*", jars(version)?.display());
    debian_program("javac", "default-jdk-headless")?;
    let mut javac = Command::new("javac");
    javac.current_dir(peers).args(["-proc:none", "-d", "target/java", "-cp", &path, "java/Warm.java"]);
    if !javac.arg(format!("java/{class}.java")).status()?.success() {
        return Err(format!("{javac:?} failed").into());
    }
    let mut command = Command::new("java");
    command.args(["-Xmx512m", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-cp", &path, class, TOPIC]);
    Ok(command)
}
