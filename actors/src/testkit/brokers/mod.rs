//! An in-memory Kafka cluster.
//!
//! The brokers serve ApiVersions, Metadata, ListOffsets, Fetch, OffsetForLeaderEpoch, FindCoordinator,
//! OffsetCommit, OffsetFetch, Produce, transactions and both group protocols over in-process byte streams,
//! encoded by `kafka-protocol`. After [`register`](MemoryBrokers::register), they publish themselves and
//! their topics in an in-memory ZooKeeper. With the feature `share`, they also serve share groups.
//!
//! All brokers share one [`State`] behind one lock. A request passes through these modules:
//!
//! | Step | Modules |
//! |---|---|
//! | A connection reads it, and a test may decide its fate | `handle`, `connection`, `script`, `quota` |
//! | The broker checks its version and dispatches it | `generation`, `answers` |
//! | It describes or changes the cluster | `metadata`, `topics`, `acls`, `stale`, `znodes` |
//! | It reads a log | `fetch`, `sessions`, `topic_ids`, `followers`, `list_offsets`, `epochs`, `share` |
//! | It writes a log | `produce`, `producers`, `transactions` |
//! | It goes to the group coordinator | `coordinator`, `groups`, `offsets` |
//!
//! The records are in `log` and `entries`. Tests read and change them through `stored`, `scenes` and
//! `cleaner`.
//!
//! A test injects a fault through a method of [`MemoryBrokers`], or with a *script*: a callback that chooses
//! the [`Fate`] of each request. An `Err` with an `i16` is a Kafka error code for the response.
//!
//! A comment that names a class, such as `ReplicaManager`, refers to the place of that rule in Apache Kafka.

mod acls;
mod answers;
mod cleaner;
mod connection;
mod coordinator;
mod entries;
mod epochs;
mod fetch;
mod followers;
mod generation;
mod groups;
mod handle;
mod link;
mod list_offsets;
mod log;
mod metadata;
mod offsets;
mod produce;
mod producers;
mod quota;
mod scenes;
mod script;
mod sessions;
mod share;
mod stale;
mod stored;
mod topic_ids;
mod topics;
mod transactions;
mod znodes;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::zk::paths;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::{MemoryZooKeeper, Pace, pause_until};
pub use crate::clients::broker_connection::memory::MemoryBrokers;
pub use acls::TopicAccess;
use coordinator::Coordinator;
pub use generation::Generation;
pub use groups::{BrokerGroup, BrokerGroupMember};
use log::Log;
pub use log::Spoilt;
pub use offsets::{OffsetStored, OffsetsFault};
pub use quota::Quota;
pub use script::{Fate, ScriptedRequest};
use sessions::Sessions;
pub use share::{LockEnd, ShareLock, ShareRecord, ShareState, ShareSupport};
pub use stored::StoredRecord;
use stored::{FetchErrors, Members};

/// Every broker's port; their host names differ.
const PORT: u16 = 9092;

// The values with which the protocol marks a field as absent.
const NO_BROKER: i32 = -1;
const NO_LEADER_EPOCH: i32 = -1;
const NO_OFFSET: i64 = -1;
const NO_TIMESTAMP: i64 = -1;

/// The `isolation_level` of a request that must not see open transactions.
const READ_COMMITTED: i8 = 1;

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const LEADER_NOT_AVAILABLE: i16 = 5;
const NOT_LEADER_FOR_PARTITION: i16 = 6;

/// What all handles of one cluster share.
#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// Wakes fetches that wait for data.
    changed: Notify,
}

#[derive(Default)]
struct State {
    // The brokers and their topics.
    /// Whether each broker is running.
    brokers: BTreeMap<i32, bool>,
    topics: BTreeMap<Arc<str>, Vec<Partition>>,
    /// Topic ids are never reused.
    topic_ids: BTreeMap<Arc<str>, u64>,
    last_topic_id: u64,
    /// Whether the brokers behave as if no topic had an id.
    hides_topic_ids: bool,
    /// Topics without an entry allow everything.
    access: BTreeMap<Arc<str>, TopicAccess>,
    hidden_topic: Option<HiddenTopic>,
    /// A broker whose metadata lists no brokers.
    without_peers: Option<i32>,
    /// The brokers that answer from an old copy of the cluster.
    frozen: BTreeMap<i32, stale::Frozen>,
    zookeeper: Option<MemoryZooKeeper>,

