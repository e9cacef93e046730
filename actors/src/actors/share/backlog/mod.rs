//! The acquired records of a subscription, from which all its streams take their work.
//!
//! A *place* is the capacity for one handler call: 4 streams with 8 concurrent calls each have 32 places. A
//! *probe* is a fetch of a single record, which shows whether a partition's next record is near its delivery
//! limit.
//!
//! A partition is *held back* while it is stopped, or has as many [stalled records](StalledRecord) as the
//! handlers have places. It is then neither fetched nor delivered, and its records leave their room to the
//! other partitions. A pause only ends the fetches, because a record that stays locked would block its
//! partition for the whole group.
//!
//! A quick subscription holds many records in advance. If they wait for too long, it *returns* most of them
//! to the brokers. Its [`Demand`] decides how many, and `returns.rs` how fast.
//!
//! Records near their delivery limit wait apart from the others, in the [`Isolation`].

mod state;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::Waker;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::share_fetch::Ack;
use kafka_troupe_proto::share::{Demand, Portion, Risk};
use tokio::sync::Notify;

use super::isolation::Isolation;
use super::job::{Job, JobState, Work};
use super::runs::RecordRun;
use super::slice::{FinishedRange, Slice};
use super::{MemberParts, StalledRecord, now};
use crate::base::actor_meter::ActorMeter;
use crate::base::mailbox::Outlet;
use crate::base::sync::lock;
use crate::data::record::locked::Lock;
use crate::data::registry::{Halt, HaltReason, TopicRegistry};
pub(super) use state::RoomFreed;
use state::{FinishedCount, PartitionState, State};

/// How long the other subscriptions wait for the response to a probe.
const PROBE_PERMIT_TIME: Duration = Duration::from_secs(1);

/// See the [module documentation](self). No code of the application runs under its lock.
pub(crate) struct Backlog {
    state: Mutex<State>,
    registry: Arc<TopicRegistry>,
    /// Notified when an operator has acted, or a lock is lost.
    pub(super) changed: Notify,
}

