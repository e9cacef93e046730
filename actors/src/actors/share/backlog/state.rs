//! Decides which record a driver gets next, how much may be fetched, and what is returned.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, Weak};
use std::task::Waker;
use std::time::Duration;

use actix::Message;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::share::Demand;

use crate::actors::share::isolation::{Isolation, OtherWork};
use crate::actors::share::job::{Job, Work};
use crate::actors::share::returns::Returns;
use crate::actors::share::runs::{RecordRun, Runs};
use crate::actors::share::slice::Slice;
use crate::actors::share::{ProbePermit, StalledRecord, now};
use crate::base::mailbox::Outlet;
use crate::base::occupancy::Stay;
use crate::data::record::locked::Lock;
use crate::data::registry::{Halt, TopicRegistry};

/// A count of held records that leaves no room for a fetch, and to which the reserved records can still be
/// added.
const NO_ROOM: usize = usize::MAX / 2;

/// The handlers have room for the records of a fetcher that has asked in vain.
#[derive(Message)]
#[rtype(result = "()")]
pub(in crate::actors::share) struct RoomFreed;

/// The records that the handlers have accepted or rejected.
#[derive(Clone, Copy, Default)]
pub(crate) struct FinishedCount {
    pub(crate) records: u64,
    /// The bytes of their keys and values.
    pub(crate) bytes: u64,
}

/// All that a backlog keeps behind its lock.
#[derive(Default)]
pub(super) struct State {
    pub(super) streams: usize,
    /// The most calls that all streams together have at once.
    pub(super) places: usize,
    /// Fetching stops while the deliverable `runs` have this many bytes.
    pub(super) max_queued_bytes: usize,
    /// No driver gets work while `unstored_bytes` is at least this.
    pub(super) max_unstored_bytes: usize,
    pub(super) partitions: BTreeMap<TopicPartition, PartitionState>,
    /// The records that have had no call yet, except for the isolated ones.
    pub(super) runs: Runs,
    /// The records that have returned for another call.
    pub(super) retries: VecDeque<Job>,
    pub(super) isolation: Isolation,
    pub(super) returns: Returns,
    pub(super) probe_permit: ProbePermit,
    /// The records in `runs`, `retries` and `isolation`.
    pub(super) queued: usize,
    /// Counts an equal part of the queued records as waiting for each stream's handler.
    pub(super) waiting: Vec<Stay>,
    pub(super) demand: Demand,
    /// By broker id.
    pub(super) fetchers: BTreeMap<i32, Outlet<RoomFreed>>,
    /// The drivers that have asked for work in vain, by stream.
    pub(super) idle_drivers: BTreeMap<u32, Waker>,
    /// What the drivers keep to themselves.
    pub(super) slices: Vec<Weak<Mutex<Slice>>>,
    /// The number of running handlers. Nothing is fetched while there is none.
    pub(super) drivers: usize,
    pub(super) last_stall_id: u64,
    /// The output of successful calls that the brokers have yet to store.
    pub(super) unstored_bytes: usize,
    /// A record has stopped the whole subscription.
    pub(super) is_stopped: bool,
    /// An operator has found all places taken by stuck calls, and no driver has asked for work since.
    pub(super) has_no_place: bool,
    /// A shutdown has begun: nothing more is fetched, and the acquired records are still handled.
    pub(super) is_draining: bool,
    pub(super) finished: FinishedCount,
}

#[derive(Default)]
pub(super) struct PartitionState {
    /// The readable records that are queued, with a driver or stalled.
    pub(super) unfinished: usize,
    /// By stall id, and so the oldest first.
    pub(super) stalled: BTreeMap<u64, StalledRecord>,
    pub(super) is_held_back: bool,
    /// A probe has shown that the partition's next record is far from its delivery limit.
    pub(super) is_probed: bool,
    pub(super) pause: Option<Halt>,
    /// The end of the last unreadable batch that an operator has given up.
    pub(super) skipped_batch: Option<i64>,
}

impl PartitionState {
    /// The number of `unfinished` records that have a [`Stop`](crate::actors::share::Stop).
    pub(super) fn stopped_records(&self) -> usize {
        self.stalled.values().filter(|stalled| stalled.stop.is_some() && !stalled.is_unreadable()).count()
    }
}