    // The network, and how each broker presents itself.
    connections: Vec<Connection>,
    /// Connection attempts, including failed ones.
    dials: u64,
    pace: Option<Pace>,
    /// Brokers without an entry are [`Generation::Latest`].
    generations: BTreeMap<i32, Generation>,
    /// The cluster id that each broker reports, if any.
    cluster_ids: BTreeMap<i32, String>,
    /// The host names that brokers advertise instead of their own.
    advertised: BTreeMap<i32, String>,

    // The test's callbacks for every request.
    watch: Option<RequestWatch>,
    script: Option<script::Script>,

    // The state of the APIs, with their injected faults and observers.
    sessions: Sessions,
    shares: share::Shares,
    coordinator: Coordinator,
    offsets: offsets::Offsets,
    fetch_errors: FetchErrors,
    fetch_quotas: quota::FetchQuotas,
    members: Members,
    producing: produce::Producing,
    transactions: transactions::Transactions,
    acks_seen: BTreeSet<i16>,
    produce_observer: Option<produce::Observer>,
    /// The throttle time that responses report.
    throttle_ms: i32,
    /// Whether fetches return without waiting for records.
    is_hasty: bool,
}

/// A request that reached a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequestSeen {
    /// The id of the broker.
    pub broker: i32,
    /// The API key.
    pub api: i16,
    /// The API version.
    pub version: i16,
    /// The size of the request, without its length prefix.
    pub bytes: usize,
}

/// A callback that sees each request before the broker handles it.
pub type RequestWatch = Arc<dyn Fn(RequestSeen) + Send + Sync>;

#[derive(Clone, Default)]
struct Partition {
    leader: Option<i32>,
    /// The leader epoch. Until a test sets one, epochs are neither reported nor checked.
    epoch: Option<i32>,
    /// The replica that serves clients with a rack.
    follower: Option<i32>,
    log: Log,
    /// Whether the leader refuses the offset lookups that depend on its high watermark.
    lacks_high_watermark: bool,
    /// The number of fetches that included this partition.
    fetches: u64,
    /// How long reading this partition's records takes.
    read_time: Duration,
}

/// A topic that is missing from one broker's list of all topics.
struct HiddenTopic {
    broker: i32,
    topic: Arc<str>,
}

struct Connection {
    broker: i32,
    client: String,
    process: Arc<str>,
    task: AbortHandle,
}