impl Backlog {
    /// A backlog for one stream for each of the `handlers`, each of which has up to `window` records at once.
    pub(super) fn new(parts: &MemberParts, handlers: &[ActorMeter], window: usize) -> Self {
        /// Limits the wait of a fetch, because renewals queue behind it.
        const LONGEST_FETCH_WAIT: Duration = Duration::from_millis(500);

        let config = &parts.config;
        let fetch_wait = config.fetch_wait_max.min(LONGEST_FETCH_WAIT);
        let streams = handlers.len();
        let places = streams.saturating_mul(window).min(i32::MAX as usize);

        let state = State {
            streams,
            places,
            max_queued_bytes: streams.saturating_mul(config.queued_max_bytes as usize),
            max_unstored_bytes: streams.saturating_mul(config.output_max_bytes as usize),
            demand: Demand::new(places, config.share_max_records, fetch_wait),
            isolation: Isolation::new(config.handler_stuck, parts.call_timeout),
            probe_permit: parts.probe_permit.clone(),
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

    /// Whether the partition may be fetched.
    pub(super) fn wants(&self, key: &TopicPartition) -> bool {
        let is_paused = self.pauses(key).next().is_some();
        let state = self.state();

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

    /// See [`Demand::set_delivery_limit`].
    pub(super) fn set_delivery_limit(&self, deliveries: Option<u16>) {
        self.state().demand.set_delivery_limit(deliveries);
    }

    /// See [`Demand::set_back`].
    pub(super) fn set_back(&self) {
        self.state().demand.set_back();
    }

    /// Whether the handlers are so quick that a limit which cannot grow may slow them down.
    pub(super) fn is_limited(&self) -> bool {
        self.state().demand.is_limited()
    }

    /// Reserves room for a fetch, until [`withdraw`](Self::withdraw). Otherwise the fetcher gets
    /// [`RoomFreed`] later.
    pub(super) fn reserve(&self, broker: i32) -> Option<Portion> {
        let mut state = self.state();
        if state.is_draining {
            return None;
        }

        let held = state.held_records();
        let now = now();

        if state.demand.needs_probe(broker) && !state.is_isolating() {
            let has_permit = state.probe_permit.take(now, PROBE_PERMIT_TIME);
            if !has_permit {
                return None;
            }
        }

        let portion = state.demand.reserve(broker, held, now);
        match portion {
            Some(_) => state.wake_next(),
            None => state.release_probe_permit(),
        }
        portion
    }

    /// Ends a fetcher's reservation, or its wait for one.
    pub(super) fn withdraw(&self, broker: i32) {
        let mut state = self.state();
        state.demand.withdraw(broker);
        state.wake_next();
    }

    /// Queues the records of a fetch, which took `round_trip` beyond the wait that it allowed.
    pub(super) fn add(&self, runs: Vec<RecordRun>, round_trip: Duration) {
        let mut state = self.state();
        state.demand.note_round_trip(round_trip);
        if runs.is_empty() {
            return;
        }

        if runs.iter().any(|run| run.lock.delivery > 1) {
            state.demand.set_back();
        }

        // A record near its delivery limit suggests a crash of a member, which may have held records of any
        // partition.
        if runs.iter().any(|run| run.lock.risk > Risk::Low) {
            for partition in state.partitions.values_mut() {
                partition.is_probed = false;
            }
        } else if !state.demand.is_probe_in_flight() && !state.isolation.has_active(now()) {
            state.isolation.end_crash_loop();
        }

        let mut queued = state.queued;
        for run in runs {
            queued += run.records.len();
            state.partition(&run.lock.partition).unfinished += run.records.len();

            if run.lock.is_isolated() {
                // If another subscription has the permit, it is too late to keep their records apart.
                state.probe_permit.take(now(), state.isolation.max_wait());
                state.isolation.add(run, now());
            } else {
                state.runs.add(run);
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

    /// Ends the waits whose time is over, and returns records that have waited for too long. The fetchers
    /// call this at each tick.
    pub(super) fn review(&self) {
        let slices = Vec::from_iter(self.state().slices.iter().filter_map(Weak::upgrade));
        for slice in slices {
            self.flush(&mut lock(&slice));
        }
        self.release_unreachable();

        let mut state = self.state();
        if state.isolation.is_in_use() {
            state.release_probe_permit();
            if state.queued > 0 {
                state.wake_drivers();
            }
        }

        let returns = state.take_returns(&self.registry, now());
        drop(state);

        for run in returns {
            let offsets = run.offsets();
            run.lock.note_returned(offsets.clone());
            self.finish([FinishedRange { lock: run.lock, offsets, ack: Ack::Release, bytes: 0 }]);
        }
    }

    /// Releases the queued records that can afford that, if no handler will begin them.
    fn release_unreachable(&self) {
        let mut state = self.state();
        if !state.has_no_place {
            return;
        }

        let mut runs = state.isolation.take_releasable();
        runs.extend(std::iter::from_fn(|| state.runs.take(0, usize::MAX)));

        let retries = std::mem::take(&mut state.retries);
        let (kept, retries): (VecDeque<_>, VecDeque<_>) =
            retries.into_iter().partition(|job| job.locked().lock.is_last);
        state.retries = kept;

        let queued = state.queued - retries.len() - runs.iter().map(|run| run.records.len()).sum::<usize>();
        state.set_queued(queued);
        drop(state);

        let released = |run: RecordRun| FinishedRange {
            offsets: run.offsets(),
            lock: run.lock,
            ack: Ack::Release,
            bytes: 0,
        };
        self.finish(runs.into_iter().map(released));
        for job in retries {
            self.finish_job(&job, Ack::Release);
        }
    }

    /// Stops the partition of unreadable records. Returns `false` if an operator has already given up their
    /// batch.
    ///
    /// A batch with the offsets 0 to 99 can take several fetches. One skip covers all of them, also the later
    /// ones.
    pub(super) fn add_unreadable(&self, unreadable: StalledRecord) -> bool {
        let mut state = self.state();
        if state.partition(&unreadable.lock.partition).skipped_batch == Some(unreadable.next()) {
            return false;
        }

        state.add_stalled(unreadable);
        true
    }

    /// Ends the waits of the partition's records whose locks are lost.
    pub(super) fn locks_lost(&self, key: &TopicPartition) {
        self.set_back();

        // Unreadable records have no job that could notice the loss and remove their entry.
        self.retain_stalled(key, |stalled| !(stalled.is_unreadable() && stalled.lock.has_ended()));
    }

    /// Changes or removes the stalled records of a partition, and wakes the jobs that wait.
    fn retain_stalled(&self, key: &TopicPartition, mut is_kept: impl FnMut(&mut StalledRecord) -> bool) {
        let mut state = self.state();
        state.partition(key).stalled.retain(|_, stalled| is_kept(stalled));
        state.review_stalled(key);
        self.changed.notify_waiters();
    }
}

/// What the streams do.
impl Backlog {
    /// Takes a retry, or new records for the free places or for a millisecond. Otherwise `waker` is woken
    /// later.
    pub(super) fn take(&self, stream: u32, free_places: usize, waker: &Waker) -> Option<Work> {
        let mut state = self.state();
        if std::mem::take(&mut state.has_no_place) {
            state.wake_fetchers();
        }

        let Some(work) = state.take(free_places) else {
            state.idle_drivers.insert(stream, waker.clone());
            return None;
        };

        let queued = state.queued - work.records();
        state.set_queued(queued);
        Some(work)
    }

    /// Returns an empty slice for a new driver.
    pub(super) fn add_slice(&self) -> Arc<Mutex<Slice>> {
        let slice = Arc::default();

        let mut state = self.state();
        state.slices.retain(|earlier| earlier.strong_count() > 0);
        state.slices.push(Arc::downgrade(&slice));
        slice
    }

    /// Counts the finished records of a slice, and returns its others for any stream to take.
    pub(super) fn flush(&self, slice: &mut Slice) {
        if !slice.finished.is_empty() {
            self.finish(slice.finished.drain(..));
        }

        if let Some(run) = slice.run.take()
            && !run.records.is_empty()
        {
            self.put_back(Work::New(run));
        }
    }

    /// Adds `change` to the number of running handlers.
    pub(super) fn count_drivers(&self, change: isize) {
        let mut state = self.state();
        state.drivers = state.drivers.saturating_add_signed(change);
        state.wake_fetchers();
    }

    /// Returns unfinished records, for any stream to take.
    pub(super) fn put_back(&self, work: Work) {
        let mut state = self.state();
        let queued = state.queued + work.records();
        state.set_queued(queued);

        match work {
            Work::New(run) if run.lock.is_isolated() => {
                state.isolation.deactivate(&run.lock, &run.offsets());
                state.isolation.add(run, now());
            }
            Work::New(run) => state.runs.put_back(run),
            Work::Again(job) => state.retries.push_back(job),
        }
        state.wake_drivers();
    }

    /// Counts finished records, and passes their acknowledgements to their fetchers.
    pub(super) fn finish(&self, ranges: impl IntoIterator<Item = FinishedRange>) {
        let mut state = self.state();
        let now = now();

        for FinishedRange { lock, offsets, ack, bytes } in ranges {
            let records = (offsets.end - offsets.start) as usize;
            state.partition(&lock.partition).unfinished -= records;

            if ack != Ack::Release {
                state.demand.count_finished(records, now);
                state.finished.records += records as u64;
                state.finished.bytes += bytes;
            }

            if lock.is_isolated() {
                state.isolation.finished(&lock, &offsets, now);
                state.wake_drivers();
            }

            lock.finish(offsets, ack);
        }

        if state.isolation.has_outlasting_calls() {
            let calls = state.other_work().calls;
            state.isolation.note_calls(calls);
        }
        state.wake_next();
    }

    /// Finishes one record, and removes it from the stalled ones.
    pub(super) fn finish_job(&self, job: &Job, ack: Ack) {
        let lock = &job.locked().lock;
        let range =
            FinishedRange { lock: Arc::clone(lock), offsets: job.offsets(), ack, bytes: job.record.size() };
        self.finish([range]);

        if let Some(stall_id) = job.stall_id() {
            let mut state = self.state();
            state.partition(&lock.partition).stalled.remove(&stall_id);
            state.review_stalled(&lock.partition);
        }
    }

    /// Lists a record as stalled or updates its entry, unless an operator has given the record up.
    pub(super) fn report_stalled(&self, job: &mut Job, stalled: StalledRecord) {
        let mut state = self.state();
        let key = stalled.lock.partition.clone();

        // An isolated record that may never finish must not keep the member from all other records.
        if stalled.stop.is_some() {
            let was_active = state.isolation.deactivate(&stalled.lock, &stalled.offsets);
            if was_active {
                state.review_stalled(&key);
            }
        } else if stalled.has_retry_limit {
            state.isolation.backs_off(&stalled.lock, &stalled.offsets, now());
        } else {
            state.isolation.waits_without_end(&stalled.lock, &stalled.offsets, now());
        }

        let Some(stall_id) = job.stall_id() else {
            let stall_id = state.add_stalled(stalled);
            job.history.get_or_insert_default().stall_id = Some(stall_id);
            return;
        };

        let Some(known) = state.partition(&key).stalled.get_mut(&stall_id) else { return };
        let has_stop_changed = known.stop != stalled.stop;
        *known = StalledRecord { since: known.since, ..stalled };
        if has_stop_changed {
            state.review_stalled(&key);
        }
    }

    pub(super) fn state_of(&self, job: &Job) -> JobState {
        let Some(stall_id) = job.stall_id() else { return JobState::Runnable };

        let mut state = self.state();
        match state.partition(&job.locked().lock.partition).stalled.get(&stall_id) {
            None => JobState::GivenUp,
            Some(stalled) if stalled.stop.is_some() => JobState::Stopped,
            Some(_) => JobState::Runnable,
        }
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
    /// Begins a pause for this reason, or ends it if there is none. Returns whether the partition was paused
    /// before.
    pub(crate) fn set_pause(&self, key: &TopicPartition, why: Option<&str>) -> bool {
        let mut state = self.state();
        let pause = &mut state.partition(key).pause;
        let was_paused = pause.is_some();

        match why {
            // An earlier pause keeps its reason and its time.
            Some(_) if was_paused => {}
            Some(why) => *pause = Some(Halt::now(why)),
            None => *pause = None,
        }
        was_paused
    }

    /// The partition's own pause, and that of its topic.
    pub(crate) fn pauses(&self, key: &TopicPartition) -> impl Iterator<Item = (HaltReason, Halt)> + use<> {
        let own = self.state().partitions.get(key).and_then(|partition| partition.pause.clone());
        let own = own.map(|halt| (HaltReason::Paused, halt));
        let of_topic = self.registry.topic_pause(&key.topic).map(|halt| (HaltReason::TopicPaused, halt));

        own.into_iter().chain(of_topic)
    }

    /// Delivers the stopped records of a partition again. Unreadable ones must be released for that.
    pub(crate) fn retry(&self, key: &TopicPartition) {
        self.registry.give_up_counts.restart_count(key);

        self.retain_stalled(key, |stalled| {
            let is_unreadable = stalled.is_unreadable();
            if is_unreadable {
                stalled.lock.finish(stalled.offsets.clone(), Ack::Release);
            }

            stalled.stop = None;
            !is_unreadable
        });
    }

    /// Delivers the records again that have found the application's actor ended.
    pub(super) fn retry_for_new_actor(&self) {
        for waiting in self.stalled_records().iter().filter(|stalled| stalled.awaits_actor()) {
            self.retain_stalled(&waiting.lock.partition, |stalled| {
                if stalled.awaits_actor() {
                    stalled.stop = None;
                }
                true
            });
        }
    }

    /// Acknowledges a record, or all of an unreadable batch, whatever a handler still does with it.
    pub(crate) fn give_up(&self, target: &StalledRecord, ack: Ack) {
        let key = &target.lock.partition;
        if target.is_unreadable() {
            self.state().partition(key).skipped_batch = Some(target.next());
        }

        // The record of a stuck call may not be listed as stalled.
        target.lock.finish(target.offsets.clone(), ack);
        self.state().isolation.give_up(&target.lock, &target.offsets);

        // The parts of an unreadable batch can have several locks, and all have the same end.
        self.retain_stalled(key, |stalled| {
            let is_given_up =
                stalled.next() == target.next() && stalled.is_unreadable() == target.is_unreadable();
            if is_given_up {
                stalled.lock.finish(stalled.offsets.clone(), ack);
            }
            !is_given_up
        });
    }

    /// Ends the fetches and releases the queued records, until a driver has a free place again.
    pub(crate) fn give_up_places(&self) {
        let mut state = self.state();
        state.has_no_place = true;

        // A stuck call may have ended just now.
        state.wake_drivers();
    }

    /// The stalled records by partition, oldest first.
    pub(crate) fn stalled_records(&self) -> Vec<StalledRecord> {
        self.state().all_stalled().cloned().collect()
    }

    pub(crate) fn finished_count(&self) -> FinishedCount {
        self.state().finished
    }

    /// Ends all fetching. Returns whether each acquired record is finished or stopped.
    pub(crate) fn drain(&self) -> bool {
        let mut state = self.state();
        if !state.is_draining {
            state.is_draining = true;
            state.wake_drivers();
        }

        let is_drained = |partition: &PartitionState| partition.unfinished <= partition.stopped_records();
        !state.demand.is_fetching() && state.partitions.values().all(is_drained)
    }
}
