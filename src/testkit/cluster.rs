//! The in-memory cluster.

use std::hash::Hash;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use kafka_troupe_actors::chaos::{Vanish, kill_process};
#[cfg(feature = "state-disk")]
use kafka_troupe_actors::testkit::MemoryDisk;
use kafka_troupe_actors::testkit::{MemoryBrokers, MemoryProcess, MemoryZooKeeper, StoredRecord};
use kafka_troupe_actors::{ConnectOptions, Transport};
use kafka_troupe_proto::config::{ConsumerConfig, ConsumerConfigBuilder, ProducerConfig, ServerAddress};
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::zk::paths::GroupPaths;
use kafka_troupe_proto::{Partitioner, TopicPartition};
use tokio::sync::oneshot;

use super::TestGroup;
use super::record::TestRecord;
use crate::admin::KafkaAdmin;
use crate::config::TopicPartitioners;
use crate::error::StartError;
use crate::producer::Producer;
use crate::{Builder, ConsumerHandle, ConsumerSystem, TableBuilder};

const ZOOKEEPER: &str = "zookeeper:2181";
const BOOTSTRAP_SERVER: &str = "broker-0:9092";

/// In-memory ZooKeeper and Kafka brokers, for members that start inside [`run`](super::run). Clones share the
/// same cluster.
#[derive(Clone, Debug)]
pub struct TestCluster {
    servers: Arc<Servers>,
    /// The properties that [`Self::config`] sets.
    properties: Vec<(String, String)>,
}

#[derive(Debug)]
struct Servers {
    zookeeper: MemoryZooKeeper,
    brokers: MemoryBrokers,
    #[cfg(feature = "state-disk")]
    disk: MemoryDisk,
    /// The round-robin counter for records without a key or partition.
    turn: AtomicUsize,
    /// Counts builders, to name members that have no `consumer.id`.
    members: AtomicU32,
}

impl Default for TestCluster {
    fn default() -> Self {
        Self::new()
    }
}

impl TestCluster {
    /// Creates a cluster with one broker and no topics.
    pub fn new() -> Self {
        Self::with_brokers(1)
    }

    /// Creates a cluster with brokers `0..count` and no topics.
    pub fn with_brokers(count: i32) -> Self {
        let cluster = Self::create(count).property("zookeeper.connect", ZOOKEEPER);
        cluster.brokers().register(cluster.zookeeper());
        cluster
    }

    /// Creates brokers `0..count` that do not register in ZooKeeper, like those of a KRaft cluster. Members
    /// need `bootstrap.servers` to find them, which [`config`](Self::config) sets.
    pub fn kraft(count: i32) -> Self {
        Self::without_zookeeper(count).property("zookeeper.connect", ZOOKEEPER)
    }

    /// Creates brokers `0..count` that also coordinate the groups: [`config`](Self::config) sets
    /// `bootstrap.servers` and no `zookeeper.connect`.
    pub fn without_zookeeper(count: i32) -> Self {
        Self::create(count).property("bootstrap.servers", BOOTSTRAP_SERVER)
    }

    fn create(count: i32) -> Self {
        let servers = Servers {
            zookeeper: MemoryZooKeeper::default(),
            brokers: MemoryBrokers::new(count),
            #[cfg(feature = "state-disk")]
            disk: MemoryDisk::default(),
            turn: AtomicUsize::new(0),
            members: AtomicU32::new(0),
        };
        Self { servers: Arc::new(servers), properties: Vec::new() }
    }

