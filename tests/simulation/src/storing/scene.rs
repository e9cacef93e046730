//! The plan, the servers and the store of one run.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_troupe::testkit::internals::{Chance, Trace};
use kafka_troupe::testkit::{Run, TestCluster};
use kafka_troupe_actors::testkit::{Generation, MemoryBrokers, StoredRecord};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::zk::paths::GroupPaths;
use tokio::time::Instant;
use troupe_ways::{Group, ZooKeeperSetup};

use super::input::{DEAD_LETTERS, INPUT, Input, Kind, MAX_MESSAGE_BYTES, OUTPUT, PARTITIONS, RETRIES};
use super::journal::Journal;
use super::plan::{Feature, Plan};
use super::recreation::STALE_BROKER;
use super::store::Store;
use crate::GROUP;

/// How long records arrive and faults are injected.
pub const TROUBLED: Duration = Duration::from_secs(55);

pub struct Scene {
    pub(super) plan: Plan,
    pub(super) trace: Trace,
    pub(super) cluster: TestCluster,
    pub(super) store: Store,
    pub(super) calm_at: Instant,
    journal: Mutex<Journal>,
}

impl Scene {
    pub fn new(run: &Run, seed: u64) -> Arc<Self> {
        let plan = Plan::of(seed);
        let trace = run.trace();
        trace.log(format_args!("{plan:?}"));

        let has_zookeeper = plan.group == Group::ZooKeeper;
        let broker_count = if plan.has(Feature::StaleBroker) { 2 } else { 1 };
        let cluster = run.cluster(if has_zookeeper && plan.has(Feature::StaleBroker) {
            ZooKeeperSetup::Bootstrap.cluster(broker_count)
        } else {
            plan.group.cluster(broker_count)
        });

        let brokers = cluster.brokers();
        if !has_zookeeper {
            (0..broker_count).for_each(|broker| brokers.set_generation(broker, Generation::Kafka4));
            brokers.set_consumer_session(Duration::from_secs(10), Duration::from_secs(2));
        }

        // The group then stays intact while the other broker is down, so its rebalances see the stale id. But a coordinator of
        // KIP-848 grants topic ids, so with a stale one no member would read the new topic.
        if plan.has(Feature::StaleBroker) && plan.group != Group::Consumer {
            brokers.set_coordinator(Some(STALE_BROKER), Duration::ZERO);
        }

        if plan.has(Feature::Recreation) {
            cluster.create_topic(INPUT, PARTITIONS as usize);
        } else {
            brokers.create_topic(INPUT, PARTITIONS as usize);
        }
        for topic in [OUTPUT, RETRIES, DEAD_LETTERS] {
            brokers.create_topic(topic, 1);
        }
        brokers.set_max_message_bytes(OUTPUT, MAX_MESSAGE_BYTES);

        let mut journal = Journal::default();
        for name in plan.names() {
            journal.count(name);
        }

        Arc::new(Self {
            plan,
            trace,
            cluster,
            store: Store::default(),
            calm_at: Instant::now() + TROUBLED,
            journal: Mutex::new(journal),
        })
    }

    pub(super) fn brokers(&self) -> &MemoryBrokers {
        self.cluster.brokers()
    }

    pub fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn count(&self, event: &'static str) {
        self.journal().count(event);
    }

    pub(super) fn violated(&self, what: String) {
        self.trace.log(format_args!("{what}"));
        self.journal().violation.get_or_insert(what);
    }

    pub(super) fn is_troubled(&self) -> bool {
        Instant::now() < self.calm_at
    }

    /// Whether a fault occurs now: once in `times`, if the run has that fault and faults are still injected.
    pub(super) fn strikes(&self, fault: Feature, times: u32, chance: &Chance) -> bool {
        self.plan.has(fault) && self.is_troubled() && chance.once_in(times)
    }

    /// Appends records to a partition of the input topic.
    pub(super) fn produce(&self, partition: i32, count: usize) {
        let topic_partition = TopicPartition::new(INPUT, partition);
        let offsets = (self.end(&topic_partition)..).take(count);
        let inputs: Vec<_> = offsets.map(|offset| Input { partition, offset }).collect();

        let values: Vec<_> = inputs.iter().map(Input::to_string).collect();
        let keys = inputs.iter().map(|input| Some(input.key(&self.plan)));
        let records: Vec<_> = keys.zip(values.iter().map(String::as_str)).collect();
        self.brokers().append_keyed(&topic_partition, &records);
    }

    /// Appends records to a partition of the input topic, until one of them is good.
    pub(super) fn produce_good_record(&self, partition: i32) {
        loop {
            let offset = self.end(&TopicPartition::new(INPUT, partition));
            self.produce(partition, 1);
            if (Input { partition, offset }).kind(&self.plan) == Kind::Good {
                return;
            }
        }
    }

    /// All inputs so far.
    pub(super) fn inputs(&self) -> impl Iterator<Item = Input> {
        (0..PARTITIONS).flat_map(|partition| {
            let end = self.end(&TopicPartition::new(INPUT, partition));
            (0..end).map(move |offset| Input { partition, offset })
        })
    }

    /// The records of a topic with one partition, without those of open or aborted transactions.
    pub(super) fn records(&self, topic: &str) -> Vec<StoredRecord> {
        self.brokers().records(&TopicPartition::new(topic, 0)).expect("the members write valid batches")
    }

    /// Describes each partition of the input topic or the retry topic that has uncommitted records.
    pub(super) fn uncommitted(&self) -> Vec<String> {
        let mut behind = Vec::new();
        let mut compare = |partition: TopicPartition, end: i64| {
            let committed = self.committed(&partition).unwrap_or(0).max(0);
            if committed < end {
                behind.push(format!("{partition} is at {committed} of {end}"));
            }
        };

        for number in 0..PARTITIONS {
            let partition = TopicPartition::new(INPUT, number);
            let end = self.end(&partition);
            compare(partition, end);
        }

        // the log of the retry topic may end with a transaction marker
        let after_last_retry = self.records(RETRIES).last().map_or(0, |retry| retry.offset + 1);
        compare(TopicPartition::new(RETRIES, 0), after_last_retry);

        behind
    }

    fn end(&self, partition: &TopicPartition) -> i64 {
        self.brokers().range(partition).map_or(0, |(_, end)| end)
    }

    pub(super) fn committed(&self, partition: &TopicPartition) -> Option<i64> {
        if self.plan.group != Group::ZooKeeper {
            return self.brokers().stored_offset(GROUP, partition);
        }

        let node = self.cluster.zookeeper().node(&GroupPaths::new(GROUP).offset(partition))?;
        String::from_utf8_lossy(&node.data).parse().ok()
    }
}