impl State {
    pub(super) fn partition(&mut self, key: &TopicPartition) -> &mut PartitionState {
        self.partitions.entry(key.clone()).or_default()
    }

    pub(super) fn all_stalled(&self) -> impl Iterator<Item = &StalledRecord> {
        self.partitions.values().flat_map(|partition| partition.stalled.values())
    }

    /// Whether new records of this partition may begin.
    pub(super) fn delivers(&self, key: &TopicPartition) -> bool {
        // A drain gives each record an attempt, because returning it would use up a delivery.
        if self.is_draining {
            return true;
        }

        !self.is_stopped && !self.is_held_back(key)
    }

    fn is_held_back(&self, key: &TopicPartition) -> bool {
        self.partitions.get(key).is_some_and(|partition| partition.is_held_back)
    }

    /// The records that count against the demand, or [`NO_ROOM`] if nothing may be fetched.
    pub(super) fn held_records(&self) -> usize {
        let queued_bytes = self.runs.bytes(|key| self.delivers(key));
        if queued_bytes >= self.max_queued_bytes || self.is_isolating() || self.has_no_place {
            return NO_ROOM;
        }

        self.moving_records()
    }

    /// The records that have a call or will soon get one.
    ///
    /// Isolated records that wait behind a hung one are not among them, so that they leave the places to
    /// ordinary records.
    fn moving_records(&self) -> usize {
        let moving = self.partitions.values().filter(|partition| !partition.is_held_back);
        let unfinished: usize =
            moving.map(|partition| partition.unfinished.saturating_sub(partition.stalled.len())).sum();
        let isolated = self.isolation.waiting_records().filter(|key| !self.is_held_back(key)).count();

        unfinished.saturating_sub(isolated)
    }

    /// Whether nothing may be fetched, because a record is handled alone or waits for that.
    pub(super) fn is_isolating(&self) -> bool {
        self.isolation.forbids_fetches(|key| self.delivers(key), now())
    }

    /// Lets other subscriptions probe, unless this one still needs the permit. Their fetchers ask again at
    /// their next tick.
    pub(super) fn release_probe_permit(&self) {
        if !self.is_isolating() && !self.demand.is_probe_in_flight() {
            self.probe_permit.release();
        }
    }

    pub(super) fn other_work(&self) -> OtherWork {
        let unfinished: usize = self.partitions.values().map(|partition| partition.unfinished).sum();
        let stalled = self.all_stalled().filter(|stalled| !stalled.is_unreadable()).count();
        let queued = self.runs.records() + self.isolation.waiting_records().len();

        let calls = unfinished.saturating_sub(stalled + queued + self.isolation.given_up_records());
        OtherWork { calls, is_fetching: self.demand.is_fetching() }
    }

    /// Decides anew what is held back, after a change of the stalled records of this partition.
    pub(super) fn review_stalled(&mut self, key: &TopicPartition) {
        let places = self.places;
        let partition = self.partition(key);
        let is_stopped = partition.stalled.values().any(StalledRecord::stops_partition);
        partition.is_held_back = is_stopped || partition.stalled.len() >= places;

        if is_stopped || self.is_stopped {
            let is_any_stopping = self.all_stalled().any(StalledRecord::stops_subscription);
            self.is_stopped = is_any_stopping;
        }

        self.wake_drivers();
        self.wake_fetchers();
    }

    pub(super) fn set_queued(&mut self, queued: usize) {
        self.queued = queued;

        for (index, waiting) in self.waiting.iter_mut().enumerate() {
            waiting.resize(((queued + index) / self.streams) as u64);
        }
    }

    /// Chooses a driver's next work: a retry, or else an isolated record, or else other new records.
    pub(super) fn take(&mut self, free_places: usize) -> Option<Work> {
        if self.unstored_bytes >= self.max_unstored_bytes {
            return None;
        }

        // A record that has not begun when the shutdown ends loses a delivery too.
        if self.is_draining
            && let Some(run) = self.isolation.take_at_once()
        {
            return Some(Work::New(run));
        }

        let now = now();
        let next_isolated = self.isolation.next(|key| self.delivers(key));
        if let Some(job) = self.take_retry(next_isolated.is_some(), now) {
            return Some(Work::Again(job));
        }

        if self.isolation.is_alone(now) && !self.is_draining {
            return None;
        }

        if let Some(index) = next_isolated
            && !self.isolation.has_active(now)
        {
            let other_work = self.other_work();
            return self.isolation.begin(index, &other_work, now).map(Work::New);
        }

        self.take_new(free_places).map(Work::New)
    }