impl MemoryBrokers {
    /// Creates a cluster of running brokers with the ids `0..count`. Broker `n` has the address
    /// `broker-n:9092`.
    #[doc(hidden)]
    pub fn new(count: i32) -> Self {
        let brokers = Self::default();

        let mut state = brokers.state();
        state.brokers = (0..count).map(|id| (id, true)).collect();
        let first = state.up().next();
        state.coordinator.elect(first);
        drop(state);

        brokers
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.shared().state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers the brokers and topics in `zookeeper`, and keeps those znodes up to date.
    #[doc(hidden)]
    pub fn register(&self, zookeeper: &MemoryZooKeeper) {
        self.state().zookeeper = Some(zookeeper.clone());
        self.update_znodes();
    }

    /// Sets the latency of each connection attempt and each response.
    pub fn set_pace(&self, pace: Pace) {
        self.state().pace = Some(pace);
    }

    /// Calls `watch` for each request. Replaces the previous callback.
    #[doc(hidden)]
    pub fn set_watch(&self, watch: RequestWatch) {
        self.state().watch = Some(watch);
    }

    /// Sets the Kafka release that a broker imitates and closes its connections, as an in-place upgrade does.
    pub fn set_generation(&self, broker: i32, generation: Generation) {
        let mut state = self.state();
        state.generations.insert(broker, generation);
        state.sessions.forget(broker);
        state.cut(|connection| connection.broker == broker);
    }

    /// Sets the cluster id that a broker reports (none by default) and closes its connections.
    #[doc(hidden)]
    pub fn set_cluster_id(&self, broker: i32, id: &str) {
        let mut state = self.state();
        state.cluster_ids.insert(broker, id.to_owned());
        state.cut(|connection| connection.broker == broker);
    }

    /// Sets the throttle time that responses report. Responses are not delayed; the client is expected to
    /// wait.
    pub fn set_throttle(&self, time: Duration) {
        self.state().throttle_ms = i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
    }

    /// Sets whether fetches return immediately, ignoring `fetch.min.bytes` and `fetch.wait.max.ms`.
    #[doc(hidden)]
    pub fn set_hasty(&self, is_hasty: bool) {
        self.state().is_hasty = is_hasty;
    }

    /// Evicts all fetch sessions of a broker.
    #[doc(hidden)]
    pub fn forget_sessions(&self, broker: i32) {
        self.state().sessions.forget(broker);
    }

    /// Returns the number of fetches that included a partition.
    #[doc(hidden)]
    pub fn fetches(&self, partition: &TopicPartition) -> u64 {
        self.with(partition, |stored| stored.fetches).unwrap_or_default()
    }

    /// Reports a request to the watch callback, and returns the receiving broker's generation.
    fn report_request(&self, seen: RequestSeen) -> Generation {
        let state = self.state();
        let watch = state.watch.clone();
        let generation = state.generations.get(&seen.broker).copied();
        drop(state);

        if let Some(watch) = watch {
            watch(seen);
        }
        generation.unwrap_or_default()
    }

    /// Creates a topic, or grows it to `partitions`. Leaders are assigned round-robin among the running
    /// brokers.
    pub fn create_topic(&self, name: &str, partitions: usize) {
        let mut state = self.state();
        if !state.topics.contains_key(name) {
            state.last_topic_id += 1;
            let id = state.last_topic_id;
            state.topic_ids.insert(name.into(), id);
        }

        let up: Vec<_> = state.unfenced().collect();
        let topic = state.topics.entry(name.into()).or_default();
        while topic.len() < partitions {
            let leader = round_robin_leader(&up, topic.len());
            topic.push(Partition { leader, ..Partition::default() });
        }
        drop(state);

        self.update_znodes();
    }

    /// Deletes a topic and its records. If the topic is recreated, it gets a new topic id.
    pub fn delete_topic(&self, name: &str) {
        let mut state = self.state();
        state.topics.remove(name);
        state.topic_ids.remove(name);

        let State { coordinator, offsets, generations, .. } = &mut *state;
        let coordinator_generation = coordinator.broker().and_then(|broker| generations.get(&broker));
        offsets.forget_topic(name, coordinator_generation);

        let zookeeper = state.zookeeper.clone();
        drop(state);

        if let Some(zookeeper) = zookeeper {
            zookeeper.remove(&paths::topic(name));
        }
        self.shared().changed.notify_waiters();
    }

    /// Omits `topic` when `broker` lists all topics. Replaces the effect of the previous call.
    #[doc(hidden)]
    pub fn keep_from(&self, broker: i32, topic: &str) {
        self.state().hidden_topic = Some(HiddenTopic { broker, topic: topic.into() });
    }

    /// Makes `broker` report an empty broker list, as it would just after starting. `None` ends this.
    #[cfg(test)]
    pub(crate) fn keep_brokers_from(&self, broker: Option<i32>) {
        self.state().without_peers = broker;
    }

    /// Returns the partition count of each topic.
    pub fn topics(&self) -> BTreeMap<Arc<str>, usize> {
        self.state().topics.iter().map(|(name, partitions)| (Arc::clone(name), partitions.len())).collect()
    }

    /// Appends `values` as one batch. Returns the new log end offset, or 0 if the partition does not exist.
    pub fn append(&self, partition: &TopicPartition, values: &[&str]) -> i64 {
        let records: Vec<_> = values.iter().map(|value| (None, *value)).collect();
        self.append_keyed(partition, &records)
    }

    /// Like [`append`](Self::append), but takes `(key, value)` pairs.
    pub fn append_keyed(&self, partition: &TopicPartition, records: &[(Option<&str>, &str)]) -> i64 {
        let end = self.with(partition, |stored| stored.log.append_keyed(records, stored.epoch));
        self.shared().changed.notify_waiters();
        end.unwrap_or_default()
    }

    /// Deletes the batches that lie entirely before `offset`, as retention does.
    pub fn delete_before(&self, partition: &TopicPartition, offset: i64) {
        self.with(partition, |stored| stored.log.delete_before(offset));
    }

    /// Flips a bit in the last byte of the batch that holds `offset`. A second call repairs the batch.
    pub fn damage(&self, partition: &TopicPartition, offset: i64) {
        self.with(partition, |stored| stored.log.damage(offset));
    }

    /// Permanently corrupts the header of the batch that holds `offset`.
    pub fn spoil(&self, partition: &TopicPartition, offset: i64, spoilt: Spoilt) {
        self.with(partition, |stored| stored.log.spoil(offset, spoilt));
    }

    /// Returns a partition's log start offset and log end offset, or `None` if it does not exist.
    pub fn range(&self, partition: &TopicPartition) -> Option<(i64, i64)> {
        self.with(partition, |stored| (stored.log.start(), stored.log.end()))
    }

    /// Sets a partition's leader. `None` leaves the partition without one.
    pub fn set_leader(&self, partition: &TopicPartition, leader: Option<i32>) {
        self.with(partition, |stored| stored.leader = leader);
        self.state().update_shares();
        self.shared().changed.notify_waiters();
    }

    /// Elects running brokers for all leaderless partitions, and a group coordinator if there is none.
    pub fn elect(&self) {
        let mut state = self.state();
        let up: Vec<_> = state.up().collect();

        for topic in state.topics.values_mut() {
            for (index, partition) in topic.iter_mut().enumerate() {
                if partition.leader.is_none() {
                    partition.leader = round_robin_leader(&up, index);
                }
            }
        }

        state.coordinator.elect(up.first().copied());
    }

    /// Returns the ids of the running brokers.
    pub fn up(&self) -> Vec<i32> {
        self.state().up().collect()
    }

    /// Stops a broker, which closes its connections and refuses new ones. No other broker takes over its
    /// partitions or its role as group coordinator until you call [`elect`](Self::elect).
    pub fn stop(&self, broker: i32) {
        let mut state = self.state();
        state.brokers.insert(broker, false);
        state.cut(|connection| connection.broker == broker);
        state.sessions.forget(broker);
        state.coordinator.lose(broker);

        for partition in state.topics.values_mut().flatten() {
            if partition.leader == Some(broker) {
                partition.leader = None;
            }
        }
        state.update_shares();
        drop(state);

        self.update_znodes();
    }

    /// Starts a stopped or new broker.
    pub fn start(&self, broker: i32) {
        self.state().brokers.insert(broker, true);
        self.update_znodes();
    }

    /// Closes all connections of a client.
    pub fn cut(&self, client: &str) {
        self.state().cut(|connection| connection.client == client);
    }

    /// Returns the number of connection attempts, including failed ones.
    #[doc(hidden)]
    pub fn dials(&self) -> u64 {
        self.state().dials
    }

    /// Calls `access` with a partition, under the lock. Returns `None` if the partition does not exist.
    fn with<T>(&self, partition: &TopicPartition, access: impl FnOnce(&mut Partition) -> T) -> Option<T> {
        let mut state = self.state();
        let stored = state.partition_mut(&partition.topic, partition.partition)?;
        Some(access(stored))
    }
}

impl State {
    fn partition(&self, topic: &str, index: i32) -> Option<&Partition> {
        self.topics.get(topic)?.get(usize::try_from(index).ok()?)
    }

