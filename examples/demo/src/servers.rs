//! The parts of the demo that differ between real and in-memory servers.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe::admin::{KafkaAdmin, ZooKeeperAdmin};
use kafka_troupe::testkit::TestCluster;
use kafka_troupe::{Builder, ConsumerConfig, ConsumerHandle, ConsumerSystem, TopicPartition};
use kafka_troupe_actors::{ConnectOptions, Transport};
use tempfile::TempDir;
use troupe_cluster::{Cluster, ClusterError, KafkaVersion, ProduceRecord};

use crate::Result;
use crate::board::{Board, State};
use crate::member::{self, GROUP, MemberArgs, MemberProcess, TOPIC};
use crate::observer::Observer;
use crate::producing::{NumberedRecord, PARTITIONS, Producing};
use crate::tour;

const ADMIN_TIMEOUT: Duration = Duration::from_secs(30);

/// What coordinates the group.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Coordination {
    /// ZooKeeper, with Kafka 3.9
    Zookeeper,
    /// A Kafka 4 broker; no ZooKeeper runs
    Kafka,
    /// Both: a Kafka 4 broker, and a ZooKeeper that only the group uses
    #[value(skip)]
    Bridge,
}

impl Coordination {
    /// A short timeout, so that a killed member's partitions move soon. Brokers require 6 s by default.
    pub fn session_timeout(self) -> Duration {
        match self {
            Self::Zookeeper => Duration::from_secs(3),
            Self::Kafka | Self::Bridge => Duration::from_secs(6),
        }
    }

    pub fn kafka(self) -> KafkaVersion {
        match self {
            Self::Zookeeper => KafkaVersion::V3_9_1,
            Self::Kafka | Self::Bridge => KafkaVersion::V4_1_1,
        }
    }
}

/// A broker, a ZooKeeper if the group needs one, and a temporary folder.
pub struct Servers {
    pub coordination: Coordination,
    pub kind: ServerKind,
    /// The port of the dashboard of a child process. Only one runs at a time.
    peer_port: u16,
}

pub enum ServerKind {
    Real(Cluster),
    InMemory(TestCluster, TempDir),
}

impl ServerKind {
    fn start_real(kafka: KafkaVersion, has_zookeeper: bool) -> Result<Self> {
        eprintln!("starting Kafka {kafka} {} ZooKeeper", if has_zookeeper { "and" } else { "without" });
        let cluster = Cluster::builder().kafka(kafka).zookeepers(has_zookeeper.into()).start()?;

        cluster.create_topic(TOPIC, PARTITIONS, 1)?;
        for topic in tour::TOPICS {
            cluster.create_topic(topic, 1, 1)?;
        }

        Ok(Self::Real(cluster))
    }

    fn start_in_memory(has_zookeeper: bool) -> Result<Self> {
        let cluster = if has_zookeeper { TestCluster::new() } else { TestCluster::without_zookeeper(1) };

        for topic in tour::TOPICS {
            cluster.create_topic(topic, 1);
        }
        let cluster = cluster.topic(TOPIC, PARTITIONS as usize);

        Ok(Self::InMemory(cluster, TempDir::new()?))
    }
}

/// Where the servers listen.
struct Addresses {
    zookeeper: String,
    brokers: String,
}

impl Servers {
    /// Starts real servers, or in-memory ones if Java or Kafka cannot be installed, and creates the topics.
    pub fn start(coordination: Coordination) -> Result<Self> {
        let kafka = coordination.kafka();
        let has_zookeeper = coordination != Coordination::Kafka;

        let kind = match troupe_cluster::jars(kafka) {
            Ok(_) => ServerKind::start_real(kafka, has_zookeeper)?,
            Err(error @ ClusterError::Fetch { .. }) => {
                eprintln!("cannot run real servers: {error}");
                eprintln!(
                    "using in-memory servers instead: all members share this process, and the kill is simulated"
                );
                ServerKind::start_in_memory(has_zookeeper)?
            }
            Err(error) => return Err(error.into()),
        };

        let servers = Self { coordination, kind, peer_port: troupe_cluster::free_port()? };
        std::fs::create_dir(servers.log_folder())?;
        Ok(servers)
    }

