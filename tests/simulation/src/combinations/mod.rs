//! The seeds from [`COMBINATION_SEEDS`] on, which combine the features of an application with each other.
//!
//! The other seeds check each delivery and commit against the group's state. Replays, transactions and retry topics
//! reorder those events, so these runs are judged by their results: see `journal`.
//!
//! A combination has a way to consume, a failure policy, features and faults, and an operator who does what
//! health advises. Those from `ALL_CHOICES` on draw every way to consume, and every kind of group but share
//! groups. `cargo sim combinations` lists the pairs of choices that never met.
//!
//! A run fails on a lost record, and also on:
//!
//! - output of a failed attempt, or a repeat without a cause that "Redelivery" in `docs/guarantees.md` lists;
//! - exceeded memory, unfinished work, wrong health, or a wrong answer of a job or a table;
//! - with durable state, an input whose write, timer and output have not taken effect together and once;
//! - with record time, a record that has overtaken a timer.
//!
//! `existing` has the further checks of an actor that belongs to the application.

mod application;
mod choices;
mod durable_state;
mod existing;
mod faults;
mod job;
mod journal;
mod lookups;
mod mirror;
mod operator;
mod plan;
mod program;
mod standstill;
mod subscribing;
mod summing;
mod waits;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use kafka_troupe::testkit::internals::{Chance, Trace};
use kafka_troupe::testkit::{Process, Run, TestCluster};
use kafka_troupe_actors::Record;
use kafka_troupe_actors::testkit::{Generation, MemoryBrokers, StoredRecord};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::records::NewRecord;
use tokio::sync::broadcast;
use tokio::time::{Instant, sleep, sleep_until};
use tracing_subscriber::filter::LevelFilter;
use troupe_ways::Group;

use crate::GROUP;
use crate::family::Family;
use crate::findings::Findings;
use crate::member_log::MemberLog;
use crate::shared_actor::{Database, Ending};
use Choice::*;
pub use choices::{Choice, unmet_pairs};
use journal::{Journal, Reports};
use lookups::Prices;
use mirror::Mirror;
pub use plan::ALL_CHOICES;
use plan::Plan;
use standstill::Stall;

/// The first seed that combines a way to consume with policies, features and faults.
pub const COMBINATION_SEEDS: u64 = 120_000_000_000;

const INPUT: &str = "orders";
const PARTNER: &str = "payments";
const OUTPUT: &str = "invoices";
const RETRIES: &str = "retries";
const DEAD_LETTERS: &str = "dead";
const PARTITIONS: usize = 3;
/// The output topic's `max.message.bytes`.
const MAX_MESSAGE_BYTES: usize = 8_000;
/// `troupe.output.max.bytes`.
const MAX_OUTPUT_BYTES: usize = 12_000;
/// The arguments of `give_up_at_most`.
const LIMIT: (u32, u32) = (2, 12);
/// How long records arrive and faults are injected.
const TROUBLED: Duration = Duration::from_secs(12);
/// The time allowed after that. Without a policy, each record of a failing batch takes 30 s to be reported.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(400);
/// The longest time until a change of members has moved its partitions.
const REBALANCE: Duration = Duration::from_secs(30);

/// The partition and the offset of an input, which are also its value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id(i32, i64);

impl Id {
    fn parse(text: &str) -> Option<Self> {
        let (partition, offset) = text.split_once('@')?;
        Some(Self(partition.parse().ok()?, offset.parse().ok()?))
    }

    fn of(record: &Record) -> Self {
        Self::parse(&record.text()).expect("the value of an input is its id")
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.0, self.1)
    }
}

/// The choices and the cluster of one run.
pub struct Scene {
    seed: u64,
    plan: Plan,
    chance: Chance,
    trace: Trace,
    cluster: TestCluster,
    /// When the test's clock showed one second.
    began: Instant,
    calm_at: Instant,
    journal: Mutex<Journal>,
    mirror: OnceLock<Mirror>,
    stall: Mutex<Option<Stall>>,
    newest_process: Mutex<Option<Process>>,
    /// Ends the running actors of the application.
    unrelated_ends: broadcast::Sender<Ending>,
    database: Database,
}

/// The choices of a seed that combines features, without running it. Other seeds have none.
pub fn choices_of(seed: u64) -> BTreeSet<Choice> {
    let combines = Family::of(seed) == Family::Combinations;
    if combines { Plan::draw(seed, &Chance::new(seed, 0)).choices } else { BTreeSet::new() }
}

