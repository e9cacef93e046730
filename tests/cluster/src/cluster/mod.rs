//! A ZooKeeper ensemble and its brokers.

mod builder;

pub use builder::ClusterBuilder;

use crate::{
    Broker, Client, ClusterError, Ensemble, JavaChild, JavaProducer, JavaRecord, KafkaVersion, ProduceRecord,
    Proxy, ZooKeeper, ZooKeeperVersion,
    broker::Shared,
    free_port,
    java_clients::read_all,
    java_reader::read_topics,
    jvm::{BROKER, Jvm, ZOOKEEPER},
    properties::{CONTROLLER, DEFAULT_LISTENER, Listener},
    scratch::Scratch,
    starts::StartPermit,
    znodes::Znodes,
};
use std::{
    collections::BTreeMap,
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

/// Lets one KRaft broker coordinate share and streams groups, and rebalance KIP-848 groups quickly.
const ALL_GROUP_TYPES: &[(&str, &str)] = &[
    ("unstable.feature.versions.enable", "true"),
    ("unstable.api.versions.enable", "true"),
    ("group.consumer.heartbeat.interval.ms", "500"),
    ("group.consumer.min.heartbeat.interval.ms", "500"),
];

/// Running servers, which end when this is dropped or the process ends in any way.
#[derive(Debug)]
pub struct Cluster {
    // the order is the order of the end: brokers, ZooKeeper, then their folder
    brokers: Vec<Broker>,
    control_proxy: Option<Proxy>,
    ensemble: Arc<Ensemble>,
    chroot: String,
    java_children: AtomicUsize,
    scratch: Arc<Scratch>,
}

impl Cluster {
    /// Starts one ZooKeeper and `brokers` brokers with the defaults of [`Cluster::builder`].
    ///
    /// # Errors
    /// Those of [`ClusterBuilder::start`].
    pub fn start(version: KafkaVersion, brokers: usize) -> Result<Self, ClusterError> {
        Self::builder().kafka(version).brokers(brokers).start()
    }

    /// Kafka's path in the ZooKeeper of a [shared](Self::shared) cluster.
    pub const CHROOT: &str = "/kafka";

    /// The process's cluster of this version, started on first use: one broker, with the ZooKeeper of its era and
    /// [`Self::CHROOT`]. Each test must use its own topics and groups, and must not disturb the servers.
    ///
    /// # Panics
    /// If the cluster does not start.
    pub fn shared(version: KafkaVersion) -> &'static Self {
        static SHARED: [OnceLock<Cluster>; KafkaVersion::ALL.len()] =
            [const { OnceLock::new() }; KafkaVersion::ALL.len()];
        SHARED[version as usize].get_or_init(|| {
            let builder = Self::like_shared(version).long_broker_sessions();
            let more = ALL_GROUP_TYPES.iter().filter(|_| version.is_kraft());
            let builder = more.fold(builder, |builder, (key, value)| builder.broker_property(*key, *value));
            builder.start().unwrap_or_else(|error| panic!("Kafka {version} did not start: {error}"))
        })
    }

    /// A builder with the ZooKeeper and chroot of [`Self::shared`], for a test that needs its own servers.
    pub fn like_shared(version: KafkaVersion) -> ClusterBuilder {
        let zookeeper = if version <= KafkaVersion::V1_1_1 {
            ZooKeeperVersion::V3_4_10
        } else {
            ZooKeeperVersion::V3_8_4
        };
        Self::builder().kafka(version).zookeeper(zookeeper).chroot(Self::CHROOT)
    }

    /// A cluster to be configured before it starts.
    pub fn builder() -> ClusterBuilder {
        ClusterBuilder {
            kafka: KafkaVersion::V3_9_1,
            zookeeper: ZooKeeperVersion::V3_8_4,
            zookeepers: 1,
            zookeeper_properties: Vec::new(),
            brokers: 1,
            sessions: (Duration::from_millis(500), Duration::from_secs(120)),
            properties: Vec::new(),
            own_properties: Vec::new(),
            listeners: vec![DEFAULT_LISTENER.to_owned()],
            proxied: false,
            proxied_listeners: false,
            forwarded_listeners: false,
            two_log_directories: false,
            proxied_control: None,
            chroot: String::new(),
            usual_ports: false,
        }
    }

    /// The ZooKeeper server; the first of several.
    pub fn zookeeper(&self) -> &ZooKeeper {
        &self.ensemble.servers()[0]
    }

    /// All ZooKeeper servers.
    pub fn ensemble(&self) -> &Ensemble {
        &self.ensemble
    }

    /// What Kafka's clients take as `zookeeper.connect`: `127.0.0.1:port` of each server and the chroot.
    pub fn zookeeper_connect(&self) -> String {
        self.ensemble.connect() + &self.chroot
    }

    /// The broker with id `index`.
    ///
    /// # Panics
    /// If there is none, like indexing.
    pub fn broker(&self, index: usize) -> &Broker {
        &self.brokers[index]
    }

    /// All brokers, by id.
    pub fn brokers(&self) -> &[Broker] {
        &self.brokers
    }

    /// The proxy of [`ClusterBuilder::proxied_control`].
    pub fn control_proxy(&self) -> Option<&Proxy> {
        self.control_proxy.as_ref()
    }

    /// The folder with all data and logs, which goes with the cluster.
    pub fn folder(&self) -> &Path {
        self.scratch.path()
    }

    /// `host:port,host:port` of all brokers, running or not.
    pub fn bootstrap(&self) -> String {
        let addresses: Vec<String> = self.brokers.iter().map(Broker::address).collect();
        addresses.join(",")
    }

    /// A client of the brokers that run now, which asks what the oldest of them understands.
    pub fn client(&self) -> Client {
        let running = self.brokers.iter().filter(|broker| broker.pid().is_some());
        let addresses: Vec<String> = running.map(Broker::address).collect();
        let client = Client::new(addresses.join(","));
        match self.oldest() {
            Some(oldest) => client.of_version(oldest, self.zookeeper_connect()),
            None => client,
        }
    }

    /// The oldest release that a broker, running or not, is of or still speaks: see [`Broker::restart_as`].
    pub fn oldest(&self) -> Option<KafkaVersion> {
        self.brokers.iter().map(Broker::protocol).min()
    }

    /// As [`Client::create_topic`].
    ///
    /// # Errors
    /// Those of [`Client::create_topic`].
    pub fn create_topic(&self, name: &str, partitions: i32, replication: i16) -> Result<(), ClusterError> {
        self.client().create_topic(name, partitions, replication)
    }

    /// As [`Client::create_topic_with`].
    ///
    /// # Errors
    /// Those of [`Client::create_topic_with`].
    pub fn create_topic_with(
        &self,
        name: &str,
        partitions: i32,
        replication: i16,
        configs: &[(&str, &str)],
    ) -> Result<(), ClusterError> {
        self.client().create_topic_with(name, partitions, replication, configs)
    }

    /// As [`Client::set_group_config`].
    ///
    /// # Errors
    /// Those of [`Client::set_group_config`].
    pub fn set_group_config(&self, group: &str, settings: &[(&str, &str)]) -> Result<(), ClusterError> {
        self.client().set_group_config(group, settings)
    }

    /// As [`Client::add_partitions`].
    ///
    /// # Errors
    /// Those of [`Client::add_partitions`].
    pub fn add_partitions(&self, name: &str, total: i32) -> Result<(), ClusterError> {
        self.client().add_partitions(name, total)
    }

    /// As [`Client::delete_topic`].
    ///
    /// # Errors
    /// Those of [`Client::delete_topic`].
    pub fn delete_topic(&self, name: &str) -> Result<(), ClusterError> {
        self.client().delete_topic(name)
    }

    /// Waits until every running broker sees a running leader for every partition of the topic.
    ///
    /// # Errors
    /// Those of [`Client::wait_for_leaders`].
    pub fn wait_for_leaders(&self, topic: &str) -> Result<(), ClusterError> {
        self.client().wait_for_leaders(topic)
    }

    /// As [`Client::produce`].
    ///
    /// # Errors
    /// Those of [`Client::produce`].
    pub fn produce(
        &self,
        topic: &str,
        records: impl IntoIterator<Item = ProduceRecord>,
    ) -> Result<u64, ClusterError> {
        self.client().produce(topic, records)
    }

    /// As [`Client::log_end_offsets`].
    ///
    /// # Errors
    /// Those of [`Client::log_end_offsets`].
    pub fn log_end_offsets(&self, topic: &str) -> Result<Vec<i64>, ClusterError> {
        self.client().log_end_offsets(topic)
    }

    /// Starts a Java program on a version's class path, such as `kafka.tools.ConsoleConsumer`, with standard input
    /// and output piped to us.
    ///
    /// # Errors
    /// [`ClusterError::Fetch`] without Java or jars, [`ClusterError::Io`] if it cannot be started.
    pub fn java(
        &self,
        version: KafkaVersion,
        main_class: &str,
        arguments: &[&str],
    ) -> Result<JavaChild, ClusterError> {
        let number = self.java_children.fetch_add(1, Ordering::Relaxed);
        JavaChild::start(&self.scratch, number, &Jvm::new(version, BROKER)?, None, main_class, arguments)
    }

    /// Kafka's own producer of a release, in a Java process, with properties such as `compression.type`; its
    /// `bootstrap.servers` are all brokers.
    ///
    /// # Errors
    /// Those of [`Cluster::java`] and [`JavaProducer::configure`]; [`ClusterError::Fetch`] without a JDK.
    pub fn java_producer(
        &self,
        version: KafkaVersion,
        properties: &[(&str, &str)],
    ) -> Result<JavaProducer, ClusterError> {
        let child = self.java_source(version, "Producer", &[])?;
        let mut producer = JavaProducer::new(child, self.bootstrap())?;
        producer.configure(properties)?;
        Ok(producer)
    }

    /// All records of a topic, as far as it goes now, that the consumer of 3.9.1 delivers, each partition's in its
    /// order; that of 0.8.2.2, from offset 0, if a broker is older than 0.10. `properties` such as `isolation.level` are
    /// for the former only.
    ///
    /// # Errors
    /// Those of [`Cluster::java`]; [`ClusterError::Fetch`] without a JDK, [`ClusterError::Server`] if it fails.
    pub fn java_consume(
        &self,
        topic: &str,
        properties: &[(&str, &str)],
    ) -> Result<Vec<JavaRecord>, ClusterError> {
        if self.oldest().is_some_and(|oldest| oldest < KafkaVersion::V0_10_2_2) {
            let broker = &self.brokers[0];
            let arguments = [topic, broker.host(), &broker.port().to_string()];
            let mut topics =
                read_all(&mut self.java_source(KafkaVersion::V0_8_2_2, "SimpleReader", &arguments)?)?;
            return Ok(topics.remove(topic).unwrap_or_default());
        }
        Ok(self.java_consume_all(&[topic], properties)?.remove(topic).unwrap_or_default())
    }

    /// As [`Cluster::java_consume`] by one consumer of 3.9.1 for several topics, those without records left out; no
    /// broker may be older than 0.10.
    ///
    /// # Errors
    /// Those of [`Cluster::java_consume`].
    pub fn java_consume_all(
        &self,
        topics: &[&str],
        properties: &[(&str, &str)],
    ) -> Result<BTreeMap<String, Vec<JavaRecord>>, ClusterError> {
        let servers = self.bootstrap();
        read_topics(topics, &[&[("bootstrap.servers", servers.as_str())], properties].concat())
    }

    /// Starts a program from this crate's `java` folder, such as `Tools`.
    ///
    /// # Errors
    /// Those of [`Cluster::java`]; [`ClusterError::Fetch`] without a JDK.
    pub fn java_source(
        &self,
        version: KafkaVersion,
        program: &str,
        arguments: &[&str],
    ) -> Result<JavaChild, ClusterError> {
        self.start_source(&Jvm::new(version, BROKER)?, program, arguments)
    }

    /// Starts `Spring.java` with Spring Kafka's jars.
    ///
    /// # Errors
    /// Those of [`Cluster::java_source`].
    pub fn spring(&self, arguments: &[&str]) -> Result<JavaChild, ClusterError> {
        self.start_source(&Jvm::with_jars(crate::jars::spring()?, "spring"), "Spring", arguments)
    }

    fn start_source(&self, jvm: &Jvm, program: &str, arguments: &[&str]) -> Result<JavaChild, ClusterError> {
        let number = self.java_children.fetch_add(1, Ordering::Relaxed);
        JavaChild::start(&self.scratch, number, jvm, Some(&jvm.compile(program)?), program, arguments)
    }
}
