//! The contenders: how each is built and run, and what it reports. `benches/peers/tally` describes the arguments and
//! the report.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::ValueEnum;
use troupe_cluster::{KafkaVersion, debian_program, jars};

use crate::cases::{Case, JOB_MILLIS, MEMBERS, Workload};
use crate::servers::Servers;
use crate::{Arguments, Result, database};

const PEERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/peers");
/// Seconds after which a run counts as failed, beyond the time that it measures.
const PATIENCE: u64 = 90;
/// The records per second that the slowest contender may copy of a long backlog.
const SLOWEST_COPY: u64 = 100_000;
/// The second program of the package `bench-troupe`. It is apart, so that sqlx adds nothing to the memory of the first.
const TROUPE_POSTGRES: &str = "troupe-postgres";

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Contender {
    Floor,
    Batches,
    Handler,
    Pull,
    PullAcks,
    PullReplies,
    Async,
    AsyncPending,
    AsyncWaiting,
    ByPartitionWaiting,
    ByKey,
    ByKeyWaiting,
    StreamRuntimeByKey,
    OnRuntime,
    OnRuntimeByPartition,
    OnRuntimeByKey,
    Gathered,
    GatheredReordered,
    OneInsert,
    FourInserts,
    PartitionActors,
    AttachTo,
    HandleShared,
    GatheredShared,
    #[value(name = "send_to")]
    SendTo,
    SendToByKey,
    SendBatchesTo,
    Postgres,
    PostgresOneStream,
    PostgresTuned,
    Classic,
    Kip848,
    Share,
    ShareTuned,
    Emit,
    ExactlyOnce,
    Producer,
    Letters,
    NoLetters,
    Avro,
    AvroLibrary,
    Converter,
    Protobuf,
    Prost,
    Rdkafka,
    RdkafkaDefaults,
    RdkafkaWaiting,
    RdkafkaGathered,
    RdkafkaPostgres,
    RdkafkaPostgresDefaults,
    Rskafka,
    RskafkaDefaults,
    RskafkaWaiting,
    Krafka,
    KrafkaDefaults,
    Kacrab,
    KacrabDefaults,
    KacrabWaiting,
    KacrabGathered,
    Partitionline,
    PartitionlineDefaults,
    PartitionlineWaiting,
    PartitionlineGathered,
    FranzGo,
    FranzGoDefaults,
    FranzGoGathered,
    FranzGoShare,
    FranzGoShareDefaults,
    Java,
    JavaDefaults,
    JavaPipeline,
    JavaPipelineDefaults,
    JavaShare,
    JavaShareDefaults,
    ParallelConsumer,
    Scala,
    ScalaDefaults,
}

