//! The kinds of group.

use kafka_troupe::testkit::TestCluster;

use crate::{Property, with_properties};

listed_enum! {
    /// A way to coordinate a group.
    pub enum Group {
        /// The classic protocol, with the range assignor.
        Eager,
        /// The classic protocol, with its default, the cooperative-sticky assignor.
        Cooperative,
        /// Like `Cooperative`, with static members. A `Simulation` gives each member its own
        /// `group.instance.id`. Any other test with several members must do that itself.
        Static,
        /// KIP-848.
        Consumer,
        /// A ZooKeeper group. [`ZooKeeperSetup`] has its variations.
        ZooKeeper,
        /// A ZooKeeper group whose members can move to the brokers.
        Bridge,
        /// A share group.
        Share,
        /// Members without a group, each of which reads every partition.
        None,
    }
}

impl Group {
    /// Creates a cluster without topics, whose `config` selects this kind of group.
    pub fn cluster(self, brokers: i32) -> TestCluster {
        let cluster = match self {
            Self::ZooKeeper => TestCluster::with_brokers(brokers),
            Self::Bridge => TestCluster::kraft(brokers),
            Self::Eager | Self::Cooperative | Self::Static | Self::Consumer | Self::Share | Self::None => {
                TestCluster::without_zookeeper(brokers)
            }
        };
        with_properties(cluster, self.properties())
    }

    /// The properties that select this kind of group, apart from the servers' addresses.
    pub fn properties(self) -> &'static [Property] {
        match self {
            Self::Cooperative | Self::ZooKeeper => &[],
            Self::Eager => &[("partition.assignment.strategy", "range")],
            Self::Static => &[("group.instance.id", "instance")],
            Self::Consumer => &[("group.protocol", "consumer")],
            Self::Bridge => &[("troupe.coordination", "bridge")],
            Self::Share => &[("troupe.coordination", "share")],
            Self::None => &[("troupe.coordination", "none"), ("auto.offset.reset", "earliest")],
        }
    }

    /// Whether this is a consumer group that the brokers coordinate, which exactly once needs.
    pub fn is_broker_group(self) -> bool {
        match self {
            Self::Eager | Self::Cooperative | Self::Static | Self::Consumer => true,
            Self::ZooKeeper | Self::Bridge | Self::Share | Self::None => false,
        }
    }

    /// Whether each partition has one owner, which commits its offset.
    pub fn has_owners(self) -> bool {
        match self {
            Self::Eager
            | Self::Cooperative
            | Self::Static
            | Self::Consumer
            | Self::ZooKeeper
            | Self::Bridge => true,
            Self::Share | Self::None => false,
        }
    }

    /// Whether a member that shuts down keeps its partitions until its session expires.
    pub fn has_static_members(self) -> bool {
        match self {
            Self::Static => true,
            Self::Eager
            | Self::Cooperative
            | Self::Consumer
            | Self::ZooKeeper
            | Self::Bridge
            | Self::Share
            | Self::None => false,
        }
    }
}

listed_enum! {
    /// How the members of a ZooKeeper group find the brokers, and where they store offsets.
    pub enum ZooKeeperSetup {
        /// ZooKeeper has both the brokers' addresses and the offsets, as in [`Group::ZooKeeper`].
        Plain,
        /// Like `Plain`, with `bootstrap.servers`.
        Bootstrap,
        /// Offsets are stored in both Kafka and ZooKeeper.
        Dual,
        /// Offsets are stored only in Kafka.
        InKafka,
        /// Like `InKafka`, with `bootstrap.servers`.
        BootstrapInKafka,
    }
}

impl ZooKeeperSetup {
    /// Creates a cluster without topics, whose `config` selects this set-up.
    pub fn cluster(self, brokers: i32) -> TestCluster {
        let cluster = match self {
            Self::Plain | Self::Dual | Self::InKafka => TestCluster::with_brokers(brokers),
            Self::Bootstrap | Self::BootstrapInKafka => TestCluster::kraft(brokers),
        };

        match self {
            Self::Plain | Self::Bootstrap => cluster,
            Self::Dual => cluster.property("offsets.storage", "kafka"),
            Self::InKafka | Self::BootstrapInKafka => {
                cluster.property("offsets.storage", "kafka").property("dual.commit.enabled", "false")
            }
        }
    }
}