/// Runs the application of a seed through the story of `run`.
pub async fn run(run: &Run, seed: u64, log: MemberLog) -> Findings {
    let scene = Scene::new(run, seed);
    let _reading = log.read(run, Reports(Arc::clone(&scene)), LevelFilter::INFO);
    let result = play(run, &scene).await;

    let journal = scene.journal();
    Findings {
        wrong: journal.violation.clone().or(result.err()),
        counts: [("calls", journal.attempts)].into(),
        met: journal.met.clone(),
        ways: journal.ways.clone(),
        group: Some(scene.plan.group),
    }
}

/// Injects faults, waits until everything is committed, and checks the results.
async fn play(run: &Run, scene: &Arc<Scene>) -> Result<(), String> {
    scene.prepare().await?;
    program::add(run, scene);
    faults::add(run, scene);

    run.inject_faults().await;
    sleep_until(scene.calm_at).await;

    if scene.has(Standstill) {
        standstill::run(run, scene).await?;
    }
    if scene.has(Job) {
        job::run(run, scene).await?;
    } else {
        scene.finish(run).await?;
        if scene.has(DurableState) {
            durable_state::await_timers(scene).await?;
        }
    }
    run.shut_down().await;

    scene.mirror.get().map_or(Ok(()), Mirror::check)?;
    if scene.has(DurableState) {
        durable_state::check(scene)?;
    }
    existing::verdict::check(scene)?;
    journal::check(scene)
}

fn create_cluster(plan: &Plan) -> TestCluster {
    let mut cluster = plan.group.cluster(1);
    if let Some(way) = plan.way {
        cluster = way.prepare(cluster, PARTITIONS);
    }

    let brokers = cluster.brokers();
    brokers.set_generation(0, Generation::Kafka4);
    brokers.set_consumer_session(Duration::from_secs(10), Duration::from_secs(2));

    cluster.create_topic(INPUT, PARTITIONS);
    for topic in [OUTPUT, RETRIES, DEAD_LETTERS] {
        cluster.create_topic(topic, 1);
    }
    if plan.choices.contains(&CoPartitioned) {
        cluster.create_topic(PARTNER, PARTITIONS);
    }
    if plan.choices.contains(&FedBy) {
        cluster.create_topic(waits::SOURCE, PARTITIONS);
        cluster.create_topic(waits::FORWARDED, 1);

        // The input has records before the first start, which would refuse a source without any offset.
        brokers.store_offset(GROUP, &TopicPartition::new(waits::SOURCE, 0), 0);
    }
    brokers.set_max_message_bytes(OUTPUT, MAX_MESSAGE_BYTES);

    cluster
}

impl Scene {
    fn new(run: &Run, seed: u64) -> Arc<Self> {
        let chance = Chance::new(seed, 0);
        let plan = Plan::draw(seed, &chance);
        run.trace().log(format_args!("{:?}", plan.choices));
        if plan.choices.contains(&SharedActor) || plan.choices.contains(&SupervisedActor) {
            run.trace()
                .log(format_args!("{} streams share an actor: Response::{:?}", plan.streams, plan.response));
        }

        let mut journal = Journal::default();
        journal.met.extend(plan.choices.iter().filter(|choice| !choices::FAULTS.contains(choice)));

        Arc::new(Self {
            seed,
            cluster: run.cluster(create_cluster(&plan)),
            plan,
            chance,
            trace: run.trace(),
            began: Instant::now(),
            calm_at: Instant::now() + TROUBLED,
            journal: journal.into(),
            mirror: OnceLock::new(),
            stall: Mutex::default(),
            newest_process: Mutex::default(),
            unrelated_ends: broadcast::Sender::new(1),
            database: Database::default(),
        })
    }

    /// Creates what exists before the first process starts.
    async fn prepare(&self) -> Result<(), String> {
        if self.meets(Backlog) {
            for partition in (0..4).flat_map(|_| partitions()) {
                self.produce(&partition, 10);
            }
        }
        if self.has(SecondCluster) {
            let mirror = Mirror::start(Chance::new(self.seed, 3)).await?;
            self.mirror.get_or_init(|| mirror);
        }
        if self.has(Lookups) {
            Prices::recreate(self, &self.chance);
        }

        Ok(())
    }

    fn brokers(&self) -> &MemoryBrokers {
        self.cluster.brokers()
    }

    fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_newest_process(&self, process: Process) {
        *self.newest_process.lock().unwrap_or_else(PoisonError::into_inner) = Some(process);
    }

    fn has(&self, choice: Choice) -> bool {
        self.plan.choices.contains(&choice)
    }

    /// Whether the run has this fault, which the caller then injects.
    fn meets(&self, fault: Choice) -> bool {
        self.journal().met.extend(self.plan.choices.get(&fault));
        self.has(fault)
    }

