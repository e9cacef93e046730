//! Decides before each record whether it may be delivered, from one atomic word and the lease.
//!
//! ```text
//! open (round n) ── halt(reason) ──▶ halted ── lift(last reason) ──▶ the handler finishes
//!       ▲                                                                   │
//!       └──── reopen: round n + 1, refetched from the acknowledged position ◀┘
//! ```
//!
//! The gate is *shut* while it is halted or closed. A halt can be lifted, but *closed* means that the claim
//! has ended.
//!
//! An offset reset also starts a round. A chunk of an earlier round is never delivered, wherever it is
//! queued. A partition that is halted and resumed while its handler is busy therefore neither skips the
//! chunks that its stream dropped nor repeats those that it kept.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use super::sync::{Mutex, lock};
use super::{Halt, HaltReason};
use crate::data::lease::{Lease, LeaseCheck, SessionEpoch};

// The gate's word, from the lowest bit:
//
//   0 CLOSED | 1 STALE | 2 to 7 halt reasons | 8 HELD | 9 BUFFERED | 10 DRAINING | 11 to 63 round

/// The claim has ended. This flag is never cleared.
const CLOSED: u64 = 1;
/// The partition was halted, and chunks from before may still be queued.
const STALE: u64 = 1 << 1;
/// The bit of the first [`HaltReason`]. The others follow in the order of their declaration.
const FIRST_HALT_BIT: u64 = 2;
/// The flags that shut the gate: [`CLOSED`], [`STALE`] and one per [`HaltReason`].
const SHUT: u64 = 0xff;
/// The flags that keep a shut gate from reopening: [`CLOSED`] and one per [`HaltReason`].
const STAYS_SHUT: u64 = SHUT & !STALE;
/// A handler holds a record.
const HELD: u64 = 1 << 8;
/// The stream has buffered records of this claim, which it finishes during a drain.
const BUFFERED: u64 = 1 << 9;
/// The gate is closed, but the member still waits for the stream to finish.
const DRAINING: u64 = 1 << 10;
/// The bits from this one on count the round.
const ONE_ROUND: u64 = 1 << 11;

/// The halts that no record has caused, and that therefore outlast a change of the position.
const PAUSES: [HaltReason; 3] = [HaltReason::Paused, HaltReason::TopicPaused, HaltReason::Starting];

fn halt_flags(reasons: &[HaltReason]) -> u64 {
    let mut bits = 0;
    for reason in reasons {
        bits |= 1 << (FIRST_HALT_BIT + *reason as u64);
    }
    bits
}

/// Whether a record may be delivered now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    /// The record may be delivered.
    Open,
    /// The lease has ended. Delivery continues if it is renewed.
    Fenced,
    /// The partition was halted after the chunk arrived, and is refetched from the acknowledged position.
    Halted,
    /// The claim has ended.
    Closed,
}

/// The period between two halts or offset resets. A chunk is delivered only in the round in which it was
/// queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Round(u64);

/// Enforces INV-1 and INV-2: records are delivered only between [`enter`](Self::enter) and
/// [`leave`](Self::leave).
pub struct DeliveryGate {
    lease: Arc<Lease>,
    /// The session in which the partition was claimed. The lease of a later session does not open the gate.
    session: SessionEpoch,
    /// The flags and the round. A [`Round`] has no flag set, so one comparison checks both.
    word: AtomicU64,
    /// The details of each halt in `word`. An unreadable record also stays here while it is retried.
    halts: Mutex<BTreeMap<HaltReason, Halt>>,
    /// The partition is leaving the member. A seek closes the gate without this.
    is_leaving: AtomicBool,
    /// Notified when the gate shuts, and when the stream leaves a shut gate.
    changed: Notify,
}

impl DeliveryGate {
    pub(super) fn new(lease: Arc<Lease>, session: SessionEpoch) -> Self {
        Self {
            lease,
            session,
            word: 0.into(),
            halts: Mutex::default(),
            is_leaving: false.into(),
            changed: Notify::new(),
        }
    }

