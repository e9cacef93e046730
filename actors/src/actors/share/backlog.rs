//! The acquired records of a subscription, from which all its streams take their work.
//!
//! A partition is *held back* while it is stopped, or has as many records in [trouble](Trouble) as the handlers have places.
//! It is then neither fetched nor delivered, and its records leave their room to the other partitions. A pause only ends the
//! fetches, because a record that stays locked would block its partition for the whole group.
//!
//! Records near their delivery limit wait apart from the others, in the [`Isolation`].

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;
use std::time::Duration;

use actix::Message;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::records::RawRecord;
use kafka_troupe_proto::kafka::share_fetch::Ack;
use kafka_troupe_proto::share::{Demand, Portion, Risk};
use tokio::sync::Notify;

use super::isolation::Isolation;
use super::{MemberParts, ProbeRight, Stop, Trouble, now};
use crate::actors::stream_queue::Marks;
use crate::base::actor_meter::ActorMeter;
use crate::base::mailbox::Outlet;
use crate::base::occupancy::Stay;
use crate::base::sync::lock;
use crate::data::record::locked::{Lock, Locked};
use crate::data::record::{Record, SharedBatch};
use crate::data::registry::{Halt, HaltReason, TopicRegistry};

/// How long the other subscriptions wait for the response to a probe.
const PROBE_TIME: Duration = Duration::from_secs(1);

/// The handlers have room for the records of a fetcher that has asked in vain.
#[derive(Message)]
#[rtype(result = "()")]
pub(super) struct RoomFreed;

/// Records of one lock that no handler has had yet.
pub(super) struct Run {
    pub(super) lock: Arc<Lock>,
    pub(super) batch: Arc<SharedBatch>,
    pub(super) records: VecDeque<RawRecord>,
}

/// One record on its way through a handler.
pub(super) struct Job {
    pub(super) record: Record,
    pub(super) history: Option<Box<History>>,
}

/// The earlier attempts at a [`Job`].
#[derive(Default)]
pub(super) struct History {
    pub(super) failures: u32,
    pub(super) marks: Marks,
    /// Identifies the record's trouble.
    pub(super) ticket: Option<u64>,
}

impl Job {
    #[inline]
    pub(super) fn locked(&self) -> &Locked {
        self.record.locked().expect("a backlog has only locked records")
    }

    pub(super) fn offsets(&self) -> Range<i64> {
        self.record.offset()..self.record.offset() + 1
    }

    fn ticket(&self) -> Option<u64> {
        self.history.as_ref()?.ticket
    }
}

pub(super) enum Work {
    New(Run),
    Again(Job),
}

impl Work {
    fn records(&self) -> usize {
        match self {
            Self::New(run) => run.records.len(),
            Self::Again(_) => 1,
        }
    }
}

/// Consecutive records that need no more work.
pub(super) struct Done {
    pub(super) lock: Arc<Lock>,
    pub(super) offsets: Range<i64>,
    pub(super) ack: Ack,
    /// The bytes of their keys and values.
    pub(super) bytes: u64,
}

/// See the [module documentation](self). No code of the application runs under its lock.
pub(crate) struct Backlog {
    state: Mutex<State>,
    registry: Arc<TopicRegistry>,
    /// Notified when an operator has acted, or a lock is lost.
    pub(super) changed: Notify,
}

#[derive(Default)]
struct State {
    streams: usize,
    places: usize,
    max_queued_bytes: usize,
    max_unstored_bytes: usize,
    partitions: BTreeMap<TopicPartition, Partition>,
    runs: VecDeque<Run>,
    retries: VecDeque<Job>,
    isolation: Isolation,
    probe_right: ProbeRight,
    /// The records in `runs`, `retries` and `isolation`.
    queued: usize,
    /// Counts an equal part of the queued records as waiting for each stream's handler.
    waiting: Vec<Stay>,
    demand: Demand,
    fetchers: BTreeMap<i32, Outlet<RoomFreed>>,
    /// The drivers that have asked for work in vain, by stream.
    idle: BTreeMap<u32, Waker>,
    /// Nothing is fetched while no handler runs.
    drivers: usize,
    tickets: u64,
    unstored_bytes: usize,
    is_stopped: bool,
    is_draining: bool,
    /// The finished records and their bytes.
    counted: (u64, u64),
}

#[derive(Default)]
struct Partition {
    unfinished: usize,
    troubles: BTreeMap<u64, Trouble>,
    is_held_back: bool,
    /// A probe has shown that the partition's next record is far from its delivery limit.
    is_probed: bool,
    pause: Option<Halt>,
    /// The end of the last unreadable batch that an operator has given up.
    skipped_batch: Option<i64>,
}

