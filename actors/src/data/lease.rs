//! The lease: the deadline until which this process may act as a member of its group.
//!
//! The server can expire a membership without the member noticing: the network is partitioned, or the process
//! is stopped (SIGSTOP, suspend, a paused virtual machine). The right to deliver or commit is therefore a
//! *deadline* that is checked each time. A message would not do, because a resumed process would drain its
//! mailbox first.
//!
//! * Only a heartbeat that the server confirms extends the lease, counted from when it was *sent*. After a
//!   pause longer than the lease, only a heartbeat sent after the pause can resume delivery.
//! * Whoever renews the lease must make it end before the membership can expire. With ZooKeeper it lasts at
//!   most 2/3 of the session timeout (`zk_session::heartbeat`), and each reconnect shortens it
//!   (`zookeeper::negotiation`).
//! * A lease covers one *session*, an uninterrupted period of membership. Claims of an earlier session are
//!   not covered, even if the rebalance coordinator has not handled the expiry yet.
//! * Time is measured with a clock that advances while the machine sleeps (`base::platform`).
//! * A bridge member has two memberships. The broker group's lease then *limits* the ZooKeeper lease: writers
//!   publish the earlier of both deadlines, so a check still reads only one.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use crate::base::clock::{self, Tick};
use crate::base::sync::lock;

/// Whether this process delivers without a lease. Only a failed lease check reads it.
#[cfg(feature = "chaos")]
pub(crate) static LEASES_DISABLED: std::sync::atomic::AtomicBool = std::sync::atomic::AtomicBool::new(false);

/// The deadline of a closed lease, which lies before any time of the lease's clock.
const CLOSED: u64 = 0;

/// The local sequence number of a session, an uninterrupted period of group membership. 0 means no session.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionEpoch(pub u64);

/// A point in time on the lease's monotonic clock, which advances while the machine sleeps.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BootInstant(pub(crate) u64);

impl BootInstant {
    /// Returns the current time.
    pub fn now() -> Self {
        Self(clock::lease_nanos())
    }

    /// Returns the time since `earlier`, or zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl std::ops::Add<Duration> for BootInstant {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(clock::nanos(span)))
    }
}

/// The cached result of the last [`Lease::is_still_live_in`] call, which makes per-record checks cheap.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LeaseCheck {
    /// The deadline at the last check, or [`CLOSED`] if that check failed.
    deadline: u64,
    /// The coarse time of that check.
    tick: Tick,
}

impl LeaseCheck {
    /// The coarse time of the last check that found the lease live.
    #[inline]
    pub(crate) fn tick(&self) -> Tick {
        self.tick
    }
}

/// The shared deadline before which a group member may deliver records and commit offsets (INV-1). Starts
/// closed.
///
/// A check costs one atomic load and one clock read. Writers take a lock, so that a late heartbeat response
/// cannot reopen a closed session.
#[derive(Debug, Default)]
pub struct Lease {
    /// Nanoseconds of the lease's clock, or [`CLOSED`]. This is the earlier of the lease's own deadline and
    /// its limit.
    deadline: AtomicU64,
    /// The session to which the deadline applies.
    holder: AtomicU64,
    writer: Mutex<WriteState>,
    /// Notified whenever `deadline` moves to a later time.
    renewed: Notify,
}

/// What only those who change the lease need. Its lock orders their changes.
#[derive(Debug, Default)]
struct WriteState {
    /// Sessions up to and including this one are closed permanently.
    closed: SessionEpoch,
    shortened: Option<Shortening>,
    /// The deadline without the limit.
    own_deadline: u64,
    limit: Option<Limit>,
    limited: Option<LimitedLease>,
}

/// When the deadline was last cut back. The order puts a later session after any time of an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Shortening {
    session: SessionEpoch,
    at: BootInstant,
}

/// The session and the deadline of the lease that limits this one.
#[derive(Debug, Clone, Copy)]
struct Limit {
    session: SessionEpoch,
    deadline: u64,
}

/// The lease that this one limits.
#[derive(Debug)]
struct LimitedLease {
    lease: Arc<Lease>,
    /// The only session of the limiting lease that counts. In any other, `lease` is not live.
    session: SessionEpoch,
}

impl Lease {
    /// Creates a closed lease.
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether a record may be delivered or a commit sent now.
    pub fn is_live(&self) -> bool {
        let deadline = self.deadline.load(Ordering::Acquire);
        deadline != CLOSED && BootInstant::now().0 < deadline
    }

    /// Whether `session` holds the lease now. A claim of an earlier session is not covered by the next one's
    /// lease.
    pub fn is_live_in(&self, session: SessionEpoch) -> bool {
        // Load the deadline first. The writer stores a new holder before its deadline, so if the holder is
        // still `session` afterwards, the deadline did not belong to a later session.
        self.is_live() && self.holder.load(Ordering::Acquire) == session.0
    }

