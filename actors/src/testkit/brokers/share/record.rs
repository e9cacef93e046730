//! What a share group knows about one offset.

use std::sync::Arc;

use tokio::time::Instant;

/// An offset of a partition, as a share group sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareRecord {
    /// The offset.
    pub offset: i64,
    /// What has become of the record.
    pub state: ShareState,
    /// The deliveries that count toward `share.delivery.count.limit`.
    pub delivery_count: i16,
    /// Every lock of the record, oldest first.
    #[doc(hidden)]
    pub locks: Vec<ShareLock>,
}

/// The state of a [`ShareRecord`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShareState {
    /// Any member may acquire the record.
    Available,
    /// The member with this name, such as `billing_member-1`, holds the record's lock.
    Acquired(Arc<str>),
    /// A member has handled the record, or has stored its dead letter.
    Accepted,
    /// A member has skipped the record.
    Rejected,
    /// The broker has given up on the record, because its last delivery ended without a result.
    Dropped,
    /// The offset has no record to handle: it is a transaction marker, aborted or deleted.
    Gap,
}

impl ShareState {
    /// Whether the broker will never deliver the record again.
    pub fn is_settled(&self) -> bool {
        !matches!(self, Self::Available | Self::Acquired(_))
    }
}

/// One acquisition of a record.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareLock {
    /// The process of the member.
    pub process: Arc<str>,
    /// The member id.
    pub member: Arc<str>,
    /// When the member acquired the record.
    pub from: Instant,
    /// When the lock ended, or will expire.
    pub until: Instant,
    /// Why the lock ended; `None` while it lasts.
    pub end: Option<LockEnd>,
}

/// Why a lock ended.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LockEnd {
    /// The member accepted or rejected the offset, or reported a gap.
    Acknowledged,
    /// The member released the record.
    Released,
    /// The member did not renew the lock in time.
    Expired,
    /// The member closed its session.
    Closed,
    /// The session's connection ended.
    Disconnected,
    /// The leader changed. Brokers do not store locks, so this delivery does not count.
    LeaderMoved,
}

impl ShareRecord {
    pub(super) fn new(offset: i64) -> Self {
        Self { offset, state: ShareState::Available, delivery_count: 0, locks: Vec::new() }
    }

    pub(super) fn is_available(&self) -> bool {
        self.state == ShareState::Available
    }

    /// The lock that has not ended.
    pub(super) fn lock(&self) -> Option<&ShareLock> {
        self.locks.last().filter(|lock| lock.end.is_none())
    }

    /// Locks the record, which counts as a delivery.
    pub(super) fn acquire(&mut self, lock: ShareLock) {
        self.state = ShareState::Acquired(Arc::clone(&lock.process));
        self.delivery_count += 1;
        self.locks.push(lock);
    }

    pub(super) fn renew(&mut self, until: Instant) {
        if let Some(lock) = self.locks.last_mut() {
            lock.until = until;
        }
    }

    /// Ends the current lock. One that has expired keeps the time of its expiry.
    pub(super) fn unlock(&mut self, state: ShareState, end: LockEnd) {
        self.state = state;
        if let Some(lock) = self.locks.last_mut() {
            lock.until = lock.until.min(Instant::now());
            lock.end = Some(end);
        }
    }
}
