//! The cases, and the workloads of each: which contenders read which topic from which servers.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use clap::ValueEnum;
use troupe_cluster::KafkaVersion;

use crate::Arguments;
use crate::batches::{self, Codec};
use crate::contender::Contender::{self, *};
use crate::orders::Format;

/// The clients that are compared at every distance, tuned and with their defaults.
const PEERS: [Contender; 14] = [
    Rdkafka,
    RdkafkaDefaults,
    Rskafka,
    RskafkaDefaults,
    Krafka,
    KrafkaDefaults,
    Kacrab,
    KacrabDefaults,
    Partitionline,
    PartitionlineDefaults,
    FranzGo,
    FranzGoDefaults,
    Java,
    JavaDefaults,
];

/// Each way to consume in `docs/handlers.md`, and the peers in Rust with and without a wait.
const HANDLERS: &[Contender] = &[
    Floor,
    Handler,
    Batches,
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
    PartitionActors,
    AttachTo,
    HandleShared,
    GatheredShared,
    SendTo,
    SendToByKey,
    SendBatchesTo,
    Rdkafka,
    RdkafkaWaiting,
    Rskafka,
    RskafkaWaiting,
    Kacrab,
    KacrabWaiting,
    Partitionline,
    PartitionlineWaiting,
];

/// The jobs of sinks, and the contenders that do each.
const SINKS: [(&str, &[Contender]); 3] = [
    (
        "500 records or 100 ms",
        &[Gathered, RdkafkaGathered, KacrabGathered, PartitionlineGathered, FranzGoGathered],
    ),
    ("256 calls by key", &[ByKey, ByKeyWaiting, ParallelConsumer]),
    ("inserts of 50 ms", &[OneInsert, FourInserts]),
];

/// The variant of the case `postgres` that stores gathered batches with their offsets.
pub const GATHERED: &str = "gathered";
/// Its variant that inserts each record under a unique key.
const BY_KEY: &str = "by-key";

/// The members of the case `jobs`.
pub const MEMBERS: u32 = 8;
/// How long each of their jobs takes.
pub const JOB_MILLIS: u32 = 50;

/// In the order of running: the later cases burden their broker with many partitions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub enum Case {
    /// CPU time per record, against the floor
    Cost,
    /// CPU time per keyed record with handlers that wait, run concurrently, gather or keep state
    Handlers,
    /// Gathered batches and calls by key against peers that also commit, and the rate of slow inserts
    Sinks,
    /// Rate, CPU time and memory of the manual's two recipes for PostgreSQL, against rdkafka with the same SQL
    Postgres,
    /// CPU time per record in each kind of group
    Groups,
    /// Rate and memory with the brokers at a distance
    Distance,
    /// The same for a backlog of 300 to 640 MB and for a limited link, in a broker group
    Backlog,
    /// Rate and CPU time of copying keyed records to another topic
    Pipeline,
    /// The same in transactions of 100 ms; at a distance, with a backlog that lasts over 10 s
    Transactions,
    /// Rate and CPU time of a producer alone
    Producer,
    /// Rate of copying a backlog under a produce quota, with and without transactions
    Quota,
    /// Rate with one dead letter in 100 records, and with none
    Letters,
    /// CPU time per Avro record, against the Avro library alone
    Avro,
    /// CPU time per checked Protobuf record, against prost alone
    Protobuf,
    /// The age of records, and CPU time, at 1,000 records/s
    Latency,
    /// Memory with a backlog and a handler that has stopped
    Memory,
    /// CPU time without records
    Idle,
    /// CPU time per record over TLS
    Tls,
    /// Rate and CPU time per record of one member of a share group
    Share,
    /// Rate of eight members of a share group, with jobs of 50 ms on one partition
    Jobs,
}

impl Case {
    /// Whether the case models a service, which reads keyed records in a broker group.
    pub fn is_service(self) -> bool {
        matches!(self, Self::Handlers | Self::Sinks | Self::Postgres)
    }

    pub fn has_broker_group(self) -> bool {
        self.is_service() || self.has_share_group() || self == Self::Backlog
    }

