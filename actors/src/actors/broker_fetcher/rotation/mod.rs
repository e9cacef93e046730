//! Plans fetch requests and applies their responses. No I/O.
//!
//! A partition is *quiet* while it has no lag, has nothing queued and is in the broker's fetch session.
//! Planning visits only the other, *active* partitions, so its cost follows the traffic and not the number of
//! partitions. A quiet partition becomes active when a response lists it, or when a periodic review finds it
//! changed.
//!
//! Before Fetch 3, a response has no total limit, so a request may list only some partitions. All of those
//! then move to the back of the rotation, even if they got no records; otherwise idle partitions would starve
//! the rest.

mod entry;
mod growth;
mod handover;
mod response;
mod waiting;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::error_code::Disposition;
use kafka_troupe_proto::kafka::fetch::{FetchPartition, TopicIds};
use tokio::time::Instant;

use super::budget::{Budget, Reservation};
use crate::actors::broker_fetcher::{Assigned, FailedPartition, FetchSettings};
use crate::data::registry::Credit;
pub(super) use entry::AddressedChunk;
use entry::{Entry, RequestState};
use growth::Growth;
pub(super) use growth::Timing;

/// The fetch wait while a partition is omitted for a full queue, so that idle partitions do not delay it once
/// it has room. The wait doubles while the same queues stay full, or they would cause 100 empty fetches per
/// second.
const SHORT_WAIT: Duration = Duration::from_millis(10);

/// The time that each partition adds to the interval between reviews, which keeps their cost per second
/// constant.
const REVIEW_PER_PARTITION: Duration = Duration::from_micros(200);
/// The longest interval between reviews. The log ends of quiet partitions are confirmed as often.
const LONGEST_REVIEW: Duration = Duration::from_secs(1);

/// The partitions of one fetch connection. They rotate: one that gets records moves to the back of the next
/// request.
#[derive(Default)]
pub(super) struct Rotation {
    entries: OrderedMap<TopicPartition, Entry>,
    /// Whether the partitions or their topic ids have changed since
    /// [`take_has_changed`](Self::take_has_changed).
    has_changed: bool,
    /// The partitions that are not quiet, and those removed since the last request.
    active: BTreeSet<TopicPartition>,
    /// Entries refer to their stream by its index, so a stream is removed only together with all entries.
    streams: Vec<Stream>,
    /// When [`review`](Self::review) next checks all quiet partitions for changes.
    next_review: Option<Instant>,
    /// Whether there was a review since the log ends of omitted partitions were last confirmed.
    was_reviewed: bool,
    /// The highest sort key that has been given out.
    next_order: u64,
    budget: Arc<Budget>,
    full: FullQueues,
    /// The number of record sets that have arrived.
    record_sets: u64,
    /// That number at the last throttled response.
    record_sets_at_throttling: u64,
    /// When the last record set arrived.
    records_arrived: Option<Instant>,
    /// When [`note_waiting`](Self::note_waiting) last visited the partitions.
    waiting_noted: Option<Instant>,
    /// When the first byte of the latest response arrived.
    response_began: Option<Instant>,
}

/// What the partitions of one stream have in common.
struct Stream {
    credit: Arc<Credit>,
    /// The number of the stream's entries that have a `quiet_epoch`.
    quiet: usize,
    /// The most bytes to request for one partition, as of the last plan. A change makes the quiet partitions
    /// active.
    partition_limit: usize,
    growth: Growth,
}

/// The partitions that had no room when the last request was made.
#[derive(Default)]
struct FullQueues {
    /// The partitions' sort keys, which change when they get records.
    orders: Vec<u64>,
    /// Starts at [`SHORT_WAIT`], and doubles with each request for which `orders` is unchanged.
    wait: Duration,
}

impl FullQueues {
    /// Returns the longest fetch wait, given the partitions that are full now.
    fn wait(&mut self, full: Vec<u64>) -> Duration {
        self.wait = if full == self.orders { self.wait.saturating_mul(2) } else { SHORT_WAIT };
        self.orders = full;

        if self.orders.is_empty() { Duration::MAX } else { self.wait }
    }
}

