//! The settings of a subscription's durable state.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const DEFAULT_MAX_BYTES: usize = 256 << 20;

/// The compacted topic that stores a subscription's durable state. Its partition *n* belongs to input
/// partition *n*.
///
/// Troupe does not create the topic. It needs `cleanup.policy=compact`, at least as many partitions as the
/// input, and the ACLs Read, Write and DescribeConfigs. Nothing else may write to it.
///
/// An actor that calls `now`, `put_for` or `wake_after` needs [`record_time`](Self::record_time) or
/// [`wall_clock`](Self::wall_clock), unless it is that of a join.
///
/// The restores of a subscription share one thread. A member keeps the state of a partition that has moved
/// for ten minutes, while there is room. If the partition returns, and after an abort, it reads only the
/// records that its copy lacks, unless that copy is older than the topic's `delete.retention.ms`.
#[derive(Clone, Debug)]
#[must_use = "pass the changelog to Subscription::handle_state"]
pub struct Changelog {
    pub(crate) topic: Arc<str>,
    pub(crate) max_bytes: usize,
    pub(crate) clock: Clock,
    /// The argument of `on_disk`.
    pub(crate) disk_path: Option<PathBuf>,
}

/// What the time of a call is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clock {
    /// Timers and expiries fire by the wall clock, but a call that reads the time stops its partition.
    ///
    /// Neither clock is a safe default. By the wall clock, a lifetime of 60 s covers a whole backlog, even if
    /// its records are 100 s apart. In record time, records that are later than the grace split a session.
    Unchosen,
    Wall,
    Records {
        /// In milliseconds.
        grace: i64,
    },
}

impl Changelog {
    /// Stores the state in this topic.
    pub fn topic(name: impl Into<String>) -> Self {
        Self {
            topic: name.into().into(),
            max_bytes: DEFAULT_MAX_BYTES,
            clock: Clock::Unchosen,
            disk_path: None,
        }
    }

    /// Limits the memory for the state of all partitions that this member owns (default 256 MiB). An entry
    /// counts with its name, key and value, and about 80 bytes more. A lifetime adds the name and the key
    /// again, and about 50 bytes. A timer counts like an empty value with a lifetime.
    ///
    /// A write past the limit fails, and its record is retried until there is room. Leave room for the
    /// partitions of a member that has crashed: a partition that does not fit is stopped until it does.
    ///
    /// During restores, the member may hold twice the limit. At that bound the oldest restore continues, and
    /// the others discard their work and wait. A state that was once larger than that is read in several
    /// passes. At most 20 restores fetch at once, 2 MiB each. All these sizes are estimates, so allow three
    /// times the limit.
    ///
    /// With `on_disk`, this is the size of the caches instead. The state may be larger, also during a
    /// restore.
    pub fn max_bytes(mut self, bytes: usize) -> Self {
        self.max_bytes = bytes;
        self
    }

    /// Keeps the state on a local disk, so that it can exceed memory, and a restart reads only the tail of
    /// the changelog. Needs the feature `state-disk`.
    ///
    /// The disk holds a disposable copy, and deleting that costs only time. Actors and the changelog are the
    /// same as without a disk, so members with and without one can share a group.
    ///
    /// - Each partition gets a folder in `path/CHANGELOG`, which only the process's user can read. Its files
    ///   are not encrypted. Members and subscriptions may share a path.
    /// - Three quarters of [`max_bytes`](Self::max_bytes) cache entries, and the rest caches blocks of the
    ///   files. A read that misses both blocks its stream until the disk answers.
    /// - A *checkpoint* writes the committed changes: when they fill half of the partition's cache, every
    ///   30 s, and when the partition is revoked. If checkpoints fall behind, delivery waits.
    /// - Uncommitted writes stay in memory. So one call may change at most `max_bytes`, or 8 MiB if that is
    ///   more. Such a call can take the process to four times that. Delivery waits for the commit of a
    ///   transaction that has filled the cache.
    /// - The copy of a partition that has moved is deleted after ten minutes, or when the disk is full.
    ///
    /// In the testkit, the disk is in memory. It belongs to the `TestCluster`, and survives a kill.
    #[cfg(feature = "state-disk")]
    pub fn on_disk(mut self, path: impl Into<PathBuf>) -> Self {
        self.disk_path = Some(path.into());
        self
    }