    pub fn has_share_group(self) -> bool {
        matches!(self, Self::Share | Self::Jobs)
    }

    pub fn copies(self) -> bool {
        matches!(self, Self::Pipeline | Self::Transactions | Self::Quota)
    }

    pub fn writes(self) -> bool {
        self.copies() || matches!(self, Self::Producer | Self::Letters)
    }

    pub fn has_transactions(self) -> bool {
        matches!(self, Self::Transactions | Self::Quota)
    }

    /// Whether all workloads and contenders run at once, because they mostly wait.
    pub fn runs_side_by_side(self) -> bool {
        self == Self::Quota
    }
}

/// The link to the brokers. The default is loopback, without the proxy.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Distance {
    /// The bandwidth towards the client; 0 is unlimited.
    pub mbit: u16,
    /// The round trip.
    pub millis: u16,
}

const LOOPBACK: Distance = Distance { mbit: 0, millis: 0 };
const FAR: Distance = Distance { mbit: 0, millis: 20 };

impl Distance {
    /// Returns the name of the brokers' listener, unless this is loopback.
    pub fn listener(self) -> Option<String> {
        (self != LOOPBACK).then(|| format!("AT{}MS{}", self.millis, self.mbit))
    }
}

impl FromStr for Distance {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (millis, mbit) = text.split_once('@').unwrap_or((text, "0"));
        Ok(Self { mbit: mbit.parse()?, millis: millis.parse()? })
    }
}

/// A cluster. Workloads with the same setup share one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Setup {
    pub tls: bool,
    pub kafka: KafkaVersion,
    pub brokers: usize,
}

/// A topic and its content. Workloads with the same topic share it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Topic {
    pub partitions: i32,
    pub size: usize,
    pub codec: Codec,
    pub is_keyed: bool,
    /// The format of its orders, if their schema is in a registry.
    pub format: Option<Format>,
    /// The records that it is filled with; with none, it is fed while it is read.
    pub records: i64,
}

impl Topic {
    pub fn name(&self) -> String {
        let suffix = match self.format {
            Some(Format::Avro) => "-avro",
            Some(Format::Protobuf) => "-protobuf",
            None if self.is_keyed => "-keyed",
            None => "",
        };
        format!("{}-{}x{}-p{}{suffix}", self.codec.compression(), self.records, self.size, self.partitions)
    }

    fn share(&self) -> usize {
        (self.records as usize).div_ceil(self.partitions as usize)
    }

    /// Returns the number of records in each batch.
    pub fn in_batch(&self) -> usize {
        let key = if self.is_keyed { batches::KEY_BYTES } else { 0 };
        batches::capacity(key + self.size).min(self.share()).max(1)
    }

    /// Returns the number of records in each partition.
    pub fn end(&self) -> i64 {
        self.share().next_multiple_of(self.in_batch()) as i64
    }
}

/// One comparison.
#[derive(Clone)]
pub struct Workload {
    pub case: Case,
    pub setup: Setup,
    pub topic: Topic,
    pub contenders: Vec<Contender>,
    pub link: Distance,
    /// Whether contenders start at the end of the topic.
    pub latest: bool,
    pub millis: u64,
    pub streams: u32,
    /// What Avro values become, or the job of a sink.
    pub variant: &'static str,
    /// The tasks that each await one produced record at a time. With 0, one task enqueues without waiting.
    pub awaiting: u32,
    /// The bytes per second that a broker accepts from each contender.
    pub quota: Option<u32>,
    /// The jobs that each member runs at once.
    pub window: u32,
}

impl Workload {
    /// Whether the topic must be so long that a run's slow start is a small part of it.
    pub fn has_long_backlog(&self) -> bool {
        self.case == Case::Transactions && self.link != LOOPBACK
    }

