//! Follows the partitions of members in other processes, whose positions are visible only when they commit.
//!
//! Between two commits such a partition's lag seems to grow, however fast its owner is. So its trend and its
//! throughput are measured from one commit to another. The only sign that the owner has stopped is a
//! committed offset that stays the same although there is lag.

use std::collections::BTreeMap;

use kafka_troupe_proto::schemas::group::per_second;

use crate::web::picture::{Group, Partition};

/// The period over which a trend is measured, unless commits are further apart.
pub(super) const TREND_MS: i64 = 16_000;
/// A shorter period than this gives no trend.
pub(super) const TREND_LEAST_MS: i64 = 8_000;
/// If two reads of the group are further apart than this, the time of a commit between them is too uncertain
/// for a rate.
const MAX_READ_GAP_MS: i64 = 10_000;
/// An owner that has lag counts as stopped once it has not committed for twice its usual interval, but no
/// sooner than this.
const MIN_PATIENCE_MS: i64 = 10_000;
/// The longest wait for a commit, which also applies until an interval is known. It is 1.5 times the longest
/// default of `auto.commit.interval.ms`.
const MAX_PATIENCE_MS: i64 = 90_000;

/// The commits seen of each partition that another process owns.
#[derive(Default)]
pub(super) struct Commits(BTreeMap<(String, i32), Followed>);

/// A partition at one read of the group.
#[derive(Clone, Copy)]
struct Reading {
    at: i64,
    committed: i64,
    lag: i64,
}

/// The period over which a trend is measured. Each of its readings directly followed a commit or had no lag.
#[derive(Clone, Copy)]
struct Span {
    start: Reading,
    /// Becomes the start once it is half of [`TREND_MS`] old.
    next_start: Reading,
    end: Reading,
}

impl Span {
    fn at(now: Reading) -> Self {
        Self { start: now, next_start: now, end: now }
    }

    fn extended_to(self, now: Reading) -> Self {
        if now.at - self.next_start.at >= TREND_MS / 2 {
            Self { start: self.next_start, next_start: now, end: now }
        } else {
            Self { end: now, ..self }
        }
    }

    /// By how much a figure has grown each second. `None` while the span is too short.
    fn growth(self, figure: fn(Reading) -> i64) -> Option<f64> {
        let duration_ms = self.end.at - self.start.at;
        if duration_ms < TREND_LEAST_MS {
            return None;
        }

        per_second(figure(self.end) - figure(self.start), duration_ms)
    }
}

/// What the reads of the group have shown about one partition's commits.
struct Followed {
    first_read: i64,
    last: Reading,
    /// The latest time at which the committed offset is known to have been current: that of the read before
    /// the last commit, or of a later read without lag. `None` until either is seen.
    as_of: Option<i64>,
    span: Option<Span>,
    /// When the last commit was seen.
    committed_at: Option<i64>,
    /// The last two intervals between commits, the later one first.
    intervals: [Option<i64>; 2],
}

impl Commits {
    /// Sets the age, trend and rate of the partitions that other processes own, and since when their commit
    /// stands still.
    pub(super) fn note(&mut self, group: &mut Group) {
        let mut before = std::mem::take(&mut self.0);
        let Some(at) = group.read else { return };

        for (topic, partitions) in &mut group.topics {
            // the records of a retry topic or a delayed topic are meant to wait
            let delay = group.retry_delays.get(topic).copied().unwrap_or(0);

            for (number, partition) in partitions {
                let Some(reading) = Reading::of(partition, at) else { continue };
                let key = (topic.clone(), *number);
                let mut followed = before.remove(&key).unwrap_or_else(|| Followed::new(reading));

                followed.add_reading(reading);
                partition.still_since = followed.still_since(delay);
                if partition.committed.is_some() {
                    followed.fill_in(partition, group.at);
                }
                self.0.insert(key, followed);
            }
        }
    }
}

impl Reading {
    /// `None` if this process owns the partition, nobody does, or its position is unknown.
    fn of(partition: &Partition, at: i64) -> Option<Self> {
        if let Some(sharing) = &partition.share {
            return Some(Self { at, committed: sharing.start?, lag: partition.lag? });
        }
        if !partition.is_elsewhere() {
            return None;
        }

        match partition.committed {
            Some(committed) => Some(Self { at, committed, lag: partition.lag? }),
            // an owner that has stopped at its first record may never commit
            None => Some(Self { at, committed: 0, lag: partition.end? }),
        }
    }
}

impl Followed {
    fn new(last: Reading) -> Self {
        Self { first_read: last.at, last, as_of: None, span: None, committed_at: None, intervals: [None; 2] }
    }

    /// How long the owner may have lag without a commit.
    fn patience(&self) -> i64 {
        match self.intervals[0].max(self.intervals[1]) {
            Some(usual) => (2 * usual).clamp(MIN_PATIENCE_MS, MAX_PATIENCE_MS),
            None => MAX_PATIENCE_MS,
        }
    }

    fn add_reading(&mut self, now: Reading) {
        let before = std::mem::replace(&mut self.last, now);

        let has_committed = now.committed != before.committed;
        if has_committed {
            let interval = self.committed_at.map(|committed_at| now.at - committed_at);
            self.intervals = [interval, self.intervals[0]];
            self.committed_at = Some(now.at);
        }

        let is_current = has_committed || now.lag == 0;
        if is_current {
            self.as_of = Some(if now.lag == 0 { now.at } else { before.at });
        }

        let is_interrupted = now.at - before.at > MAX_READ_GAP_MS || now.committed < before.committed;
        if is_interrupted {
            self.span = None;
        } else if is_current {
            self.span = Some(self.span.map_or(Span::at(now), |span| span.extended_to(now)));
        }
    }

    /// Since when the partition has had lag and the same commit, once that exceeds its owner's patience plus
    /// `delay`.
    fn still_since(&self, delay: i64) -> Option<i64> {
        let since = self.as_of.unwrap_or(self.first_read);
        let is_overdue = self.last.at - since >= self.patience().saturating_add(delay);

        is_overdue.then_some(since)
    }

    /// Sets the partition's age, rate and trend.
    fn fill_in(&self, partition: &mut Partition, now: i64) {
        partition.age = self.as_of.map(|at| (now - at).max(0) / 1000);

        if self.still_since(0).is_some() {
            // The owner has stopped, so the lag really grows. The trend that `Memory` has computed from the
            // lag samples stays.
            partition.rate = Some(0.0);
            return;
        }

        partition.trend = self.span.and_then(|span| span.growth(|reading| reading.lag)).map(round);
        partition.rate = self.span.and_then(|span| span.growth(|reading| reading.committed)).map(round);
    }
}

/// Rounds to one decimal, to keep events short.
pub(super) fn round(number: f64) -> f64 {
    (number * 10.0).round() / 10.0
}
