//! Properties with a fixed set of values.

use std::fmt;

use super::property::PropertyValue;

/// Declares the enum of a property's values, with its parser and `Display`.
macro_rules! choice {
    ($(#[$meta:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident = $word:literal,)+ }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum $name { $($(#[$doc])* $variant,)+ }

        impl PropertyValue for $name {
            fn parse(text: &str) -> Result<Self, String> {
                match text.to_ascii_lowercase().as_str() {
                    $($word => Ok(Self::$variant),)+
                    _ => Err(format!("{text:?} is not one of {}", [$($word),+].join(", "))),
                }
            }
        }

        impl fmt::Display for $name {
            /// Writes the value as it appears in a properties file.
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Self::$variant => $word,)+ })
            }
        }
    };
}

choice! {
    /// What coordinates the group: `troupe.coordination`.
    Coordination {
        /// `zookeeper`: members register and claim partitions in ZooKeeper, like the old Scala consumer.
        Zookeeper = "zookeeper",
        /// `kafka`: a broker coordinates the group, as for the Java consumer. Requires Kafka 0.9 or later.
        Kafka = "kafka",
        /// `bridge`: the member uses both, so that a running group can move between ZooKeeper and the
        /// brokers.
        Bridge = "bridge",
        /// `none`: the member has no group. It reads every partition itself, and keeps its positions in
        /// memory.
        None = "none",
        /// `share`: members of a share group take records from the same partitions, in no order. Requires
        /// Kafka 4.2 or later, and the feature `share`.
        Share = "share",
    }
}

impl Coordination {
    /// Whether a member has a session with ZooKeeper.
    pub(super) fn uses_zookeeper(self) -> bool {
        matches!(self, Self::Zookeeper | Self::Bridge)
    }

    /// Whether a member belongs to a consumer group of the brokers.
    #[doc(hidden)]
    pub fn uses_group_coordinator(self) -> bool {
        matches!(self, Self::Kafka | Self::Bridge)
    }
}

choice! {
    /// The protocol of a broker group: `group.protocol`.
    GroupProtocol {
        /// `classic`: one member assigns the partitions, through JoinGroup and SyncGroup.
        Classic = "classic",
        /// `consumer`: the broker assigns the partitions (KIP-848). Requires Kafka 4.0 or later.
        ///
        /// A coordinator of Kafka 4.1 refuses a member that rejoins (error 110 or 111) until its old session
        /// has expired there. A long outage of the coordinator can therefore pause the group for one more
        /// session timeout.
        Consumer = "consumer",
    }
}

choice! {
    /// Where offsets are committed: `offsets.storage`.
    OffsetsStorage {
        /// `zookeeper`: commits are fenced, so a member that lost a partition cannot overwrite its
        /// successor's offset.
        Zookeeper = "zookeeper",
        /// `kafka`: cheaper for many partitions, but fenced only if brokers coordinate the group.
        Kafka = "kafka",
    }
}

choice! {
    /// How partitions are assigned: `partition.assignment.strategy`. All members must use the same strategy.
    AssignmentStrategy {
        /// `range`: assigns consecutive ranges of each topic's partitions.
        Range = "range",
        /// `roundrobin`: all partitions of all topics in turn.
        RoundRobin = "roundrobin",
    }
}

choice! {
    /// The round-robin variant: `troupe.roundrobin.peers`. Kafka 1.0 changed the partition order, so a group
    /// that mixes variants never settles.
    RoundRobinPeers {
        /// `before-1.0`: members of Kafka 0.8.2 to 0.11. Those before 0.10.2 refuse unequal subscriptions.
        Before1 = "before-1.0",
        /// `1.0`: members of Kafka 1.0 and 1.1, or of Troupe only.
        From1 = "1.0",
    }
}

choice! {
    /// The topics that `exclude.internal.topics` excludes: `troupe.internal.topics.peers`. Kafka 0.11 added
    /// `__transaction_state`, so older and newer members assign that topic differently.
    InternalTopicsPeers {
        /// `before-0.11`: members of Kafka 0.8.2 to 0.10.2, which treat only `__consumer_offsets` as
        /// internal.
        Before0_11 = "before-0.11",
        /// `0.11`: members of Kafka 0.11 to 1.1, or of Troupe only.
        From0_11 = "0.11",
    }
}

choice! {
    /// Which transactional records are delivered: `isolation.level` (KIP-98).
    IsolationLevel {
        /// `read_uncommitted`: all records, as in the old consumer.
        ReadUncommitted = "read_uncommitted",
        /// `read_committed`: no records of aborted or open transactions. Requires Kafka 0.11 or later.
        ReadCommitted = "read_committed",
    }
}