    /// A cheaper [`is_live_in`](Self::is_live_in) for per-record checks: reads the precise clock only once
    /// per tick of the coarse clock.
    ///
    /// Pauses are still detected, because the first check after a stop of the process or a sleep of the
    /// machine sees a new tick. The lease can be overrun by less than one tick, which is negligible compared
    /// with its safety margin (a third of the session timeout with ZooKeeper).
    #[inline]
    pub(crate) fn is_still_live_in(&self, session: SessionEpoch, last: &mut LeaseCheck) -> bool {
        let deadline = self.deadline.load(Ordering::Acquire);
        let tick = clock::tick();

        if deadline == CLOSED || deadline != last.deadline || tick != last.tick {
            // The tick was read first, so the next check detects a pause between the two clock reads.
            if !self.is_live_in(session) {
                *last = LeaseCheck::default();
                return false;
            }
            *last = LeaseCheck { deadline, tick };
        }

        self.holder.load(Ordering::Acquire) == session.0
    }

    /// Whether [`is_still_live_in`](Self::is_still_live_in) would return `true` without reading the precise
    /// clock.
    #[inline(always)]
    pub(crate) fn is_unchanged(&self, session: SessionEpoch, last: &LeaseCheck) -> bool {
        let deadline = self.deadline.load(Ordering::Acquire);
        deadline != CLOSED
            && deadline == last.deadline
            && self.holder.load(Ordering::Acquire) == session.0
            && clock::tick() == last.tick
    }

    /// Returns the time left, or zero if the lease is closed or expired. A bridge's second lease is not
    /// considered.
    pub fn remaining(&self) -> Duration {
        BootInstant(lock(&self.writer).own_deadline).since(BootInstant::now())
    }

    /// Like [`remaining`](Self::remaining), but zero unless `session` holds the lease.
    pub(crate) fn remaining_in(&self, session: SessionEpoch) -> Duration {
        BootInstant(self.own_deadline_in(&lock(&self.writer), session)).since(BootInstant::now())
    }

    /// Extends the deadline of `session` to `until`, if that is later. Returns `false` and changes nothing if
    /// the session is closed or older than the current holder.
    pub fn extend_to(&self, session: SessionEpoch, until: BootInstant) -> bool {
        let mut writer = lock(&self.writer);
        let holder = self.holder.load(Ordering::Acquire);
        if session <= writer.closed || session.0 < holder {
            return false;
        }

        if session.0 > holder {
            // The lease is closed first, so that no check reads the old deadline together with the new
            // holder.
            self.deadline.store(CLOSED, Ordering::Release);
            self.holder.store(session.0, Ordering::Release);
            writer.own_deadline = CLOSED;
        }

        writer.own_deadline = writer.own_deadline.max(until.0);
        self.publish(&writer);
        true
    }