    /// The folder for the members' logs, which is removed with the servers.
    pub fn log_folder(&self) -> PathBuf {
        let parent: &Path = match &self.kind {
            ServerKind::Real(cluster) => cluster.folder(),
            ServerKind::InMemory(_, folder) => folder.path(),
        };
        parent.join("demo")
    }

    pub async fn observer(&self, coordination: Coordination) -> Result<Observer> {
        match (&self.kind, coordination) {
            (ServerKind::Real(_), Coordination::Kafka) => Ok(Observer::Brokers(self.kafka_admin().await?)),
            (ServerKind::Real(cluster), _) => Observer::of_zookeeper(&cluster.zookeeper_connect()).await,
            (ServerKind::InMemory(cluster, _), _) => Ok(Observer::InMemory(cluster.group(GROUP))),
        }
    }

    /// The clients that move the group.
    pub async fn admins(&self) -> Result<(ZooKeeperAdmin, KafkaAdmin)> {
        let address = self.addresses().zookeeper.parse()?;
        let zookeeper = match &self.kind {
            ServerKind::Real(_) => ZooKeeperAdmin::connect(address, ADMIN_TIMEOUT).await?,
            ServerKind::InMemory(cluster, _) => {
                ZooKeeperAdmin::over(cluster.zookeeper(), address, ADMIN_TIMEOUT).await?
            }
        };

        let kafka = self.kafka_admin().await?;
        Ok((zookeeper, kafka))
    }

    async fn kafka_admin(&self) -> Result<KafkaAdmin> {
        let mut options = ConnectOptions::new("admin", ADMIN_TIMEOUT);
        if let ServerKind::InMemory(cluster, _) = &self.kind {
            options.transport =
                Transport::Memory { brokers: cluster.brokers().clone(), client: "admin".to_owned() };
        }

        let broker = self.addresses().brokers.parse()?;
        Ok(KafkaAdmin::connect(vec![broker], options).await?)
    }

    fn addresses(&self) -> Addresses {
        match &self.kind {
            ServerKind::Real(cluster) => {
                Addresses { zookeeper: cluster.zookeeper_connect(), brokers: cluster.bootstrap() }
            }
            ServerKind::InMemory(..) => {
                Addresses { zookeeper: "in-memory".to_owned(), brokers: "broker-0:9092".to_owned() }
            }
        }
    }

    pub fn start_producer(&self, records: u64) -> Producing {
        match &self.kind {
            ServerKind::Real(cluster) => {
                let client = cluster.client();
                let to_produce = |record: NumberedRecord| ProduceRecord {
                    partition: Some(record.partition),
                    ..ProduceRecord::value(record.value)
                };

                Producing::start(records, move |batch| {
                    client.produce(TOPIC, batch.into_iter().map(to_produce))?;
                    Ok(())
                })
            }
            ServerKind::InMemory(cluster, _) => {
                let brokers = cluster.brokers().clone();

                Producing::start(records, move |batch| {
                    let mut values = vec![Vec::new(); PARTITIONS as usize];
                    for record in &batch {
                        values[record.partition as usize].push(record.value.as_str());
                    }

                    for (partition, values) in (0..).zip(values) {
                        brokers.append(&TopicPartition::new(TOPIC, partition), &values);
                    }
                    Ok(())
                })
            }
        }
    }

    pub fn log_end_offsets(&self) -> Result<Vec<i64>> {
        match &self.kind {
            ServerKind::Real(cluster) => Ok(cluster.log_end_offsets(TOPIC)?),
            ServerKind::InMemory(cluster, _) => {
                let log_end = |partition| {
                    let range = cluster.brokers().range(&TopicPartition::new(TOPIC, partition));
                    range.map_or(0, |(_, end)| end)
                };
                Ok((0..PARTITIONS).map(log_end).collect())
            }
        }
    }

    fn builder(&self, config: ConsumerConfig) -> Builder {
        match &self.kind {
            ServerKind::Real(_) => ConsumerSystem::builder(config),
            ServerKind::InMemory(cluster, _) => cluster.builder(config),
        }
    }

