//! The seeds from [`SHARE_SEEDS`] on, whose members form a share group.
//!
//! The brokers keep every lock of every record. After the run, `journal` compares those locks with the handlers' calls,
//! the stored output and the injected faults.

mod application;
mod faults;
mod journal;
mod plan;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use kafka_troupe_actors::testkit::{Generation, MemoryBrokers};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::Health;
use kafka_troupe_proto::kafka::records::NewRecord;
use tokio::time::{Instant, sleep};

use crate::chance::Chance;
use crate::history::GROUP;
use crate::trace::Trace;
use application::Member;
use faults::Faults;
use journal::Journal;
use plan::{Feature, Plan};

/// The first seed of a share group.
pub const SHARE_SEEDS: u64 = 130_000_000_000;

const BROKERS: i32 = 2;
const INPUTS: [&str; 2] = ["jobs", "mails"];
const OUTPUT: &str = "results";
const DEAD_LETTERS: &str = "dead";
/// The value of a job that ends its process.
const FATAL_JOB: &str = "fatal";
const INSTANT_JOB: &str = "instant";
const SLOW_JOB: &str = "slow";
/// How long records arrive and faults are injected.
const TROUBLED: Duration = Duration::from_secs(40);
/// The time allowed after that. It covers a hung call's timeout, and the time for which health remembers a fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(400);

/// The plan and the brokers of one run.
pub struct Scene {
    plan: Plan,
    chance: Chance,
    trace: Trace,
    brokers: MemoryBrokers,
    calm_at: Instant,
    journal: Mutex<Journal>,
}

impl Scene {
    pub fn new(seed: u64, trace: Trace) -> Arc<Self> {
        let (chance, brokers) = (Chance::new(seed, 0), MemoryBrokers::new(BROKERS));
        let plan = Plan::draw(&chance, &Chance::new(seed, 2));
        trace.log(format_args!("{plan:?}"));
        (0..BROKERS).for_each(|broker| brokers.set_generation(broker, Generation::Kafka4));
        INPUTS.iter().for_each(|topic| brokers.create_topic(topic, plan.partitions));
        [OUTPUT, DEAD_LETTERS].iter().for_each(|topic| brokers.create_topic(topic, 1));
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
        let network = Chance::new(seed, 1);
        brokers.set_pace(Arc::new(move || network.millis(0, 4)));
        let calm_at = Instant::now() + TROUBLED;
        Arc::new(Self { plan, chance, trace, brokers, calm_at, journal: Mutex::default() })
    }

    pub fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn has(&self, feature: Feature) -> bool {
        self.plan.features.contains(&feature)
    }

    /// Whether the run has this feature, which the caller then uses. Counts that use as `event`.
    fn uses(&self, feature: Feature, event: &'static str) -> bool {
        if self.has(feature) {
            self.journal().count(event);
        }
        self.has(feature)
    }

    /// Like `uses`, but true only once in `times`, and only while faults are injected.
    fn strikes(&self, feature: Feature, event: &'static str, times: u32) -> bool {
        Instant::now() < self.calm_at && self.chance.once_in(times) && self.uses(feature, event)
    }

    fn partitions(&self) -> Vec<TopicPartition> {
        let numbers = 0..self.plan.partitions as i32;
        numbers.flat_map(|number| INPUTS.map(|topic| TopicPartition::new(topic, number))).collect()
    }

    fn any_partition(&self) -> TopicPartition {
        self.chance.one_of(&self.partitions()).expect("each topic has a partition")
    }

    fn produce(&self) {
        let (partition, count) = (self.any_partition(), self.chance.draw(|rng| rng.usize(1..=6)));
        if self.strikes(Feature::Markers, "transactions", 3) {
            (0..count).for_each(|_| self.brokers.append_in_transaction(&partition, &NewRecord::default()));
            self.brokers.append_marker(&partition, self.chance.once_in(2));
        } else if self.strikes(Feature::Compaction, "compacted batches", 6) {
            let length = self.chance.draw(|rng| rng.i64(2..300));
            let kept = self.chance.draw(|rng| rng.i64(0..length));
            self.brokers.append_compacted(&partition, length, &[kept], "job");
        } else if self.strikes(Feature::LargeAborts, "large aborts", 40) {
            (0..130).for_each(|_| self.brokers.append_in_transaction(&partition, &NewRecord::default()));
            self.brokers.append_marker(&partition, false);
        } else {
            self.brokers.append(&partition, &vec!["job"; count]);
        }
    }

