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
        ///
        /// # Load on ZooKeeper
        /// - A partition that moves in a rebalance costs three reads, and usually one more if the new owner
        ///   has to wait for it. A partition that stays costs nothing. In a group of eight or more, a
        ///   member reads only the new registrations, and checks the others with one transaction.
        /// - Concurrent writes share transactions of up to 128 nodes and about 32 KiB, far below the default
        ///   `jute.maxbuffer` of 1 MiB. A conflict on one node fails no other partition. With TLS or SASL,
        ///   each new node is a request of its own.
        /// - Before each connect, a member opens and closes another session to learn the server's session
        ///   timeout. A table, a producer or another client without a group opens a short session at its
        ///   start, and at most every 2 s while no broker responds.
        Zookeeper = "zookeeper",
        /// `kafka`: a broker coordinates the group, as for the Java consumer. Requires Kafka 0.9 or later.
        ///
        /// # The lease
        /// A member delivers only while all three of these proofs are recent. Each counts from the time at
        /// which its request was sent.
        ///
        /// | Proof | Lasts for | By default | Without it, the member might |
        /// |---|---|---|---|
        /// | An accepted heartbeat | 2/3 of the session timeout | 30 s | Have been evicted by the session timeout |
        /// | A response that demands no rejoin or revocation | 2/3 of `max.poll.interval.ms` | 200 s | Have been evicted by the rebalance timeout |
        /// | A commit that the same broker accepted | 2/3 of the session timeout | 30 s | Be talking to a former group coordinator |
        ///
        /// For the third proof, a member rewrites one stored offset whenever a sixth of the session timeout
        /// passes without a commit.
        ///
        /// After a cooperative round, or a join with KIP-848, heartbeats start 100 ms apart, so that the
        /// member receives revoked partitions sooner.
        Kafka = "kafka",
        /// `bridge`: the member uses both, so that a running group can move between ZooKeeper and the
        /// brokers.
        ///
        /// During a switch, brokers refuse the commits of bridges outside their group. ZooKeeper keeps those
        /// offsets, but seeks and resets need both stores and are delayed or fail. After a bridge is killed,
        /// this can last for `session.timeout.ms`.
        ///
        /// Brokers balance the members over all topics, so the switch leaves all partitions in place only if
        /// the group is already balanced. The switch back restores the assignment of
        /// `partition.assignment.strategy`.
        Bridge = "bridge",
        /// `none`: the member has no group. It reads every partition itself, and keeps its positions in
        /// memory.
        None = "none",
        /// `share`: members of a share group take records from the same partitions, in no order. Requires
        /// Kafka 4.2 or later, and the feature `share`.
        ///
        /// `kafka_troupe::guide::share_groups` has an example, and explains *isolated* and *overdue* records.
        ///
        /// # Refusals
        /// - The start refuses whatever needs order, a whole partition or offsets, such as
        ///   `InFlight::by_key`, batches, `co_partitioned`, exactly once, `commit_after` and
        ///   `enable.auto.commit=false`. Commits, seeks, `caught_up` and `run_to_end` return errors.
        /// - It refuses an `auto.offset.reset` or `isolation.level` that differs from the group's, and a
        ///   group with `share.renew.acknowledge.enable=false`. If the group's settings change later, the
        ///   member is failing. Without the ACL to read them, a member warns, assumes five deliveries, and
        ///   refuses both properties.
        /// - It refuses a group with `share.auto.offset.reset=latest` that has neither members nor start
        ///   offsets, unless `auto.offset.reset` is `latest` too.
        /// - It refuses a cluster with too few brokers to create `__share_group_state`. A spawned member
        ///   waits for them.
        ///
        /// # Redelivered records
        /// | Delivery, if the group allows 5 | If it allows 3 | If it allows 2 | The member |
        /// |---|---|---|---|
        /// | 3 | 2 | | Fetches one record at a time, until each partition has delivered a record with fewer deliveries, or none. A new member starts that way too. |
        /// | 4 and 5 | 3 | 2 | Also isolates the record |
        ///
        /// # Waits
        /// - Without a timeout and with `troupe.handler.stuck.ms=0`, a call is overdue after ten minutes.
        /// - If a fetch beside an overdue record brings another isolated one, the member waits longer before
        ///   its next fetch. Without a timeout, it doubles that time twice, so that all records continue
        ///   after 210 s by default. Each last delivery that waits doubles the time, without a limit. The log
        ///   warns, and a skip ends the wait.
        /// - An isolated record waits for ordinary calls and for fetches for at most
        ///   `troupe.handler.stuck.ms`, or 30 s if that is 0. Calls that have outlasted that time delay no
        ///   further record. The same limit applies behind another isolated record that has no call, because
        ///   it is retried without a limit, or waits for its decoder, its output or the broker's
        ///   confirmation. Ordinary records wait until the isolated one has run.
        /// - Behind the call or the limited retries of another isolated record, an isolated record waits
        ///   until the other is finished, stopped or skipped, or is overdue and has lost its lock. It can
        ///   block its partition meanwhile, and the log warns of that.
        /// - If a skipped call hangs and no other call is possible, the skip releases the waiting records to
        ///   the other members, except for last deliveries.
        /// - Records also wait while `troupe.output.max.bytes` of output for each stream are not stored.
        ///   After a quota, a fetch waits for at most 20 s, or for a longer time that the broker names. A
        ///   fetch from a silent broker keeps its share of the member's limit until a second after its
        ///   response was due.
        /// - A shutdown runs all waiting records at once.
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
    ///
    /// If the owners still differ from the assignment after `rebalance.max.retries` backoffs, a member of a
    /// ZooKeeper group reports the other member in its log and in `StatusSnapshot::peers`. While every
    /// partition has an owner, it checks only the first and the last partition of each member. A wrong owner
    /// of any other partition is reported only by the Troupe member that waits for it.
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
        /// `read_committed`: no records of aborted or open transactions. Brokers before 0.11 have none.
        ReadCommitted = "read_committed",
    }
}
