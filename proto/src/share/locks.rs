//! The locks of one share session. A *lock* covers one acquired range of offsets, and has one deadline.
//!
//! # Rules
//! * A deadline counts from when the request was sent that acquired or renewed the lock, so it precedes the
//!   broker's.
//! * A lock is renewed after a third of its duration, until the broker has confirmed an acknowledgement of
//!   each offset.
//! * Renewals have requests of their own. They need no write of the broker's state, and so outlast failures
//!   of such writes.
//! * One offset that the broker no longer holds fails all acknowledgements of its partition. If a request
//!   with the locks of 0 to 9 and 10 to 19 fails like that, both become *doubtful*. A doubtful lock is the
//!   only one of its partition in a request, so that the next failure shows which is lost, and the other can
//!   still be acknowledged.
//! * A lock whose deadline has passed is never extended. A successful renewal proves nothing then, because
//!   the broker also confirms offsets that another member has finished meanwhile.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::collections::SharedSort;
use crate::kafka::error_code::{Disposition, ErrorCode};
use crate::kafka::share_fetch::{Ack, Acknowledgements, PartitionId, Refusal};

/// The pause before a failed acknowledgement or renewal is repeated.
const BACKOFF: Duration = Duration::from_millis(200);
const ALL_OFFSETS: Range<i64> = i64::MIN..i64::MAX;

/// Identifies a lock within its [`Locks`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LockId(u64);

/// What has happened to a lock. Counts of records omit gaps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The lock lasts longer.
    Renewed { until: Duration, records: u64 },
    /// The broker has confirmed an acknowledgement.
    Settled { offsets: Range<i64>, ack: Ack },
    /// The broker may no longer hold these records for the member. No handler has finished the `unfinished`
    /// ones.
    Lost { records: u64, unfinished: Vec<Range<i64>>, why: Loss },
    /// The lock has no offsets left.
    Ended,
}

/// Why a lock was lost.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Loss {
    #[error("no renewal was confirmed in time")]
    Expired,
    #[error("the broker has delivered the records again")]
    Replaced,
    #[error(transparent)]
    Refused(Refusal),
    #[error("the share session has ended: {0}")]
    SessionEnded(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum State {
    /// No handler has finished the offsets.
    Open,
    /// The acknowledgement is still to be sent.
    Finished(Ack),
    /// The acknowledgement is in the request in flight.
    Sent(Ack),
}

/// Consecutive offsets of a lock that are in the same state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Segment {
    offsets: Range<i64>,
    state: State,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Lock {
    partition: PartitionId,
    /// The offsets without a confirmed acknowledgement, in ascending order. Never empty.
    segments: Vec<Segment>,
    /// The deadline.
    until: Duration,
    renew_at: Duration,
    /// The end of the backoff after a failed acknowledgement.
    acknowledge_at: Duration,
    /// The broker has refused a request with this lock, because it did not hold one of the request's offsets.
    is_doubtful: bool,
}

/// What a request is sent for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Renewal,
    Acknowledgement,
}

/// The locks that the request in flight names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Request {
    locks: BTreeMap<PartitionId, Vec<LockId>>,
    sent: Duration,
    is_renewal: bool,
}

/// The locks of a session, which has one request in flight at a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Locks {
    locks: BTreeMap<LockId, Lock>,
    next_id: u64,
    /// The duration of a lock, from the last response.
    duration: Duration,
    request: Request,
    /// The last request was a renewal that took until the next was due.
    is_slow: bool,
}

type Changes = Vec<(LockId, Change)>;

/// What the handlers do.
impl Locks {
    /// Sets the acknowledgement of those `offsets` that have none. It has no effect once the lock has ended.
    pub fn finish(&mut self, id: LockId, offsets: Range<i64>, ack: Ack) {
        if !offsets.is_empty()
            && let Some(lock) = self.locks.get_mut(&id)
        {
            lock.finish(&offsets, ack);
        }
    }

    /// Returns all unfinished records to the broker.
    pub fn release_all(&mut self) {
        for lock in self.locks.values_mut() {
            lock.finish(&ALL_OFFSETS, Ack::Release);
        }
    }

