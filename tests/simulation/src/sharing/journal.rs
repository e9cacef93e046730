//! What happened in a run, and the checks of each record's fate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_actors::testkit::{LockEnd, ShareLock, ShareRecord, ShareState, StoredRecord};
use kafka_troupe_proto::TopicPartition;
use tokio::time::Instant;

use super::fairness::{self, Wait};
use super::load::{FATAL_JOB, SLOW_JOB};
use super::plan::Feature;
use super::scene::{DEAD_LETTERS, OUTPUT, Scene, TROUBLED};
use crate::GROUP;
use crate::findings::Counts;

/// A fetch that is waiting when its member fails can acquire records for this long.
const LAST_FETCH: Duration = Duration::from_secs(1);

/// A partition and an offset.
type Id = (TopicPartition, i64);

#[derive(Default)]
pub struct Journal {
    pub counts: Counts,
    /// The first violation that was noticed during the run.
    pub violation: Option<String>,
    /// The processes that a job has ended.
    pub ended_by_job: BTreeSet<String>,
    /// By the call's number, which is also the value of its output.
    pub(super) calls: BTreeMap<u64, Call>,
    pub(super) faults: Vec<LockFault>,
    /// When each process began to shut down, by its name at the brokers.
    pub(super) shutdowns: BTreeMap<String, Instant>,
    /// The most calls that any subscription runs at once.
    most_places: usize,
    /// When the batch that begins at an offset was stored.
    writes: BTreeMap<Id, Instant>,
}

pub struct Call {
    pub record: Id,
    /// The name of its process at the brokers.
    pub process: String,
    pub delivery_count: Option<u16>,
    pub began: Instant,
    pub succeeded: Option<Instant>,
    /// Whether the failure policy may count the call, unless it has succeeded.
    pub may_count: bool,
}

/// An injected fault that may use up one delivery of each record.
pub struct LockFault {
    /// The name at the brokers, or `None` for all processes.
    pub process: Option<String>,
    pub from: Instant,
    pub until: Instant,
}

impl LockFault {
    fn explains(&self, lock: &ShareLock) -> bool {
        self.process.as_ref().is_none_or(|it| **it == *lock.process)
            && self.from <= lock.until
            && lock.from <= self.until + LAST_FETCH
    }
}

impl Journal {
    /// Counts an event, and returns its number.
    pub(super) fn count(&mut self, event: &'static str) -> u64 {
        let count = self.counts.entry(event).or_default();
        *count += 1;
        *count
    }

    pub(super) fn note_places(&mut self, places: usize) {
        self.most_places = self.most_places.max(places);
    }

    /// When a topic first stored a record with each key.
    fn stored<K: Ord>(
        &self,
        scene: &Scene,
        topic: &str,
        key: impl Fn(&StoredRecord) -> Option<K>,
    ) -> BTreeMap<K, Instant> {
        let partition = TopicPartition::new(topic, 0);
        let mut stored = BTreeMap::new();
        for record in scene.brokers().records(&partition).expect("the members write valid batches") {
            let batch = self.writes.range(..=(partition.clone(), record.offset)).next_back();
            let (_, at) = batch.expect("every write is observed");
            stored.entry(key(&record).expect("the members write only results and letters")).or_insert(*at);
        }
        stored
    }
}

pub fn observe_writes(scene: &Arc<Scene>) {
    let weak = Arc::downgrade(scene);
    scene.brokers().observe_produced(move |partition, offset| {
        if let Some(scene) = weak.upgrade() {
            scene.journal().writes.entry((partition.clone(), offset)).or_insert_with(Instant::now);
        }
    });
}

/// Everything that is known about one offset.
struct Evidence<'a> {
    scene: &'a Scene,
    record: &'a ShareRecord,
    /// Each call, with the time at which its output was stored.
    calls: Vec<(&'a Call, Option<Instant>)>,
    letter: Option<Instant>,
}

