//! What a member knows of an application that pulls a stream with explicit acknowledgements.
//!
//! A pulled record is *open* until the application acknowledges it, and no commit passes it meanwhile.
//!
//! With `pull_with_acks`, the application has said that it acknowledges. With only
//! `enable.auto.offset.store=false` that is unknown, because earlier releases ignored the property. Wherever
//! open records would block a program that has not acknowledged any, its pulls count as acknowledgements.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Mutex;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures_util::task::AtomicWaker;
use tokio::time::Instant;

use super::{OwnedPartition, Retried};
use crate::data::hazards::Hazard;
use crate::data::traces::{DeferringGuard, lock_deferring_spans};

/// How long a program may pull without any acknowledgement before it is warned.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// The report on an open record whose stream delivers nothing more until that record is acknowledged.
const AT_LIMIT: &str = "its stream waits for an acknowledgement; acknowledge sooner, or raise \
                        troupe.pull.max.open.records and troupe.output.max.bytes";

/// How the application has acknowledged records so far. A later variant overrules an earlier one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AckStyle {
    /// The application has acknowledged nothing, and has not said that it will.
    #[default]
    Unknown,
    /// The stream has reached a limit without any acknowledgement, so each pull acknowledges.
    Pulls,
    /// The application calls `ack()` on the stream, or has subscribed with `pull_with_acks`.
    Acks,
    /// The application has taken an `AckToken`.
    Tokens,
}

#[derive(Default)]
pub(crate) struct PullerState {
    pub(crate) ack_style: AckStyle,
    /// When the application got its last record, unless it has asked for the next one or dropped the stream.
    pub(crate) busy_since: Option<Instant>,
    /// Since when the stream has had open records.
    pub(crate) open_since: Option<Instant>,
    /// A commit has covered records that the application had not acknowledged. Without tokens, that holds
    /// until its next pull or `ack()`.
    has_committed_open_records: bool,
    has_warned: bool,
}

impl PullerState {
    /// Notes that the loop has finished what it has pulled, unless tokens show that.
    pub(crate) fn note_finish(&mut self) {
        self.has_committed_open_records &= self.ack_style == AckStyle::Tokens;
    }
}

/// The application that pulls one stream.
pub(crate) struct Puller {
    /// The stream's name, for the log.
    pub(crate) stream: String,
    /// `troupe.pull.max.open.records`.
    pub(crate) max_open: usize,
    /// Counts acknowledged records for `commit_after`.
    pub(crate) count: Box<dyn Fn(usize) + Send + Sync>,
    /// Wakes the pull that waits at the limit of open records.
    pub(crate) waker: AtomicWaker,
    state: Mutex<PullerState>,
}

// A `Record` refers to its puller, and applications pass records to `catch_unwind`. No panic can break the
// callback or the waker, which keep their state in atomics.
impl UnwindSafe for Puller {}
impl RefUnwindSafe for Puller {}

impl Puller {
    pub(crate) fn new(stream: String, max_open: usize, count: Box<dyn Fn(usize) + Send + Sync>) -> Self {
        Self { stream, max_open, count, waker: AtomicWaker::new(), state: Mutex::default() }
    }

    pub(crate) fn state(&self) -> DeferringGuard<'_, PullerState> {
        lock_deferring_spans(&self.state)
    }

    /// Notes that the application acknowledges in this way.
    pub(crate) fn note_ack_style(&self, ack_style: AckStyle) {
        let mut state = self.state();
        state.ack_style = state.ack_style.max(ack_style);
    }

    /// Whether the application has acknowledged a record, or has said that it will.
    pub(crate) fn acknowledges(&self) -> bool {
        self.state().ack_style >= AckStyle::Acks
    }

    /// Warns once if the application has `open` records for long, or many of them, and has never acknowledged
    /// one.
    pub(crate) fn warn_if_silent(&self, open: usize) {
        let mut state = self.state();
        if state.ack_style != AckStyle::Unknown || state.has_warned || open == 0 {
            return;
        }
        let Some(open_since) = state.open_since else { return };

        let has_many = open > self.max_open / 10;
        if has_many || open_since.elapsed() >= WARN_AFTER {
            state.has_warned = true;
            tracing::warn!(
                stream = self.stream,
                open,
                "no pulled record has been acknowledged, so none is committed; call ack(), or remove \
                 enable.auto.offset.store=false; if the loop acknowledges later, subscribe with \
                 pull_with_acks"
            );
        }
    }
}

