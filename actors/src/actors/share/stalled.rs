//! Records that keep their locks without making progress.

use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use tokio::time::Instant;

use crate::base::clock;
use crate::data::record::Record;
use crate::data::record::locked::Lock;
use kafka_troupe_proto::health::FaultKind;

/// What a record stops until an operator acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The partition is reported as stopped, but the record is still retried.
    Reported,
    Partition,
    /// All streams of a subscription have the same partitions, so they stop together.
    Subscription,
    /// Like `Subscription`, because the application's actor has ended. The record is not at fault, and cannot
    /// be given up.
    ActorEnded,
    /// The partition is stopped, because a batch that ends before `next` cannot be parsed.
    Unreadable {
        next: i64,
    },
}

impl Stop {
    pub(crate) fn fault_kind(self) -> FaultKind {
        match self {
            Self::Reported | Self::Partition | Self::Subscription => FaultKind::RecordFailed,
            Self::ActorEnded => FaultKind::ActorEnded,
            Self::Unreadable { .. } => FaultKind::UnreadableBatch,
        }
    }
}

/// A record that has failed, waits or hangs, or the acquired part of an unreadable batch.
#[derive(Clone)]
pub(crate) struct StalledRecord {
    pub(crate) lock: Arc<Lock>,
    pub(crate) offsets: Range<i64>,
    /// `None` if the record is unreadable, or its call blocks the thread.
    pub(crate) record: Option<Record>,
    /// What the record waits for, unless it has a `stop`.
    pub(crate) kind: FaultKind,
    pub(crate) why: String,
    /// 0 while the record waits for its decoder, its output or its letter.
    pub(crate) attempts: u32,
    pub(crate) since: StallStart,
    pub(crate) stop: Option<Stop>,
    /// The failure policy limits the record's further attempts.
    pub(super) has_retry_limit: bool,
}

/// When a record was first reported as stalled.
#[derive(Clone, Copy)]
pub(crate) struct StallStart {
    /// Decides whether the record is overdue.
    pub(crate) instant: Instant,
    /// Is shown in the status.
    pub(crate) wall_time: SystemTime,
}

impl StalledRecord {
    pub(super) fn new(lock: &Arc<Lock>, offsets: Range<i64>, why: String) -> Self {
        let since = StallStart { instant: Instant::now(), wall_time: clock::now() };

        Self {
            lock: Arc::clone(lock),
            offsets,
            record: None,
            kind: FaultKind::RecordRetried,
            why,
            attempts: 0,
            since,
            stop: None,
            has_retry_limit: false,
        }
    }

    /// The offset after the record, or after its unreadable batch.
    pub(crate) fn next(&self) -> i64 {
        match self.stop {
            Some(Stop::Unreadable { next }) => next,
            _ => self.offsets.end,
        }
    }

    pub(super) fn is_unreadable(&self) -> bool {
        matches!(self.stop, Some(Stop::Unreadable { .. }))
    }

    /// Whether the record waits for the application to replace its actor.
    pub(crate) fn awaits_actor(&self) -> bool {
        self.stop == Some(Stop::ActorEnded)
    }

    pub(super) fn stops_partition(&self) -> bool {
        self.stop.is_some_and(|stop| stop != Stop::Reported)
    }

    pub(super) fn stops_subscription(&self) -> bool {
        matches!(self.stop, Some(Stop::Subscription | Stop::ActorEnded))
    }
}