    /// Returns what distinguishes the workload within its case.
    pub fn label(&self) -> String {
        let Topic { size, codec, partitions, .. } = self.topic;
        let partitions = format!("{partitions} partition{}", if partitions == 1 { "" } else { "s" });
        let link = match self.link {
            LOOPBACK => "loopback".to_owned(),
            Distance { mbit: 0, millis } => format!("{millis} ms"),
            Distance { mbit, millis } => format!("{millis} ms, {mbit} Mbit/s"),
        };
        match self.case {
            Case::Cost | Case::Tls if codec == Codec::None => format!("{size} B"),
            Case::Cost | Case::Tls => format!("{size} B, {}", codec.compression()),
            Case::Handlers => format!("{size} B, keyed"),
            Case::Jobs => format!("window of {}", self.window),
            Case::Share => format!("{size} B, {link}, {partitions}"),
            Case::Groups => format!("{size} B"),
            Case::Distance | Case::Backlog => format!("{link}, {partitions}"),
            Case::Pipeline | Case::Transactions | Case::Letters => format!("{size} B, {link}"),
            Case::Producer => match self.awaiting {
                0 => format!("{size} B, {link}, 1 task enqueues"),
                1 => format!("{size} B, {link}, 1 task awaits"),
                tasks => format!("{size} B, {link}, {tasks} tasks await"),
            },
            Case::Quota => format!("{size} B, {link}, {} KiB/s", self.quota.unwrap_or_default() >> 10),
            Case::Memory => format!("{partitions}, {}", if self.latest { "no records" } else { "backlog" }),
            Case::Protobuf => format!("{size} B"),
            Case::Avro | Case::Sinks | Case::Postgres => self.variant.to_owned(),
            Case::Latency | Case::Idle => partitions,
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}", self.case, self.label())
    }
}

/// Returns the workloads that the arguments select, ordered by setup.
pub fn plan(arguments: &Arguments) -> Vec<Workload> {
    let cases = or(&arguments.case, Case::value_variants());
    let mut all: Vec<_> = cases.into_iter().flat_map(|case| workloads(case, arguments)).collect();
    for workload in &mut all {
        workload.contenders.retain(|it| arguments.only.is_empty() || arguments.only.contains(it));
        workload.millis = arguments.millis.unwrap_or(workload.millis);
        workload.streams = arguments.streams.unwrap_or(workload.streams);
        if !matches!(workload.case, Case::Latency | Case::Idle) {
            workload.topic.records = arguments.records.unwrap_or(workload.topic.records).max(1);
        }
    }
    all.retain(|workload| !workload.contenders.is_empty());
    all.sort_by_key(|workload| (workload.setup, workload.case));
    all
}

fn or<T: Clone>(given: &[T], default: &[T]) -> Vec<T> {
    if given.is_empty() { default } else { given }.to_vec()
}

