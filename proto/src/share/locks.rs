//! The locks of one share session. A *lock* covers one acquired range of offsets, and has one deadline.
//!
//! # Rules
//! * A deadline counts from when the request was sent that acquired or renewed the lock, so it precedes the broker's.
//! * A lock is renewed after a third of its duration, until the broker has confirmed an acknowledgement of each offset.
//! * Renewals have requests of their own. They need no write of the broker's state, and so outlast failures of such writes.
//! * One offset that the broker no longer holds fails all acknowledgements of its partition. A *doubtful* lock is therefore
//!   the only one of its partition in a request.
//! * A lock whose deadline has passed is never extended. The broker also confirms offsets that the group has finished.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::collections::SharedSort;
use crate::kafka::error_code::{Disposition, ErrorCode};
use crate::kafka::share_fetch::{Ack, Acknowledgements, PartitionId, Refusal};

/// The pause before a failed acknowledgement or renewal is repeated.
const BACKOFF: Duration = Duration::from_millis(200);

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
    /// The broker may no longer hold these records for the member. No handler has finished the `unfinished` ones.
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
    Open,
    Finished(Ack),
    Sent(Ack),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Lock {
    partition: PartitionId,
    /// The offsets without a confirmed acknowledgement, in ascending order. Never empty.
    offsets: Vec<(Range<i64>, State)>,
    until: Duration,
    renew_at: Duration,
    acknowledge_at: Duration,
    is_doubtful: bool,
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
    next: u64,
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
        if let Some(lock) = self.locks.get_mut(&id).filter(|_| !offsets.is_empty()) {
            lock.finish(&offsets, ack);
        }
    }

    /// Returns all unfinished records to the broker.
    pub fn release_all(&mut self) {
        self.locks.values_mut().for_each(|lock| lock.finish(&(i64::MIN..i64::MAX), Ack::Release));
    }

    pub fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }

    /// Whether any record still waits for its handler's result.
    pub fn has_unfinished(&self) -> bool {
        self.locks.values().flat_map(|lock| &lock.offsets).any(|(_, state)| *state == State::Open)
    }
}

/// Requests. Each that is sent must be followed by [`answered`](Self::answered) or [`end`](Self::end).
impl Locks {
    /// Begins a request that renews locks, if one is due. Those that are nearly due join it. Slow renewals take turns
    /// with acknowledgements, which would otherwise never be sent.
    pub fn renew(&mut self, now: Duration) -> Option<Acknowledgements> {
        if self.is_slow && self.has_acknowledgements(now, |_| true) {
            return None;
        }
        let is_due = |lock: &Lock, at| lock.renew_at <= at && now < lock.until;
        self.locks.values().find(|lock| is_due(lock, now))?;
        let soon = now + self.duration / 6;
        Some(self.begin(now, true, |lock| is_due(lock, if lock.is_doubtful { now } else { soon })))
    }

    /// Whether [`acknowledge`](Self::acknowledge) would name any offset.
    pub fn has_acknowledgements(&self, now: Duration, admits: impl Fn(&PartitionId) -> bool) -> bool {
        self.locks.values().any(|lock| lock.can_acknowledge(now) && admits(&lock.partition))
    }

    /// Begins a fetch or an acknowledgement, with the finished offsets of the partitions that it `admits`.
    pub fn acknowledge(&mut self, now: Duration, admits: impl Fn(&PartitionId) -> bool) -> Acknowledgements {
        self.begin(now, false, |lock| lock.can_acknowledge(now) && admits(&lock.partition))
    }

