//! Plans fetch requests and applies their responses. No I/O.
//!
//! Before Fetch 3, a response has no total limit, so a request may list only some partitions. All of those then move to
//! the back of the rotation, even if they got no records; otherwise idle partitions would starve the rest.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::Recipient;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::Disposition;
use kafka_troupe_proto::kafka::fetch::{FetchPartition, FetchedPartition};

use super::budget::{Budget, Reservation};
use super::verdict::{Verdict, judge};
use crate::actors::broker_fetcher::{Assigned, FailedPartition, FetchSettings};
use crate::data::registry::{Credit, FetchedChunk, OwnedPartition};

/// The fetch wait while a partition is omitted for a full queue, so that idle partitions do not delay it once it has
/// room. The wait doubles while the same queues stay full, or they would cause 100 empty fetches per second.
const SHORT_WAIT: Duration = Duration::from_millis(10);

/// One partition in the rotation.
struct Entry {
    assigned: Assigned,
    /// Whether the broker is a follower, whose log may lag behind the leader's.
    follows: bool,
    /// The sort key for requests. Brokers fill a response in order, so a partition that got records moves to the back.
    order: u64,
    /// The next offset to request. Starts at the claim's fetched offset,
    /// which advances only when the stream accepts a chunk.
    next: i64,
    /// A raised fetch size, which applies until an oversized batch has arrived.
    grown: Option<i32>,
    /// Whether the request in flight includes this entry. A claim added later must ignore its predecessor's response.
    asked: bool,
    /// Whether the last request included the partition and no records have arrived since.
    is_unserved: bool,
    /// The partition's share of its stream's bytes when the last request was planned.
    share: i32,
    /// The stream's count of openings when the partition was left out for lack of bytes.
    denied_at: Option<usize>,
}

/// The partitions of one fetcher.
#[derive(Default)]
pub(super) struct Rotation {
    entries: BTreeMap<TopicPartition, Entry>,
    next_order: u64,
    budget: Arc<Budget>,
    full: FullQueues,
}

/// The partitions that had no room when the last request was made.
#[derive(Default)]
struct FullQueues {
    /// The partitions' sort keys, which change when they get records.
    orders: Vec<u64>,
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

impl Entry {
    /// Whether fetched records would be used. They would be discarded if the partition is closed or halted or its
    /// stream has ended; a restart fetches from the stream's position again.
    fn is_deliverable(&self) -> bool {
        let partition = &self.assigned.partition;
        !partition.gate.is_closed() && !partition.gate.is_halted() && self.assigned.stream.connected()
    }

    /// A partition with an empty queue also has room if bytes became free since it was left out. Otherwise the fetcher
    /// of a nearer broker could take them first each time.
    fn has_room(&self) -> bool {
        let OwnedPartition { credit, queue, .. } = &*self.assigned.partition;
        let missed_opening = || queue.is_idle() && self.denied_at.is_some_and(|at| at != credit.openings());
        credit.admits(queue) && (credit.free_bytes() > 0 || missed_opening())
    }

    fn is_behind(&self) -> bool {
        self.next < self.assigned.partition.log.high_watermark()
    }

    fn max_bytes(&self, settings: &FetchSettings) -> i32 {
        self.grown.unwrap_or(settings.partition_max_bytes.min(self.share))
    }

    fn ask(&mut self, settings: &FetchSettings) -> (TopicPartition, FetchPartition) {
        (self.asked, self.is_unserved, self.denied_at) = (true, true, None);
        let partition = &self.assigned.partition;
        let asked = FetchPartition {
            partition: partition.topic_partition.partition,
            leader_epoch: partition.log.leader_epoch(),
            offset: self.next,
            max_bytes: self.max_bytes(settings),
        };
        (partition.topic_partition.clone(), asked)
    }