    /// Adds a property, such as `group.protocol=consumer`, to each [`config`](Self::config) of the returned
    /// value. Earlier clones share the servers but keep their own properties.
    pub fn property(mut self, key: &str, value: &str) -> Self {
        self.properties.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Creates a topic and returns the cluster, for chaining.
    pub fn topic(self, name: &str, partitions: usize) -> Self {
        self.create_topic(name, partitions);
        self
    }

    /// Creates a topic with `cleanup.policy=compact`, such as the changelog of durable state, and returns the
    /// cluster. Its records stay until you call [`compact`](Self::compact).
    pub fn compacted_topic(self, name: &str, partitions: usize) -> Self {
        self.servers.brokers.set_cleanup_policy(name, "compact");
        self.topic(name, partitions)
    }

    /// Runs the log cleaner on a topic, which leaves only the last committed record of each key, including
    /// tombstones.
    ///
    /// # Panics
    /// Panics if the topic does not exist.
    #[track_caller]
    pub fn compact(&self, topic: &str) {
        for partition in self.partitions(topic) {
            self.servers.brokers.compact(&partition);
        }
    }

    /// Creates a topic, or grows an existing one to this number of partitions.
    pub fn create_topic(&self, name: &str, partitions: usize) {
        self.servers.brokers.create_topic(name, partitions);
    }

    /// Deletes a topic with its records.
    pub fn delete_topic(&self, name: &str) {
        self.servers.brokers.delete_topic(name);
    }

    /// Returns a minimal configuration for a member of `group`. It names this cluster's servers, and leaves
    /// all else to the defaults and to [`property`](Self::property).
    pub fn config(&self, group: &str) -> ConsumerConfigBuilder {
        let config = ConsumerConfig::builder().group_id(group);
        self.properties.iter().fold(config, |config, (key, value)| config.property(key, value))
    }

    /// Returns a builder for a member that connects to this cluster instead of the servers in `config`.
    /// Members without a `consumer.id` are named `member-1`, `member-2` and so on. In a ZooKeeper group,
    /// partitions are assigned in the lexicographic order of the names.
    ///
    /// The first member of a share group gives the group its `auto.offset.reset` and `isolation.level`,
    /// unless the test has set them with `MemoryBrokers::set_group_config`.
    pub fn builder(&self, mut config: ConsumerConfig) -> Builder {
        let name = self.name_member(&mut config);

        // A member or a table that a process starts belongs to that process.
        let process = MemoryProcess::current().unwrap_or_else(|| MemoryProcess::new(&name));
        self.builder_in(config, process)
    }

    /// Runs `start` in a new simulated process, with a builder as from [`builder`](Self::builder), and
    /// returns its result.
    ///
    /// [`kill`](Self::kill) then also ends the actors that `start` starts and its tasks of `actix::spawn`.
    /// Use this for `send_to`, whose calls run in your own actor, and for a loop that pulls records.
    ///
    /// ```
    /// use futures_util::StreamExt as _;
    /// use kafka_troupe::Subscription;
    /// use kafka_troupe::testkit::{self, TestCluster};
    ///
    /// testkit::run(async {
    ///     let cluster = TestCluster::without_zookeeper(1).topic("orders", 1);
    ///     let config = cluster.config("billing").build().unwrap();
    ///
    ///     let member = cluster.start_process(config, async |builder| {
    ///         let builder = builder.subscription(Subscription::topic("orders").pull());
    ///         let member = builder.start().await.unwrap();
    ///         let mut orders = member.streams("orders").remove(0);
    ///         actix::spawn(async move {
    ///             while let Some(Ok(order)) = orders.next().await {
    ///                 println!("{}", order.text());
    ///             }
    ///         });
    ///         member
    ///     });
    ///
    ///     cluster.kill(&member.await).await; // also ends the loop
    /// });
    /// ```
    ///
    /// # Panics
    /// Panics if `start` panics, or if its process is killed before it returns.
    pub async fn start_process<T: 'static>(
        &self,
        mut config: ConsumerConfig,
        start: impl AsyncFnOnce(Builder) -> T + 'static,
    ) -> T {
        let process = MemoryProcess::new(&self.name_member(&mut config));
        let builder = self.builder_in(config, process.clone());

        let (sender, result) = oneshot::channel();
        process.spawn(Box::pin(async move {
            // The test may have stopped waiting.
            let _ = sender.send(start(builder).await);
        }));

        result.await.expect("the closure of start_process has panicked, or its process was killed")
    }