    /// Appends the jobs that exist before the first member starts.
    fn produce_backlogs(&self) {
        if self.uses(Feature::Backlog, "backlogs") {
            let partition = self.any_partition();
            (0..5).for_each(|_| _ = self.brokers.append(&partition, &["job"; 60]));
        }

        if self.uses(Feature::UnevenJobs, "uneven jobs") {
            let partition = self.any_partition();
            self.brokers.append(&partition, &[INSTANT_JOB; 200]);
            self.brokers.append(&partition, &[SLOW_JOB; 40]);
        }

        if self.has(Feature::CrashLoop) {
            for partition in self.partitions() {
                self.brokers.append(&partition, &[SLOW_JOB; 2]);
            }
            self.brokers.append(&self.any_partition(), &[FATAL_JOB, SLOW_JOB, SLOW_JOB]);
        }
    }

    /// Raises the limit of locks, as a fault advises for a partition that an aborted transaction has blocked.
    fn follow_advice(&self, health: &Health) {
        let Health::Failing { why } = health else { return };
        let Some((_, advice)) = why.iter().find_map(|fault| fault.split_once("--add-config ")) else {
            return;
        };

        let setting = advice.split(';').next().and_then(|setting| setting.split_once('='));
        self.journal().count("raised limits of locks");
        self.brokers.set_group_config(GROUP, setting.as_slice());
    }

    /// Injects faults, waits until the group has recovered, and checks what became of each record.
    pub async fn run(self: &Arc<Self>) -> Result<(), String> {
        journal::observe_writes(self);
        self.produce_backlogs();

        let mut faults = Faults::new(self).await?;
        while Instant::now() < self.calm_at {
            sleep(self.chance.millis(20, 1_000)).await;
            self.produce();
            faults.inject().await?;
        }
        faults.end().await?;
        // every partition must still flow
        self.partitions().iter().for_each(|partition| _ = self.brokers.append(partition, &["job"]));
        let began = Instant::now();
        while let Err(pending) = self.check_recovery(faults.members()).await {
            if began.elapsed() >= RECOVERY_TIMEOUT {
                return Err(format!("no recovery: {pending}"));
            }
            sleep(Duration::from_secs(1)).await;

            faults.restart_crashed().await?;
            for member in faults.members() {
                self.follow_advice(&member.handle.health().await);
            }
        }

        join_all(faults.members().iter().map(|it| it.handle.shutdown())).await;
        if let Some(member) = self.brokers.group(GROUP).members.first() {
            return Err(format!("{} is still in the group after its shutdown", member.process));
        }
        journal::check(self)
    }

    /// Every record is settled, and exactly the running members are in the group, healthy and without locks.
    async fn check_recovery(&self, members: &[Member]) -> Result<(), String> {
        for partition in self.partitions() {
            if self.brokers.share_progress(GROUP, &partition).is_none_or(|(_, lag)| lag > 0) {
                let records = self.brokers.share_records(GROUP, &partition);
                let first =
                    records.iter().find(|it| !it.state.is_settled()).map(|it| journal::describe(self, it));
                return Err(format!("{partition}{}", first.as_deref().unwrap_or(" was never fetched")));
            }
        }
        let mut ids = Vec::new();
        for member in members {
            let name = member.name();
            let status = member.handle.status().await.map_err(|_| format!("{name} has ended"))?;
            let share = status.share.as_ref().ok_or("the status has no share group")?;
            let (health, locked) =
                (Health::of(&status), share.partitions.values().map(|it| it.locked).sum::<u64>());
            if health != Health::Healthy || locked > 0 {
                return Err(format!("{name} is {health:?}, with {locked} locks"));
            }
            ids.extend(share.member_ids.iter().cloned());
        }
        ids.sort();
        let joined = Vec::from_iter(self.brokers.group(GROUP).members.into_iter().map(|it| it.id));
        if joined == ids {
            Ok(())
        } else {
            Err(format!("the group has {joined:?}, and the members are {ids:?}"))
        }
    }
}
