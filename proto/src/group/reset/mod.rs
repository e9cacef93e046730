//! Computes the new offsets of a manual reset.
//!
//! [`ResetTarget::plan`] gives the same results as `kafka-consumer-groups --reset-offsets` (0.11 to 4.x), and
//! returns a [`Mark`] where that tool logs a warning. [`Stores`] selects the stores to write, and
//! [`file`](mod@file) is the format of `--export` and `--from-file`.

pub mod file;
#[cfg(test)]
mod tests;

use std::fmt;

use thiserror::Error;

/// The position to reset a group to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResetTarget {
    /// The start of the log.
    Earliest,
    /// The end of the log.
    Latest,
    /// The committed offset, or the end of the log if there is none.
    Current,
    /// The given offset.
    Offset(i64),
    /// The committed offset plus this number, which may be negative.
    Shift(i64),
    /// The first record at or after this time in epoch milliseconds, or the end of the log if there is none.
    Time(i64),
}

/// The offset range of a partition's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRange {
    /// The offset of the first record.
    pub start: i64,
    /// The offset that the next record will get.
    pub end: i64,
}

/// A partition's new offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedOffset {
    /// The next offset to consume.
    pub offset: i64,
    /// A warning, if the offset may be unexpected.
    pub mark: Option<Mark>,
}

/// A warning about a planned offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mark {
    /// This requested offset is below the log start, which is used instead.
    BelowStart(i64),
    /// This requested offset is beyond the log end, which is used instead.
    BeyondEnd(i64),
    /// No offset was committed, so the log end is used.
    NothingCommitted,
    /// No record is at or after the requested time, so the log end is used.
    NoRecordSince,
    /// The committed offset is kept although it is outside this range.
    OutsideLog(LogRange),
}

/// The reason why a new offset cannot be computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Unplanned {
    /// The partition has no committed offset to shift.
    #[error("no committed offset to shift from")]
    NothingToShift,
}

impl ResetTarget {
    /// Computes a partition's new offset. Only [`Time`](Self::Time) uses `at_time`, the offset of the first
    /// record at or after that time.
    ///
    /// # Errors
    /// Returns [`Unplanned`] for a shift without a committed offset.
    pub fn plan(
        self,
        committed: Option<i64>,
        log: LogRange,
        at_time: Option<i64>,
    ) -> Result<PlannedOffset, Unplanned> {
        let or_end = |offset: Option<i64>, mark| match offset {
            Some(offset) => PlannedOffset::plain(offset),
            None => PlannedOffset { offset: log.end, mark: Some(mark) },
        };

        Ok(match self {
            Self::Earliest => PlannedOffset::plain(log.start),
            Self::Latest => PlannedOffset::plain(log.end),
            Self::Current => or_end(committed, Mark::NothingCommitted).marked_outside(log),
            Self::Offset(offset) => log.clamp(offset),
            Self::Shift(by) => {
                let committed = committed.ok_or(Unplanned::NothingToShift)?;
                log.clamp(committed.saturating_add(by))
            }
            Self::Time(_) => or_end(at_time, Mark::NoRecordSince),
        })
    }
}

impl LogRange {
    fn clamp(self, offset: i64) -> PlannedOffset {
        if offset > self.end {
            PlannedOffset { offset: self.end, mark: Some(Mark::BeyondEnd(offset)) }
        } else if offset < self.start {
            PlannedOffset { offset: self.start, mark: Some(Mark::BelowStart(offset)) }
        } else {
            PlannedOffset::plain(offset)
        }
    }

    fn holds(self, offset: i64) -> bool {
        (self.start..=self.end).contains(&offset)
    }
}

impl PlannedOffset {
    fn plain(offset: i64) -> Self {
        Self { offset, mark: None }
    }

    fn marked_outside(self, log: LogRange) -> Self {
        if log.holds(self.offset) { self } else { Self { mark: Some(Mark::OutsideLog(log)), ..self } }
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BelowStart(asked) => write!(f, "{asked} is below the log's start"),
            Self::BeyondEnd(asked) => write!(f, "{asked} is beyond the log's end"),
            Self::NothingCommitted => f.write_str("no committed offset; using the log's end"),
            Self::NoRecordSince => f.write_str("no record at or after that time; using the log's end"),
            Self::OutsideLog(log) => write!(f, "outside the log, which holds {} to {}", log.start, log.end),
        }
    }
}

/// What a group has committed for one partition, in each store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredOffsets {
    /// The offset in ZooKeeper, if any.
    pub zookeeper: Option<i64>,
    /// The offset in Kafka, if any.
    pub kafka: Option<i64>,
}

impl StoredOffsets {
    /// The larger of the two offsets, where a member with `dual.commit.enabled` starts.
    pub fn position(self) -> Option<i64> {
        self.zookeeper.max(self.kafka)
    }
}

/// The stores that contain a group's offsets. A reset must write all of them, because the larger offset wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stores {
    /// Whether ZooKeeper is in use.
    pub zookeeper: bool,
    /// Whether Kafka is in use.
    pub kafka: bool,
}

impl Stores {
    /// Returns the stores that contain any of these offsets, or ZooKeeper if neither does.
    pub fn of<'a>(committed: impl IntoIterator<Item = &'a StoredOffsets>) -> Self {
        let mut zookeeper = false;
        let mut kafka = false;
        for stored in committed {
            zookeeper |= stored.zookeeper.is_some();
            kafka |= stored.kafka.is_some();
        }

        Self { zookeeper: zookeeper || !kafka, kafka }
    }
}