impl Evidence<'_> {
    /// Whether the members write the dead letter of a last delivery instead of handling it.
    fn keeps_last_deliveries(&self) -> bool {
        let has_letters = self.scene.has(Feature::DeadLetters) && !self.scene.has(Feature::Skips);
        has_letters && self.scene.plan.delivery_limit >= 4
    }

    /// A move of the leader undoes a delivery, but the member may have acted on it.
    fn has_had_last_delivery(&self) -> bool {
        let Some((_, earlier)) = self.record.locks.split_last() else { return false };
        let used_up = earlier.iter().filter(|lock| lock.end != Some(LockEnd::LeaderMoved)).count();
        used_up + 1 >= self.scene.plan.delivery_limit as usize
    }

    /// The final state is the one that the handlers have earned, and was not reported early.
    fn check_state(&self, job: Option<&str>) -> Result<&'static str, &'static str> {
        let is_job = job.is_some();
        let settled = self.record.locks.last().map(|it| it.until);
        let is_in_time = |at: Option<Instant>| at.is_some() && at <= settled;
        let is_done = |(call, output): &(&Call, _)| {
            is_in_time(call.succeeded) && (is_in_time(*output) || !self.scene.has(Feature::Output))
        };
        let has_failed = self.calls.iter().any(|(call, _)| call.succeeded.is_none() && call.may_count);
        let is_out_of_deliveries = self.keeps_last_deliveries() && self.has_had_last_delivery();
        match self.record.state {
            _ if !is_job && self.calls.is_empty() => Ok("gaps"),
            _ if !is_job => Err("a marker or an aborted record was delivered"),
            _ if self.letter.is_some() && !has_failed && !is_out_of_deliveries => {
                Err("a record that never failed has a dead letter")
            }
            ShareState::Accepted if self.calls.iter().any(is_done) => Ok("records"),
            ShareState::Accepted if is_in_time(self.letter) && job == Some(FATAL_JOB) => {
                Ok("dead letters of fatal jobs")
            }
            ShareState::Accepted if is_in_time(self.letter) => Ok("dead letters"),
            ShareState::Accepted => Err("a record was accepted before its result or its letter was stored"),
            ShareState::Rejected if has_failed && self.scene.has(Feature::Skips) => Ok("skipped"),
            ShareState::Rejected => Err("a record was rejected that no policy has skipped"),
            ShareState::Dropped if job == Some(FATAL_JOB) => Ok("dropped fatal jobs"),
            ShareState::Dropped if self.scene.plan.protects_good_jobs() => Err("a good job was dropped"),
            // `check_locks` finds a fault for each of its deliveries
            ShareState::Dropped => Ok("dropped"),
            _ => Err("a record was never handled"),
        }
    }

    /// Each delivery that was used up has a fault of its own, has failed at a shutdown, or is the record's one
    /// return.
    fn check_locks(&self, journal: &Journal) -> Result<(), &'static str> {
        let mut unused = Vec::from_iter(&journal.faults);
        unused.sort_by_key(|it| it.until);
        for lock in &self.record.locks {
            let is_used_up = !matches!(lock.end, Some(LockEnd::Acknowledged | LockEnd::LeaderMoved));
            if is_used_up
                && self.possible_return() != Some(lock)
                && !self.has_failed_at_shutdown(lock, journal)
            {
                let fault = unused.iter().position(|it| it.explains(lock));
                unused.remove(fault.ok_or("a delivery was used up without a fault")?);
            }
        }
        Ok(())
    }

    /// Whether a member has released a lock during its shutdown, after a call under it had failed.
    fn has_failed_at_shutdown(&self, lock: &ShareLock, journal: &Journal) -> bool {
        let is_leaving = journal.shutdowns.get(&*lock.process).is_some_and(|since| *since <= lock.until);
        let is_failure = |call: &Call| {
            call.process == *lock.process && call.began >= lock.from && call.succeeded.is_none()
        };

        is_leaving
            && lock.end == Some(LockEnd::Released)
            && self.calls.iter().any(|(call, _)| is_failure(call))
    }

    /// Whether a lock is that of a first delivery. A move of the leader undoes a delivery, so a record can have several.
    fn is_first_delivery(&self, lock: &ShareLock) -> bool {
        let mut earlier = self.record.locks.iter().take_while(|other| *other != lock);
        earlier.all(|other| other.end == Some(LockEnd::LeaderMoved))
    }

    /// The lock that a member may have ended by a return: a first delivery that it has released without a call.
    fn possible_return(&self) -> Option<&ShareLock> {
        let lock = self.record.locks.iter().find(|lock| lock.end != Some(LockEnd::LeaderMoved))?;
        let is_under_lock = |call: &Call| {
            call.process == *lock.process && call.delivery_count == Some(1) && call.began >= lock.from
        };
        let has_call = self.calls.iter().any(|(call, _)| is_under_lock(call));

        (self.scene.plan.allows_returns() && lock.end == Some(LockEnd::Released) && !has_call).then_some(lock)
    }

    fn waits(&self) -> impl Iterator<Item = Wait> {
        self.record.locks.iter().map(|lock| {
            let begun = self.calls.iter().map(|(call, _)| call.began).filter(|began| *began >= lock.from);
            Wait {
                process: Arc::clone(&lock.process),
                member: Arc::clone(&lock.member),
                is_first_delivery: self.is_first_delivery(lock),
                from: lock.from,
                until: begun.fold(lock.until, Instant::min),
            }
        })
    }

    /// Each call belongs to a delivery, and each delivery has at most one success.
    fn check_calls(&self) -> Result<(), &'static str> {
        let locks = &self.record.locks;
        for (call, output) in &self.calls {
            // a member finishes a last delivery even without its lock
            let is_last = call.delivery_count.map(u32::from) == Some(self.scene.plan.delivery_limit);
            if is_last && self.keeps_last_deliveries() {
                return Err("a last delivery had a call instead of a dead letter");
            }
            let is_its = |(index, lock): (usize, &ShareLock)| {
                let earlier = locks[..index].iter().filter(|it| it.end != Some(LockEnd::LeaderMoved)).count();
                *lock.process == call.process && lock.from <= call.began && call.delivery_count == Some(earlier as u16 + 1)
                    // a member knows when a lock expires, but learns of its other ends only later
                    && (lock.end != Some(LockEnd::Expired) || call.began <= lock.until || is_last)
            };
            if !locks.iter().enumerate().any(is_its) {
                return Err("a call had no lock with its delivery count");
            }
            if output.is_some() && call.succeeded.is_none() {
                return Err("the output of a failed call was stored");
            }
        }
        let successes = self.calls.iter().filter(|(call, _)| call.succeeded.is_some()).count();
        // the crash of an actor can lose a result and keep the lock
        if successes > locks.len() && !self.scene.has(Feature::Crashes) {
            return Err("one delivery was handled twice");
        }
        Ok(())
    }
}

