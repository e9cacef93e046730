//! The cluster and its groups. Each member reaches each server through its own proxy.
//!
//! Broker 0 is never disturbed: it answers this process's lookups, and is the only controller in KRaft mode.

use std::path::Path;

use troupe_cluster::secure::Resource;
use troupe_cluster::{Cluster, KafkaVersion, Operation, Proxy};
use troupe_killed::storage::Storage;

use crate::{MEMBERS, Mode, Result, SESSION, TOPIC};

pub const PARTITIONS: usize = 8;
/// The preferred coordinator of every group.
pub const COORDINATOR: usize = 1;
/// A broker that only leads partitions.
pub const LEADER: usize = 2;

pub struct Group {
    pub name: String,
    pub storage: Storage,
    /// Further properties, in which `#` stands for the member's index.
    settings: &'static str,
}

pub struct Servers {
    pub cluster: Cluster,
    pub groups: Vec<Group>,
    /// The links to all ZooKeeper servers, by member.
    pub zookeeper_links: Vec<Vec<Proxy>>,
    mode: Mode,
}

impl Servers {
    pub fn start(mode: Mode) -> Result<Self> {
        let cluster = start_cluster(mode)?;
        let client = cluster.client();
        cluster.create_topic(TOPIC, PARTITIONS as i32, 3)?;
        let allow = |resource: Resource<'_>, operations: &[Operation]| {
            let common = [Operation::Read, Operation::Describe, Operation::DescribeConfigs];
            common.iter().chain(operations).try_for_each(|it| client.set_acl(resource, *it, true))
        };
        allow(Resource::Topic(TOPIC), &[Operation::Write, Operation::Alter])?;
        let mut groups = Vec::new();
        for &(prefix, storage, settings) in groups_of(mode) {
            let mut names = (0..10).map(|number| format!("{prefix}-{number}"));
            let name = names.find(|name| client.coordinator(name).is_ok_and(|id| id == COORDINATOR as i32));
            let name = name.ok_or_else(|| format!("broker {COORDINATOR} coordinates no group"))?;
            allow(Resource::Group(&name), &[])?;
            groups.push(Group { name, storage, settings });
        }
        let links =
            |_| cluster.ensemble().servers().iter().map(|it| Ok(Proxy::start(it.connect())?)).collect();
        let zookeeper_links = (0..MEMBERS).map(links).collect::<Result<_>>()?;
        Ok(Self { cluster, groups, zookeeper_links, mode })
    }

    /// A member's links to the brokers, by broker id.
    pub fn broker_links(&self, member: usize) -> Vec<&Proxy> {
        self.cluster.brokers().iter().filter_map(|it| it.listener_proxy(&listener(member))).collect()
    }

    /// A member's properties for each group.
    pub fn properties(&self, member: usize, coordination: &str) -> impl Iterator<Item = String> {
        let session = SESSION.as_millis();
        let mut common = format!(
            "troupe.coordination={coordination} bootstrap.servers={} auto.offset.reset=smallest \
             auto.commit.interval.ms=1000 fetch.wait.max.ms=1000 socket.timeout.ms=10000 \
             queued.max.message.chunks=20 troupe.drain.timeout.ms=4000",
            addresses(self.broker_links(member))
        );
        if coordination != "kafka" {
            common += &format!(
                " zookeeper.connect={}{} zookeeper.session.timeout.ms={session} zookeeper.connection.timeout.ms=90000",
                addresses(&self.zookeeper_links[member]),
                Cluster::CHROOT
            );
        }
        if coordination != "zookeeper" && self.mode != Mode::Consumer {
            common += &format!(" session.timeout.ms={session} heartbeat.interval.ms=1000");
        }
        self.groups.iter().map(move |Group { name, storage, settings }| {
            let storage =
                if coordination == "zookeeper" { storage.properties().join(" ") } else { String::new() };
            let settings = settings.replace('#', &member.to_string());
            format!("group.id={name} {common} {storage} {settings}").replace(' ', "\n")
        })
    }

    /// Checks that each partition has all replicas in sync and its preferred leader. Only then does the next fault hit
    /// the broker that it names, and lose no acknowledged write.
    pub fn check_replicas(&self) -> Result {
        for topic in [TOPIC, "__consumer_offsets"] {
            let partitions = self.cluster.client().partitions(topic)?;
            if let Some(it) =
                partitions.iter().find(|it| it.isr.len() < 3 || it.replicas.first() != Some(&it.leader))
            {
                return Err(format!("{topic} has {it:?}").into());
            }
        }
        Ok(())
    }

    /// Saves the servers' logs, which are deleted with the cluster.
    pub fn copy_logs(&self, folder: &Path) {
        for entry in std::fs::read_dir(self.cluster.folder()).into_iter().flatten().flatten() {
            // this fails for entries that are not servers
            let _ = std::fs::copy(
                entry.path().join("server.log"),
                folder.join(entry.file_name()).with_extension("log"),
            );
        }
    }
}

fn groups_of(mode: Mode) -> &'static [(&'static str, Storage, &'static str)] {
    match mode {
        Mode::Zookeeper => &[
            ("zookeeper", Storage::ZooKeeper, ""),
            ("kafka", Storage::Kafka, ""),
            ("dual", Storage::Both, ""),
        ],
        Mode::Classic => &[
            ("sticky", Storage::Kafka, ""),
            ("range", Storage::Kafka, "partition.assignment.strategy=range"),
        ],
        Mode::Consumer => &[
            ("dynamic", Storage::Kafka, "group.protocol=consumer"),
            ("static", Storage::Kafka, "group.protocol=consumer group.instance.id=m#"),
        ],
        Mode::Moving => &[("moving", Storage::Both, "")],
    }
}

fn start_cluster(mode: Mode) -> Result<Cluster> {
    let (version, authorizer) = match mode {
        Mode::Consumer => (KafkaVersion::V4_1_1, "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        _ => (KafkaVersion::V3_9_1, "kafka.security.authorizer.AclAuthorizer"),
    };
    let session = SESSION.as_millis().to_string();
    let properties = [
        ("authorizer.class.name", authorizer),
        ("allow.everyone.if.no.acl.found", "true"),
        ("offsets.topic.num.partitions", "3"),
        ("offsets.topic.replication.factor", "3"),
        ("leader.imbalance.check.interval.seconds", "3"),
        ("replica.lag.time.max.ms", "10000"),
        ("num.network.threads", "1"),
        ("num.io.threads", "4"),
        // compaction would erase the history of the commits
        ("log.cleaner.enable", "false"),
        ("group.consumer.min.heartbeat.interval.ms", "1000"),
        ("group.consumer.heartbeat.interval.ms", "1000"),
        ("group.consumer.min.session.timeout.ms", &session),
        ("group.consumer.session.timeout.ms", &session),
    ];
    let builder = Cluster::like_shared(version)
        .zookeepers(if mode.uses_zookeeper() { 3 } else { 1 })
        .brokers(3)
        .listeners(["PLAINTEXT".to_owned()].into_iter().chain((0..MEMBERS).map(listener)))
        .proxied_brokers()
        .proxied_listeners()
        .proxied_control(COORDINATOR as i32)
        .two_log_directories();
    Ok(properties
        .into_iter()
        .fold(builder, |builder, (key, value)| builder.broker_property(key, value))
        .start()?)
}

fn listener(member: usize) -> String {
    format!("MEMBER{member}")
}

fn addresses<'a>(links: impl IntoIterator<Item = &'a Proxy>) -> String {
    links.into_iter().map(Proxy::address).collect::<Vec<_>>().join(",")
}