    /// Whether a fault of the run hits now, as it does once in `times` while the run is troubled.
    fn strikes(&self, fault: Choice, times: u32) -> bool {
        self.is_troubled() && self.chance.once_in(times) && self.meets(fault)
    }

    fn is_troubled(&self) -> bool {
        Instant::now() < self.calm_at
    }

    fn violated(&self, what: String) {
        self.trace.log(format_args!("{what}"));
        self.journal().violation.get_or_insert(what);
    }

    /// The committed records of a topic with one partition.
    fn records(&self, topic: &str) -> Vec<StoredRecord> {
        self.brokers().records(&TopicPartition::new(topic, 0)).expect("the members write valid batches")
    }

    fn end(&self, partition: &TopicPartition) -> i64 {
        self.brokers().range(partition).map_or(0, |(_, end)| end)
    }

    /// The group's offset, or the one that the member without a group has in memory.
    fn committed(&self, key: &TopicPartition) -> Option<i64> {
        if self.plan.group == Group::ZooKeeper {
            return self.cluster.group(GROUP).committed(&key.topic, key.partition);
        }
        if !self.has(NoGroup) {
            return self.brokers().stored_offset(GROUP, key);
        }

        let process = self.newest_process.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        let claims = self.brokers().owned(process.name_at_brokers());
        claims
            .iter()
            .rfind(|it| it.topic_partition == *key)
            .map(|it| it.commits.committed())
            .filter(|offset| *offset >= 0)
    }

    fn inputs(&self) -> impl Iterator<Item = Id> {
        partitions().flat_map(|key| (0..self.end(&key)).map(move |offset| Id(key.partition, offset)))
    }

    /// The input at an offset of the input topic or the retry topic.
    fn id_at(&self, key: &TopicPartition, offset: i64) -> Option<Id> {
        match &*key.topic {
            INPUT => Some(Id(key.partition, offset)),
            topic => Id::parse(&self.records(topic).iter().find(|it| it.offset == offset)?.text()),
        }
    }

    fn produce(&self, partition: &TopicPartition, count: usize) {
        self.produce_with(&self.chance, partition, count);
    }

    /// Appends records whose keys are drawn from `chance`.
    fn produce_with(&self, chance: &Chance, partition: &TopicPartition, count: usize) {
        let offsets = (self.end(partition)..).take(count);
        let values: Vec<_> = offsets.map(|offset| Id(partition.partition, offset).to_string()).collect();

        let keyed = values.iter().map(|value| (chance.one_of(&["hot", "hot", "a", "b"]), value.as_str()));
        if self.has(FedBy) {
            waits::append_to_source(self, partition.partition);
        }
        if self.has(RecordTime) || self.has(Delay) {
            return keyed.for_each(|(key, value)| self.append_dated(partition, key, value));
        }
        self.brokers().append_keyed(partition, &keyed.collect::<Vec<_>>());
    }

    /// The time of the test's clock, in milliseconds.
    fn now(&self) -> i64 {
        1_000 + self.began.elapsed().as_millis() as i64
    }

    /// Appends a record whose timestamp is the present time.
    fn append_dated(&self, partition: &TopicPartition, key: Option<&str>, value: &str) {
        let record = NewRecord {
            key: key.map(str::as_bytes),
            value: Some(value.as_bytes()),
            timestamp: self.now(),
            ..NewRecord::default()
        };
        self.brokers().append_record(partition, &record);
    }

    /// The partitions that have uncommitted records.
    fn unfinished(&self) -> Vec<String> {
        let retried = self.records(RETRIES).last().map_or(0, |it| it.offset + 1);
        let ends =
            partitions().map(|key| (self.end(&key), key)).chain([(retried, TopicPartition::new(RETRIES, 0))]);
        ends.filter_map(|(end, key)| {
            let committed = self.committed(&key).unwrap_or(0);
            (committed < end).then(|| format!("{key} is at {committed} of {end}"))
        })
        .collect()
    }

    /// Waits until all faults have ended and everything is committed.
    async fn finish(&self, run: &Run) -> Result<(), String> {
        let began = Instant::now();

        loop {
            let mut unfinished = self.unfinished();
            if run.is_disturbed() {
                unfinished.push("a process is shutting down or restarting".to_owned());
            }

            if unfinished.is_empty() {
                return Ok(());
            }
            if began.elapsed() >= RECOVERY_TIMEOUT {
                return Err(format!("stalled: {}", unfinished.join("; ")));
            }
            sleep(Duration::from_secs(1)).await;
        }
    }
}

fn partitions() -> impl Iterator<Item = TopicPartition> {
    (0..PARTITIONS as i32).map(|partition| TopicPartition::new(INPUT, partition))
}