impl Contender {
    pub fn title(self) -> String {
        let name = match self {
            Self::Floor => "floor",
            Self::Batches => "Troupe, batches",
            Self::Handler => "Troupe, handler",
            Self::Pull => "Troupe, pulled",
            Self::PullAcks => "Troupe, `pull_with_acks`",
            Self::PullReplies => "Troupe, `pull_with_replies`",
            Self::Async | Self::Share => "Troupe, `handle_async`",
            Self::ShareTuned => "Troupe, `handle_async`, a limit of 100,000",
            Self::AsyncPending => "Troupe, `handle_async`, pending once",
            Self::AsyncWaiting => "Troupe, `handle_async`, waiting",
            Self::ByPartitionWaiting => "Troupe, `by_partition`, waiting",
            Self::ByKey => "Troupe, `by_key(256)`, pending once",
            Self::ByKeyWaiting => "Troupe, `by_key(256)`, waiting",
            Self::StreamRuntimeByKey => "Troupe, `StreamRuntime`, `by_key(256)`",
            Self::OnRuntime => "Troupe, `on_runtime`, one call at a time",
            Self::OnRuntimeByPartition => "Troupe, `on_runtime`, `by_partition`",
            Self::OnRuntimeByKey => "Troupe, `on_runtime`, `by_key(256)`",
            Self::Gathered => "Troupe, gathered batches",
            Self::GatheredReordered => "Troupe, gathered batches in any order",
            Self::OneInsert => "Troupe, 1 batch in flight",
            Self::FourInserts => "Troupe, 4 batches in flight",
            Self::PartitionActors => "Troupe, partition actors",
            Self::AttachTo => "Troupe, `attach_to`",
            Self::HandleShared => "Troupe, `handle_shared`",
            Self::GatheredShared => "Troupe, `handle_gathered_shared`",
            Self::SendTo => "Troupe, `send_to` another thread",
            Self::SendToByKey => "Troupe, `send_to` another thread, `by_key(256)`",
            Self::SendBatchesTo => "Troupe, `send_batches_to` another thread",
            Self::Postgres => "Troupe, the recipe",
            Self::PostgresOneStream => "Troupe, one stream",
            Self::PostgresTuned => "Troupe, tuned",
            Self::Classic => "Troupe, classic protocol",
            Self::Kip848 => "Troupe, KIP-848",
            Self::Emit => "Troupe, `emit`",
            Self::ExactlyOnce => "Troupe, exactly once",
            Self::Producer => "Troupe, `Producer`",
            Self::Letters => "Troupe, 1% dead letters",
            Self::NoLetters => "Troupe, no failures",
            Self::Avro | Self::Protobuf => "Troupe, handler",
            Self::Prost => "floor and prost",
            Self::AvroLibrary => "floor and apache-avro",
            Self::Converter => "rdkafka and schema_registry_converter",
            Self::Rdkafka | Self::RdkafkaDefaults | Self::RdkafkaGathered => "rdkafka",
            Self::RdkafkaPostgres | Self::RdkafkaPostgresDefaults => "rdkafka",
            Self::RdkafkaWaiting => "rdkafka, waiting",
            Self::Rskafka | Self::RskafkaDefaults => "rskafka",
            Self::RskafkaWaiting => "rskafka, waiting",
            Self::Krafka | Self::KrafkaDefaults => "krafka",
            Self::Kacrab | Self::KacrabDefaults | Self::KacrabGathered => "kacrab",
            Self::KacrabWaiting => "kacrab, waiting",
            Self::Partitionline | Self::PartitionlineDefaults | Self::PartitionlineGathered => {
                "partitionline"
            }
            Self::PartitionlineWaiting => "partitionline, waiting",
            Self::FranzGo | Self::FranzGoDefaults | Self::FranzGoGathered => "franz-go",
            Self::Java | Self::JavaDefaults => "Java consumer",
            Self::JavaPipeline | Self::JavaPipelineDefaults => "Java consumer and producer",
            Self::FranzGoShare | Self::FranzGoShareDefaults => "franz-go",
            Self::JavaShare | Self::JavaShareDefaults => "Java share consumer",
            Self::ParallelConsumer => "Parallel Consumer",
            Self::Scala | Self::ScalaDefaults => "Scala consumer",
        };
        format!("{name}{}", if self.has_defaults() { ", defaults" } else { "" })
    }

    /// Whether this is a peer without an expert's settings.
    pub fn has_defaults(self) -> bool {
        self.to_string().ends_with("-defaults")
    }

