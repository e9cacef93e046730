//! What a member knows of an application that pulls a stream with explicit acknowledgements.
//!
//! A pulled record is *open* until the application acknowledges it, and no commit passes it meanwhile.
//! Without explicit acknowledgements, only [held](super::holding) records are open.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Mutex;
use std::sync::atomic::Ordering::SeqCst;

use futures_util::task::AtomicWaker;
use tokio::time::Instant;

use super::{OwnedPartition, Retried};
use crate::data::traces::{DeferringGuard, lock_deferring_spans};

/// The report on an open record whose stream delivers nothing more until that record is acknowledged.
const AT_LIMIT: &str = "its stream waits for an acknowledgement; acknowledge sooner, or raise \
                        troupe.pull.max.open.records and troupe.output.max.bytes";

#[derive(Default)]
pub(crate) struct PullerState {
    /// The application has taken an `AckToken`. Otherwise it calls `ack()` on the stream.
    pub(crate) uses_tokens: bool,
    /// When the application got its last record, unless it has asked for the next one or dropped the stream.
    pub(crate) busy_since: Option<Instant>,
    /// A commit has covered records that the application had not acknowledged. Without tokens, that holds
    /// until its next pull or `ack()`.
    has_committed_open_records: bool,
}

impl PullerState {
    /// Notes that the loop has finished what it has pulled, unless tokens show that.
    pub(crate) fn note_finish(&mut self) {
        self.has_committed_open_records &= self.uses_tokens;
    }
}

/// The application that pulls one stream.
pub(crate) struct Puller {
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
    pub(crate) fn new(max_open: usize, count: Box<dyn Fn(usize) + Send + Sync>) -> Self {
        Self { max_open, count, waker: AtomicWaker::new(), state: Mutex::default() }
    }

    pub(crate) fn state(&self) -> DeferringGuard<'_, PullerState> {
        lock_deferring_spans(&self.state)
    }
}

impl OwnedPartition {
    /// Acknowledges the open records before `offset`.
    pub(crate) fn close_before(&self, offset: i64) {
        let Some(puller) = self.credit.puller.get() else { return };

        let closed = self.positions.progress(|progress| progress.close(i64::MIN..offset, progress.attempt()));
        (puller.count)(closed);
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

        let is_busy =
            if state.uses_tokens { self.tokens.load(SeqCst) > 0 } else { state.busy_since.is_some() };
        is_busy && state.has_committed_open_records
    }

    /// Whether the record at `offset` is committed, in a stream without transactions whose pulls acknowledge.
    #[inline]
    pub(crate) fn is_pulled_and_committed(&self, offset: i64) -> bool {
        let is_acknowledged_by_pull = !self.settings.has_handler && self.credit.puller.get().is_none();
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

        !self.settings.has_handler && acked < delivered && self.commits.committed() == delivered
    }

    /// The first open record, unless it waits for a loop with `ack()` to collect more records.
    pub(crate) fn overdue_acknowledgement(&self) -> Option<Retried> {
        let Some(puller) = self.credit.puller.get() else { return self.first_held() };
        let first_open = self.positions.with(|outbox| outbox.first_open())?;
        let is_at_limit = self.credit.open_records() >= puller.max_open || self.positions.is_full();
        let PullerState { uses_tokens, busy_since, .. } = *puller.state();

        if uses_tokens {
            let why = "the record is pulled, but its token has not acknowledged it";
            Some(Retried::waiting(first_open.record, first_open.since, why))
        } else if let Some(busy_since) = busy_since {
            let why = "the application has neither acknowledged the record nor pulled another";
            Some(Retried::waiting(first_open.record, busy_since, why))
        } else if is_at_limit {
            Some(Retried::waiting(first_open.record, first_open.since, AT_LIMIT))
        } else {
            None
        }
    }
}
