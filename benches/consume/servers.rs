//! A running cluster, its topics, and the proxy that puts it at a distance.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::ops::Deref;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use troupe_cluster::secure::{Keys, Listener, SecureCluster};
use troupe_cluster::{Cluster, ClusterBuilder, Postgres, SchemaRegistry};

use crate::cases::{Case, Distance, Setup, Topic, Workload};
use crate::contender::Program;
use crate::orders::Orders;
use crate::produce::{self, Trickle};
use crate::{Result, database};

pub const PROXY: Program = Program::Rust("proxy");

pub struct Servers {
    /// Exits when its standard input closes.
    _proxy: Option<Child>,
    cluster: Kind,
    topics: Vec<Topic>,
    pub registry: Option<SchemaRegistry>,
    pub database: Option<Postgres>,
}

enum Kind {
    Plain(Cluster),
    Tls(SecureCluster),
}

impl Deref for Servers {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        match &self.cluster {
            Kind::Plain(cluster) => cluster,
            Kind::Tls(cluster) => cluster,
        }
    }
}

impl Servers {
    /// Starts the setup that the workloads share, with a listener for each of their links.
    pub fn start(workloads: &[Workload]) -> Result<Self> {
        let Setup { tls, kafka, brokers } = workloads[0].setup;
        eprintln!("starting Kafka {kafka}, brokers: {brokers}");
        let links = workloads.iter().filter_map(|it| Some((it.link.listener()?, it.link)));
        let links: BTreeMap<_, _> = links.collect();
        let cluster = if tls {
            Kind::Tls(SecureCluster::start(kafka, tune)?)
        } else {
            let listeners = ["PLAINTEXT".to_owned()].into_iter().chain(links.keys().cloned());
            let builder = Cluster::builder().kafka(kafka).brokers(brokers).listeners(listeners);
            Kind::Plain(tune(builder.forwarded_listeners()).start()?)
        };
        let mut servers = Self { _proxy: None, cluster, topics: Vec::new(), registry: None, database: None };
        if !links.is_empty() {
            servers._proxy = Some(start_proxy(&servers, &links)?);
        }
        if workloads.iter().any(|workload| workload.case == Case::Postgres) {
            servers.database = Some(database::start(&servers)?);
        }
        Ok(servers)
    }

    /// Creates and fills the topic unless it exists. If it is to be fed, returns its producer.
    pub fn prepare(&mut self, topic: &Topic) -> Result<Option<Trickle>> {
        if !self.topics.contains(topic) {
            let (name, began) = (topic.name(), Instant::now());
            self.create_topic(&name, topic.partitions, 1)?;
            // a broker lists itself as the leader before it accepts records
            self.log_end_offsets(&name)?;
            // creates the offsets topic, for which the first contender would otherwise wait
            self.client().coordinator("bench")?;
            let mut orders = None;
            if let Some(format) = topic.format {
                let registry = self.registry.get_or_insert_with(SchemaRegistry::start);
                orders = Some(Orders::register(format, &registry.url)?);
            }
            produce::fill(self, topic, orders.as_ref())?;
            // or the kernel would write the records to disk during a measurement
            Command::new("sync").arg("--file-system").arg(self.folder()).status()?;
            eprintln!("prepared topic {name} in {:.0?}", began.elapsed());
            self.topics.push(*topic);
        }
        (topic.records == 0).then(|| Trickle::start(self, *topic)).transpose()
    }

    /// Deletes a prepared topic, to free its disk space and page cache.
    pub fn discard(&mut self, topic: &Topic) -> Result {
        self.topics.retain(|prepared| prepared != topic);
        self.delete_with_files(&topic.name())
    }

    /// Waits until the topic's files are gone, so that they are neither written nor deleted during the next run.
    pub fn delete_with_files(&self, name: &str) -> Result {
        self.delete_topic(name)?;

        let mut find = Command::new("find");
        find.arg(self.folder()).args(["-name", &format!("{name}-[0-9]*"), "-prune"]);

        let began = Instant::now();
        while !find.output()?.stdout.is_empty() {
            if began.elapsed() > Duration::from_secs(90) {
                return Err(format!("the broker has not deleted the files of topic {name}").into());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    /// Returns the brokers' addresses at this distance.
    pub fn bootstrap(&self, link: Distance) -> String {
        match (&self.cluster, link.listener()) {
            (Kind::Tls(cluster), _) => cluster.address(Listener::Ssl),
            (Kind::Plain(cluster), None) => cluster.bootstrap(),
            (Kind::Plain(cluster), Some(name)) => {
                let addresses = cluster.brokers().iter().filter_map(|it| it.listener(&name));
                addresses.collect::<Vec<_>>().join(",")
            }
        }
    }

    /// Returns the client properties that the listener needs.
    pub fn security(&self) -> Vec<String> {
        let Kind::Tls(_) = self.cluster else { return Vec::new() };
        vec!["security.protocol=SSL".to_owned(), format!("ssl.ca.location={}", Keys::shared().path("ca.pem"))]
    }
}

fn tune(builder: ClusterBuilder) -> ClusterBuilder {
    builder
        // tests turn the optimizing compiler off, and only it uses the processor's AES instructions
        .broker_property("-XX:TieredStopAtLevel", "4")
        // a broker's session must outlast the stalls of a machine that is filling topics
        .broker_property("zookeeper.session.timeout.ms", "40000")
        .broker_property("broker.session.timeout.ms", "40000")
        // the default of 100 KiB would limit all producers
        .broker_property("socket.receive.buffer.bytes", "-1")
        // the next run waits until the files of a pipeline's output are deleted
        .broker_property("log.initial.task.delay.ms", "0")
        .broker_property("log.segment.delete.delay.ms", "200")
        .zookeeper_property("forceSync", "no")
}

fn start_proxy(cluster: &Cluster, links: &BTreeMap<String, Distance>) -> Result<Child> {
    let mut command = Command::new(&PROXY.command()?[0]);
    for broker in cluster.brokers() {
        for (name, Distance { millis, mbit }) in links {
            let (advertised, own) = broker.listener_ports(name).ok_or("a listener is missing")?;
            command.arg(format!("{millis}:{mbit}:{advertised}:{own}"));
        }
    }
    let mut proxy = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let output = proxy.stdout.take().ok_or("the proxy has no output")?;
    BufReader::new(output).lines().next().ok_or("the proxy has exited")??;
    Ok(proxy)
}