fn workloads(case: Case, arguments: &Arguments) -> Vec<Workload> {
    let default: &[i32] = match case {
        Case::Cost | Case::Handlers | Case::Sinks | Case::Groups | Case::Tls => &[8],
        Case::Postgres | Case::Avro | Case::Protobuf => &[8],
        Case::Pipeline | Case::Transactions | Case::Producer | Case::Quota | Case::Letters => &[8],
        Case::Distance | Case::Backlog => &[1, 8, 64],
        Case::Latency => &[8, 1000],
        Case::Memory => &[100, 1000],
        Case::Idle => &[5000],
        Case::Share => &[8],
        Case::Jobs => &[1],
    };
    let default_kafka = match case {
        // KIP-848 needs Kafka 4
        Case::Groups => KafkaVersion::V4_1_1,
        Case::Share | Case::Jobs => KafkaVersion::V4_4_0,
        _ => KafkaVersion::V3_9_1,
    };
    let kafka = arguments.kafka.unwrap_or(default_kafka);
    let of_partitions = |partitions: i32| {
        let new = |size, records, millis, contenders: &[Contender]| Workload {
            case,
            setup: Setup { tls: case == Case::Tls, kafka, brokers: arguments.brokers },
            topic: Topic {
                partitions,
                size,
                codec: Codec::None,
                is_keyed: case.copies() || case.is_service(),
                format: match case {
                    Case::Avro => Some(Format::Avro),
                    Case::Protobuf => Some(Format::Protobuf),
                    _ => None,
                },
                records,
            },
            contenders: contenders.to_vec(),
            link: LOOPBACK,
            latest: case == Case::Latency,
            millis,
            streams: if case == Case::Latency { 4 } else { 1 },
            variant: "",
            awaiting: 0,
            quota: None,
            window: 1,
        };
        let service = |contenders: &[Contender]| new(100, 15_000_000, 3000, contenders);
        match case {
            Case::Cost => cost(&new(0, 0, 3000, &[Floor, Handler]), arguments),
            Case::Handlers => vec![service(HANDLERS)],
            Case::Sinks => {
                SINKS.map(|(variant, contenders)| Workload { variant, ..service(contenders) }).into()
            }
            Case::Postgres => {
                let base = new(
                    100,
                    5_000_000,
                    5000,
                    &[Postgres, PostgresTuned, RdkafkaPostgres, RdkafkaPostgresDefaults],
                );
                // as in the manual's recipes
                let [gathered, mut by_key] =
                    [GATHERED, BY_KEY].map(|variant| Workload { variant, streams: 2, ..base.clone() });
                by_key.contenders.insert(1, PostgresOneStream);
                vec![gathered, by_key]
            }
            Case::Groups => vec![new(100, 20_000_000, 3000, &[Floor, Handler, Classic, Kip848])],
            Case::Distance => {
                let base = new(1000, 2_000_000, 1500, &[&[Handler], &PEERS[..]].concat());
                let all = [Distance { millis: 2, ..FAR }, FAR];
                distance(&base, if partitions == 8 { &all } else { &[FAR] }, arguments)
            }
            Case::Backlog => {
                let records = match partitions {
                    1 => 300_000,
                    2..=8 => 400_000,
                    _ => 640_000,
                };
                // a JVM would need a longer topic for its warm-up
                let base =
                    new(1000, records, 6000, &[Handler, Rdkafka, Rskafka, Kacrab, Partitionline, FranzGo]);
                let all = [FAR, Distance { mbit: 1000, ..FAR }];
                distance(&base, if partitions == 8 { &all } else { &[FAR] }, arguments)
            }
            Case::Pipeline => {
                let peers = [Rdkafka, RdkafkaDefaults, Krafka, KrafkaDefaults, FranzGo, FranzGoDefaults];
                pipeline(&new(0, 0, 0, &[&[Emit], &peers[..]].concat()), arguments)
            }
            Case::Transactions => {
                let peers = [FranzGo, FranzGoDefaults, JavaPipeline, JavaPipelineDefaults];
                pipeline(&new(0, 0, 0, &[&[ExactlyOnce, Classic], &peers[..]].concat()), arguments)
            }
            Case::Producer => producer(&new(0, 0, 2000, &[Producer, Rdkafka, FranzGo]), arguments),
            Case::Quota => quota(&new(0, 0, 60_000, &[ExactlyOnce, Classic]), arguments),
            Case::Letters => vary(&new(0, 2_000_000, 0, &[NoLetters, Letters]), &[1000], &[FAR], arguments),
            Case::Avro => {
                let base = new(100, 3_000_000, 20_000, &[AvroLibrary, Avro, Converter]);
                ["typed", "resolved", "generic"].map(|variant| Workload { variant, ..base.clone() }).into()
            }
            Case::Protobuf => vec![new(100, 10_000_000, 20_000, &[Prost, Protobuf])],
            Case::Latency => vec![new(100, 0, 4000, &[Handler, Async, Rdkafka, RdkafkaDefaults])],
            Case::Memory => {
                let backlog =
                    new(1000, if partitions < 1000 { 1_000_000 } else { 2_000_000 }, 2000, &[Handler]);
                vec![Workload { latest: true, ..backlog.clone() }, backlog]
            }
            // one record in each partition shows when the start is over
            Case::Idle => vec![new(100, partitions.into(), 5000, &[Handler, Classic, Rdkafka])],
            Case::Share => {
                let all =
                    [Share, ShareTuned, FranzGoShare, FranzGoShareDefaults, JavaShare, JavaShareDefaults];
                let links = [LOOPBACK, Distance { millis: 10, ..FAR }];
                vary(&new(100, 25_000_000, 10_000, &all), &[100], &links, arguments)
            }
            Case::Jobs => {
                let base = new(100, 1_000_000, 5000, &[Share, FranzGoShare, JavaShare]);
                or(&arguments.window, &[1, 16])
                    .into_iter()
                    .map(|window| Workload { window, ..base.clone() })
                    .collect()
            }
            Case::Tls => vec![new(100, 5_000_000, 3000, &[Handler, Rdkafka])],
        }
    };
    or(&arguments.partitions, default).into_iter().flat_map(of_partitions).collect()
}