    /// Gives a member a `consumer.id` if it has none, and returns that id.
    pub(super) fn name_member(&self, config: &mut ConsumerConfig) -> String {
        let number = self.servers.members.fetch_add(1, Relaxed) + 1;
        config.consumer_id.get_or_insert_with(|| format!("member-{number}")).clone()
    }

    /// Returns a builder for a member of `process`. The configuration must have a `consumer.id`.
    pub(super) fn builder_in(&self, mut config: ConsumerConfig, process: MemoryProcess) -> Builder {
        replace_servers(&mut config);
        if config.coordination == kafka_troupe_proto::config::Coordination::Share {
            self.brokers().prepare_share_group(&config);
        }

        let connector = self.servers.zookeeper.connector(config.consumer_id.as_deref().unwrap_or_default());
        let brokers = self.brokers().for_process(&name_at_brokers(&config));

        let builder = ConsumerSystem::builder(config);
        #[cfg(feature = "state-disk")]
        let builder = builder.with_disk(self.disk().clone());

        builder.connector(Arc::new(connector)).in_memory(brokers).in_process(process)
    }

    /// Makes a table read from this cluster instead of the servers in its configuration.
    pub fn table<K, V>(&self, table: TableBuilder<K, V>) -> TableBuilder<K, V>
    where
        K: Eq + Hash + Send + Sync + 'static,
        V: Send + Sync + 'static,
    {
        let cluster = self.clone();
        table.with_member(move |config| cluster.builder(config))
    }

