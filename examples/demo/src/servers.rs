//! The parts of the demo that differ between real and in-memory servers.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kafka_troupe::actors::chaos::Vanish;
use kafka_troupe::actors::zk_session::ZooKeeperAsync;
use kafka_troupe::testkit::TestCluster;
use kafka_troupe::{ConsumerHandle, ConsumerSystem, TopicPartition};
use tempfile::TempDir;
use troupe_cluster::{Cluster, ClusterError, KafkaVersion, ProduceRecord};

use crate::Result;
use crate::board::{Board, State};
use crate::group_nodes::GroupNodes;
use crate::member::{self, MemberArgs, MemberProcess, TOPIC};
use crate::producing::{PARTITIONS, Producing};

pub const KAFKA: KafkaVersion = KafkaVersion::V3_9_1;

/// A ZooKeeper and a broker, with a temporary folder.
pub enum Servers {
    Real(Cluster),
    InMemory(TestCluster, TempDir),
}

impl Servers {
    /// Starts real servers, or in-memory ones if Java or Kafka cannot be installed, and creates the topic.
    pub fn start() -> Result<Self> {
        let servers = match troupe_cluster::jars(KAFKA) {
            Ok(_) => {
                eprintln!("starting ZooKeeper and Kafka {KAFKA}");
                let cluster = Cluster::start(KAFKA, 1)?;
                cluster.create_topic(TOPIC, PARTITIONS, 1)?;
                Self::Real(cluster)
            }
            Err(error @ ClusterError::Fetch { .. }) => {
                eprintln!("cannot run a real ZooKeeper and Kafka: {error}");
                eprintln!(
                    "using in-memory servers instead: all members share this process, and the kill is simulated"
                );
                Self::InMemory(TestCluster::new().topic(TOPIC, PARTITIONS as usize), TempDir::new()?)
            }
            Err(error) => return Err(error.into()),
        };
        std::fs::create_dir(servers.log_folder())?;
        Ok(servers)
    }

    /// The folder for the members' logs, which is removed with the servers.
    pub fn log_folder(&self) -> PathBuf {
        let parent: &Path = match self {
            Self::Real(cluster) => cluster.folder(),
            Self::InMemory(_, folder) => folder.path(),
        };
        parent.join("demo")
    }

    pub async fn group_nodes(&self) -> Result<GroupNodes> {
        match self {
            Self::Real(_) => GroupNodes::connect(&ZooKeeperAsync, &self.zookeeper()).await,
            Self::InMemory(cluster, _) => {
                GroupNodes::connect(&cluster.zookeeper().connector("audit"), &self.zookeeper()).await
            }
        }
    }

    pub fn start_producer(&self, records: u64) -> Producing {
        match self {
            Self::Real(cluster) => {
                let client = cluster.client();
                let record = |(partition, value)| ProduceRecord {
                    partition: Some(partition),
                    ..ProduceRecord::value(value)
                };
                Producing::start(records, move |batch| {
                    client.produce(TOPIC, batch.into_iter().map(record)).map(drop)
                })
            }
            Self::InMemory(cluster, _) => {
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
        match self {
            Self::Real(cluster) => Ok(cluster.log_end_offsets(TOPIC)?),
            Self::InMemory(cluster, _) => {
                let range = |partition| cluster.brokers().range(&TopicPartition::new(TOPIC, partition));
                Ok((0..PARTITIONS).map(|partition| range(partition).map_or(0, |(_, end)| end)).collect())
            }
        }
    }

    /// Starts a member in this process.
    pub async fn start_member(&self, name: &str, board: &Arc<Board>) -> Result<ConsumerHandle> {
        let builder = |config| match self {
            Self::Real(_) => ConsumerSystem::builder(config),
            Self::InMemory(cluster, _) => cluster.builder(config),
        };
        board.add(name, std::process::id());
        let consumer = member::join(&self.arguments(name), builder).await?;
        actix::spawn(member::watch(consumer.clone(), name.to_owned(), Arc::clone(board)));
        Ok(consumer)
    }

    /// Starts a member that can be killed.
    pub async fn start_peer(&self, name: &'static str, board: &Arc<Board>) -> Result<Peer> {
        Ok(match self {
            Self::Real(_) => Peer::Process(MemberProcess::start(&self.arguments(name), board)?),
            Self::InMemory(cluster, _) => Peer::InMemory {
                name,
                consumer: self.start_member(name, board).await?,
                cluster: cluster.clone(),
            },
        })
    }

    fn arguments(&self, name: &str) -> MemberArgs {
        MemberArgs { name: name.to_owned(), zookeeper: self.zookeeper(), folder: self.log_folder() }
    }

    fn zookeeper(&self) -> String {
        match self {
            Self::Real(cluster) => cluster.zookeeper_connect(),
            Self::InMemory(..) => "in-memory".to_owned(),
        }
    }
}

/// A member other than `a`. Child processes cannot reach the in-memory servers.
pub enum Peer {
    Process(MemberProcess),
    InMemory { name: &'static str, consumer: ConsumerHandle, cluster: TestCluster },
}

impl Peer {
    /// Stops the member without a final commit, and leaves its ZooKeeper session to expire.
    pub async fn kill(self, board: &Board) -> Result<()> {
        match self {
            Self::Process(process) => process.kill()?,
            Self::InMemory { name, consumer, cluster } => {
                cluster.zookeeper().vanish(name);
                consumer.address().send(Vanish).await?;
                board.set_state(name, State::Killed);
            }
        }
        Ok(())
    }

    pub async fn leave(self) -> Result<()> {
        match self {
            Self::Process(process) => tokio::task::spawn_blocking(|| process.leave()).await??,
            Self::InMemory { consumer, .. } => _ = consumer.shutdown().await,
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