    /// Whether the session has no lock.
    pub fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }

    /// Whether any record still waits for its handler's result.
    pub fn has_unfinished(&self) -> bool {
        self.locks.values().flat_map(|lock| &lock.segments).any(|segment| segment.state == State::Open)
    }
}

/// Requests. Each that is sent must be followed by [`answered`](Self::answered) or [`end`](Self::end).
impl Locks {
    /// Begins a request that renews locks, if one is due. Those that are nearly due join it. Slow renewals
    /// alternate with acknowledgements, which would otherwise never be sent.
    pub fn renew(&mut self, now: Duration) -> Option<Acknowledgements> {
        let all_partitions = |_: &PartitionId| true;
        if self.is_slow && self.has_acknowledgements(now, all_partitions) {
            return None;
        }

        let is_due = |lock: &Lock, at| lock.renew_at <= at && now < lock.until;
        if !self.locks.values().any(|lock| is_due(lock, now)) {
            return None;
        }

        // A doubtful lock would displace the others of its partition, so it joins only when it is due itself.
        let soon = now + self.duration / 6;
        let is_ready = |lock: &Lock| is_due(lock, if lock.is_doubtful { now } else { soon });
        Some(self.begin(now, Purpose::Renewal, is_ready))
    }

    /// Whether [`acknowledge`](Self::acknowledge) would name any offset.
    pub fn has_acknowledgements(&self, now: Duration, admits: impl Fn(&PartitionId) -> bool) -> bool {
        self.locks.values().any(|lock| lock.can_acknowledge(now) && admits(&lock.partition))
    }

    /// Begins a fetch or an acknowledgement, with the finished offsets of the partitions that it `admits`.
    pub fn acknowledge(&mut self, now: Duration, admits: impl Fn(&PartitionId) -> bool) -> Acknowledgements {
        self.begin(now, Purpose::Acknowledgement, |lock| lock.can_acknowledge(now) && admits(&lock.partition))
    }

    /// Makes the request in flight from the locks that are ready, and returns what it names.
    fn begin(
        &mut self,
        now: Duration,
        purpose: Purpose,
        is_ready: impl Fn(&Lock) -> bool,
    ) -> Acknowledgements {
        let mut ready = BTreeMap::<_, Vec<_>>::new();
        for (id, lock) in self.locks.iter_mut().filter(|(_, lock)| is_ready(lock)) {
            ready.entry(lock.partition).or_default().push((*id, lock));
        }

        let is_renewal = purpose == Purpose::Renewal;
        self.request = Request { locks: BTreeMap::new(), sent: now, is_renewal };
        let mut all = Acknowledgements::new();
        for (partition, mut locks) in ready {
            let is_doubtful = |lock: &Lock| lock.is_doubtful || lock.until <= now;
            if let Some(doubtful) = locks.iter().position(|(_, lock)| is_doubtful(lock)) {
                locks = vec![locks.swap_remove(doubtful)];
            }

            let mut ids = Vec::with_capacity(locks.len());
            let mut acks = Vec::new();
            for (id, lock) in locks {
                ids.push(id);
                lock.send(is_renewal, &mut acks);
            }

            self.request.locks.insert(partition, ids);
            all.insert(partition, merged(acks));
        }

        all
    }
}

/// What the broker and the clock do.
impl Locks {
    /// Applies the response to the last request: the `duration` of a lock, and each partition's result.
    pub fn answered(
        &mut self,
        now: Duration,
        duration: Duration,
        mut result_of: impl FnMut(&PartitionId) -> Result<(), Refusal>,
        changes: &mut Changes,
    ) {
        if !duration.is_zero() {
            self.duration = duration;
        }
        self.is_slow = self.request.is_renewal && now >= self.request.sent + self.duration / 3;

        for (partition, ids) in std::mem::take(&mut self.request.locks) {
            match result_of(&partition) {
                Ok(()) => {
                    for id in ids {
                        self.confirm(id, now, changes);
                    }
                }
                Err(refusal) if ends_locks(refusal.error) => {
                    self.lose(|_, lock| lock.partition == partition, &Loss::Refused(refusal), changes);
                }
                Err(refusal) => self.refused(&ids, refusal, now, changes),
            }
        }
    }