    pub fn program(self) -> Program {
        match self {
            Self::Floor => Program::Rust("floor"),
            Self::Avro | Self::AvroLibrary | Self::Converter => Program::Rust("avro"),
            Self::Postgres | Self::PostgresOneStream | Self::PostgresTuned => Program::Rust(TROUPE_POSTGRES),
            Self::RdkafkaPostgres | Self::RdkafkaPostgresDefaults => Program::Rust("rdkafka-postgres"),
            Self::Protobuf | Self::Prost => Program::Rust("protobuf"),
            Self::Rdkafka | Self::RdkafkaDefaults | Self::RdkafkaWaiting | Self::RdkafkaGathered => {
                Program::Rust("rdkafka")
            }
            Self::Rskafka | Self::RskafkaDefaults | Self::RskafkaWaiting => Program::Rust("rskafka"),
            Self::Krafka | Self::KrafkaDefaults => Program::Rust("krafka"),
            Self::Kacrab | Self::KacrabDefaults | Self::KacrabWaiting | Self::KacrabGathered => {
                Program::Rust("kacrab")
            }
            Self::Partitionline
            | Self::PartitionlineDefaults
            | Self::PartitionlineWaiting
            | Self::PartitionlineGathered => Program::Rust("partitionline"),
            Self::FranzGo | Self::FranzGoDefaults | Self::FranzGoGathered => Program::Go,
            Self::Java | Self::JavaDefaults => {
                Program::Java("JavaConsumer", Jars::Kafka(KafkaVersion::V3_9_1))
            }
            Self::JavaPipeline | Self::JavaPipelineDefaults => {
                Program::Java("JavaPipeline", Jars::Kafka(KafkaVersion::V3_9_1))
            }
            Self::Scala | Self::ScalaDefaults => {
                Program::Java("ScalaConsumer", Jars::Kafka(KafkaVersion::V1_1_1))
            }
            Self::FranzGoShare | Self::FranzGoShareDefaults => Program::Go,
            Self::JavaShare | Self::JavaShareDefaults => {
                Program::Java("JavaShare", Jars::Kafka(KafkaVersion::V4_4_0))
            }
            Self::ParallelConsumer => Program::Java("ParallelByKey", Jars::Pom),
            _ => Program::Rust("troupe"),
        }
    }

    pub fn is_peer(self) -> bool {
        !matches!(self, Self::Avro | Self::Protobuf | Self::Postgres | Self::PostgresTuned)
            && self.program() != Self::Handler.program()
    }

    /// Returns the linger of a peer's producer, in ms. It is short if the senders wait, because no more records can come.
    fn linger(self, workload: &Workload) -> Option<u32> {
        self.is_peer().then_some(match (self, workload.awaiting) {
            (Self::Rdkafka, 0) => 50,
            (_, 0) => 10,
            (_, 1) => 0,
            (Self::Rdkafka, _) => 2,
            _ => 1,
        })
    }

    /// Returns the records that a tuned peer asks for in each share fetch. A partition has 2,000 locks for all members.
    fn acquires(self, workload: &Workload) -> u32 {
        match (workload.case, self) {
            // it holds a second fetch while it works on the first
            (Case::Jobs, Self::FranzGoShare) => 4 * workload.window,
            (Case::Jobs, _) => 8 * workload.window,
            _ => 2000 * workload.topic.partitions.unsigned_abs(),
        }
    }

