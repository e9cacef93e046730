//! The cluster and its groups. Each member reaches each server through its own proxy.

use std::path::Path;
use std::time::Duration;

use troupe_cluster::secure::Resource;
use troupe_cluster::{Client, Cluster, Operation, Proxy};
use troupe_killed::storage::{Storage, Store};

use crate::{
    Args, MEMBERS, Mode, OTHER_TOPIC, Result, SESSION, TOPIC, TRANSACTION_TIMEOUT, kills, output_topic,
    share, state,
};

pub const PARTITIONS: usize = 8;
/// Answers this process's lookups, and is the only controller in KRaft mode. Only its own fault disturbs it.
pub const CONTROLLER: usize = 0;
/// The preferred coordinator of every group.
pub const COORDINATOR: usize = 1;
/// A broker that only leads partitions.
pub const LEADER: usize = 2;
/// The members' `troupe.fetch.response.max.bytes`, which holds two batches.
pub const RESPONSE_BYTES: u32 = 1000;
/// The round trip from a member to a broker. Handlers finish a response sooner, so a backlog makes the fetches grow.
const LATENCY: Duration = Duration::from_millis(100);

pub struct Group {
    pub name: String,
    pub storage: Storage,
    /// Further properties, in which `#` stands for the member's index.
    settings: &'static str,
}

impl Group {
    /// Whether the group has chosen `largest`, instead of the default.
    pub fn starts_at_end(&self) -> bool {
        self.settings.contains("largest")
    }
}

pub struct Servers {
    pub cluster: Cluster,
    pub groups: Vec<Group>,
    /// The links to all ZooKeeper servers, by member.
    pub zookeeper_links: Vec<Vec<Proxy>>,
    mode: Mode,
    exactly_once: bool,
    only_kills: bool,
}