/// The features of the Fetch protocol that the next request can use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Support {
    /// Before Fetch 3: the request lists only as many partitions as fit in a response.
    PartitionLimits,
    /// A limit for the whole response.
    TotalLimit,
    /// That limit, and a session that has the partitions of the last request.
    Session,
}

/// What to do next.
pub(super) enum Plan {
    /// There is no partition to fetch.
    Idle,
    /// All queues are full: wait for credit from one of these streams.
    Full(Vec<Arc<Credit>>),
    /// Send a request.
    Ask(PlannedFetch),
}

/// The contents of the next fetch request.
pub(super) struct PlannedFetch {
    /// How long the broker may wait for data.
    pub(super) wait: Duration,
    /// The bytes reserved for the response.
    pub(super) reservation: Reservation,
    /// The limit of the response. Records past the reservation are accepted only while their stream has room.
    pub(super) max_bytes: usize,
    /// The active partitions to fetch, in request order.
    pub(super) partitions: Vec<(TopicPartition, FetchPartition)>,
    /// The partitions that the session must not fetch.
    pub(super) left_out: Vec<TopicPartition>,
}

/// The active partitions, by whether they can be fetched.
#[derive(Default)]
struct ActivePartitions {
    /// In request order.
    ready: Vec<ReadyPartition>,
    left_out: Vec<TopicPartition>,
    /// The sort keys of the partitions without room.
    full: Vec<u64>,
    /// By the index of the stream.
    streams: Vec<Counts>,
}

/// An active partition that has room for a fetch.
struct ReadyPartition {
    /// The entry's sort key.
    order: u64,
    key: TopicPartition,
}

/// The partitions of one stream in a plan.
#[derive(Clone, Copy, Default)]
struct Counts {
    ready: usize,
    /// Ready, and with lag.
    behind: usize,
    full: usize,
}

impl Rotation {
    pub(super) fn new(budget: Arc<Budget>) -> Self {
        Self { budget, ..Self::default() }
    }

    /// Appends a partition, replacing any earlier claim. `follows` means that the broker is not its leader.
    pub(super) fn add(&mut self, assigned: Assigned, follows: bool) {
        let stream = self.stream_of(&assigned);
        let order = self.take_order();
        self.insert(Entry::new(assigned, stream, follows, order));
    }

    /// Returns the index of the partition's stream, which is added if it is new.
    fn stream_of(&mut self, assigned: &Assigned) -> usize {
        let credit = &assigned.partition.credit;
        if let Some(index) = self.streams.iter().position(|stream| Arc::ptr_eq(&stream.credit, credit)) {
            return index;
        }

        self.streams.push(Stream {
            credit: Arc::clone(credit),
            quiet: 0,
            partition_limit: credit.share(),
            growth: Growth::default(),
        });
        self.streams.len() - 1
    }

    fn insert(&mut self, entry: Entry) {
        let key = entry.assigned.partition.topic_partition.clone();
        // A quiet entry that this one replaces must no longer be counted by its stream.
        self.activate(&key);
        self.active.insert(key.clone());
        self.entries.insert(key, entry);
        self.has_changed = true;
    }

    pub(super) fn remove(&mut self, partition: &TopicPartition) -> Option<Entry> {
        // The key stays active, so that the next request removes the partition from the broker's session.
        self.activate(partition);
        let removed = self.entries.remove(partition);
        self.has_changed |= removed.is_some();
        removed
    }

