//! The parts of the demo that differ between real and in-memory servers.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe::actors::{ConnectOptions, Transport};
use kafka_troupe::admin::{KafkaAdmin, ZooKeeperAdmin};
use kafka_troupe::testkit::TestCluster;
use kafka_troupe::{Builder, ConsumerConfig, ConsumerHandle, ConsumerSystem, TopicPartition};
use tempfile::TempDir;
use troupe_cluster::{Cluster, ClusterError, KafkaVersion, ProduceRecord};

use crate::Result;
use crate::board::{Board, State};
use crate::member::{self, GROUP, MemberArgs, MemberProcess, TOPIC};
use crate::observer::Observer;
use crate::producing::{PARTITIONS, Producing};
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
        Duration::from_secs(if self == Self::Zookeeper { 3 } else { 6 })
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
    pub kind: Kind,
    /// The port of the dashboard of a child process. Only one runs at a time.
    peer_port: u16,
}

pub enum Kind {
    Real(Cluster),
    InMemory(TestCluster, TempDir),
}

impl Servers {
    /// Starts real servers, or in-memory ones if Java or Kafka cannot be installed, and creates the topics.
    pub fn start(coordination: Coordination) -> Result<Self> {
        let (kafka, has_zookeeper) = (coordination.kafka(), coordination != Coordination::Kafka);
        let kind = match troupe_cluster::jars(kafka) {
            Ok(_) => {
                eprintln!(
                    "starting Kafka {kafka} {} ZooKeeper",
                    if has_zookeeper { "and" } else { "without" }
                );
                let cluster = Cluster::builder().kafka(kafka).zookeepers(has_zookeeper.into()).start()?;
                cluster.create_topic(TOPIC, PARTITIONS, 1)?;
                tour::TOPICS.iter().try_for_each(|topic| cluster.create_topic(topic, 1, 1))?;
                Kind::Real(cluster)
            }
            Err(error @ ClusterError::Fetch { .. }) => {
                eprintln!("cannot run real servers: {error}");
                eprintln!(
                    "using in-memory servers instead: all members share this process, and the kill is simulated"
                );
                let cluster =
                    if has_zookeeper { TestCluster::new() } else { TestCluster::without_zookeeper(1) };
                tour::TOPICS.iter().for_each(|topic| cluster.create_topic(topic, 1));
                Kind::InMemory(cluster.topic(TOPIC, PARTITIONS as usize), TempDir::new()?)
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
            Kind::Real(cluster) => cluster.folder(),
            Kind::InMemory(_, folder) => folder.path(),
        };
        parent.join("demo")
    }

    pub async fn observer(&self, coordination: Coordination) -> Result<Observer> {
        match (&self.kind, coordination) {
            (Kind::Real(_), Coordination::Kafka) => Ok(Observer::Brokers(self.kafka_admin().await?)),
            (Kind::Real(cluster), _) => Observer::of_zookeeper(&cluster.zookeeper_connect()).await,
            (Kind::InMemory(cluster, _), _) => Ok(Observer::InMemory(cluster.group(GROUP))),
        }
    }

    /// The clients that move the group.
    pub async fn admins(&self) -> Result<(ZooKeeperAdmin, KafkaAdmin)> {
        let address = self.addresses().0.parse()?;
        let zookeeper = match &self.kind {
            Kind::Real(_) => ZooKeeperAdmin::connect(address, ADMIN_TIMEOUT).await?,
            Kind::InMemory(cluster, _) => {
                ZooKeeperAdmin::over(cluster.zookeeper(), address, ADMIN_TIMEOUT).await?
            }
        };
        Ok((zookeeper, self.kafka_admin().await?))
    }

    async fn kafka_admin(&self) -> Result<KafkaAdmin> {
        let mut options = ConnectOptions::new("admin", ADMIN_TIMEOUT);
        if let Kind::InMemory(cluster, _) = &self.kind {
            options.transport =
                Transport::Memory { brokers: cluster.brokers().clone(), client: "admin".to_owned() };
        }
        Ok(KafkaAdmin::connect(vec![self.addresses().1.parse()?], options).await?)
    }

    /// The addresses of ZooKeeper and the broker.
    fn addresses(&self) -> (String, String) {
        match &self.kind {
            Kind::Real(cluster) => (cluster.zookeeper_connect(), cluster.bootstrap()),
            Kind::InMemory(..) => ("in-memory".to_owned(), "broker-0:9092".to_owned()),
        }
    }

    pub fn start_producer(&self, records: u64) -> Producing {
        match &self.kind {
            Kind::Real(cluster) => {
                let client = cluster.client();
                let record = |(partition, value)| ProduceRecord {
                    partition: Some(partition),
                    ..ProduceRecord::value(value)
                };
                Producing::start(records, move |batch| {
                    client.produce(TOPIC, batch.into_iter().map(record)).map(drop)
                })
            }
            Kind::InMemory(cluster, _) => {
                let brokers = cluster.brokers().clone();
                Producing::start(records, move |batch| {
                    let mut values = vec![Vec::new(); PARTITIONS as usize];
                    for (partition, value) in &batch {
                        values[*partition as usize].push(value.as_str());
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
            Kind::Real(cluster) => Ok(cluster.log_end_offsets(TOPIC)?),
            Kind::InMemory(cluster, _) => {
                let range = |partition| cluster.brokers().range(&TopicPartition::new(TOPIC, partition));
                Ok((0..PARTITIONS).map(|partition| range(partition).map_or(0, |(_, end)| end)).collect())
            }
        }
    }

    fn builder(&self, config: ConsumerConfig) -> Builder {
        match &self.kind {
            Kind::Real(_) => ConsumerSystem::builder(config),
            Kind::InMemory(cluster, _) => cluster.builder(config),
        }
    }

    /// Returns the builder of a member that uses transactions, in a group that the broker coordinates.
    pub fn transactional_builder(&self) -> Result<Builder> {
        let config = ConsumerConfig::builder().bootstrap_servers(self.addresses().1).group_id("pipeline");
        Ok(self.builder(
            config
                .properties(
                    "auto.offset.reset=earliest\ntroupe.exactly.once=true\nisolation.level=read_committed",
                )
                .build()?,
        ))
    }

    /// Starts a member in this process.
    pub async fn start_member(
        &self,
        name: &str,
        coordination: Coordination,
        board: &Arc<Board>,
    ) -> Result<ConsumerHandle> {
        let builder = |config| self.builder(config);
        board.add(name, std::process::id());
        let consumer = member::join(&self.arguments(name, coordination), builder).await?;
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
        Ok(match &self.kind {
            Kind::Real(_) => Peer::Process(MemberProcess::start(&self.arguments(name, coordination), board)?),
            Kind::InMemory(cluster, _) => Peer::InMemory {
                name,
                consumer: self.start_member(name, coordination, board).await?,
                cluster: cluster.clone(),
            },
        })
    }

    /// The URL of the dashboard of whichever child process is running. `None` with in-memory servers, which have no such process.
    pub fn peer_dashboard(&self) -> Option<String> {
        matches!(self.kind, Kind::Real(_)).then(|| format!("http://127.0.0.1:{}", self.peer_port))
    }

    fn arguments(&self, name: &str, coordination: Coordination) -> MemberArgs {
        let (zookeeper, brokers) = self.addresses();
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