    /// Builds a chunk of the first `bytes` of the record set, and advances to `next_offset`.
    fn chunk(
        &mut self,
        fetched: FetchedPartition,
        bytes: usize,
        next_offset: i64,
        leader_epoch: i32,
    ) -> (Recipient<FetchedChunk>, FetchedChunk) {
        (self.grown, self.is_unserved) = (None, false);
        let asked = std::mem::replace(&mut self.next, next_offset);
        let Assigned { partition, stream } = self.assigned.clone();
        if leader_epoch >= 0 {
            partition.log.set_last_epoch(leader_epoch);
        }
        let records = fetched.records.slice(..bytes);
        (stream, FetchedChunk::new(partition, asked, next_offset, records, fetched.aborted))
    }
}

/// What to do next.
pub(super) enum Plan {
    /// There is no partition to fetch.
    Idle,
    /// All queues are full: wait for credit from one of these streams.
    Full(Vec<Arc<Credit>>),
    /// Send a request.
    Ask(Wanted),
}

/// The contents of the next fetch request.
pub(super) struct Wanted {
    /// How long the broker may wait for data.
    pub(super) wait: Duration,
    /// The bytes reserved for the whole response.
    pub(super) asked: Reservation,
    /// The partitions, in request order.
    pub(super) partitions: Vec<(TopicPartition, FetchPartition)>,
}

/// The result of applying a fetch response.
#[derive(Default)]
pub(super) struct FetchOutcome {
    /// The chunks and their streams, in response order.
    pub(super) chunks: Vec<(Recipient<FetchedChunk>, FetchedChunk)>,
    /// Partitions removed from the rotation because of an error.
    pub(super) failed: Vec<FailedPartition>,
    /// Partitions removed because their next batch exceeds the fetch size limit.
    pub(super) oversize: Vec<FailedPartition>,
    /// Partitions removed because the leader redirected them, each with the id of the preferred replica.
    pub(super) moved: Vec<(Arc<OwnedPartition>, i32)>,
    /// The total size of the record sets, including partial batches.
    pub(super) bytes: usize,
}

impl Rotation {
    pub(super) fn new(budget: Arc<Budget>) -> Self {
        Self { budget, ..Self::default() }
    }

    /// Appends a partition, replacing any earlier claim. `follows` means that the broker is not its leader.
    pub(super) fn add(&mut self, assigned: Assigned, follows: bool) {
        let key = assigned.partition.topic_partition.clone();
        let order = self.take_order();
        let next = assigned.partition.positions.fetched();
        self.entries.insert(
            key,
            Entry {
                assigned,
                follows,
                order,
                next,
                grown: None,
                asked: false,
                is_unserved: false,
                share: i32::MAX,
                denied_at: None,
            },
        );
    }

    pub(super) fn remove(&mut self, partition: &TopicPartition) {
        self.entries.remove(partition);
    }