    /// Starts a producer that writes to this cluster, with the settings from [`property`](Self::property).
    ///
    /// # Panics
    /// Panics if the producer does not start, for example because a property is invalid.
    pub async fn producer(&self) -> Producer {
        let config = self.config("unused").bootstrap_servers(BOOTSTRAP_SERVER).build_producer();
        let config = config.unwrap_or_else(|errors| panic!("{errors}"));
        self.producer_with(config).await.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Starts a producer that writes to this cluster instead of the servers in `config`.
    ///
    /// # Errors
    /// Fails like [`Producer::start`], for example if broker 0 is stopped.
    pub async fn producer_with(&self, mut config: ProducerConfig) -> Result<Producer, StartError> {
        // A producer has no connector for the ZooKeeper in memory, so it always needs `bootstrap.servers`.
        config.client_mut().bootstrap_servers =
            BOOTSTRAP_SERVER.parse().expect("this fixed address is valid");
        replace_servers(config.client_mut());

        Producer::in_memory(config, self.brokers().clone()).await
    }

    /// Returns an admin client for this cluster, for code that reads a topic without a group.
    ///
    /// # Panics
    /// Panics if broker 0 is stopped.
    pub async fn admin(&self) -> KafkaAdmin {
        let mut options = ConnectOptions::new("admin", Duration::from_secs(30));
        options.transport = Transport::Memory { brokers: self.brokers().clone(), client: "admin".into() };

        let servers = vec![ServerAddress::new("broker-0", 9092)];
        let admin = KafkaAdmin::connect(servers, options).await.expect("broker 0 must be running");

        match self.value_of("isolation.level") {
            Some(level) => admin.with_read_committed(level == "read_committed"),
            None => admin,
        }
    }

    /// Appends a record to a topic and returns its partition and offset. Its key selects the partition
    /// according to this cluster's properties `troupe.input.partitioners` and `partitioner`.
    ///
    /// # Panics
    /// Panics if the topic or partition does not exist.
    #[track_caller]
    pub fn produce(&self, topic: &str, record: impl Into<TestRecord>) -> (i32, i64) {
        let record = record.into();
        let partition = self.partition_for(topic, &record);

        let key = TopicPartition::new(topic, partition);
        let offset = record.with_fields(|fields| self.servers.brokers.append_record(&key, fields));
        (partition, offset.expect("the partition exists"))
    }

    /// The partition that a record goes to. A record without a key or a partition takes the next turn.
    #[track_caller]
    pub(super) fn partition_for(&self, topic: &str, record: &TestRecord) -> i32 {
        let count = self.partitions(topic).len();
        let partition = match record.partition {
            Some(partition) => partition,
            None => self.choose(topic, record, count) as i32,
        };

        let exists = usize::try_from(partition).is_ok_and(|number| number < count);
        assert!(exists, "topic {topic} has no partition {partition}: use one in 0..{count}");
        partition
    }

    /// Chooses a partition by the key of a record, or else round-robin.
    fn choose(&self, topic: &str, record: &TestRecord, partitions: usize) -> usize {
        match &record.key {
            Some(key) => {
                let count = NonZeroU32::new(partitions as u32).unwrap_or(NonZeroU32::MIN);
                self.partitioner_of(topic).partition_of(key, count) as usize
            }
            None => self.servers.turn.fetch_add(1, Relaxed) % partitions,
        }
    }

    /// How keys map to the partitions of a topic, according to this cluster's properties. A member with those
    /// properties assumes the same in [`ConsumerHandle::ask_key`].
    fn partitioner_of(&self, topic: &str) -> Partitioner {
        let declarations = self.value_of("troupe.input.partitioners").unwrap_or_default();
        let declarations: TopicPartitioners =
            declarations.parse().unwrap_or_else(|why| panic!("troupe.input.partitioners: {why}"));

        let of_output = self.value_of("partitioner").and_then(Partitioner::named);
        declarations.get(topic).or(of_output).unwrap_or_default()
    }

    /// Returns all committed records of a topic, including dead letters, ordered by partition and offset.
    ///
    /// # Panics
    /// Panics if the topic does not exist or contains a damaged record.
    #[track_caller]
    pub fn records(&self, topic: &str) -> Vec<StoredRecord> {
        let read = |partition: &TopicPartition| match self.servers.brokers.records(partition) {
            Ok(records) => records,
            Err(error) => panic!("{partition}: {error}"),
        };
        self.partitions(topic).iter().flat_map(read).collect()
    }

    /// Returns a live view of a consumer group.
    pub fn group(&self, group: &str) -> TestGroup {
        TestGroup::new(self.clone(), group)
    }

    /// Returns a live view of a member's group. For a member with `troupe.coordination=none`, the view has
    /// the progress of that member alone, and no members, owners or committed offsets.
    pub fn group_of(&self, member: &ConsumerHandle) -> TestGroup {
        self.group(member.progress_name())
    }

    /// Stops a broker. Its partitions move to running brokers, or have no leader if none is left.
    pub fn stop_broker(&self, id: i32) {
        self.servers.brokers.stop(id);
        self.servers.brokers.elect();
    }

    /// Starts a broker and elects leaders for the partitions that have none.
    pub fn start_broker(&self, id: i32) {
        self.servers.brokers.start(id);
        self.servers.brokers.elect();
    }

    /// Fails the next `times` fetches of a partition with `error`.
    pub fn fail_fetches(&self, topic: &str, partition: i32, error: ErrorCode, times: u32) {
        self.servers.brokers.refuse_fetches(&TopicPartition::new(topic, partition), error, times);
    }

    /// Expires a member's sessions with ZooKeeper and the group coordinator. The member loses its partitions
    /// and then rejoins the group. A group coordinator notifies the member only in the response to its next
    /// request.
    ///
    /// # Panics
    /// Panics if the member has shut down or is not registered in this cluster.
    #[track_caller]
    pub fn expire_session(&self, member: &ConsumerHandle) -> impl Future<Output = ()> {
        let asked_at = std::panic::Location::caller();
        async move {
            let Ok(status) = member.status().await else { panic!("{asked_at}: the member has shut down") };

            let is_evicted = self.brokers().evict(&status.group, &status.consumer_id);
            match self.session_of(&status.group, &status.consumer_id) {
                Some(session) => self.zookeeper().expire(session),
                None => assert!(is_evicted, "{asked_at}: no member is registered as {}", status.consumer_id),
            }
        }
    }

    /// Stops a member as `kill -9` does: it neither commits nor leaves. Other members take over its
    /// partitions once its session has timed out.
    ///
    /// The running calls of its handlers and rebalance closures are dropped where they wait, and so are the
    /// actors and the tasks of `actix::spawn` that they have started. Members that were
    /// [added](ConsumerHandle::subscribe) to it end too.
    ///
    /// Unlike after a real kill, destructors, `Actor::stopped` and the tasks of `tokio::spawn` still run. The
    /// test's own actors and loops also keep running, unless [`start_process`](Self::start_process) has
    /// started them. In a simulation, code that still runs can start no effect.
    ///
    /// In a share group, a kill uses up a delivery of each of the member's records, and
    /// [`stop_broker`](Self::stop_broker) does not.
    ///
    /// # Panics
    /// Panics if the member has shut down.
    #[track_caller]
    pub fn kill(&self, member: &ConsumerHandle) -> impl Future<Output = ()> {
        let asked_at = std::panic::Location::caller();
        async move {
            let Ok(status) = member.status().await else { panic!("{asked_at}: the member has shut down") };

            if let Some(session) = self.session_of(&status.group, &status.consumer_id) {
                self.zookeeper().abandon(session);
            }

            match kill_process(member) {
                Some(process) => process.ended().await,
                // The member has no simulated process, because its builder did not come from this cluster. It
                // may terminate before it responds to `Vanish`.
                None => _ = member.address().send(Vanish).await,
            }
            self.brokers().vanish(&status.consumer_id);
        }
    }

    /// The ZooKeeper session in which a member has registered.
    fn session_of(&self, group: &str, consumer_id: &str) -> Option<i64> {
        let registration = self.zookeeper().node(&GroupPaths::new(group).id(consumer_id))?;
        Some(registration.stat.ephemeral_owner)
    }

    /// Returns the underlying ZooKeeper, for direct control of sessions and nodes.
    pub fn zookeeper(&self) -> &MemoryZooKeeper {
        &self.servers.zookeeper
    }

    /// Returns the underlying brokers, for direct control of connections, logs and stored offsets.
    pub fn brokers(&self) -> &MemoryBrokers {
        &self.servers.brokers
    }

    /// Returns the disk that replaces the file system for `Changelog::on_disk`.
    #[cfg(feature = "state-disk")]
    #[doc(hidden)]
    pub fn disk(&self) -> &MemoryDisk {
        &self.servers.disk
    }

    /// The last value that was set for a property.
    fn value_of(&self, property: &str) -> Option<&str> {
        self.properties.iter().rfind(|(key, _)| key == property).map(|(_, value)| value.trim())
    }

    pub(super) fn has_zookeeper(&self) -> bool {
        self.properties.iter().any(|(key, _)| key == "zookeeper.connect")
    }

    /// Lists the partitions of a topic, and panics if it does not exist.
    #[track_caller]
    pub(super) fn partitions(&self, topic: &str) -> Vec<TopicPartition> {
        match self.servers.brokers.topics().get(topic) {
            Some(count) => (0..*count as i32).map(|number| TopicPartition::new(topic, number)).collect(),
            None => panic!("there is no topic {topic}: create it first"),
        }
    }
}

/// The name under which the brokers know the connections of a member that has a `consumer.id`.
pub(super) fn name_at_brokers(config: &ConsumerConfig) -> String {
    let group = if config.has_group() { &config.group_id } else { "none" };
    format!("{group}_{}", config.consumer_id.as_deref().unwrap_or_default())
}

/// Points a configuration at the servers in memory.
fn replace_servers(config: &mut ConsumerConfig) {
    let in_memory = ConsumerConfig::builder()
        .zookeeper_connect(ZOOKEEPER)
        .bootstrap_servers(BOOTSTRAP_SERVER)
        .group_id("here")
        .build()
        .expect("this fixed configuration is valid");

    if config.zookeeper().is_some() || config.finds_brokers_in_zookeeper() {
        config.zookeeper_connect = in_memory.zookeeper_connect;
    }
    if !config.bootstrap_servers.is_empty() {
        config.bootstrap_servers = in_memory.bootstrap_servers;
    }

    // The servers in memory need neither certificates nor credentials.
    config.security = in_memory.security;
}
