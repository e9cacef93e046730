//! Concurrent handling of a stream's records: the limit, the order, and the offset that may be acknowledged.

mod gather;
mod tracker;

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, DefaultHasher, Hasher};

use crate::TopicPartition;
pub use gather::Gather;
pub use tracker::OffsetTracker;

/// How many records the handler of one stream has at once; one by default. The same number limits the records
/// of each partition that are *in flight*: with the handler, or waiting for a retry or a dead letter. A
/// partition whose records all fail therefore waits, and the others keep the whole window.
///
/// Concurrency helps asynchronous handlers and actors that receive records through a mailbox. It does not
/// speed up a synchronous handler.
///
/// | Mode | Records start | Records finish | A failed record is retried |
/// |---|---|---|---|
/// | [`one`](Self::one) | in order | in order | before the next one starts |
/// | [`by_partition`](Self::by_partition) | in order | in order | before the next one starts |
/// | [`window`](Self::window) | in order | in any order | while later ones continue |
/// | [`by_key`](Self::by_key) | in order per key | in order per key | before the next one with its key starts |
///
/// These orders apply within a partition. No mode orders the records of different partitions. The two
/// sections below concern `window` and `by_key`, which let a partition have several records in flight.
///
/// # Slow and hot keys
/// A call that hangs occupies one place of the window. With `by_key`, the later records of a hung or hot key
/// wait in memory while the other keys continue. A stream's unfinished records take up to twice
/// `troupe.queued.max.bytes`; each counts with 512 bytes more than its size. One partition's waiting records
/// take at most half of `troupe.queued.max.bytes`, which by default is about 13,000 records of 100 bytes. A
/// partition that has used up its room is not read until some of its records finish, and every other
/// partition keeps a share of its own.
///
/// Only the subscription's `timeout` ends a hung call. After a seek or a rebalance, its key still waits for
/// it.
///
/// # Repeated records
/// Offsets are acknowledged and committed only up to the first unfinished record. After a crash, an actor's
/// panic or a stopped partition, delivery resumes there and **repeats the later records that had finished**.
/// Behind a hung call or a hot key, these can be very many.
///
/// When a partition is revoked or paused, running calls get `troupe.drain.timeout.ms` to finish. Delivery
/// resumes at the first record that failed, took too long or, with `by_key`, was still waiting for its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InFlight {
    most: usize,
    order: Order,
}

/// Which records wait for each other, besides waiting for a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    None,
    ByKey,
    ByPartition,
}

impl InFlight {
    /// Handles one record at a time. This is the default.
    pub const fn one() -> Self {
        Self::window(1)
    }

    /// Handles up to `n` records at once (0 counts as 1). They start in order and finish in any order. If
    /// the records of a key depend on each other, use [`by_key`](Self::by_key).
    pub const fn window(n: usize) -> Self {
        Self { most: if n == 0 { 1 } else { n }, order: Order::None }
    }

    /// Handles up to `n` records at once (0 counts as 1). Records with the same key and partition stay in
    /// order, even across retries. Records without a key are unordered.
    pub const fn by_key(n: usize) -> Self {
        Self::ordered(n, Order::ByKey)
    }

    /// Handles one record at a time in each partition, and up to `n` partitions of a stream at once (0 counts
    /// as 1).
    ///
    /// Each partition behaves as with [`one`](Self::one): a record starts when the one before it has
    /// finished, also across retries, and a rebalance repeats no finished record. Further partitions than `n`
    /// take turns of 100 ms.
    ///
    /// A call that hangs holds up its partition, and keeps one of the `n` places. Only the subscription's
    /// `timeout` ends it. Its partition still waits for it after a seek, or after a rebalance that leaves it
    /// in the same stream.
    pub const fn by_partition(n: usize) -> Self {
        Self::ordered(n, Order::ByPartition)
    }

    /// One record at a time keeps every order, so it has only one representation.
    const fn ordered(n: usize, order: Order) -> Self {
        if n > 1 { Self { most: n, order } } else { Self::one() }
    }

    /// The maximum number of records in flight, at least 1.
    #[doc(hidden)]
    pub const fn most(&self) -> usize {
        self.most
    }