    fn partition_mut(&mut self, topic: &str, index: i32) -> Option<&mut Partition> {
        self.topics.get_mut(topic)?.get_mut(usize::try_from(index).ok()?)
    }

    /// Checks that `broker` leads a partition that clients may describe, and returns the partition.
    ///
    /// Authorization comes first, so that the error does not reveal whether a topic exists.
    fn check_leader(&self, broker: i32, topic: &str, index: i32) -> Result<&Partition, i16> {
        self.authorize(topic, TopicAccess::Describe)?;

        match self.partition(topic, index) {
            None => Err(UNKNOWN_TOPIC_OR_PARTITION),
            Some(partition) if partition.leader == Some(broker) => Ok(partition),
            Some(_) => Err(NOT_LEADER_FOR_PARTITION),
        }
    }

    /// The ids of the running brokers, in ascending order.
    fn up(&self) -> impl Iterator<Item = i32> {
        self.brokers.iter().filter(|(_, up)| **up).map(|(id, _)| *id)
    }

    /// The time at which a message sent now arrives. Each call draws a new latency from the test's pace.
    fn arrival(&self) -> Instant {
        Instant::now() + self.pace.as_ref().map_or(Duration::ZERO, |pace| pace())
    }

    /// Closes the connections that `which` selects.
    fn cut(&mut self, which: impl Fn(&Connection) -> bool) {
        for connection in self.connections.extract_if(.., |connection| which(connection)) {
            connection.task.abort();
        }
    }
}

/// The leader for the partition with this index, or `None` if no broker is running.
fn round_robin_leader(up: &[i32], index: usize) -> Option<i32> {
    index.checked_rem(up.len()).map(|turn| up[turn])
}

fn host_of(broker: i32) -> String {
    format!("broker-{broker}")
}

impl fmt::Debug for MemoryBrokers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryBrokers").field("up", &self.up()).finish_non_exhaustive()
    }
}