    /// Returns the words of the command that runs the workload once.
    pub fn command(
        self,
        workload: &Workload,
        servers: &Servers,
        arguments: &Arguments,
    ) -> Result<Vec<String>> {
        let Workload { case, setup, topic, link, latest, millis, streams, .. } = *workload;
        // a JVM is measured after its compiler has warmed up
        let compiling = if matches!(self.program(), Program::Java(..)) { 1500 } else { 0 };
        let (task, warmup) = match case {
            Case::Latency => ("latency", 2000),
            Case::Idle => ("idle", 2000),
            Case::Transactions if self.is_peer() => ("transact", compiling),
            Case::Pipeline | Case::Transactions | Case::Quota | Case::Letters => ("copy", 0),
            Case::Producer => ("produce", 0),
            Case::Memory => ("stall", 0),
            Case::Jobs => ("jobs", 2000),
            // with its smaller fetches, more of a share consumer's time goes to code that runs once per request
            Case::Share => ("read", compiling * 3),
            // its compiler shares the cores with hundreds of threads
            _ if self == Self::ParallelConsumer => ("read", 20_000),
            _ => ("read", compiling),
        };
        let mut words = self.program().command()?;
        let (name, partitions, end) = (topic.name(), topic.partitions, topic.end());
        let job = format!(
            "mode={self} task={task} topic={name} partitions={partitions} end={end} latest={latest} \
             streams={streams} warmup={warmup} millis={millis}"
        );
        words.extend(job.split(' ').map(str::to_owned));
        if !case.has_broker_group() {
            words.push(format!("zookeeper={}", servers.zookeeper_connect()));
        }
        if case == Case::Jobs {
            words.extend([
                format!("members={MEMBERS}"),
                format!("window={}", workload.window),
                format!("work={JOB_MILLIS}"),
            ]);
        }
        let is_tuned = self.is_peer() && !self.has_defaults();
        if is_tuned && case.has_share_group() {
            words.push(format!("acquire={}", arguments.acquire.unwrap_or_else(|| self.acquires(workload))));
            // the broker walks all batches within this limit, though it can lock only 2,000 records of a partition
            words.push(format!("fetch={}", partitions * (256 << 10)));
        } else if is_tuned {
            let bytes = match case {
                Case::Distance | Case::Backlog => ((arguments.fetch_mib << 20) / partitions).max(1 << 20),
                Case::Pipeline | Case::Transactions => 2 << 20,
                Case::Postgres => database::fetch_bytes(workload),
                _ => 1 << 20,
            };
            words.push(format!("fetch={bytes}"));
        } else if self == Self::PostgresTuned {
            words.push(format!("fetch.message.max.bytes={}", database::fetch_bytes(workload)));
        }
        if case == Case::Producer {
            words.extend([format!("size={}", topic.size), format!("awaiting={}", workload.awaiting)]);
            words.extend(self.linger(workload).map(|millis| format!("linger.ms={millis}")));
        }
        // as documented, a ZooKeeper group finds its brokers in ZooKeeper if it can
        let uses_zookeeper = !self.is_peer()
            && !case.has_broker_group()
            && !matches!(self, Self::Classic | Self::Kip848 | Self::ExactlyOnce | Self::Producer);
        if !uses_zookeeper || link.listener().is_some() || setup.kafka.is_kraft() {
            words.push(format!("bootstrap={}", servers.bootstrap(link)));
        }
        words.extend(servers.security());
        if let Some(registry) = servers.registry.as_ref().filter(|_| topic.format.is_some()) {
            words.push(format!("schema.registry.url={}", registry.url));
            words.push(format!("bench.decoding={}", workload.variant));
        }
        if !self.is_peer() {
            words.extend_from_slice(&arguments.property);
        }
        Ok(words)
    }
}

impl fmt::Display for Contender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

/// The libraries of a Java program.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Jars {
    Kafka(KafkaVersion),
    /// The dependencies in `benches/peers/java/pom.xml`.
    Pom,
}

impl Jars {
    fn class_path(self) -> Result<PathBuf> {
        Ok(match self {
            Self::Kafka(version) => jars(version)?.join("*"),
            Self::Pom => Path::new(PEERS).join("target/dependency/*"),
        })
    }
}