    /// Removes all partitions and returns them as failed.
    pub(super) fn fail_all(&mut self, disposition: Disposition, why: &str) -> Vec<FailedPartition> {
        let entries = std::mem::take(&mut self.entries);
        entries.into_values().map(|entry| (entry.assigned.partition, disposition, why.to_owned())).collect()
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether a partition of this stream can be fetched.
    pub(super) fn has_room_in(&self, credit: &Arc<Credit>) -> bool {
        let mut entries =
            self.entries.values().filter(|entry| Arc::ptr_eq(&entry.assigned.partition.credit, credit));
        entries.any(|entry| entry.is_deliverable() && entry.has_room())
    }

    /// Whether any partition is below its log's end.
    pub(super) fn is_behind(&self) -> bool {
        self.entries.values().any(Entry::is_behind)
    }

    /// Whether the last planned request asks for records that exist and have not come.
    pub(super) fn awaits_records(&self) -> bool {
        self.entries.values().any(|entry| entry.is_unserved && entry.is_behind())
    }

    /// Plans the next request. `limits_whole` means that the broker supports a total limit (Fetch 3); otherwise the
    /// request lists only as many partitions as fit.
    pub(super) fn plan(&mut self, settings: &FetchSettings, limits_whole: bool) -> Plan {
        for entry in self.entries.values_mut() {
            (entry.asked, entry.is_unserved) = (false, false);
            entry.share = i32::try_from(entry.assigned.partition.credit.share()).unwrap_or(i32::MAX);
        }
        let (mut ready, mut full): (Vec<_>, Vec<_>) = self
            .entries
            .values_mut()
            .filter(|entry| entry.is_deliverable())
            .partition(|entry| entry.has_room());
        for entry in &mut full {
            let partition = &entry.assigned.partition;
            // a partition that is omitted for backpressure must not be reported as failing
            partition.problems.clear_fetch_failure();
            entry.denied_at = partition.queue.is_idle().then(|| partition.credit.openings());
        }
        if ready.is_empty() {
            let credits = distinct(full.iter().map(|entry| &entry.assigned.partition.credit));
            return if credits.is_empty() { Plan::Idle } else { Plan::Full(credits) };
        }
        let full = full.iter().map(|entry| entry.order).collect();
        let wait_while_full = self.full.wait(full);
        let free = distinct(ready.iter().map(|entry| &entry.assigned.partition.credit));
        let most = usize::try_from(settings.response_max_bytes).unwrap_or_default();
        let asked = self.budget.ask(free, most);
        ready.sort_by_key(|entry| entry.order);
        let all = ready.len();
        if !limits_whole {
            ready.truncate(fitting(&ready, asked.max_bytes(), settings));
        }
        // divide the wait, so that a full rotation takes as long as one request for all partitions
        let rounds = u32::try_from(all.div_ceil(ready.len())).unwrap_or(u32::MAX);
        let round = (settings.wait_max / rounds).max(SHORT_WAIT);
        let (last, rotates) = (self.next_order, all > ready.len());
        let partitions = ready.into_iter().zip(1..).map(|(entry, place)| {
            if rotates {
                entry.order = last + place;
            }
            entry.ask(settings)
        });
        let partitions: Vec<_> = partitions.collect();
        self.next_order += partitions.len() as u64;
        Plan::Ask(Wanted { wait: wait_while_full.min(round).min(settings.wait_max), asked, partitions })
    }

    /// Applies a response. Partitions that it omits are unchanged.
    pub(super) fn apply(
        &mut self,
        answered: Vec<(TopicPartition, FetchedPartition)>,
        settings: &FetchSettings,
    ) -> FetchOutcome {
        let mut outcome = FetchOutcome::default();
        for (key, fetched) in answered {
            self.take(&key, fetched, settings, &mut outcome);
        }
        outcome
    }

    /// Confirms the log ends of the partitions that the last response omitted because nothing has changed.
    pub(super) fn confirm_omitted(&self) {
        let omitted = self.entries.values().filter(|entry| entry.asked);
        omitted.for_each(|entry| entry.assigned.partition.log.confirm_high_watermark());
    }

    fn take(
        &mut self,
        key: &TopicPartition,
        fetched: FetchedPartition,
        settings: &FetchSettings,
        outcome: &mut FetchOutcome,
    ) {
        let order = self.take_order();
        let Some(entry) = self.entries.get_mut(key) else { return };
        if !std::mem::take(&mut entry.asked) {
            return;
        }
        outcome.bytes += fetched.records.len();
        let partition = Arc::clone(&entry.assigned.partition);
        match judge(&key.topic, entry.next, entry.follows, &fetched) {
            Verdict::Nothing => note_end(&partition, &fetched, settings),
            Verdict::Records { next_offset, bytes, leader_epoch } => {
                note_end(&partition, &fetched, settings);
                entry.order = order;
                outcome.chunks.push(entry.chunk(fetched, bytes, next_offset, leader_epoch));
            }
            Verdict::Oversize { size } => match grown(entry.max_bytes(settings), size, settings) {
                Some(grown) => entry.grown = Some(grown),
                None => {
                    let why = too_large(entry.next, size, settings);
                    outcome.oversize.push((partition, Disposition::Retry, why));
                    self.entries.remove(key);
                }
            },
            Verdict::ReadFrom(replica) => {
                outcome.moved.push((partition, replica));
                self.entries.remove(key);
            }
            Verdict::Failed(disposition, why) => {
                outcome.failed.push((partition, disposition, why));
                self.entries.remove(key);
            }
        }
    }

    fn take_order(&mut self) -> u64 {
        self.next_order += 1;
        self.next_order
    }
}

/// Returns how many of the first partitions fit in `max_bytes`; at least one.
fn fitting(ready: &[&mut Entry], max_bytes: i32, settings: &FetchSettings) -> usize {
    let mut room = max_bytes;
    let fits = |entry: &&&mut Entry| {
        room = room.saturating_sub(entry.max_bytes(settings));
        room >= 0
    };
    ready.iter().take_while(fits).count().max(1)
}

/// Returns the next fetch size after `asked` bytes did not hold a batch of `size`, or `None` if no allowed size helps.
fn grown(asked: i32, size: Option<usize>, settings: &FetchSettings) -> Option<i32> {
    let limit = settings.partition_max_bytes_limit;
    let wanted =
        size.map_or(asked.saturating_mul(2).min(limit), |size| i32::try_from(size).unwrap_or(i32::MAX));
    (asked < wanted && wanted <= limit).then_some(wanted)
}

fn too_large(offset: i64, size: Option<usize>, settings: &FetchSettings) -> String {
    let size = size.map_or("of unknown size".to_owned(), |size| format!("of {size} bytes"));
    format!(
        "the batch at offset {offset}, {size}, exceeds fetch.message.max.bytes ({}): raise it, or \
         troupe.fetch.message.max.bytes.limit ({})",
        settings.partition_max_bytes, settings.partition_max_bytes_limit
    )
}

/// Records a successful fetch and the log end, which is the last stable offset under `read_committed`.
fn note_end(partition: &OwnedPartition, fetched: &FetchedPartition, settings: &FetchSettings) {
    partition.problems.clear_fetch_failure();
    let stable = fetched.last_stable_offset.filter(|_| settings.read_committed());
    let end = stable.unwrap_or(fetched.high_watermark);
    if end >= 0 {
        partition.log.set_high_watermark(end);
    }
}

/// The streams' credits, each once.
fn distinct<'a>(credits: impl Iterator<Item = &'a Arc<Credit>>) -> Vec<Arc<Credit>> {
    let by_address: BTreeMap<_, _> = credits.map(|credit| (Arc::as_ptr(credit), credit)).collect();
    by_address.into_values().map(Arc::clone).collect()
}

#[cfg(test)]
mod tests;