    /// A copy that is not closed, and keeps the halts except that of an unreadable record. The timer that
    /// would lift that halt belongs to the original, so the copy tries the record again at once.
    pub(super) fn renewed(&self) -> Self {
        let mut halts = lock(&self.halts).clone();
        halts.remove(&HaltReason::Unreadable);

        let kept = self.word() & (halt_flags(&PAUSES) | halt_flags(&[HaltReason::Failed]));
        let word = if kept == 0 { 0 } else { kept | STALE };

        Self { word: word.into(), halts: halts.into(), ..Self::new(Arc::clone(&self.lease), self.session) }
    }

    /// The round, and the flags that shut the gate.
    #[inline]
    fn word(&self) -> u64 {
        self.word.load(SeqCst) & !(HELD | BUFFERED | DRAINING)
    }

    /// Begins delivering a chunk of `round`. After [`Gate::Open`] the caller must [`leave`](Self::leave).
    pub fn enter(&self, round: Round) -> Gate {
        // The flag is set before the check. A concurrent drain then either sees the flag and waits, or has
        // closed the gate before the check. In the other order, a drain could end between both steps, and a
        // record would be delivered after the final commit.
        self.word.fetch_or(HELD, SeqCst);

        let gate = self.check(round);
        if gate != Gate::Open {
            self.leave();
        }
        gate
    }

    /// Begins a call that finishes buffered records. Unlike [`enter`](Self::enter), this ignores halts and
    /// succeeds during a drain. After [`Gate::Open`] the caller must [`leave`](Self::leave).
    pub(crate) fn enter_to_finish(&self) -> Gate {
        self.word.fetch_or(HELD, SeqCst);

        let gate = if self.has_ended() {
            Gate::Closed
        } else if self.is_leased() {
            Gate::Open
        } else {
            Gate::Fenced
        };

        if gate != Gate::Open {
            self.leave();
        }
        gate
    }

    /// Whether a record of `round` could be delivered now.
    pub(crate) fn check(&self, round: Round) -> Gate {
        self.check_with(round, || self.is_leased())
    }

    /// Whether a [`recheck`](Self::recheck) that found the gate open still holds: same round, lease and clock
    /// tick.
    #[inline(always)]
    pub(crate) fn is_unchanged(&self, round: Round, checked: &LeaseCheck) -> bool {
        self.word() == round.0 && self.lease.is_unchanged(self.session, checked)
    }

    /// A cheaper [`check`](Self::check) for each further record before the stream leaves.
    #[inline]
    pub(crate) fn recheck(&self, round: Round, checked: &mut LeaseCheck) -> Gate {
        self.check_with(round, || self.lease.is_still_live_in(self.session, checked))
    }

    #[inline]
    fn check_with(&self, round: Round, is_leased: impl FnOnce() -> bool) -> Gate {
        let word = self.word();
        if word != round.0 {
            return if word & CLOSED == 0 { Gate::Halted } else { Gate::Closed };
        }

        #[cfg(feature = "chaos")]
        let is_leased = || is_leased() || crate::data::lease::LEASES_DISABLED.load(SeqCst);
        if is_leased() { Gate::Open } else { Gate::Fenced }
    }

    /// Records that the handler has finished the delivered records.
    pub fn leave(&self) {
        let before = self.word.fetch_and(!HELD, SeqCst);
        if before & SHUT != 0 {
            self.changed.notify_waiters();
        }
    }

    /// Whether a handler holds a record.
    pub(crate) fn is_held(&self) -> bool {
        self.word.load(SeqCst) & HELD != 0
    }

    /// Whether the lease is live in the session of the claim. Delivery and commits both need it.
    pub fn is_leased(&self) -> bool {
        self.lease.is_live_in(self.session)
    }

    /// Waits for the next extension of the lease, unless the lease is live.
    pub(crate) async fn lease_renewed(&self) {
        let renewed = self.lease.renewed();
        if !self.is_leased() {
            renewed.await;
        }
    }

    /// The remaining time of the lease. For a bridge, only the ZooKeeper lease counts.
    pub(crate) fn lease_left(&self) -> Duration {
        self.lease.remaining_in(self.session)
    }

    /// The broker session whose grant a bridge follows.
    pub(crate) fn granted_in(&self) -> Option<SessionEpoch> {
        self.lease.limited_by()
    }