/// A program in `benches/peers`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Program {
    Rust(&'static str),
    Go,
    /// A class, and the jars that it uses.
    Java(&'static str, Jars),
}

impl Program {
    /// Builds the program with optimizations. As root, it first installs missing tools.
    pub fn build(self) -> Result {
        let (tool, arguments, needs) = match self {
            Self::Rust(name) => {
                if name.starts_with("rdkafka") || name == "avro" {
                    debian_program("make", "make")?;
                    debian_program("g++", "g++")?;
                    debian_program("pkg-config", "pkg-config")?;
                    debian_headers("/usr/include/openssl/ssl.h", "libssl-dev");
                }
                let package = if name == TROUPE_POSTGRES { "troupe" } else { name };
                let arguments =
                    format!("build --release --target-dir target -p bench-{package} --bin bench-{name}");
                (
                    env!("CARGO"),
                    arguments,
                    "the toolchain that its manifest names, and for rdkafka libssl-dev",
                )
            }
            Self::Go => {
                debian_program("go", "golang-go")?;
                let needs = "Go 1.27";
                ("go", "build -C franz-go -buildvcs=false -o ../target/franz-go".to_owned(), needs)
            }
            Self::Java(class, jars) => {
                debian_program("javac", "default-jdk-headless")?;
                if jars == Jars::Pom {
                    download_dependencies()?;
                }
                ("javac", format!("-proc:none -d target/java java/Tally.java java/{class}.java"), "a JDK")
            }
        };
        let mut command = Command::new(tool);
        command.current_dir(PEERS).args(arguments.split(' '));
        if let Self::Java(_, jars) = self {
            command.arg("-cp").arg(jars.class_path()?);
        }
        if command.status()?.success() {
            return Ok(());
        }
        Err(format!("{command:?} failed. It needs {needs}; --only selects other contenders").into())
    }

    pub fn command(self) -> Result<Vec<String>> {
        Ok(match self {
            Self::Rust(name) => vec![format!("{PEERS}/target/release/bench-{name}")],
            Self::Go => vec![format!("{PEERS}/target/franz-go")],
            Self::Java(class, jars) => {
                let path = format!("{PEERS}/target/java:{}", jars.class_path()?.display());
                // the heap and collector of Kafka's own scripts
                let words =
                    ["java", "-Xmx512m", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-cp", &path, class];
                words.map(str::to_owned).to_vec()
            }
        })
    }
}

/// Downloads [`Jars::Pom`].
fn download_dependencies() -> Result {
    debian_program("mvn", "maven")?;
    let mut maven = Command::new("mvn");
    maven.current_dir(PEERS).args(["-B", "-q", "-f", "java", "dependency:copy-dependencies"]);
    if maven.stdout(std::io::stderr()).status()?.success() {
        return Ok(());
    }
    Err(format!("{maven:?} failed. It needs Maven Central; --only selects other contenders").into())
}

/// Tries to install a package if its header is missing. The build that follows reports whether it was needed.
fn debian_headers(header: &str, package: &str) {
    if !Path::new(header).exists() && rustix::process::geteuid().is_root() {
        for arguments in [&["update"][..], &["install", "-y", package]] {
            let mut apt = Command::new("apt-get");
            let _ = apt
                .args(["-q", "-o", "DPkg::Lock::Timeout=600"])
                .args(arguments)
                .stdout(std::io::stderr())
                .status();
        }
    }
}

/// What one run has measured: a line of `KEY=NUMBER` pairs.
#[derive(Clone)]
pub struct Report(String);

impl Report {
    /// Runs a contender's command, and checks that it has read what the topic holds.
    pub fn of(command: &[String], workload: &Workload) -> Result<Self> {
        let mut seconds = PATIENCE + workload.millis / 1000;
        if workload.has_long_backlog() {
            seconds += workload.topic.records.unsigned_abs() / SLOWEST_COPY;
        }

        let mut timeout = Command::new("timeout");
        timeout.args(["--foreground", &seconds.to_string()]).args(command);
        let output = timeout.stdin(Stdio::null()).output()?;
        if !output.status.success() {
            let status = output.status;
            let cause = if status.code() == Some(124) { "timed out".to_owned() } else { status.to_string() };
            return Err(format!("{cause}\n{}", String::from_utf8_lossy(&output.stderr)).into());
        }
        let report = Self(String::from_utf8(output.stdout)?.trim().to_owned());
        let topic = &workload.topic;
        let expected = match workload.case {
            // under a quota, the inputs of aborted transactions are read again
            Case::Latency | Case::Producer | Case::Quota => 1.0..=f64::MAX,
            Case::Memory if workload.latest => 0.0..=0.0,
            _ => 1.0..=topic.end() as f64 * f64::from(topic.partitions),
        };
        let records = report.get("records").filter(|records| expected.contains(records));
        if records.is_none_or(|records| report.get("bytes") != Some(records * topic.size as f64)) {
            return Err(format!("the report does not match the topic: {report}").into());
        }
        Ok(report)
    }

    pub fn get(&self, key: &str) -> Option<f64> {
        self.0.split(' ').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('=')?.parse().ok())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