impl OwnedPartition {
    /// Acknowledges the open records before `offset`.
    pub(crate) fn close_before(&self, offset: i64) {
        let Some(puller) = self.credit.puller.get() else { return };

        let closed = self.positions.progress(|progress| progress.close(i64::MIN..offset, progress.attempt()));
        (puller.count)(closed);
    }

    /// Acknowledges the open records on behalf of an application that has never acknowledged one, because a
    /// seek or an offset reset waits for them.
    ///
    /// The application has pulled the records 0 to 9. If it has asked for the next one, all ten are
    /// acknowledged. Otherwise it may still be working on record 9, which stays open.
    pub(super) fn presume_acknowledged(&self) {
        let Some(puller) = self.credit.puller.get() else { return };
        let state = puller.state();
        if state.ack_style >= AckStyle::Acks {
            return;
        }

        let last_open = self.positions.progress(|progress| progress.open_records().last().copied());
        let end = match last_open {
            Some(last_open) if state.busy_since.is_some() => last_open,
            _ => i64::MAX,
        };

        let first_open = self.positions.with(|outbox| outbox.first_open());
        if first_open.is_some_and(|first_open| first_open.record < end) {
            self.report(Hazard::PresumedAcknowledgement);
        }
        self.close_before(end);
    }

    /// Whether the application is working on open records. A loop that waits for more records is not.
    pub(crate) fn expects_acknowledgement(&self) -> bool {
        let Some(puller) = self.credit.puller.get() else { return false };

        let is_busy = puller.state().busy_since.is_some();
        let may_acknowledge = is_busy || self.tokens.load(SeqCst) > 0;
        may_acknowledge && self.positions.with(|outbox| outbox.first_open()).is_some()
    }

    /// Declares the records before `offset` finished, because the application commits that offset.
    pub(crate) fn declare_finished(&self, offset: i64) {
        let first_open = self.positions.with(|outbox| outbox.first_open());
        if let Some(puller) = self.credit.puller.get()
            && first_open.is_some_and(|first_open| first_open.record < offset)
        {
            puller.state().has_committed_open_records = true;
        }

        self.positions.progress(|progress| progress.declare_finished(offset));
    }

    /// Whether an application with explicit acknowledgements may still be working on a record that it has
    /// committed.
    pub(crate) fn may_work_on_committed_record(&self) -> bool {
        let Some(puller) = self.credit.puller.get() else { return false };
        let state = puller.state();

        let is_busy = match state.ack_style {
            AckStyle::Tokens => self.tokens.load(SeqCst) > 0,
            _ => state.busy_since.is_some(),
        };
        is_busy && state.has_committed_open_records
    }

    /// Whether the record at `offset` is committed, in a stream without transactions whose pulls acknowledge.
    #[inline]
    pub(crate) fn is_pulled_and_committed(&self, offset: i64) -> bool {
        let is_acknowledged_by_pull = !self.credit.has_handler && self.credit.puller.get().is_none();
        is_acknowledged_by_pull && !self.is_transactional() && offset < self.commits.committed()
    }

    /// Whether a record before `offset` is open while the application has tokens that may acknowledge it.
    pub(super) fn expects_token_before(&self, offset: i64) -> bool {
        let first_open = self.positions.with(|outbox| outbox.first_open());
        self.tokens.load(SeqCst) > 0 && first_open.is_some_and(|first_open| first_open.record < offset)
    }

    /// Whether a loop has pulled a record or batch and committed it, but has not pulled again. It may still
    /// be working on it.
    pub(crate) fn holds_only_committed_records(&self) -> bool {
        // In this order, a pull that is just returning a further record does not count.
        let acked = self.positions.acked();
        let delivered = self.positions.delivered();

        !self.credit.has_handler && acked < delivered && self.commits.committed() == delivered
    }

    /// The first open record, unless it waits for a loop to collect more records.
    pub(crate) fn overdue_acknowledgement(&self) -> Option<Retried> {
        let puller = self.credit.puller.get()?;
        let first_open = self.positions.with(|outbox| outbox.first_open())?;
        let is_at_limit = self.credit.open_records() >= puller.max_open || self.positions.is_full();
        let PullerState { ack_style, busy_since, .. } = *puller.state();

        if ack_style == AckStyle::Tokens {
            let why = "the record is pulled, but its token has not acknowledged it";
            Some(Retried::waiting(first_open.record, first_open.since, why))
        } else if let Some(busy_since) = busy_since {
            let why = "the application has neither acknowledged the record nor pulled another";
            Some(Retried::waiting(first_open.record, busy_since, why))
        } else if ack_style == AckStyle::Acks && is_at_limit {
            Some(Retried::waiting(first_open.record, first_open.since, AT_LIMIT))
        } else {
            None
        }
    }
}
