//! The servers of one run, and what the run has noted.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use kafka_troupe::testkit::internals::{Chance, Trace, chooses, picks};
use kafka_troupe::testkit::{Run, TestCluster};
use kafka_troupe_actors::testkit::{Generation, MemoryBrokers};
use kafka_troupe_proto::TopicPartition;
use troupe_ways::Group;

use crate::findings::Findings;

pub const BROKERS: i32 = 3;
/// In bytes per second. A response then has room for the records of about one partition.
const QUOTA: usize = 800;

pub struct Scene {
    pub cluster: TestCluster,
    has_epochs: bool,
    trace: Trace,
    findings: RefCell<Findings>,
}

impl Scene {
    pub fn new(run: &Run, seed: u64) -> Rc<Self> {
        let group = picks(seed, "Group", &[Group::Eager, Group::Cooperative, Group::Consumer]);
        let cluster = group.cluster(BROKERS).property("fetch.wait.max.ms", "1000");
        for broker in 0..BROKERS {
            cluster.brokers().set_generation(broker, Generation::Kafka4);
        }

        cluster.brokers().set_assignment_interval(Duration::from_secs(1));

        let scene = Self {
            cluster: run.cluster(cluster),
            has_epochs: !chooses(seed, "NoEpochs", 4),
            trace: run.trace(),
            findings: Findings { group: Some(group), ..Findings::default() }.into(),
        };
        if !scene.has_epochs {
            scene.note("clusters without epochs", format_args!("the brokers report no leader epochs"));
        }
        if chooses(seed, "Quota", 3) {
            scene.note("quotas", format_args!("each client may fetch {QUOTA} bytes per second"));
            scene.brokers().set_fetch_quota(Some(QUOTA));
        }
        Rc::new(scene)
    }

    pub fn brokers(&self) -> &MemoryBrokers {
        self.cluster.brokers()
    }

    pub fn partition_count(&self, topic: &str) -> usize {
        self.brokers().topics().get(topic).copied().unwrap_or(0)
    }

    /// Adds partitions to a topic, which is created if it is missing.
    pub fn add_partitions(&self, topic: &str, count: usize) {
        let before = self.partition_count(topic);
        self.cluster.create_topic(topic, before + count);

        for partition in (before..before + count).filter(|_| self.has_epochs) {
            self.brokers().set_leader_epoch(&TopicPartition::new(topic, partition as i32), 0);
        }
    }

    pub fn any_partition(&self, topic: &str, chance: &Chance) -> TopicPartition {
        let count = self.partition_count(topic) as i32;
        TopicPartition::new(topic, chance.draw(|rng| rng.i32(0..count)))
    }

    /// Makes an event recur in the story. Each occurrence draws its details from its own number.
    pub fn repeat(
        self: &Rc<Self>,
        run: &Run,
        name: &str,
        mean_gap: Duration,
        occur: impl AsyncFn(&Self, Chance) + 'static,
    ) {
        let scene = Rc::clone(self);
        run.fault(name, async move |choice| occur(&scene, Chance::new(choice, 0)).await);
        run.repeat(name, mean_gap);
    }

    /// Counts and logs an event. Returns how many of its kind there have been.
    pub fn note(&self, kind: &'static str, what: fmt::Arguments<'_>) -> u64 {
        self.trace.log(what);

        let mut findings = self.findings.borrow_mut();
        let count = findings.counts.entry(kind).or_default();
        *count += 1;
        *count
    }

    pub fn count(&self, kind: &str) -> u64 {
        self.findings.borrow().counts.get(kind).copied().unwrap_or(0)
    }

    pub fn violated(&self, what: String) {
        self.trace.log(format_args!("{what}"));
        self.findings.borrow_mut().wrong.get_or_insert(what);
    }

    pub fn findings(&self) -> Findings {
        self.findings.borrow().clone()
    }
}
