//! Configures and starts a cluster.

use super::*;
use crate::open_files;

/// What to start; see [`Cluster::builder`].
#[derive(Debug, Clone)]
pub struct ClusterBuilder {
    pub(crate) kafka: KafkaVersion,
    pub(crate) zookeeper: ZooKeeperVersion,
    pub(crate) zookeepers: usize,
    pub(crate) zookeeper_properties: Vec<(String, String)>,
    pub(crate) brokers: usize,
    pub(crate) sessions: (Duration, Duration),
    pub(crate) properties: Vec<(String, String)>,
    pub(crate) own_properties: Vec<(i32, String, String)>,
    pub(crate) listeners: Vec<String>,
    pub(crate) proxied: bool,
    pub(crate) proxied_listeners: bool,
    pub(crate) forwarded_listeners: bool,
    pub(crate) two_log_directories: bool,
    pub(crate) proxied_control: Option<i32>,
    pub(crate) chroot: String,
    pub(crate) usual_ports: bool,
}

impl ClusterBuilder {
    /// The release of the brokers; 3.9.1 if not set.
    #[must_use]
    pub fn kafka(mut self, version: KafkaVersion) -> Self {
        self.kafka = version;
        self
    }

    /// The release of ZooKeeper, which need not be the one that Kafka brings; 3.8.4 if not set.
    #[must_use]
    pub fn zookeeper(mut self, version: ZooKeeperVersion) -> Self {
        self.zookeeper = version;
        self
    }

    /// The number of ZooKeeper servers, 1 if not set; several elect a leader, and KRaft allows 0. See [`Ensemble`].
    #[must_use]
    pub fn zookeepers(mut self, zookeepers: usize) -> Self {
        self.zookeepers = zookeepers;
        self
    }

    /// Adds a line to every ZooKeeper server's `zoo.cfg`, or a JVM flag if `key` starts with `-D`.
    #[must_use]
    pub fn zookeeper_property(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.zookeeper_properties.push((key.into(), value.into()));
        self
    }

    /// The number of brokers, 1 if not set; with 0 there is only ZooKeeper.
    #[must_use]
    pub fn brokers(mut self, brokers: usize) -> Self {
        self.brokers = brokers;
        self
    }

    /// The least and the greatest session timeout that ZooKeeper grants (`minSessionTimeout`,
    /// `maxSessionTimeout`); 500 ms and 120 s if not set. A session expires in whole ticks of 500 ms.
    #[must_use]
    pub fn session_timeouts(mut self, min: Duration, max: Duration) -> Self {
        self.sessions = (min, max);
        self
    }

    /// A line for every broker's `server.properties`, which overrides the cluster's own; may be repeated.
    #[must_use]
    pub fn broker_property(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.properties.push((key.into(), value.into()));
        self
    }

    /// As [`ClusterBuilder::broker_property`], for the broker with this id only and after those of all, such as
    /// `broker.rack`.
    #[must_use]
    pub fn broker_property_of(mut self, id: i32, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.own_properties.push((id, key.into(), value.into()));
        self
    }

    /// Names of every broker's listeners (all without encryption), of which the first is also for the other brokers
    /// and for this cluster's own calls; only `PLAINTEXT` if not set. See [`Broker::listener`]. From 0.10.2 only.
    #[must_use]
    pub fn listeners<N: Into<String>>(mut self, names: impl IntoIterator<Item = N>) -> Self {
        self.listeners = names.into_iter().map(Into::into).collect();
        self
    }

    /// Puts a [`Proxy`] in front of every broker, whose address the broker advertises; not so if not
    /// set. All go through it: clients, other brokers and this cluster's own calls.
    #[must_use]
    pub fn proxied_brokers(mut self) -> Self {
        self.proxied = true;
        self
    }

    /// Puts a [`Proxy`] in front of each listener after the first. See [`Broker::listener_proxy`].
    #[must_use]
    pub fn proxied_listeners(mut self) -> Self {
        self.proxied_listeners = true;
        self
    }

    /// Advertises a free port for each listener after the first, which the caller must forward to the listener. See
    /// [`Broker::listener_ports`].
    #[must_use]
    pub fn forwarded_listeners(mut self) -> Self {
        self.forwarded_listeners = true;
        self
    }

    /// Gives each broker a [second log directory](Broker::second_log_directory), whose failure it survives.
    #[must_use]
    pub fn two_log_directories(mut self) -> Self {
        self.two_log_directories = true;
        self
    }