/// No job that must run alone begins during the call of another of its topic. Only a shutdown or a lost lock allows that.
fn check_isolation(scene: &Scene, journal: &Journal) -> Result<(), String> {
    if !scene.plan.is_calm() || scene.has(Feature::Shutdowns) {
        return Ok(());
    }

    let is_isolated = |call: &&Call| call.delivery_count.is_some_and(|count| scene.plan.is_isolated(count));
    let isolated = Vec::from_iter(journal.calls.values().filter(is_isolated));

    for (index, first) in isolated.iter().enumerate() {
        let is_beside = |second: &&&Call| {
            second.process == first.process
                && second.record.0.topic == first.record.0.topic
                && first.succeeded.is_some_and(|ended| second.began < ended)
        };
        if let Some(second) = isolated[index + 1..].iter().find(is_beside) {
            return Err(format!(
                "two jobs that must run alone ran together: {:?}, {:?}",
                first.record, second.record
            ));
        }
    }
    Ok(())
}

/// Checks every offset of the inputs, and counts their fates.
pub fn check(scene: &Scene) -> Result<(), String> {
    let mut journal = scene.journal();
    let outputs = journal.stored(scene, OUTPUT, |it| it.text().parse::<u64>().ok());
    let letters = journal.stored(scene, DEAD_LETTERS, |it| {
        it.dead_letter().map(|it| (TopicPartition::new(it.topic, it.partition), it.offset))
    });
    let mut calls = BTreeMap::<_, Vec<_>>::new();
    for (number, call) in &journal.calls {
        calls.entry(call.record.clone()).or_default().push((call, outputs.get(number).copied()));
    }
    let mut events =
        vec![if scene.plan.is_calm() && journal.faults.is_empty() { "calm runs" } else { "troubled runs" }];
    let earned = fairness::Earned::by(journal.calls.values());
    let mut returns = Vec::new();

    for partition in scene.partitions() {
        let jobs = scene.brokers().records(&partition).expect("the inputs are valid");
        let jobs = BTreeMap::from_iter(jobs.iter().map(|job| (job.offset, job.text())));
        let mut waits = Vec::new();

        for record in &scene.brokers().share_records(GROUP, &partition) {
            let id = (partition.clone(), record.offset);
            let evidence = Evidence {
                scene,
                record,
                calls: calls.remove(&id).unwrap_or_default(),
                letter: letters.get(&id).copied(),
            };
            let explain = |wrong| format!("{wrong}: {partition}{}", describe(scene, record));
            let job = jobs.get(&record.offset).map(String::as_str);
            if job == Some(SLOW_JOB) {
                waits.extend(evidence.waits());
            }

            events.push(evidence.check_state(job).map_err(explain)?);
            evidence.check_locks(&journal).map_err(explain)?;
            evidence.check_calls().map_err(explain)?;

            let has_no_fault = |lock: &&ShareLock| !journal.faults.iter().any(|fault| fault.explains(lock));
            if let Some(lock) = evidence.possible_return().filter(has_no_fault) {
                returns.push(Arc::clone(&lock.process));
                events.push("returned");
            }
            events.extend((record.locks.len() > 1).then_some("redelivered"));
            events.extend(
                record
                    .locks
                    .iter()
                    .filter(|it| it.until - it.from > scene.plan.lock)
                    .map(|_| "renewed locks"),
            );
        }

        // a fetch that was meant to cross a gap can get released records instead
        if !scene.has(Feature::Compaction) {
            let checked = fairness::check_hoarding(&scene.plan, &waits, journal.most_places, &earned);
            checked.map_err(|wrong| format!("{wrong} in {partition}"))?;
        }
    }

    fairness::check_returns(&returns, &earned)?;
    check_isolation(scene, &journal)?;
    events.into_iter().for_each(|event| _ = journal.count(event));
    Ok(())
}

/// The offset, state and locks of a record, with the times of the event log.
pub fn describe(scene: &Scene, record: &ShareRecord) -> String {
    let time = |at: Instant| (at + TROUBLED - scene.calm_at).as_secs_f64();
    let lock = |it: &ShareLock| {
        format!("{} from {:.3} to {:.3} ({:?})", it.process, time(it.from), time(it.until), it.end)
    };
    format!(
        "@{} is {:?}, after the locks {:?}",
        record.offset,
        record.state,
        Vec::from_iter(record.locks.iter().map(lock))
    )
}