    /// Lets timers and lifetimes follow the timestamps of the records instead of the wall clock. A member
    /// that ran all day, one that was down, and a rebuild then give the same results, if `grace` covers how
    /// late a record may arrive, plus how far the clock of a producer or a member may be ahead.
    ///
    /// - [`State::now`](super::State::now) is the record's timestamp, or the timer's time.
    /// - Before a record, all timers and expiries up to its timestamp minus `grace` fire. The record waits
    ///   while one fails.
    /// - Without further input, a timer fires twice the `grace` after its time, once the input that existed
    ///   then is handled.
    /// - A call does not see a value that has expired by its `now`. The factory and the actor's other
    ///   messages get the wall clock, and see a value until it is deleted.
    ///
    /// With a grace of 5 s and a timer at 12:00:00, a record of 11:59:59 always comes first, and one of
    /// 12:00:05 always comes later. One of 12:00:02 may come first, so store the deadline, and compare it
    /// with `now`.
    ///
    /// A record without a timestamp, or dated more than `grace` ahead, gets the wall clock, fires nothing and
    /// sees all values. The member logs it, and counts it in `troupe_state_untimed_records_total`. Once its
    /// date has passed, as after downtime, nothing shows that it was ahead, and it fires the timers of all
    /// keys up to that date. In both cases, results can depend on downtime.
    ///
    /// Records also wait for a timer that keeps setting one that is already due, as after a record of 1970 or
    /// with a delay of zero. Health names that timer after 15 s, and `ConsumerHandle::skip_timer` ends it.
    ///
    /// Output has the wall clock's timestamp. If a second stage reads it with record time, set
    /// `Outgoing::timestamp` to `now`, and let that stage's grace cover the downtime of the first.
    ///
    /// An existing changelog can switch to record time, and keeps its deadlines.
    pub fn record_time(mut self, grace: Duration) -> Self {
        self.clock = Clock::Records { grace: i64::try_from(grace.as_millis()).unwrap_or(i64::MAX) };
        self
    }

    /// Lets delays and lifetimes count from the moment of the call. If they should be measured between the
    /// records, as for deduplication, sessions and windows, use [`record_time`](Self::record_time).
    ///
    /// Choose the wall clock if the time of handling is what matters, as for a reminder or a retry, or if the
    /// timestamps cannot be trusted. Results then depend on downtime: a backlog is handled within moments,
    /// so a value with a lifetime of 60 s is there for all its records, even if they are 100 s apart.
    pub fn wall_clock(mut self) -> Self {
        self.clock = Clock::Wall;
        self
    }

    /// The folder of this changelog's copies, if it has a disk.
    pub(crate) fn folder(&self) -> Option<PathBuf> {
        Some(self.disk_path.as_ref()?.join(&*self.topic))
    }

    /// The part of `max_bytes` that caches blocks of the disk.
    pub(crate) fn block_cache_bytes(&self) -> usize {
        if self.disk_path.is_some() { self.max_bytes / 4 } else { 0 }
    }

    /// The grace of record time in milliseconds. `None` without record time.
    #[inline]
    pub(crate) fn grace(&self) -> Option<i64> {
        match self.clock {
            Clock::Records { grace } => Some(grace),
            Clock::Unchosen | Clock::Wall => None,
        }
    }

    /// For how many milliseconds after its time a timer waits for further input.
    pub(crate) fn timer_delay(&self) -> i64 {
        self.grace().map_or(0, |grace| grace.saturating_mul(2))
    }
}