    /// Removes all partitions and returns them as failed.
    pub(super) fn fail_all(&mut self, disposition: Disposition, why: &str) -> Vec<FailedPartition> {
        let entries = std::mem::take(&mut self.entries);
        self.active.extend(entries.keys().cloned());
        self.streams.clear();

        entries.into_values().map(|entry| (entry.assigned.partition, disposition, why.to_owned())).collect()
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether a partition was added or removed, or has got a topic id, since the last call.
    pub(super) fn take_has_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// The ids of all topics, or `None` if they must be fetched by name.
    pub(super) fn topic_ids(&self) -> Option<TopicIds> {
        TopicIds::of(self.entries.iter().map(|(key, entry)| (&key.topic, entry.topic_id)))
    }

    fn active_entries(&self) -> impl Iterator<Item = &Entry> {
        self.active.iter().filter_map(|key| self.entries.get(key))
    }

    /// Whether an active partition of this stream can be fetched.
    pub(super) fn has_room_in(&self, credit: &Arc<Credit>, settings: &FetchSettings) -> bool {
        let mut entries =
            self.entries.values().filter(|entry| Arc::ptr_eq(&entry.assigned.partition.credit, credit));
        entries.any(|entry| entry.is_deliverable() && entry.has_room(settings))
    }

    /// Whether any partition is below its log's end.
    pub(super) fn is_behind(&self) -> bool {
        self.active_entries().any(Entry::is_behind)
    }

    /// Whether the last planned request asks for records that exist and have not come.
    pub(super) fn awaits_records(&self) -> bool {
        self.active_entries().any(Entry::awaits_records)
    }

    /// Makes a quiet partition active, so that planning visits it again.
    fn activate(&mut self, key: &TopicPartition) {
        let Some(entry) = self.entries.get_mut(key) else { return };

        if entry.quiet_epoch.is_some() {
            entry.quiet_epoch = None;
            self.streams[entry.stream].quiet -= 1;
            self.active.insert(key.clone());
        }
    }

    /// Activates the quiet partitions that must be requested differently. A change of the session or of a
    /// whole stream is found at once; a change of one partition, such as a pause or its first topic id, at
    /// the next review.
    fn review(&mut self, support: Support) {
        let mut changed = Vec::with_capacity(self.streams.len());
        for stream in &mut self.streams {
            let old_limit = std::mem::replace(&mut stream.partition_limit, stream.credit.share());
            let is_changed = stream.quiet > 0
                && (support != Support::Session
                    || old_limit != stream.partition_limit
                    || stream.credit.free_bytes() == 0);
            changed.push(is_changed);
        }

        let now = Instant::now();
        if !changed.contains(&true) && self.next_review.is_some_and(|at| now < at) {
            return;
        }

        for (key, entry) in self.entries.iter_mut() {
            self.has_changed |= entry.adopt_topic_id();

            let Some(epoch) = entry.quiet_epoch else { continue };
            let has_same_leader = entry.assigned.partition.log.leader_epoch() == epoch;
            let stays_quiet =
                !changed[entry.stream] && has_same_leader && entry.is_deliverable() && entry.is_idle();

            if !stays_quiet {
                entry.quiet_epoch = None;
                self.streams[entry.stream].quiet -= 1;
                self.active.insert(key.clone());
            }
        }

        let partitions = u32::try_from(self.entries.len()).unwrap_or(u32::MAX);
        self.next_review = Some(now + (REVIEW_PER_PARTITION * partitions).min(LONGEST_REVIEW));
        self.was_reviewed = true;
    }

    /// Sorts the active partitions by whether the next request can fetch them.
    fn sort_active(&mut self, settings: &FetchSettings) -> ActivePartitions {
        let streams = vec![Counts::default(); self.streams.len()];
        let mut sorted = ActivePartitions { streams, ..ActivePartitions::default() };

        for key in &self.active {
            let Some(entry) = self.entries.get_mut(key) else {
                // The partition has been removed since the last request.
                sorted.left_out.push(key.clone());
                continue;
            };
            entry.request = RequestState::None;

            if !entry.is_deliverable() {
                sorted.left_out.push(key.clone());
            } else if entry.has_room(settings) {
                sorted.ready.push(ReadyPartition { order: entry.order, key: key.clone() });
                sorted.streams[entry.stream].ready += 1;
                sorted.streams[entry.stream].behind += usize::from(entry.is_behind());
            } else {
                let claim = &entry.assigned.partition;
                // A partition that is omitted for backpressure must not be reported as failing.
                claim.problems.clear_fetch_failure();
                entry.denied_at = if claim.queue.is_idle() { Some(claim.credit.openings()) } else { None };

                sorted.full.push(entry.order);
                sorted.streams[entry.stream].full += 1;
                sorted.left_out.push(key.clone());
            }
        }

        sorted.ready.sort_unstable_by_key(|partition| partition.order);
        sorted
    }

    /// Plans the next request.
    pub(super) fn plan(&mut self, settings: &FetchSettings, support: Support) -> Plan {
        self.review(support);
        let ActivePartitions { ready, left_out, full, streams: counts } = self.sort_active(settings);

        // The request serves a stream with a ready partition, and one whose quiet partitions the session
        // fetches.
        let streams = || self.streams.iter().zip(&counts);
        let requested_streams =
            || streams().filter(|(stream, counts)| stream.quiet + counts.ready > 0).map(|(stream, _)| stream);
        if requested_streams().next().is_none() {
            let full: Vec<_> = streams()
                .filter(|(_, counts)| counts.full > 0)
                .map(|(stream, _)| Arc::clone(&stream.credit))
                .collect();
            return if full.is_empty() { Plan::Idle } else { Plan::Full(full) };
        }

        let credits = requested_streams().map(|stream| Arc::clone(&stream.credit)).collect();
        let response_max_bytes = usize::try_from(settings.response_max_bytes).unwrap_or_default();
        let reservation = self.budget.reserve(credits, response_max_bytes);

        // A slow stream would get a part of a larger response, and discard it.
        let may_grow =
            support != Support::PartitionLimits && !requested_streams().any(|stream| stream.growth.is_slow());
        let grown_bytes = if may_grow {
            requested_streams().map(|stream| stream.growth.bytes).fold(0, usize::saturating_add)
        } else {
            0
        };
        let adaptive_max_bytes = usize::try_from(settings.adaptive_max_bytes).unwrap_or_default();
        let max_bytes = grown_bytes.min(adaptive_max_bytes).max(reservation.bytes);

        let ready_count = ready.len();
        let room = i64::from(reservation.max_bytes());
        let partitions = self.ask_for(ready, may_grow.then_some(&counts), room, support, settings);

        // Before Fetch 3 it can take several requests to ask for each ready partition once.
        let requests = ready_count.div_ceil(partitions.len().max(1)).max(1);
        if requests > 1 {
            for (key, _) in &partitions {
                self.move_to_back(key);
            }
        }

        for key in &left_out {
            if !self.entries.contains_key(key) {
                self.active.remove(key);
            }
        }

        // Divide the wait, so that a full rotation takes as long as one request for all partitions.
        let divided_wait = (settings.wait_max / u32::try_from(requests).unwrap_or(u32::MAX)).max(SHORT_WAIT);
        let wait = self.full.wait(full).min(divided_wait).min(settings.wait_max);

        Plan::Ask(PlannedFetch { wait, reservation, max_bytes, partitions, left_out })
    }

    /// Marks the `ready` partitions as requested; before Fetch 3, only those that fit in `room` bytes.
    ///
    /// `growing` has the counts of each stream if this request may exceed the configured sizes. The
    /// partitions with lag then divide their stream's grown size.
    fn ask_for(
        &mut self,
        ready: Vec<ReadyPartition>,
        growing: Option<&[Counts]>,
        mut room: i64,
        support: Support,
        settings: &FetchSettings,
    ) -> Vec<(TopicPartition, FetchPartition)> {
        let mut partitions = Vec::new();

        for ReadyPartition { key, .. } in ready {
            let Some(entry) = self.entries.get_mut(&key) else { continue };
            let stream = &mut self.streams[entry.stream];
            let is_idle = entry.is_idle();

            let grown_bytes = match growing {
                Some(counts) if !is_idle => stream.growth.bytes / counts[entry.stream].behind.max(1),
                _ => 0,
            };
            entry.size = grown_bytes.max(settings.chunk_bytes()).min(stream.partition_limit);

            room -= i64::from(entry.max_bytes());
            if support == Support::PartitionLimits && room < 0 && !partitions.is_empty() {
                break;
            }

            let requested = entry.begin_request();
            if support == Support::Session && is_idle {
                entry.quiet_epoch = Some(requested.leader_epoch);
                stream.quiet += 1;
                self.active.remove(&key);
            }
            partitions.push((key, requested));
        }

        partitions
    }

    fn move_to_back(&mut self, key: &TopicPartition) {
        let order = self.take_order();
        if let Some(entry) = self.entries.get_mut(key) {
            entry.order = order;
        }
    }

    /// Returns a sort key that is behind all others.
    fn take_order(&mut self) -> u64 {
        self.next_order += 1;
        self.next_order
    }
}

#[cfg(test)]
mod tests;