    /// Whether another member may be handling the partition: the claim or the lease has ended.
    pub(crate) fn is_fenced(&self) -> bool {
        self.is_closed() || !self.is_leased()
    }

    /// Ends delivery permanently, and any drain.
    pub fn close(&self) {
        let _ = self.word.try_update(SeqCst, SeqCst, |word| Some((word & !DRAINING) | CLOSED));
        self.changed.notify_waiters();
    }

    /// Ends delivery permanently, but lets the stream finish its buffered records until
    /// [`close`](Self::close).
    pub(crate) fn begin_drain(&self) {
        let update = self.word.try_update(SeqCst, SeqCst, |word| {
            let is_closed = word & CLOSED != 0;
            if is_closed { None } else { Some(word | CLOSED | DRAINING) }
        });

        if update.is_ok() {
            self.changed.notify_waiters();
        }
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.word.load(SeqCst) & DRAINING != 0
    }

    /// Whether the gate is closed, and its drain is over or never began.
    pub(crate) fn has_ended(&self) -> bool {
        self.word.load(SeqCst) & (CLOSED | DRAINING) == CLOSED
    }

    /// Tells the running calls that the partition is leaving the member. The caller closes the gate.
    pub(in crate::data::registry) fn announce_release(&self) {
        self.is_leaving.store(true, SeqCst);
        self.changed.notify_waiters();
    }

    /// Whether the partition is leaving, or the claim has ended for another reason. A call that fails from
    /// then on is no attempt.
    pub(crate) fn is_released(&self) -> bool {
        self.is_leaving.load(SeqCst) || self.has_ended()
    }

    /// Waits until the claim [is released](Self::is_released).
    pub(crate) async fn released(&self) {
        self.until(|| self.is_released()).await;
    }

    /// Waits until the gate is closed.
    pub(crate) async fn closed(&self) {
        self.until(|| self.is_closed()).await;
    }

    /// Waits until the gate is closed, and its drain is over or never began.
    pub(crate) async fn drain_ended(&self) {
        self.until(|| self.has_ended()).await;
    }

    /// Tells a drain whether it must also wait for buffered records.
    ///
    /// Set it between [`enter`](Self::enter) and [`leave`](Self::leave), or check afterwards that the gate is
    /// not closed. Otherwise a drain may already have ended without those records.
    pub(crate) fn set_buffered(&self, is_buffered: bool) {
        let before = if is_buffered {
            self.word.fetch_or(BUFFERED, SeqCst)
        } else {
            self.word.fetch_and(!BUFFERED, SeqCst)
        };

        if before & CLOSED != 0 {
            self.changed.notify_waiters();
        }
    }

    pub fn is_closed(&self) -> bool {
        self.word() & CLOSED != 0
    }

    /// Waits until no handler holds a record, and a drain has finished the buffered ones. Returns `false`
    /// after `limit`; the next owner then repeats those records.
    pub(crate) async fn drained(&self, limit: Duration) -> bool {
        tokio::time::timeout(limit, self.until(|| self.is_drained())).await.is_ok()
    }

    pub(super) fn is_drained(&self) -> bool {
        let word = self.word.load(SeqCst);
        let is_held = word & HELD != 0;
        let awaits_buffered = word & BUFFERED != 0 && word & DRAINING != 0;

        !is_held && !awaits_buffered
    }

    /// Waits until no handler holds a record. May never return unless the gate is halted or closed.
    pub(crate) async fn idle(&self) {
        self.until(|| !self.is_held()).await;
    }

    /// Waits until chunks of `round` are no longer delivered.
    pub(crate) async fn round_ended(&self, round: Round) {
        self.until(|| !self.is_current(round)).await;
    }

    async fn until(&self, condition: impl Fn() -> bool) {
        loop {
            // This is enabled before the check, so that a change between the check and the wait is not
            // missed.
            let mut notified = std::pin::pin!(self.changed.notified());
            notified.as_mut().enable();

            if condition() {
                return;
            }
            notified.await;
        }
    }

    /// The round of chunks that are queued now.
    #[inline]
    pub fn round(&self) -> Round {
        Round(self.word() & !SHUT)
    }