    /// Returns the builder of a member that uses transactions, in a broker group.
    pub fn transactional_builder(&self) -> Result<Builder> {
        let config = ConsumerConfig::builder()
            .bootstrap_servers(self.addresses().brokers)
            .group_id("pipeline")
            .properties(
                "auto.offset.reset=earliest\ntroupe.exactly.once=true\nisolation.level=read_committed",
            )
            .build()?;

        Ok(self.builder(config))
    }

    /// Starts a member in this process.
    pub async fn start_member(
        &self,
        name: &str,
        coordination: Coordination,
        board: &Arc<Board>,
    ) -> Result<ConsumerHandle> {
        board.add(name, std::process::id());

        let arguments = self.arguments(name, coordination);
        let consumer = member::join(&arguments, |config| self.builder(config)).await?;

        actix::spawn(member::watch(consumer.clone(), name.to_owned(), Arc::clone(board)));
        Ok(consumer)
    }

    /// Starts a member that can be killed.
    pub async fn start_peer(
        &self,
        name: &'static str,
        coordination: Coordination,
        board: &Arc<Board>,
    ) -> Result<Peer> {
        match &self.kind {
            ServerKind::Real(_) => {
                let process = MemberProcess::start(&self.arguments(name, coordination), board)?;
                Ok(Peer::Process(process))
            }
            ServerKind::InMemory(cluster, _) => {
                let consumer = self.start_member(name, coordination, board).await?;
                Ok(Peer::InMemory { name, consumer, cluster: cluster.clone() })
            }
        }
    }

    /// The URL of the dashboard of whichever child process is running. In-memory servers have no such process.
    pub fn peer_dashboard(&self) -> Option<String> {
        match self.kind {
            ServerKind::Real(_) => Some(format!("http://127.0.0.1:{}", self.peer_port)),
            ServerKind::InMemory(..) => None,
        }
    }

    fn arguments(&self, name: &str, coordination: Coordination) -> MemberArgs {
        let Addresses { zookeeper, brokers } = self.addresses();
        let timeout = coordination.session_timeout().as_millis();
        let in_zookeeper = format!("zookeeper.connect={zookeeper}\nzookeeper.session.timeout.ms={timeout}\n");
        let on_brokers = format!("session.timeout.ms={timeout}\nheartbeat.interval.ms=250\n");

        let mut properties = match coordination {
            Coordination::Zookeeper => in_zookeeper,
            Coordination::Kafka => on_brokers,
            Coordination::Bridge => format!("{in_zookeeper}{on_brokers}troupe.coordination=bridge\n"),
        };
        // Kafka 4 does not register in ZooKeeper
        if self.coordination != Coordination::Zookeeper {
            properties += &format!("bootstrap.servers={brokers}");
        }

        MemberArgs {
            name: name.to_owned(),
            properties,
            folder: self.log_folder(),
            dashboard_port: self.peer_port,
        }
    }
}

/// The second member. Child processes cannot reach the in-memory servers.
pub enum Peer {
    Process(MemberProcess),
    InMemory { name: &'static str, consumer: ConsumerHandle, cluster: TestCluster },
}

impl Peer {
    /// Stops the member without a final commit, and leaves its session to expire.
    pub async fn kill(self, board: &Board) -> Result<()> {
        match self {
            Self::Process(process) => process.kill()?,
            Self::InMemory { name, consumer, cluster } => {
                cluster.kill(&consumer).await;
                board.set_state(name, State::Killed);
            }
        }
        Ok(())
    }

    pub async fn leave(self, board: &Board) -> Result<()> {
        match self {
            Self::Process(process) => tokio::task::spawn_blocking(|| process.leave()).await??,
            Self::InMemory { name, consumer, .. } => {
                consumer.shutdown().await;
                board.set_state(name, State::Left);
            }
        }
        Ok(())
    }

    /// Returns the member's name if its process has exited unexpectedly.
    pub fn died(&mut self) -> Option<String> {
        match self {
            Self::Process(process) => process.died(),
            Self::InMemory { .. } => None,
        }
    }
}