impl Servers {
    pub fn start(args: &Args) -> Result<Self> {
        let (mode, cluster) = (args.coordination, start_cluster(args)?);
        let client = cluster.client();
        create_topic(&cluster, mode.partitions())?;
        cluster.create_topic(OTHER_TOPIC, 1, 3)?;
        let allow = |resource: Resource<'_>, operations: &[Operation]| {
            let common = [Operation::Read, Operation::Describe, Operation::DescribeConfigs];
            common.iter().chain(operations).try_for_each(|it| client.set_acl(resource, *it, true))
        };
        let changes = [Operation::Write, Operation::Alter, Operation::Create, Operation::Delete];
        allow(Resource::Topic(TOPIC), &changes)?;
        let mut groups = Vec::new();
        for &(prefix, storage, settings) in groups_of(mode) {
            let mut names = (0..10).map(|number| format!("{prefix}-{number}"));
            let name = names.find(|name| client.coordinator(name).is_ok_and(|id| id == COORDINATOR as i32));
            let name = name.ok_or_else(|| format!("broker {COORDINATOR} coordinates no group"))?;
            if mode == Mode::Share {
                share::admin::prepare(&cluster, &name)?;
            }
            allow(Resource::Group(&name), &[])?;
            // without unclean elections, so that no fault destroys acknowledged output
            let configs = [("message.timestamp.type", "LogAppendTime")];
            cluster.create_topic_with(&output_topic(&name), 3, 3, &configs)?;
            if args.state {
                state::create_changelog(&cluster, &name)?;
            }
            groups.push(Group { name, storage, settings });
        }
        let links =
            |_| cluster.ensemble().servers().iter().map(|it| Ok(Proxy::start(it.connect())?)).collect();
        let zookeeper_links = (0..MEMBERS).map(links).collect::<Result<_>>()?;
        let servers = Self {
            cluster,
            groups,
            zookeeper_links,
            mode,
            exactly_once: args.exactly_once,
            only_kills: false,
        };
        (0..MEMBERS)
            .flat_map(|member| servers.broker_links(member))
            .for_each(|link| link.set_latency(LATENCY));
        Ok(servers)
    }

    /// Starts one broker without proxies, for a group with each kind of offset storage.
    pub fn start_for_kills(args: &Args) -> Result<Self> {
        // a busy machine must not make the broker lose its session
        let builder =
            Cluster::like_shared(args.kafka()).broker_property("zookeeper.session.timeout.ms", "40000");
        let cluster = builder.start()?;
        cluster.create_topic(TOPIC, PARTITIONS.try_into()?, 1)?;

        let mode = args.coordination;
        let groups = groups_of(mode).iter().map(|&(name, storage, _)| Group {
            name: name.into(),
            storage,
            settings: "",
        });
        let groups = groups.collect();
        Ok(Self { cluster, groups, zookeeper_links: Vec::new(), mode, exactly_once: false, only_kills: true })
    }

    /// A client that uses a member's links, and so reaches a broker that is cut off from its peers.
    pub fn client_of_member(&self, member: usize) -> Client {
        Client::new(addresses(self.broker_links(member)))
    }

    /// Checks that each group under `largest` has stored its first positions.
    pub fn check_positions(&self) -> Result {
        for group in self.groups.iter().filter(|it| it.starts_at_end()) {
            for (topic, count) in [(TOPIC, PARTITIONS), (OTHER_TOPIC, 1)] {
                let stored = self.cluster.client().committed_offsets(&group.name, topic)?;
                if stored.len() < count {
                    return Err(format!("group {} has {stored:?} of {topic}", group.name).into());
                }
            }
        }
        Ok(())
    }

    /// Checks that each group with offsets in Kafka has committed at least these offsets.
    pub fn check_committed(&self, ends: &[i64]) -> Result {
        for group in self.groups.iter().filter(|it| it.storage.stores().contains(&Store::Kafka)) {
            let stored = self.cluster.client().committed_offsets(&group.name, TOPIC)?;
            if (0..).zip(ends).any(|(partition, end)| stored.get(&partition) < Some(end)) {
                return Err(format!("group {} has {stored:?} of {ends:?}", group.name).into());
            }
        }
        Ok(())
    }

    /// A member's links to the brokers, by broker id.
    pub fn broker_links(&self, member: usize) -> Vec<&Proxy> {
        self.cluster.brokers().iter().filter_map(|it| it.listener_proxy(&listener(member))).collect()
    }

    /// A member's properties for each group.
    pub fn properties(&self, member: usize, coordination: &str) -> impl Iterator<Item = String> {
        let common = if self.only_kills {
            kills::properties(&self.cluster)
        } else {
            self.common_properties(member, coordination)
        };
        self.groups.iter().map(move |Group { name, storage, settings }| {
            let storage =
                if coordination == "zookeeper" { storage.properties().join(" ") } else { String::new() };
            let settings = settings.replace('#', &member.to_string());
            format!("group.id={name} {common} {storage} {settings}").replace(' ', "\n")
        })
    }

    fn common_properties(&self, member: usize, coordination: &str) -> String {
        let session = SESSION.as_millis();
        let mut common = format!(
            "troupe.coordination={coordination} bootstrap.servers={} \
             socket.timeout.ms=10000 troupe.drain.timeout.ms=4000",
            addresses(self.broker_links(member))
        );
        if self.mode != Mode::Share {
            common += &format!(
                " auto.commit.interval.ms=1000 fetch.wait.max.ms=1000 queued.max.message.chunks=20 \
                 fetch.message.max.bytes=500 troupe.fetch.response.max.bytes={RESPONSE_BYTES} \
                 troupe.fetch.adaptive.max.bytes=4000"
            );
        }
        if !matches!(coordination, "kafka" | "share") {
            common += &format!(
                " zookeeper.connect={}{} zookeeper.session.timeout.ms={session} zookeeper.connection.timeout.ms=90000",
                addresses(&self.zookeeper_links[member]),
                Cluster::CHROOT
            );
        }
        if coordination != "zookeeper" && !matches!(self.mode, Mode::Consumer | Mode::Share) {
            common += &format!(" session.timeout.ms={session} heartbeat.interval.ms=1000");
        }
        if self.exactly_once {
            let timeout = TRANSACTION_TIMEOUT.as_millis();
            common += &format!(" troupe.exactly.once=true transaction.timeout.ms={timeout}");
        }
        common
    }

    /// Checks that each partition has all replicas in sync and its preferred leader. Only then does the next fault hit
    /// the broker that it names, and lose no acknowledged write.
    pub fn check_replicas(&self) -> Result {
        let outputs = self.groups.iter().map(|it| output_topic(&it.name));
        let mut topics = vec![TOPIC, "__consumer_offsets"];
        match self.mode {
            Mode::Share => topics.extend(["__share_group_state", share::LETTERS, share::BROKER_LETTERS]),
            _ => topics.push("__transaction_state"),
        }
        for topic in outputs.chain(topics.into_iter().map(String::from)) {
            let partitions = self.cluster.client().partitions(&topic)?;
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

pub fn create_topic(cluster: &Cluster, partitions: usize) -> Result {
    let configs = [("unclean.leader.election.enable", "true")];
    Ok(cluster.create_topic_with(TOPIC, partitions.try_into()?, 3, &configs)?)
}

fn groups_of(mode: Mode) -> &'static [(&'static str, Storage, &'static str)] {
    match mode {
        Mode::Zookeeper => &[
            ("zookeeper", Storage::ZooKeeper, ""),
            ("kafka", Storage::Kafka, "auto.offset.reset=largest"),
            ("dual", Storage::Both, "auto.offset.reset=largest"),
        ],
        Mode::Classic => &[
            ("sticky", Storage::Kafka, "auto.offset.reset=largest"),
            ("range", Storage::Kafka, "partition.assignment.strategy=range"),
        ],
        Mode::Consumer => &[
            ("dynamic", Storage::Kafka, "auto.offset.reset=largest group.protocol=consumer"),
            ("static", Storage::Kafka, "group.protocol=consumer group.instance.id=m#"),
        ],
        Mode::Share => &[("jobs", Storage::Kafka, "")],
        Mode::Moving => &[("moving", Storage::Both, "")],
    }
}

fn start_cluster(args: &Args) -> Result<Cluster> {
    let authorizer = match args.kafka().is_kraft() {
        true => "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        false => "kafka.security.authorizer.AclAuthorizer",
    };
    let session = SESSION.as_millis().to_string();
    let properties = [
        ("authorizer.class.name", authorizer),
        ("allow.everyone.if.no.acl.found", "true"),
        ("offsets.topic.num.partitions", "3"),
        ("offsets.topic.replication.factor", "3"),
        ("transaction.state.log.num.partitions", "3"),
        ("transaction.state.log.replication.factor", "3"),
        ("transaction.state.log.min.isr", "2"),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000"),
        ("leader.imbalance.check.interval.seconds", "3"),
        ("replica.lag.time.max.ms", "10000"),
        ("num.network.threads", "1"),
        ("num.io.threads", "4"),
        // compaction would erase the history of the commits, once that has outgrown its first segment
        ("log.cleaner.enable", if args.state { "true" } else { "false" }),
        ("log.cleaner.backoff.ms", "2000"),
        ("log.cleaner.dedupe.buffer.size", "4000000"),
        ("group.consumer.min.heartbeat.interval.ms", "1000"),
        ("group.consumer.heartbeat.interval.ms", "1000"),
        ("group.consumer.min.session.timeout.ms", &session),
        ("group.consumer.session.timeout.ms", &session),
    ];
    let lock = share::LOCK.as_millis().to_string();
    let of_share_groups = [
        ("share.coordinator.state.topic.num.partitions", "3"),
        ("share.coordinator.state.topic.replication.factor", "3"),
        ("share.coordinator.state.topic.min.isr", "2"),
        ("group.share.heartbeat.interval.ms", "1000"),
        ("group.share.session.timeout.ms", &session),
        ("group.share.record.lock.duration.ms", &lock),
        ("controlled.shutdown.enable", "true"),
    ];
    let builder = Cluster::like_shared(args.kafka())
        .zookeepers(if args.coordination.uses_zookeeper() { 3 } else { 1 })
        .brokers(3)
        .listeners(["PLAINTEXT".to_owned()].into_iter().chain((0..MEMBERS).map(listener)))
        .proxied_brokers()
        .proxied_listeners()
        .proxied_control(COORDINATOR as i32)
        .two_log_directories();
    Ok(properties
        .into_iter()
        .chain(of_share_groups.into_iter().filter(|_| args.coordination == Mode::Share))
        .fold(builder, |builder, (key, value)| builder.broker_property(key, value))
        .start()?)
}

fn listener(member: usize) -> String {
    format!("MEMBER{member}")
}

fn addresses<'a>(links: impl IntoIterator<Item = &'a Proxy>) -> String {
    links.into_iter().map(Proxy::address).collect::<Vec<_>>().join(",")
}