impl State {
    fn partition(&mut self, key: &TopicPartition) -> &mut Partition {
        self.partitions.entry(key.clone()).or_default()
    }

    /// A drain gives each record an attempt, because returning it would use up a delivery.
    fn delivers(&self, key: &TopicPartition) -> bool {
        self.is_draining || !(self.is_stopped || self.partitions.get(key).is_some_and(|it| it.is_held_back))
    }

    /// The records that count against the demand.
    fn held(&self) -> usize {
        let queued = self.runs.iter().filter(|run| self.delivers(&run.lock.partition));
        let queued_bytes: usize = queued.map(|run| run.batch.batch.payload.len()).sum();
        if queued_bytes >= self.max_queued_bytes || self.is_isolating() {
            return usize::MAX / 2;
        }
        let moving = self.partitions.values().filter(|it| !it.is_held_back);
        moving.map(|it| it.unfinished.saturating_sub(it.troubles.len())).sum()
    }

    /// Whether a record is handled alone, or waits for that.
    fn is_isolating(&self) -> bool {
        self.isolation.has_turn() || self.isolation.next(|key| self.delivers(key)).is_some()
    }

    /// Lets other subscriptions probe, unless this one still needs the right. Their fetchers ask again at their next tick.
    fn release_probe_right(&self) {
        if !self.is_isolating() && !self.demand.is_probe_in_flight() {
            self.probe_right.release();
        }
    }

    /// Whether the streams have no record other than failing ones, and no fetch can bring any.
    fn is_quiet(&self) -> bool {
        let unfinished: usize = self.partitions.values().map(|partition| partition.unfinished).sum();
        let troubles = self.partitions.values().flat_map(|partition| partition.troubles.values());
        let failing = troubles.filter(|trouble| !trouble.is_unreadable()).count();
        let queued: usize = self.runs.iter().map(|run| run.records.len()).sum();

        unfinished <= failing + queued + self.isolation.waiting_records() && !self.demand.is_fetching()
    }

    /// Applies a change of a partition's troubles.
    fn review(&mut self, key: &TopicPartition) {
        let (places, partition) = (self.places, self.partition(key));
        let is_stopped =
            partition.troubles.values().any(|it| it.stop.is_some_and(|stop| stop != Stop::Reported));
        partition.is_held_back = is_stopped || partition.troubles.len() >= places;
        if is_stopped || self.is_stopped {
            let mut all = self.partitions.values().flat_map(|it| it.troubles.values());
            self.is_stopped = all.any(|it| matches!(it.stop, Some(Stop::Subscription | Stop::ActorEnded)));
        }
        self.wake_drivers();
        self.fetchers.values().for_each(|fetcher| fetcher.do_send(RoomFreed));
    }

    fn set_queued(&mut self, queued: usize) {
        self.queued = queued;

        for (index, waiting) in self.waiting.iter_mut().enumerate() {
            waiting.resize(((queued + index) / self.streams) as u64);
        }
    }

    /// Takes a retry, or new records for the `free` places or for a millisecond.
    fn take(&mut self, free: usize) -> Option<Work> {
        if self.unstored_bytes >= self.max_unstored_bytes {
            return None;
        }
        if self.is_draining {
            // a record that has not begun when the shutdown ends loses a delivery too
            if let Some(run) = self.isolation.take_at_once() {
                return Some(Work::New(run));
            }
        } else if self.isolation.has_turn() {
            let has_turn = |job: &Job| self.isolation.is_turn_of(&job.locked().lock, &job.offsets());
            let place = self.retries.iter().position(has_turn)?;
            return self.retries.remove(place).map(Work::Again);
        }

        if let Some(job) = self.retries.pop_front() {
            return Some(Work::Again(job));
        }
        if let Some(place) = self.isolation.next(|key| self.delivers(key)) {
            let is_alone = self.is_quiet();
            return self.isolation.begin(place, is_alone, now()).map(Work::New);
        }

        let at = self.runs.iter().position(|run| self.delivers(&run.lock.partition))?;
        self.isolation.others_began();

        let most = free.max(self.demand.pace() / self.streams);
        let run = &mut self.runs[at];
        if run.records.len() <= most {
            return self.runs.remove(at).map(Work::New);
        }

        let records = run.records.drain(..most).collect();
        Some(Work::New(Run { lock: Arc::clone(&run.lock), batch: Arc::clone(&run.batch), records }))
    }

    fn wake_drivers(&mut self) {
        std::mem::take(&mut self.idle).into_values().for_each(Waker::wake);
    }

