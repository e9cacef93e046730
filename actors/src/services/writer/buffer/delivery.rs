//! The outcome of one buffered record. Consecutive records share a page of outcomes, so that none needs an
//! allocation.

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};

use super::{Buffer, Relay};
use crate::base::sync::lock;
use crate::services::writer::{Failed, OutputError};

/// The number of records in a page: one for each bit of a `u64`.
pub(super) const PAGE_RECORDS: u64 = u64::BITS as u64;

/// The location of a stored record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written {
    /// The partition that holds the record.
    pub partition: i32,
    /// The record's offset, if the broker reported it.
    pub offset: Option<i64>,
}

/// The state of one record, as its [`Delivery`] sees it.
pub(super) enum Outcome {
    /// The record has no outcome, and its [`Delivery`] has not been polled.
    Pending,
    Awaited(Waker),
    /// The record's [`Delivery`] was dropped.
    Unobserved,
    Stored(Written),
    Failed(Arc<Failed>),
}

/// The outcomes of consecutive records.
pub(super) struct Page {
    pub(super) outcomes: Mutex<[Outcome; PAGE_RECORDS as usize]>,
    /// Weak, because the buffer holds its open pages.
    buffer: Weak<Buffer>,
    relay: Arc<Relay>,
}

impl Page {
    pub(super) fn new(buffer: &Arc<Buffer>) -> Arc<Self> {
        Arc::new(Self {
            outcomes: Mutex::new([const { Outcome::Pending }; _]),
            buffer: Arc::downgrade(buffer),
            relay: Arc::clone(&buffer.relay),
        })
    }
}

/// A future that resolves when an enqueued record is stored by all in-sync replicas, or has failed for good.
///
/// Dropping it does not cancel the record. A failure is then logged, and returned by
/// [`Producer::flush`](crate::Producer::flush). [`Producer::close`](crate::Producer::close) also returns the
/// failure of a delivery that is still held, and has not been awaited.
pub struct Delivery {
    page: Arc<Page>,
    pub(super) number: u64,
    /// The buffer knows that a caller awaits the record.
    pub(super) is_counted: bool,
    /// The future has returned its result.
    has_ended: bool,
    cancels_on_drop: bool,
}

impl Delivery {
    pub(super) fn new(page: Arc<Page>, number: u64) -> Self {
        Self { page, number, is_counted: false, has_ended: false, cancels_on_drop: false }
    }

    /// Makes dropping this future give up its record, without a report.
    pub(crate) fn cancelling(mut self) -> Self {
        self.cancels_on_drop = true;
        self
    }

    fn index(&self) -> usize {
        (self.number % PAGE_RECORDS) as usize
    }
}

impl fmt::Debug for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Delivery").finish_non_exhaustive()
    }
}

impl Future for Delivery {
    type Output = Result<Written, OutputError>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        let result = match &mut lock(&self.page.outcomes)[self.index()] {
            Outcome::Stored(written) => Poll::Ready(Ok(*written)),
            Outcome::Failed(failed) => Poll::Ready(Err(Arc::clone(failed))),
            Outcome::Awaited(waker) => {
                waker.clone_from(task.waker());
                return Poll::Pending;
            }
            outcome => {
                *outcome = Outcome::Awaited(task.waker().clone());
                Poll::Pending
            }
        };

        if result.is_ready() && self.page.relay.withholds_before(self.number + 1, Some(task.waker())) {
            return Poll::Pending;
        }

        if let Poll::Ready(Err(failed)) = &result
            && !self.has_ended
            && let Some(buffer) = self.page.buffer.upgrade()
        {
            buffer.observed(failed);
        }

        self.has_ended = result.is_ready();
        if self.has_ended {
            self.page.relay.pass_on();
        } else if !self.is_counted
            && let Some(buffer) = self.page.buffer.upgrade()
        {
            buffer.awaited(self.number);
        }

        result.map_err(|failed| failed.error())
    }
}

impl Drop for Delivery {
    #[inline]
    fn drop(&mut self) {
        if self.has_ended {
            return;
        }

        if self.cancels_on_drop {
            if let Some(buffer) = self.page.buffer.upgrade() {
                buffer.cancel(self.number);
            }
            return;
        }

        let outcome = std::mem::replace(&mut lock(&self.page.outcomes)[self.index()], Outcome::Unobserved);
        let Outcome::Failed(failed) = outcome else { return };

        match self.page.buffer.upgrade() {
            Some(buffer) => buffer.overlooked(&failed),
            None => failed.log_late(),
        }
    }
}