    /// Completes at the first extension after this call.
    pub(crate) fn renewed(&self) -> Notified<'_> {
        self.renewed.notified()
    }

    /// Limits the lease of `session` to `left` from now, until the next extension.
    pub(crate) fn shorten(&self, session: SessionEpoch, left: Duration) {
        let mut writer = lock(&self.writer);
        let now = BootInstant::now();
        writer.shortened = writer.shortened.max(Some(Shortening { session, at: now }));

        if self.holder.load(Ordering::Acquire) == session.0 {
            let until = now + left;
            writer.own_deadline = writer.own_deadline.min(until.0);
            self.publish(&writer);
        }
    }

    /// When [`shorten`](Self::shorten) was last called for `session`.
    pub(crate) fn shortened_at(&self, session: SessionEpoch) -> Option<BootInstant> {
        let shortened = lock(&self.writer).shortened?;
        (shortened.session == session).then_some(shortened.at)
    }

    /// Permanently closes `session` and all earlier ones: delivery stops at the next check. A newer session
    /// is not affected.
    pub(crate) fn close(&self, session: SessionEpoch) {
        let mut writer = lock(&self.writer);
        writer.closed = writer.closed.max(session);

        if self.holder.load(Ordering::Acquire) <= session.0 {
            writer.own_deadline = CLOSED;
            self.publish(&writer);
        }
    }

    /// Makes `other` live only while this lease is live in `session`, until the next call. `None` lifts the
    /// limit.
    pub(crate) fn limit(&self, other: &Arc<Self>, session: Option<SessionEpoch>) {
        let mut writer = lock(&self.writer);
        writer.limited = session.map(|session| LimitedLease { lease: Arc::clone(other), session });

        match session {
            Some(_) => self.publish(&writer),
            None => other.set_limit(None),
        }
    }

    /// The session of the lease that limits this one. For a bridge, it is the broker session whose grant it
    /// follows.
    pub(crate) fn limited_by(&self) -> Option<SessionEpoch> {
        lock(&self.writer).limit.map(|limit| limit.session)
    }

    fn own_deadline_in(&self, writer: &WriteState, session: SessionEpoch) -> u64 {
        if self.holder.load(Ordering::Acquire) == session.0 { writer.own_deadline } else { CLOSED }
    }

    fn set_limit(&self, limit: Option<Limit>) {
        let mut writer = lock(&self.writer);
        writer.limit = limit;
        self.publish(&writer);
    }

    /// Makes the writer's state visible to checks, and passes it on to the lease that this one limits.
    fn publish(&self, writer: &WriteState) {
        let deadline = match writer.limit {
            Some(limit) => limit.deadline.min(writer.own_deadline),
            None => writer.own_deadline,
        };

        let deadline_before = self.deadline.swap(deadline, Ordering::AcqRel);
        if deadline_before < deadline {
            self.renewed.notify_waiters();
        }

        if let Some(limited) = &writer.limited {
            let session = limited.session;
            let limit = Limit { session, deadline: self.own_deadline_in(writer, session) };
            limited.lease.set_limit(Some(limit));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn starts_closed_and_lives_until_its_deadline() {
        let lease = Lease::new();
        assert!(!lease.is_live());
        assert_eq!(lease.remaining(), Duration::ZERO);
        assert!(lease.extend_to(SessionEpoch(1), BootInstant::now() + HOUR));
        assert!(lease.is_live());
        assert!(lease.remaining() > HOUR / 2);
    }

    #[test]
    fn a_heartbeat_sent_before_a_long_pause_opens_nothing() {
        let lease = Lease::new();
        let sent_long_ago = BootInstant(1);
        assert!(lease.extend_to(SessionEpoch(1), sent_long_ago + Duration::from_nanos(1)));
        assert!(!lease.is_live());
    }

    #[test]
    fn a_late_heartbeat_does_not_open_a_closed_session() {
        let lease = Lease::new();
        lease.extend_to(SessionEpoch(1), BootInstant::now() + HOUR);
        lease.close(SessionEpoch(1));
        assert!(!lease.is_live());
        assert!(!lease.extend_to(SessionEpoch(1), BootInstant::now() + HOUR));
        assert!(!lease.is_live());
        assert!(lease.extend_to(SessionEpoch(2), BootInstant::now() + HOUR));
        assert!(lease.is_live());
    }

    #[test]
    fn an_old_session_neither_closes_nor_extends_a_newer_one() {
        let lease = Lease::new();
        lease.extend_to(SessionEpoch(2), BootInstant::now() + HOUR);
        lease.close(SessionEpoch(1));
        assert!(lease.is_live());
        assert!(!lease.extend_to(SessionEpoch(1), BootInstant::now() + HOUR * 2));
        assert!(lease.remaining() <= HOUR);
    }

    #[test]
    fn a_limited_lease_is_live_only_while_both_sessions_are() {
        let (lease, broker) = (Arc::new(Lease::new()), Lease::new());
        let [ours, first, second] = [7, 1, 2].map(SessionEpoch);
        broker.limit(&lease, Some(first));
        lease.extend_to(ours, BootInstant::now() + HOUR);
        assert!(!lease.is_live() && lease.remaining_in(ours) > HOUR / 2);
        broker.extend_to(first, BootInstant::now() + HOUR);
        assert!(lease.is_live_in(ours));
        broker.extend_to(second, BootInstant::now() + HOUR);
        assert!(!lease.is_live(), "a later broker session does not cover the claims");
        broker.limit(&lease, Some(second));
        assert!(lease.is_live());
        broker.close(second);
        assert!(!lease.is_live());
        broker.limit(&lease, None);
        assert!(lease.is_live() && lease.limited_by().is_none());
    }

    #[test]
    fn a_shorter_extension_does_not_shorten_the_lease() {
        let lease = Lease::new();
        lease.extend_to(SessionEpoch(1), BootInstant::now() + HOUR);
        lease.extend_to(SessionEpoch(1), BootInstant::now());
        assert!(lease.is_live());
    }

    #[test]
    fn a_repeated_check_sees_the_end_and_a_change_of_session_at_once() {
        let (lease, mut last) = (Lease::new(), LeaseCheck::default());
        let mut is_live = |lease: &Lease, session| lease.is_still_live_in(SessionEpoch(session), &mut last);
        assert!(!is_live(&lease, 1));
        lease.extend_to(SessionEpoch(1), BootInstant::now() + HOUR);
        assert!(is_live(&lease, 1) && is_live(&lease, 1));
        lease.close(SessionEpoch(1));
        assert!(!is_live(&lease, 1));
        lease.extend_to(SessionEpoch(2), BootInstant::now() + HOUR);
        assert!(is_live(&lease, 2) && !is_live(&lease, 1));
        // a heartbeat that was sent before a long pause
        lease.extend_to(SessionEpoch(3), BootInstant(1));
        assert!(!is_live(&lease, 3) && !is_live(&lease, 2));
    }
}