    /// Wakes the fetcher that may fetch now, and the drivers if an isolated record waits for its turn.
    fn wake_next(&mut self) {
        self.release_probe_right();

        if self.isolation.waiting_records() > 0 && !self.isolation.has_turn() {
            self.wake_drivers();
        }

        let next = self.demand.next(self.held(), now()).and_then(|broker| self.fetchers.get(&broker));
        next.inspect(|fetcher| fetcher.do_send(RoomFreed));
    }

    fn add_trouble(&mut self, trouble: Trouble) -> u64 {
        self.tickets += 1;
        let (ticket, key) = (self.tickets, trouble.lock.partition.clone());
        self.partition(&key).troubles.insert(ticket, trouble);
        self.review(&key);
        ticket
    }
}

impl Backlog {
    pub(super) fn new(parts: &MemberParts, handlers: &[ActorMeter], window: usize) -> Self {
        /// Renewals queue behind a fetch.
        const LONGEST_WAIT: Duration = Duration::from_millis(500);
        /// How long an isolated record waits for other calls, if `troupe.handler.stuck.ms` is 0.
        const DEFAULT_PATIENCE: Duration = Duration::from_secs(30);

        let config = &parts.config;
        let patience = if config.handler_stuck.is_zero() { DEFAULT_PATIENCE } else { config.handler_stuck };
        let streams = handlers.len();
        let places = streams.saturating_mul(window).min(i32::MAX as usize);
        let state = State {
            streams,
            places,
            max_queued_bytes: streams.saturating_mul(config.queued_max_bytes as usize),
            max_unstored_bytes: streams.saturating_mul(config.output_max_bytes as usize),
            demand: Demand::new(places, config.share_max_records, config.fetch_wait_max.min(LONGEST_WAIT)),
            isolation: Isolation::new(patience),
            probe_right: parts.probe_right.clone(),
            waiting: handlers.iter().map(|handler| handler.enqueue(0)).collect(),
            ..State::default()
        };
        Self { state: Mutex::new(state), registry: Arc::clone(&parts.registry), changed: Notify::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

/// What the session and the fetchers do.
impl Backlog {
    /// Sets the fetchers that have partitions.
    pub(super) fn set_fetchers(&self, fetchers: BTreeMap<i32, Outlet<RoomFreed>>) {
        let mut state = self.state();
        state.demand.set_brokers(fetchers.len());
        state.fetchers = fetchers;
    }

    pub(super) fn wants(&self, key: &TopicPartition) -> bool {
        let (is_paused, state) = (self.pauses(key).next().is_some(), self.state());
        !is_paused && !state.is_draining && state.drivers > 0 && state.delivers(key)
    }

    /// Whether the partition's next record may be near its delivery limit, so that it must be fetched alone.
    pub(super) fn needs_probe(&self, key: &TopicPartition) -> bool {
        !self.state().partitions.get(key).is_some_and(|partition| partition.is_probed)
    }

    /// See [`Demand::set_probing`].
    pub(super) fn set_probing(&self, broker: i32, needs_probe: bool) {
        self.state().demand.set_probing(broker, needs_probe, now());
    }

    /// Notes that these partitions have no record near its delivery limit.
    pub(super) fn probed<'a>(&self, keys: impl IntoIterator<Item = &'a TopicPartition>) {
        let mut state = self.state();

        for key in keys {
            state.partition(key).is_probed = true;
        }
    }

    /// Whether the handlers are so quick that `troupe.share.max.records` may slow them down.
    pub(super) fn is_limited(&self) -> bool {
        self.state().demand.is_limited()
    }

    /// Reserves room for a fetch, until [`withdraw`](Self::withdraw). Otherwise the fetcher gets [`RoomFreed`] later.
    pub(super) fn reserve(&self, broker: i32) -> Option<Portion> {
        let mut state = Some(self.state()).filter(|it| !it.is_draining)?;
        let held = state.held();
        let now = now();

        let needs_right = state.demand.needs_probe(broker) && !state.is_isolating();
        if needs_right && !state.probe_right.take(now, PROBE_TIME) {
            return None;
        }

        let portion = state.demand.reserve(broker, held, now);
        match portion {
            Some(_) => state.wake_next(),
            None => state.release_probe_right(),
        }
        portion
    }

    pub(super) fn withdraw(&self, broker: i32) {
        let mut state = self.state();
        state.demand.withdraw(broker);
        state.wake_next();
    }

    pub(super) fn add(&self, runs: Vec<Run>, round_trip: Duration) {
        let mut state = self.state();
        state.demand.note_round_trip(round_trip);
        if runs.is_empty() {
            return;
        }

        // a member that has crashed held records of any partition
        if runs.iter().any(|run| run.lock.risk > Risk::Low) {
            state.partitions.values_mut().for_each(|partition| partition.is_probed = false);
        }

        let mut queued = state.queued;
        for run in runs {
            queued += run.records.len();
            state.partition(&run.lock.partition).unfinished += run.records.len();

            if run.lock.is_isolated() {
                // if another subscription has the right, it is too late to keep their records apart
                state.probe_right.take(now(), state.isolation.patience());
                state.isolation.add(run);
            } else {
                state.runs.push_back(run);
            }
        }
        state.set_queued(queued);
        state.wake_drivers();
    }

    /// Notes that the broker has confirmed the results of isolated records.
    pub(super) fn confirmed(&self, lock: &Arc<Lock>, offsets: &Range<i64>) {
        let mut state = self.state();
        state.isolation.confirmed(lock, offsets);
        state.wake_drivers();
        state.wake_next();
    }

    /// Lets an isolated record begin that has waited long enough for a hung call.
    pub(super) fn review_isolation(&self) {
        self.state().wake_next();
    }

    /// Stops the partition of unreadable records. Returns `false` if an operator has already given up their batch.
    pub(super) fn add_unreadable(&self, trouble: Trouble) -> bool {
        let mut state = self.state();
        let is_kept = state.partition(&trouble.lock.partition).skipped_batch != Some(trouble.next());
        is_kept.then(|| state.add_trouble(trouble)).is_some()
    }

    /// Ends the waits of the partition's records whose locks are lost.
    pub(super) fn locks_lost(&self, key: &TopicPartition) {
        self.change_troubles(key, |it| !(it.is_unreadable() && it.lock.has_ended()));
    }

    fn change_troubles(&self, key: &TopicPartition, mut is_kept: impl FnMut(&mut Trouble) -> bool) {
        let mut state = self.state();
        state.partition(key).troubles.retain(|_, it| is_kept(it));
        state.review(key);
        self.changed.notify_waiters();
    }
}

/// What the streams do.
impl Backlog {
    /// Takes a retry, or new records for the `free` places or for a millisecond. Otherwise `waker` is woken later.
    pub(super) fn take(&self, stream: u32, free: usize, waker: &Waker) -> Option<Work> {
        let mut state = self.state();
        let Some(work) = state.take(free) else {
            state.idle.insert(stream, waker.clone());
            return None;
        };

        let queued = state.queued - work.records();
        state.set_queued(queued);
        Some(work)
    }

    pub(super) fn count_drivers(&self, change: isize) {
        let mut state = self.state();
        state.drivers = state.drivers.saturating_add_signed(change);
        state.fetchers.values().for_each(|fetcher| fetcher.do_send(RoomFreed));
    }

    pub(super) fn put_back(&self, work: Work) {
        let mut state = self.state();
        let queued = state.queued + work.records();
        state.set_queued(queued);

        match work {
            Work::New(run) if run.lock.is_isolated() => {
                let offset = run.records[0].offset;
                state.isolation.end_turn_of(&run.lock, &(offset..offset + 1));
                state.isolation.add(run);
            }
            Work::New(run) => state.runs.push_front(run),
            Work::Again(job) => state.retries.push_back(job),
        }
        state.wake_drivers();
    }

    pub(super) fn finish(&self, all: impl IntoIterator<Item = Done>) {
        let (mut state, now) = (self.state(), now());
        for Done { lock, offsets, ack, bytes } in all {
            let records = (offsets.end - offsets.start) as usize;
            state.partition(&lock.partition).unfinished -= records;
            if ack != Ack::Release {
                state.demand.count_finished(records, now);
                state.counted = (state.counted.0 + records as u64, state.counted.1 + bytes);
            }
            if lock.is_isolated() {
                state.isolation.finished(&lock, &offsets);
                state.wake_drivers();
            }
            lock.finish(offsets, ack);
        }
        state.wake_next();
    }

    /// Finishes one record, and ends its trouble.
    pub(super) fn finish_job(&self, job: &Job, ack: Ack) {
        let lock = &job.locked().lock;
        self.finish([Done { lock: Arc::clone(lock), offsets: job.offsets(), ack, bytes: job.record.size() }]);
        if let Some(ticket) = job.ticket() {
            let mut state = self.state();
            state.partition(&lock.partition).troubles.remove(&ticket);
            state.review(&lock.partition);
        }
    }

    /// Adds or updates the trouble of a record, unless an operator has given the record up.
    pub(super) fn report(&self, job: &mut Job, trouble: Trouble) {
        let (mut state, key) = (self.state(), trouble.lock.partition.clone());
        if !trouble.has_retry_limit && state.isolation.end_turn_of(&trouble.lock, &trouble.offsets) {
            state.review(&key);
        }

        let Some(ticket) = job.ticket() else {
            job.history.get_or_insert_default().ticket = Some(state.add_trouble(trouble));
            return;
        };
        let Some(known) = state.partition(&key).troubles.get_mut(&ticket) else { return };
        let has_changed = known.stop != trouble.stop;
        *known = Trouble { since: known.since, ..trouble };
        if has_changed {
            state.review(&key);
        }
    }

    /// What the record stops. Returns `None` if an operator has given it up.
    pub(super) fn stop_of(&self, job: &Job) -> Option<Option<Stop>> {
        let Some(ticket) = job.ticket() else { return Some(None) };
        self.state().partition(&job.locked().lock.partition).troubles.get(&ticket).map(|it| it.stop)
    }

    /// Changes the bytes of output that wait to be stored. No call begins while they exceed their limit.
    pub(super) fn count_unstored(&self, bytes: isize) {
        let mut state = self.state();
        if state.unstored_bytes >= state.max_unstored_bytes {
            state.wake_drivers();
        }
        state.unstored_bytes = state.unstored_bytes.saturating_add_signed(bytes);
    }
}

/// What the application and its operators do.
impl Backlog {
    /// Begins or ends a pause. Returns whether the partition was paused before.
    pub(crate) fn set_pause(&self, key: &TopicPartition, why: Option<&str>) -> bool {
        let mut state = self.state();
        let pause = &mut state.partition(key).pause;
        let was_paused = pause.is_some();
        *pause = why.map(|why| pause.take().unwrap_or_else(|| Halt::now(why)));
        was_paused
    }

    pub(crate) fn pauses(&self, key: &TopicPartition) -> impl Iterator<Item = (HaltReason, Halt)> + use<> {
        let own = self.state().partitions.get(key).and_then(|it| it.pause.clone());
        let of_topic = self.registry.topic_pause(&key.topic).map(|it| (HaltReason::TopicPaused, it));
        own.map(|it| (HaltReason::Paused, it)).into_iter().chain(of_topic)
    }

    /// Delivers the stopped records of a partition again. Unreadable ones must be released for that.
    pub(crate) fn retry(&self, key: &TopicPartition) {
        self.registry.give_up_counts.renew(key);
        self.change_troubles(key, |it| {
            let is_unreadable = it.is_unreadable();
            if is_unreadable {
                it.lock.finish(it.offsets.clone(), Ack::Release);
            }
            it.stop = None;
            !is_unreadable
        });
    }

    /// Delivers the records again that have found the application's actor ended.
    pub(super) fn retry_for_new_actor(&self) {
        let awaits_actor = |trouble: &Trouble| trouble.stop == Some(Stop::ActorEnded);

        for waiting in self.troubles().iter().filter(|trouble| awaits_actor(trouble)) {
            self.change_troubles(&waiting.lock.partition, |trouble| {
                trouble.stop = trouble.stop.filter(|_| !awaits_actor(trouble));
                true
            });
        }
    }

    /// Acknowledges a record, or all of an unreadable batch, whatever a handler still does with it.
    pub(crate) fn give_up(&self, trouble: &Trouble, ack: Ack) {
        let key = &trouble.lock.partition;
        if trouble.is_unreadable() {
            self.state().partition(key).skipped_batch = Some(trouble.next());
        }
        trouble.lock.finish(trouble.offsets.clone(), ack);
        self.change_troubles(key, |it| {
            let is_given_up = (it.next(), it.is_unreadable()) == (trouble.next(), trouble.is_unreadable());
            if is_given_up {
                it.lock.finish(it.offsets.clone(), ack);
            }
            !is_given_up
        });
    }

    /// The troubles by partition, oldest first.
    pub(crate) fn troubles(&self) -> Vec<Trouble> {
        self.state().partitions.values().flat_map(|it| it.troubles.values().cloned()).collect()
    }

    /// The records that the handlers have finished, and their bytes.
    pub(crate) fn counted(&self) -> (u64, u64) {
        self.state().counted
    }

    /// Ends all fetching. Returns whether each acquired record is finished or stopped.
    pub(crate) fn drain(&self) -> bool {
        let mut state = self.state();
        if !std::mem::replace(&mut state.is_draining, true) {
            state.wake_drivers();
        }
        let stopped = |it: &Partition| {
            it.troubles.values().filter(|it| it.stop.is_some() && !it.is_unreadable()).count()
        };
        !state.demand.is_fetching() && state.partitions.values().all(|it| it.unfinished <= stopped(it))
    }
}