    /// Routes one broker's link to ZooKeeper, or to the KRaft controller, through [`Cluster::control_proxy`]. While
    /// that link is down, the broker loses its leaderships without learning of it. In KRaft mode, `broker` must not be
    /// 0, and further brokers also fetch the metadata log through the proxy.
    #[must_use]
    pub fn proxied_control(mut self, broker: i32) -> Self {
        self.proxied_control = Some(broker);
        self
    }

    /// Kafka's path in ZooKeeper, such as `/kafka`, which the brokers create, or in KRaft mode this; the root if not set.
    #[must_use]
    pub fn chroot(mut self, path: impl Into<String>) -> Self {
        self.chroot = path.into().trim_end_matches('/').to_owned();
        self
    }

    /// Gives the first broker port 9092, and the first ZooKeeper server 2181, where those are free.
    #[must_use]
    pub fn usual_ports(mut self, usual_ports: bool) -> Self {
        self.usual_ports = usual_ports;
        self
    }

    /// Lets the sessions of brokers that nobody kills outlast any stall of a loaded machine.
    pub(crate) fn long_broker_sessions(self) -> Self {
        let prefix = if self.kafka.is_kraft() { "broker" } else { "zookeeper" };
        self.broker_property(format!("{prefix}.session.timeout.ms"), "40000")
    }

    /// Fetches what is missing, starts the servers and waits until each broker knows all the others.
    ///
    /// # Errors
    /// [`ClusterError::Fetch`] without Java or jars, [`ClusterError::Server`] if a server does not come up,
    /// [`ClusterError::Invalid`] for listeners that the release cannot have.
    pub fn start(mut self) -> Result<Cluster, ClusterError> {
        let named = self.listeners != [DEFAULT_LISTENER];
        if self.listeners.is_empty() || named && self.kafka < KafkaVersion::V0_10_2_2 {
            let what = format!("Kafka {} cannot have the listeners {:?}", self.kafka, self.listeners);
            return Err(ClusterError::Invalid(what));
        }
        Jvm::new(self.zookeeper.comes_with(), ZOOKEEPER)?.build_archive();
        // an archive pays off after about seven starts, which only these releases reach
        let common = [KafkaVersion::V1_1_1, KafkaVersion::V3_9_1, KafkaVersion::V4_1_1, KafkaVersion::V4_4_0];
        if self.brokers > 0 {
            let jvm = Jvm::new(self.kafka, BROKER)?;
            if common.contains(&self.kafka) {
                jvm.build_archive();
            }
        }

        // after the downloads, which must not hold up other clusters
        let _permit = StartPermit::wait_for(self.brokers.max(self.zookeepers));
        open_files::raise_limit()?;
        let scratch = Arc::new(Scratch::create()?);
        let ensemble = Arc::new(Ensemble::start(&scratch, &self)?);
        let ids: Vec<i32> = (0..).take(self.brokers).collect();
        let controller_port = if self.kafka.is_kraft() { free_port()? } else { 0 };
        let control_proxy = self.start_control_proxy(&ensemble, controller_port)?;
        let advertised = control_proxy.as_ref().map_or(controller_port, Proxy::port);
        let controller = Listener { name: CONTROLLER.to_owned(), port: controller_port, advertised };
        let shared = Shared { settings: &self, scratch: &scratch, ensemble: &ensemble, controller };
        let brokers = ids.iter().map(|&id| Broker::launch_new(id, &shared)).collect::<Result<Vec<_>, _>>()?;
        brokers.iter().try_for_each(|broker| broker.wait_until_up(&ids))?;
        let chroot = self.chroot;
        if self.kafka.is_kraft() && !chroot.is_empty() {
            let made = Znodes::open(&ensemble.connect()).and_then(|mut znodes| znodes.create(&chroot, ""));
            made.map_err(ClusterError::io(format!("create {chroot} in ZooKeeper")))?;
        }
        Ok(Cluster { brokers, control_proxy, ensemble, chroot, java_children: AtomicUsize::new(0), scratch })
    }

    fn start_control_proxy(
        &mut self,
        ensemble: &Ensemble,
        controller_port: u16,
    ) -> Result<Option<Proxy>, ClusterError> {
        let Some(broker) = self.proxied_control else { return Ok(None) };
        let (key, value, proxy) = if self.kafka.is_kraft() {
            let proxy = Proxy::start(format!("127.0.0.1:{controller_port}"))?;
            ("controller.quorum.voters", format!("0@{}", proxy.address()), proxy)
        } else {
            let proxy = Proxy::start(ensemble.servers()[0].connect())?;
            ("zookeeper.connect", proxy.address() + &self.chroot, proxy)
        };
        self.own_properties.push((broker, key.to_owned(), value));
        Ok(Some(proxy))
    }
}