fn cost(base: &Workload, arguments: &Arguments) -> Vec<Workload> {
    let mut all = Vec::new();
    for codec in or(&arguments.codec, Codec::value_variants()) {
        // enough bytes of values that a process's start is a few percent of the floor
        let (sizes, bytes): (&[usize], usize) = match codec {
            Codec::None => (&[100, 1000], 2_000_000_000),
            Codec::Lz4 => (&[100], 1_000_000_000),
            Codec::Zstd => (&[1000], 500_000_000),
        };
        for size in or(&arguments.size, sizes) {
            let mut workload = base.clone();
            workload.topic = Topic { size, codec, records: (bytes / size.max(100)) as i64, ..base.topic };
            workload.contenders.extend(match codec {
                Codec::None if size < 1000 => {
                    [&[Async, Batches, Pull, SendTo], &PEERS[..], &[Scala, ScalaDefaults]].concat()
                }
                Codec::None => [&[Async], &PEERS[..]].concat(),
                Codec::Lz4 => vec![Rdkafka, Rskafka, Kacrab, Partitionline, FranzGo, Java],
                Codec::Zstd => vec![Kacrab, FranzGo, Java],
            });
            all.push(workload);
        }
    }
    all
}

/// Returns a workload for each size and link. The arguments replace these defaults.
fn vary(base: &Workload, sizes: &[usize], links: &[Distance], arguments: &Arguments) -> Vec<Workload> {
    let mut all = Vec::new();
    for size in or(&arguments.size, sizes) {
        for link in or(&arguments.link, links) {
            all.push(Workload { topic: Topic { size, ..base.topic }, link, ..base.clone() });
        }
    }
    all
}

fn distance(base: &Workload, links: &[Distance], arguments: &Arguments) -> Vec<Workload> {
    let mut all = vary(base, &[1000], links, arguments);
    // on a slow link, what a peer has fetched before its first record would be much of a short run
    for workload in all.iter_mut().filter(|it| it.link.mbit > 0) {
        (workload.millis, workload.topic.records) = (6000, 2_000_000);
    }
    all
}

fn pipeline(base: &Workload, arguments: &Arguments) -> Vec<Workload> {
    let mut all = vary(base, &[100, 1000], &[LOOPBACK, FAR], arguments);
    for workload in &mut all {
        let size = workload.topic.size as i64;
        workload.topic.records = if workload.has_long_backlog() {
            // 10 s at 2.4 million records or 400 MB a second
            (4_000_000_000 / size.max(1)).min(24_000_000)
        } else {
            750_000_000 / size.max(250)
        };

        // the case `distance` shows what a round trip does to the peers' defaults
        workload.contenders.retain(|contender| workload.link == LOOPBACK || !contender.has_defaults());
    }
    all
}

fn producer(base: &Workload, arguments: &Arguments) -> Vec<Workload> {
    let with = |awaiting| Workload { awaiting, ..base.clone() };
    let mut all = vary(&with(0), &[100, 1000], &[LOOPBACK, FAR], arguments);
    all.extend(vary(&with(1000), &[100, 1000], &[LOOPBACK, FAR], arguments));
    all.extend(vary(&with(1), &[100], &[LOOPBACK], arguments));
    all
}

fn quota(base: &Workload, arguments: &Arguments) -> Vec<Workload> {
    let mut all = Vec::new();
    for rate in [256 << 10, 1 << 20, 10 << 20] {
        let backlog = u64::from(rate) * arguments.millis.unwrap_or(base.millis) / 1000;
        for mut workload in vary(base, &[1000], &[LOOPBACK], arguments) {
            workload.quota = Some(rate);
            workload.topic.records = (backlog / (batches::KEY_BYTES + workload.topic.size) as u64) as i64;
            all.push(workload);
        }
    }
    all
}