    fn begin(
        &mut self,
        now: Duration,
        is_renewal: bool,
        is_ready: impl Fn(&Lock) -> bool,
    ) -> Acknowledgements {
        let mut ready = BTreeMap::<_, Vec<_>>::new();
        for (id, lock) in self.locks.iter_mut().filter(|(_, lock)| is_ready(lock)) {
            ready.entry(lock.partition).or_default().push((*id, lock));
        }
        self.request = Request { locks: BTreeMap::new(), sent: now, is_renewal };
        let mut all = Acknowledgements::new();
        for (partition, mut locks) in ready {
            if let Some(doubtful) = locks.iter().position(|(_, lock)| lock.is_doubtful || lock.until <= now) {
                locks = vec![locks.swap_remove(doubtful)];
            }
            self.request.locks.insert(partition, locks.iter().map(|(id, _)| *id).collect());
            all.insert(
                partition,
                merged(locks.iter_mut().flat_map(|(_, lock)| lock.send(is_renewal)).collect()),
            );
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
                Ok(()) => ids.iter().for_each(|id| self.confirm(*id, now, changes)),
                Err(refusal) if ends_locks(refusal.error) => {
                    self.lose(|_, lock| lock.partition == partition, &Loss::Refused(refusal), changes);
                }
                Err(refusal) => self.refused(&ids, refusal, now, changes),
            }
        }
    }

    fn confirm(&mut self, id: LockId, now: Duration, changes: &mut Changes) {
        let (Some(lock), sent) = (self.locks.get_mut(&id), self.request.sent) else { return };
        lock.is_doubtful = false;
        if self.request.is_renewal && now < lock.until {
            (lock.until, lock.renew_at) = (sent + self.duration, sent + self.duration / 3);
            changes.push((id, Change::Renewed { until: lock.until, records: lock.records() }));
        }
        lock.offsets.retain(|(offsets, state)| {
            let State::Sent(ack) = *state else { return true };
            changes.push((id, Change::Settled { offsets: offsets.clone(), ack }));
            false
        });
        if lock.offsets.is_empty() {
            self.locks.remove(&id);
            changes.push((id, Change::Ended));
        }
    }

    fn refused(&mut self, ids: &[LockId], refusal: Refusal, now: Duration, changes: &mut Changes) {
        // the second code is for offsets that a reloaded partition has not delivered yet
        let is_not_held = matches!(refusal.error, ErrorCode::InvalidRecordState | ErrorCode::InvalidRequest);
        for id in ids {
            let Some(lock) = self.locks.get_mut(id) else { continue };
            lock.unsend();
            match (is_not_held, self.request.is_renewal) {
                (true, _) => lock.is_doubtful = true,
                (false, true) => lock.renew_at = now + BACKOFF,
                (false, false) => lock.acknowledge_at = now + BACKOFF,
            }
        }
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
        // an acknowledgement under the old lock would end the new one
        let is_replaced = |_, lock: &Lock| lock.partition == partition && !lock.overlap(&offsets).is_empty();
        self.lose(is_replaced, &Loss::Replaced, changes);
        let (id, until) = (LockId(self.next), self.request.sent + self.duration);
        self.next += 1;
        let lock = Lock {
            partition,
            offsets: vec![(offsets, State::Open)],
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
        let is_expired =
            |_, lock: &Lock| lock.until <= now && lock.offsets.iter().all(|it| it.1 == State::Open);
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
        self.lose(|_, _| true, &Loss::SessionEnded(why.to_owned()), changes);
    }

    fn lose(&mut self, is_lost: impl Fn(LockId, &Lock) -> bool, why: &Loss, changes: &mut Changes) {
        self.locks.retain(|id, lock| {
            if !is_lost(*id, lock) {
                return true;
            }
            let unfinished =
                lock.offsets.iter().filter(|(_, state)| matches!(state.ack(), None | Some(Ack::Release)));
            let unfinished = unfinished.map(|(offsets, _)| offsets.clone()).collect();
            let lost = Change::Lost { records: lock.records(), unfinished, why: why.clone() };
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
    acks.dedup_by(|(next, ack), (last, its)| {
        let is_adjacent = last.end == next.start && ack == its;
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
    /// The places in `self.offsets` that have any of `offsets`.
    fn overlap(&self, offsets: &Range<i64>) -> Range<usize> {
        self.offsets.partition_point(|(it, _)| it.end <= offsets.start)
            ..self.offsets.partition_point(|(it, _)| it.start < offsets.end)
    }

    fn finish(&mut self, offsets: &Range<i64>, ack: Ack) {
        for at in self.overlap(offsets).rev() {
            let (open, State::Open) = self.offsets[at].clone() else { continue };
            let (start, end) = (open.start.max(offsets.start), open.end.min(offsets.end));
            let parts = [
                (open.start..start, State::Open),
                (start..end, State::Finished(ack)),
                (end..open.end, State::Open),
            ];
            self.offsets.splice(at..=at, parts.into_iter().filter(|(part, _)| !part.is_empty()));
        }
    }

    fn can_acknowledge(&self, now: Duration) -> bool {
        self.acknowledge_at <= now
            && self.offsets.iter().any(|(_, state)| matches!(state, State::Finished(_)))
    }

    fn send(&mut self, is_renewal: bool) -> impl Iterator<Item = (Range<i64>, Ack)> {
        self.offsets.iter_mut().filter_map(move |(offsets, state)| {
            let ack = if is_renewal {
                Ack::Renew
            } else {
                state.ack().inspect(|ack| *state = State::Sent(*ack))?
            };
            Some((offsets.clone(), ack))
        })
    }

    fn unsend(&mut self) {
        for (_, state) in &mut self.offsets {
            *state = state.ack().map_or(State::Open, State::Finished);
        }
    }

    fn records(&self) -> u64 {
        let records = self.offsets.iter().filter(|(_, state)| state.ack() != Some(Ack::Gap));
        records.map(|(offsets, _)| offsets.end.abs_diff(offsets.start)).sum()
    }
}
