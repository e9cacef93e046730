//! The plan, the brokers and the journal of one run.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_troupe::testkit::internals::{Chance, Trace};
use kafka_troupe::testkit::{Run, TestCluster};
use kafka_troupe_actors::testkit::{Generation, MemoryBrokers};
use kafka_troupe_proto::TopicPartition;
use tokio::time::Instant;

use super::journal::Journal;
use super::plan::{Feature, Plan};
use crate::GROUP;
use crate::shared_actor::Database;

pub const INPUTS: [&str; 2] = ["jobs", "mails"];
pub const OUTPUT: &str = "results";
pub const DEAD_LETTERS: &str = "dead";
/// How long records arrive and faults are injected.
pub const TROUBLED: Duration = Duration::from_secs(40);
const BROKERS: i32 = 2;

pub struct Scene {
    pub plan: Plan,
    pub trace: Trace,
    pub cluster: TestCluster,
    pub calm_at: Instant,
    pub database: Database,
    journal: Mutex<Journal>,
}

impl Scene {
    pub fn new(run: &Run, plan: Plan) -> Arc<Self> {
        let trace = run.trace();
        trace.log(format_args!("{plan:?}"));

        let cluster =
            run.cluster(TestCluster::without_zookeeper(BROKERS).topic(OUTPUT, 1).topic(DEAD_LETTERS, 1));
        for topic in INPUTS {
            cluster.create_topic(topic, plan.partitions);
        }

        let brokers = cluster.brokers();
        for broker in 0..BROKERS {
            brokers.set_generation(broker, Generation::Kafka4);
        }
        brokers.set_group_config(
            GROUP,
            &[
                ("share.auto.offset.reset", "earliest"),
                ("share.isolation.level", "read_committed"),
                ("share.heartbeat.interval.ms", "2000"),
                ("share.session.timeout.ms", "10000"),
                ("share.record.lock.duration.ms", &plan.lock.as_millis().to_string()),
                ("share.delivery.count.limit", &plan.delivery_limit.to_string()),
                ("share.partition.max.record.locks", &plan.lock_limit.to_string()),
            ],
        );

        let calm_at = Instant::now() + TROUBLED;
        Arc::new(Self {
            plan,
            trace,
            cluster,
            calm_at,
            database: Database::default(),
            journal: Mutex::default(),
        })
    }

    pub fn brokers(&self) -> &MemoryBrokers {
        self.cluster.brokers()
    }

    pub fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.plan.features.contains(&feature)
    }

    /// Whether the run has this feature, which the caller then uses. Counts that use as `event`.
    pub fn uses(&self, feature: Feature, event: &'static str) -> bool {
        if self.has(feature) {
            self.journal().count(event);
        }
        self.has(feature)
    }

    /// Like `uses`, but true only once in `times`, and only while faults are injected.
    pub fn strikes(&self, feature: Feature, event: &'static str, times: u32, chance: &Chance) -> bool {
        Instant::now() < self.calm_at && chance.once_in(times) && self.uses(feature, event)
    }

    pub fn partitions(&self) -> Vec<TopicPartition> {
        let numbers = 0..self.plan.partitions as i32;
        numbers.flat_map(|number| INPUTS.map(|topic| TopicPartition::new(topic, number))).collect()
    }

    pub fn any_partition(&self, chance: &Chance) -> TopicPartition {
        chance.one_of(&self.partitions()).expect("each topic has a partition")
    }
}