    /// Takes the first retry that no isolated record keeps from its call.
    fn take_retry(&mut self, has_next_isolated: bool, now: Duration) -> Option<Job> {
        if self.is_draining {
            return self.retries.pop_front();
        }

        let is_admitted = |job: &Job| {
            self.isolation.admits_retry(&job.locked().lock, &job.offsets(), has_next_isolated, now)
        };
        let index = self.retries.iter().position(is_admitted)?;
        let job = self.retries.remove(index)?;

        let lock = &job.locked().lock;
        if lock.is_isolated() {
            self.isolation.begin_retry(lock, &job.offsets(), now);
        }
        Some(job)
    }

    /// Takes one record for each free place, or as many as a stream finishes in a millisecond if that is
    /// more.
    fn take_new(&mut self, free_places: usize) -> Option<RecordRun> {
        let index = self.runs.find(|lock| self.delivers(&lock.partition))?;
        self.isolation.others_began();

        let most = free_places.max(self.demand.pace() / self.streams);
        self.runs.take(index, most)
    }

    /// Ends the streak if a record has waited for too long, and then takes the records that are to be
    /// returned.
    ///
    /// Those are the first in the queue, because the lowest offsets block the locks of their partition.
    pub(super) fn take_returns(&mut self, registry: &TopicRegistry, now: Duration) -> Vec<RecordRun> {
        let mut returns = Vec::new();
        let Some(tolerated_wait) = self.demand.tolerated_wait() else { return returns };

        // A shutdown ends each pause and stop, and would otherwise have to release all these records at its
        // deadline.
        let is_halted = |key: &TopicPartition| {
            let has_own_halt =
                |partition: &PartitionState| partition.is_held_back || partition.pause.is_some();
            let has_halt = self.is_stopped
                || self.partitions.get(key).is_some_and(has_own_halt)
                || registry.topic_pause(&key.topic).is_some();
            has_halt && !self.is_draining
        };
        if self.runs.review_waits(is_halted, now) < tolerated_wait {
            self.returns.end();
            return returns;
        }
        self.demand.set_back();

        let may_return = |lock: &Lock| lock.delivery == 1 && lock.is_open() && !is_halted(&lock.partition);
        let held = if self.is_draining {
            self.runs.records() + self.other_work().calls
        } else {
            self.moving_records()
        };
        let portion = self.returns.next_portion(self.demand.first_limit(), now);

        let mut excess = self.demand.excess(held).min(portion);
        while excess > 0
            && let Some(index) = self.runs.find(may_return)
            && let Some(run) = self.runs.take(index, excess)
        {
            excess -= run.records.len();
            self.demand.count_returned(run.records.len());
            returns.push(run);
        }

        let returned: usize = returns.iter().map(|run| run.records.len()).sum();
        self.set_queued(self.queued - returned);
        returns
    }

    pub(super) fn wake_drivers(&mut self) {
        for waker in std::mem::take(&mut self.idle_drivers).into_values() {
            waker.wake();
        }
    }

    pub(super) fn wake_fetchers(&self) {
        for fetcher in self.fetchers.values() {
            fetcher.do_send(RoomFreed);
        }
    }

    /// Wakes the fetcher that may fetch now, and the drivers if an isolated record waits to begin.
    pub(super) fn wake_next(&mut self) {
        self.release_probe_permit();

        if self.isolation.waiting_records().len() > 0 && !self.isolation.has_active(now()) {
            self.wake_drivers();
        }

        let held = self.held_records();
        let next_broker = self.demand.next(held, now());
        if let Some(fetcher) = next_broker.and_then(|broker| self.fetchers.get(&broker)) {
            fetcher.do_send(RoomFreed);
        }
    }

    /// Lists a record as stalled, and returns its stall id.
    pub(super) fn add_stalled(&mut self, stalled: StalledRecord) -> u64 {
        self.last_stall_id += 1;
        let stall_id = self.last_stall_id;

        let key = stalled.lock.partition.clone();
        self.partition(&key).stalled.insert(stall_id, stalled);
        self.review_stalled(&key);

        stall_id
    }
}