    /// Whether records of one key are handled one after the other.
    #[doc(hidden)]
    pub const fn is_by_key(&self) -> bool {
        matches!(self.order, Order::ByKey)
    }

    /// Whether several partitions are handled at once, each with one record at a time.
    #[doc(hidden)]
    pub const fn is_by_partition(&self) -> bool {
        matches!(self.order, Order::ByPartition)
    }

    /// Whether a stream handles one record at a time.
    #[doc(hidden)]
    pub const fn is_one(&self) -> bool {
        self.most == 1
    }

    /// Returns a record's lane, or `None` if it is unordered. The records of a lane are handled one at a
    /// time. Different keys may share a lane.
    #[inline]
    #[doc(hidden)]
    pub fn lane(&self, partition: &TopicPartition, key: Option<&[u8]>) -> Option<u64> {
        let shared_bytes = match self.order {
            Order::None => return None,
            Order::ByKey => key?,
            Order::ByPartition => partition.topic.as_bytes(),
        };

        let mut lane = DefaultHasher::new();
        lane.write(shared_bytes);
        Some(lane.finish() ^ partition.partition as u64)
    }
}

impl Default for InFlight {
    fn default() -> Self {
        Self::one()
    }
}

/// Decides when records start: up to a limit at once, and one at a time in each lane.
///
/// A record stays in flight until it is [finished](Self::finish). A retry therefore keeps its lane, and a
/// handler that always fails receives no more records.
#[derive(Clone, Debug)]
pub struct Lanes<R> {
    most: usize,
    /// The records that have started and not finished.
    in_flight: usize,
    /// The waiting records of each lane that has a record in flight.
    busy: HashMap<u64, VecDeque<R>, BuildHasherDefault<LaneHasher>>,
    /// The total length of the queues in `busy`.
    waiting: usize,
}

impl<R> Lanes<R> {
    /// Creates empty lanes with the given limit.
    pub const fn new(limit: InFlight) -> Self {
        Self {
            most: limit.most,
            in_flight: 0,
            busy: HashMap::with_hasher(BuildHasherDefault::new()),
            waiting: 0,
        }
    }

    /// Whether another record may be [taken](Self::take_or). The caller limits the waiting records.
    pub fn has_place(&self) -> bool {
        self.in_flight < self.most
    }

    /// Returns `record` if it may start now, or else calls `before_waiting` and queues it in its lane.
    #[inline]
    pub fn take_or(
        &mut self,
        lane: Option<u64>,
        mut record: R,
        before_waiting: impl FnOnce(&mut R),
    ) -> Option<R> {
        if let Some(lane) = lane {
            match self.busy.entry(lane) {
                Entry::Occupied(behind) => {
                    before_waiting(&mut record);
                    behind.into_mut().push_back(record);
                    self.waiting += 1;
                    return None;
                }
                Entry::Vacant(free) => {
                    free.insert(VecDeque::new());
                }
            }
        }

        self.in_flight += 1;
        Some(record)
    }

    /// Finishes a record of `lane`, and returns the waiting record that starts in its place.
    pub fn finish(&mut self, lane: Option<u64>) -> Option<R> {
        if let Some(lane) = lane
            && let Entry::Occupied(mut behind) = self.busy.entry(lane)
        {
            if let Some(next) = behind.get_mut().pop_front() {
                self.waiting -= 1;
                return Some(next);
            }
            behind.remove();
        }

        self.in_flight -= 1;
        None
    }

    /// Removes all waiting records. Those of each lane stay in order.
    pub fn take_waiting(&mut self) -> Vec<R> {
        self.waiting = 0;
        self.busy.values_mut().flat_map(std::mem::take).collect()
    }

    /// The number of records in flight.
    pub const fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// The number of records that wait in a lane.
    pub const fn waiting(&self) -> usize {
        self.waiting
    }
}

/// A lane is a hash already. This hasher has no seed, so the order of the lanes is the same in every run.
#[derive(Default)]
struct LaneHasher(u64);

impl Hasher for LaneHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    #[inline]
    fn write_u64(&mut self, lane: u64) {
        // The multiplier is 2^64 divided by the golden ratio, which spreads a change in the low bits over the
        // high ones.
        self.0 = (self.0 ^ lane).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests;