    fn confirm(&mut self, id: LockId, now: Duration, changes: &mut Changes) {
        let Some(lock) = self.locks.get_mut(&id) else { return };
        lock.is_doubtful = false;

        if self.request.is_renewal && now < lock.until {
            lock.until = self.request.sent + self.duration;
            lock.renew_at = self.request.sent + self.duration / 3;
            changes.push((id, Change::Renewed { until: lock.until, records: lock.records() }));
        }

        for segment in &lock.segments {
            if let State::Sent(ack) = segment.state {
                changes.push((id, Change::Settled { offsets: segment.offsets.clone(), ack }));
            }
        }
        lock.segments.retain(|segment| !matches!(segment.state, State::Sent(_)));

        if lock.segments.is_empty() {
            self.locks.remove(&id);
            changes.push((id, Change::Ended));
        }
    }

    /// Applies the refusal of one partition, whose locks in the request were `ids`.
    fn refused(&mut self, ids: &[LockId], refusal: Refusal, now: Duration, changes: &mut Changes) {
        // The broker answers `InvalidRequest` for offsets that a reloaded partition has not delivered yet.
        let is_not_held = matches!(refusal.error, ErrorCode::InvalidRecordState | ErrorCode::InvalidRequest);

        for id in ids {
            let Some(lock) = self.locks.get_mut(id) else { continue };
            lock.unsend();

            if is_not_held {
                lock.is_doubtful = true;
            } else if self.request.is_renewal {
                lock.renew_at = now + BACKOFF;
            } else {
                lock.acknowledge_at = now + BACKOFF;
            }
        }

        // A lock can be blamed for the refusal only if it was the only one of its partition in the request.
        let is_lost = |id, lock: &Lock| ids == [id] && (is_not_held || lock.until <= now);
        self.lose(is_lost, &Loss::Refused(refusal), changes);
    }

    /// Adds a lock that the last response has granted, and returns its deadline. `offsets` must not be empty.
    pub fn acquired(
        &mut self,
        partition: PartitionId,
        offsets: Range<i64>,
        changes: &mut Changes,
    ) -> (LockId, Duration) {
        // If the broker delivers offset 7 again, its old lock is lost. An acknowledgement names only offsets,
        // so one under the old lock would end the new one.
        let is_replaced = |_, lock: &Lock| lock.partition == partition && !lock.overlap(&offsets).is_empty();
        self.lose(is_replaced, &Loss::Replaced, changes);

        let id = LockId(self.next_id);
        self.next_id += 1;

        let until = self.request.sent + self.duration;
        let lock = Lock {
            partition,
            segments: vec![Segment { offsets, state: State::Open }],
            until,
            renew_at: self.request.sent + self.duration / 3,
            acknowledge_at: Duration::ZERO,
            is_doubtful: false,
        };
        self.locks.insert(id, lock);
        (id, until)
    }

    /// Loses the locks whose deadline has passed, once their finished records have had a last attempt.
    pub fn expire(&mut self, now: Duration, changes: &mut Changes) {
        let is_expired = |_, lock: &Lock| {
            lock.until <= now && lock.segments.iter().all(|segment| segment.state == State::Open)
        };
        self.lose(is_expired, &Loss::Expired, changes);
    }

    /// Applies the error of a partition's fetch.
    pub fn fetch_failed(&mut self, partition: PartitionId, refusal: &Refusal, changes: &mut Changes) {
        if ends_locks(refusal.error) {
            self.lose(|_, lock| lock.partition == partition, &Loss::Refused(refusal.clone()), changes);
        }
    }

    /// Loses all locks, because the session or its connection has ended.
    pub fn end(&mut self, why: &str, changes: &mut Changes) {
        self.request = Request::default();
        let all_locks = |_, _: &Lock| true;
        self.lose(all_locks, &Loss::SessionEnded(why.to_owned()), changes);
    }