    /// Whether chunks of `round` may still be delivered.
    pub(crate) fn is_current(&self, round: Round) -> bool {
        self.word() == round.0
    }

    /// Discards queued chunks before an offset reset. Returns `false` while the stream may still move the
    /// positions.
    ///
    /// This is needed even if every record is acknowledged, because an idle reader has yet to acknowledge the
    /// end of its chunk. If that end is 100 and a reset moves to 40, the late acknowledgement would skip the
    /// records 40 to 99.
    pub(crate) fn end_round(&self) -> bool {
        self.next_round();
        !self.is_held()
    }

    /// Starts the next round. A shut gate starts its next round when it reopens.
    pub(super) fn next_round(&self) {
        let _ = self.word.try_update(SeqCst, SeqCst, |word| {
            let is_shut = word & SHUT != 0;
            if is_shut { None } else { Some(word + ONE_ROUND) }
        });
    }

    /// Calls `rewind` and then opens the next round, or returns `false` if the gate must stay shut.
    ///
    /// If another thread changes the gate meanwhile, `rewind` may be called again.
    pub(super) fn reopen(&self, rewind: impl Fn()) -> bool {
        let update = self.word.try_update(SeqCst, SeqCst, |word| {
            if word & STAYS_SHUT != 0 {
                return None;
            }

            // A fetcher that finds the gate open must also find the rewound position.
            rewind();
            Some((word & !SHUT) + ONE_ROUND)
        });
        update.is_ok()
    }

    /// Whether the gate is not closed and has no reason to halt.
    pub(crate) fn may_open(&self) -> bool {
        self.word() & STAYS_SHUT == 0
    }

    /// Whether fetching and delivery are suspended.
    pub(crate) fn is_halted(&self) -> bool {
        self.word() & (SHUT & !CLOSED) != 0
    }

    pub(crate) fn is_halted_as(&self, reason: HaltReason) -> bool {
        self.word() & halt_flags(&[reason]) != 0
    }

    /// Suspends delivery. A record that a handler holds is still acknowledged.
    pub(crate) fn halt(&self, reason: HaltReason, halt: Halt) {
        let mut halts = lock(&self.halts);
        self.word.fetch_or(halt_flags(&[reason]) | STALE, SeqCst);
        halts.insert(reason, halt);
        self.changed.notify_waiters();
    }

    /// Removes reasons to halt. The gate stays shut until the stream reopens it.
    pub(crate) fn lift(&self, reasons: &[HaltReason]) {
        let mut halts = lock(&self.halts);
        self.word.fetch_and(!halt_flags(reasons), SeqCst);
        halts.retain(|reason, _| !reasons.contains(reason));
    }

    /// Allows another attempt at an unreadable record, which stays in the status until it is read.
    pub(crate) fn retry_unreadable(&self) {
        self.word.fetch_and(!halt_flags(&[HaltReason::Unreadable]), SeqCst);
    }

    /// Removes an unreadable record from the status, unless it still halts the partition.
    pub(super) fn forget_unreadable(&self) {
        let mut halts = lock(&self.halts);
        if !self.is_halted_as(HaltReason::Unreadable) {
            halts.remove(&HaltReason::Unreadable);
        }
    }

    pub(crate) fn halted_for(&self, reason: HaltReason) -> Option<Halt> {
        lock(&self.halts).get(&reason).cloned()
    }

    /// The current halts, including an unreadable record that `delivered` has not passed.
    pub(super) fn halts(&self, delivered: i64) -> Vec<(HaltReason, Halt)> {
        let mut halts = lock(&self.halts);
        halts.retain(|reason, halt| {
            let is_read = halt.offset.is_some_and(|offset| offset < delivered);
            self.is_halted_as(*reason) || (*reason == HaltReason::Unreadable && !is_read)
        });

        halts.iter().map(|(reason, halt)| (*reason, halt.clone())).collect()
    }

    /// Replaces this gate's pauses with those of `other`.
    pub(super) fn copy_pauses(&self, other: &Self) {
        for reason in PAUSES {
            match other.halted_for(reason) {
                Some(halt) => self.halt(reason, halt),
                None => self.lift(&[reason]),
            }
        }
    }
}
