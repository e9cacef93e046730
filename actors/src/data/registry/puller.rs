//! What a member knows of an application that pulls a stream with explicit acknowledgements.
//!
//! With `pull_with_acks`, the application has said that it acknowledges. With only `enable.auto.offset.store=false` that
//! is unknown, because earlier releases ignored the property. Wherever open records would block a program that has not
//! acknowledged any, its pulls count as acknowledgements.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use tokio::time::Instant;

use super::{OwnedPartition, Retried};
use crate::base::sync::lock;

/// How long a program may pull without any acknowledgement before it is warned.
const WARN_AFTER: Duration = Duration::from_secs(10);

const AT_LIMIT: &str = "its stream waits for an acknowledgement; acknowledge sooner, or raise \
                        troupe.pull.max.open.records and troupe.output.max.bytes";

/// How the application has acknowledged records so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Habit {
    #[default]
    Unknown,
    /// The stream has reached a limit without any acknowledgement, so each pull acknowledges.
    Pulls,
    /// The application calls `ack()` on the stream, or has subscribed with `pull_with_acks`.
    Acks,
    Tokens,
}

#[derive(Default)]
pub(crate) struct PullerState {
    pub(crate) habit: Habit,
    /// When the application got its last record, unless it has asked for the next one or dropped the stream.
    pub(crate) busy_since: Option<Instant>,
    /// Since when the stream has had open records.
    pub(crate) open_since: Option<Instant>,
    has_warned: bool,
}

/// The application that pulls one stream.
pub(crate) struct Puller {
    pub(crate) stream: String,
    /// `troupe.pull.max.open.records`.
    pub(crate) max_open: usize,
    /// Counts acknowledged records for `commit_after`.
    pub(crate) count: Box<dyn Fn(usize) + Send + Sync>,
    /// The pull that waits for room.
    pub(crate) waker: AtomicWaker,
    state: Mutex<PullerState>,
}

// A `Record` refers to its puller, and applications pass records to `catch_unwind`. No panic can break the callback or
// the waker, which keep their state in atomics.
impl UnwindSafe for Puller {}
impl RefUnwindSafe for Puller {}

impl Puller {
    pub(crate) fn new(stream: String, max_open: usize, count: Box<dyn Fn(usize) + Send + Sync>) -> Self {
        Self { stream, max_open, count, waker: AtomicWaker::new(), state: Mutex::default() }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, PullerState> {
        lock(&self.state)
    }

    /// Notes that the application acknowledges in this way.
    pub(crate) fn shows(&self, habit: Habit) {
        let known = &mut self.state().habit;
        *known = habit.max(*known);
    }

    /// Whether the application has acknowledged a record, or has said that it will.
    pub(crate) fn acknowledges(&self) -> bool {
        self.state().habit >= Habit::Acks
    }

    /// Warns once if the application has `open` records for long, or many of them, and has never acknowledged one.
    pub(crate) fn warn_if_silent(&self, open: usize) {
        let mut state = self.state();
        let is_due = |since: Instant| open > self.max_open / 10 || since.elapsed() >= WARN_AFTER;
        if state.habit == Habit::Unknown
            && !state.has_warned
            && open > 0
            && state.open_since.is_some_and(is_due)
        {
            state.has_warned = true;
            tracing::warn!(
                stream = self.stream,
                open,
                "no pulled record has been acknowledged, so none is committed; call ack(), or remove enable.auto.offset.store=false; if the loop acknowledges later, subscribe with pull_with_acks"
            );
        }
    }
}

impl OwnedPartition {
    /// Acknowledges the open records before `offset`.
    pub(crate) fn close_before(&self, offset: i64) {
        if let Some(puller) = self.credit.puller.get() {
            (puller.count)(self.positions.progress(|it| it.close(i64::MIN..offset, it.attempt())));
        }
    }

    /// Lets the pulls of an application that has never acknowledged count, because the partition must move.
    pub(super) fn presume_acknowledged(&self) {
        let Some(state) = self.credit.puller.get().map(Puller::state).filter(|it| it.habit < Habit::Acks)
        else {
            return;
        };
        let last = self.positions.progress(|it| it.open_records().last().copied());
        self.close_before(last.filter(|_| state.busy_since.is_some()).unwrap_or(i64::MAX));
    }

    /// Whether the application is working on open records. A loop that waits for more records is not.
    pub(crate) fn expects_acknowledgement(&self) -> bool {
        let is_busy = |it: &Puller| it.state().busy_since.is_some() || self.tokens.load(SeqCst) > 0;
        self.credit.puller.get().is_some_and(is_busy) && self.positions.with(|it| it.first_open()).is_some()
    }

    /// Whether a record before `offset` is open while the application has tokens that may acknowledge it.
    pub(super) fn expects_token_before(&self, offset: i64) -> bool {
        let first_open = self.positions.with(|outbox| outbox.first_open());
        self.tokens.load(SeqCst) > 0 && first_open.is_some_and(|(first_open, _)| first_open < offset)
    }

    /// Whether a loop has pulled a record or batch and committed it, but has not pulled again. Nothing waits for that pull.
    pub(crate) fn holds_only_committed_records(&self) -> bool {
        // in this order, a pull that is just returning a further record does not count
        let acked = self.positions.acked();
        let delivered = self.positions.delivered();

        !self.credit.has_handler && acked < delivered && self.commits.committed() == delivered
    }

    /// The first open record, unless it waits for a loop to collect more records.
    pub(crate) fn overdue_acknowledgement(&self) -> Option<Retried> {
        let puller = self.credit.puller.get()?;
        let (offset, since) = self.positions.with(|it| it.first_open())?;
        let is_at_limit = self.credit.open_records() >= puller.max_open || self.positions.is_full();
        let PullerState { habit, busy_since, .. } = *puller.state();
        let (since, why) = match (habit, busy_since) {
            (Habit::Tokens, _) => (since, "the record is pulled, but its token has not acknowledged it"),
            (_, Some(since)) => {
                (since, "the application has neither acknowledged the record nor pulled another")
            }
            (Habit::Acks, None) if is_at_limit => (since, AT_LIMIT),
            _ => return None,
        };
        Some(Retried::waiting(offset, since, why))
    }
}