    fn lose(&mut self, is_lost: impl Fn(LockId, &Lock) -> bool, why: &Loss, changes: &mut Changes) {
        self.locks.retain(|id, lock| {
            if !is_lost(*id, lock) {
                return true;
            }

            let lost =
                Change::Lost { records: lock.records(), unfinished: lock.unfinished(), why: why.clone() };
            changes.extend([(*id, lost), (*id, Change::Ended)]);
            false
        });
    }
}

/// Whether an error shows that the broker no longer has the partition's locks, which only a leader keeps.
fn ends_locks(error: ErrorCode) -> bool {
    error.disposition() == Disposition::FindLeader && !matches!(error, ErrorCode::Unknown(_))
}

/// Joins adjacent ranges, because a broker tracks each offset of a lock that is not acknowledged whole.
fn merged(mut acks: Vec<(Range<i64>, Ack)>) -> Vec<(Range<i64>, Ack)> {
    acks.shared_sort_by_key(|(offsets, _)| offsets.start);
    acks.dedup_by(|(next, next_ack), (last, last_ack)| {
        let is_adjacent = last.end == next.start && next_ack == last_ack;
        if is_adjacent {
            last.end = next.end;
        }
        is_adjacent
    });
    acks
}

impl State {
    fn ack(self) -> Option<Ack> {
        match self {
            Self::Open => None,
            Self::Finished(ack) | Self::Sent(ack) => Some(ack),
        }
    }
}

impl Lock {
    /// The indices of the segments that have any of `offsets`.
    fn overlap(&self, offsets: &Range<i64>) -> Range<usize> {
        let first = self.segments.partition_point(|segment| segment.offsets.end <= offsets.start);
        let end = self.segments.partition_point(|segment| segment.offsets.start < offsets.end);
        first..end
    }

    /// Sets the acknowledgement of those `offsets` that are open. Finishing `3..5` of the open segment
    /// `0..10` leaves the segments `0..3`, `3..5` and `5..10`.
    fn finish(&mut self, offsets: &Range<i64>, ack: Ack) {
        // The order is reversed, because splitting a segment shifts the later ones.
        for index in self.overlap(offsets).rev() {
            let Segment { offsets: open, state: State::Open } = self.segments[index].clone() else {
                continue;
            };
            let start = open.start.max(offsets.start);
            let end = open.end.min(offsets.end);

            let parts = [
                Segment { offsets: open.start..start, state: State::Open },
                Segment { offsets: start..end, state: State::Finished(ack) },
                Segment { offsets: end..open.end, state: State::Open },
            ];
            self.segments.splice(index..=index, parts.into_iter().filter(|part| !part.offsets.is_empty()));
        }
    }

    fn can_acknowledge(&self, now: Duration) -> bool {
        self.acknowledge_at <= now
            && self.segments.iter().any(|segment| matches!(segment.state, State::Finished(_)))
    }

    /// Adds the lock to a request: all its offsets to a renewal, and otherwise the finished ones, which
    /// become sent.
    fn send(&mut self, is_renewal: bool, acks: &mut Vec<(Range<i64>, Ack)>) {
        for segment in &mut self.segments {
            if is_renewal {
                acks.push((segment.offsets.clone(), Ack::Renew));
            } else if let Some(ack) = segment.state.ack() {
                segment.state = State::Sent(ack);
                acks.push((segment.offsets.clone(), ack));
            }
        }
    }

    /// Makes the sent acknowledgements due again.
    fn unsend(&mut self) {
        for segment in &mut self.segments {
            if let State::Sent(ack) = segment.state {
                segment.state = State::Finished(ack);
            }
        }
    }

    /// The offsets that are open or released.
    fn unfinished(&self) -> Vec<Range<i64>> {
        self.segments
            .iter()
            .filter(|segment| matches!(segment.state.ack(), None | Some(Ack::Release)))
            .map(|segment| segment.offsets.clone())
            .collect()
    }

    /// The number of offsets, without gaps.
    fn records(&self) -> u64 {
        let records = self.segments.iter().filter(|segment| segment.state.ack() != Some(Ack::Gap));
        records.map(|segment| segment.offsets.end.abs_diff(segment.offsets.start)).sum()
    }
}
