//! The records that are near their delivery limit, each of which is handled alone.
//!
//! A crash uses up a delivery of every record that the member holds. Suppose that offset 7 ends the process,
//! and that the offsets 0 to 31 run together. All of them then reach the limit together, and the broker drops
//! 31 good records. Alone, each good record succeeds, and only offset 7 is dropped.
//!
//! # Rules
//! * While such a record waits or is *active*, the member fetches nothing, and begins no other new record.
//! * The record with the most deliveries goes first, because the others can still afford a crash.
//! * A record becomes active when the other calls and all fetches have ended.
//! * It stays active until the broker has confirmed its result. If offset 7 began while the acceptance of
//!   offset 6 was still unsent, the crash would count against offset 6 too.
//! * An active record is *overdue* once one of its calls has had its time. It may hang, so *ordinary*
//!   records, which are far from their limit, then continue beside it. It may also be slow and fatal, so no
//!   other isolated record does.
//! * A fetch beside an overdue record can bring another isolated one. That one can only wait, and a crash
//!   would use up its delivery. The time until a record is overdue therefore doubles with each such fetch.
//!   With 30 s at first, jobs of 100 s cause fetches after 30 s and 90 s, and no later job is overdue.
//! * For records that can still afford a crash, that time doubles at most twice, and not at all with a
//!   timeout. Otherwise the ordinary records behind many of them would never be fetched. Each last delivery
//!   doubles it, because a crash would drop that.
//!
//! # What ends each wait
//! `max_wait` is `troupe.handler.stuck.ms`.
//!
//! | Who waits | For | Until |
//! |---|---|---|
//! | Ordinary records | The active record | It ceases to be active, or is overdue. |
//! | An isolated record | Ordinary calls, and fetches | They end, or `max_wait` has passed. Calls that have outlasted one such wait delay no further record. |
//! | An isolated record | The active record's calls | They end. Or the record is stopped or given up, or is overdue and has lost its lock. |
//! | An isolated record | The active record's retries without a limit, its decoder or its writes | `max_wait` has passed, and it has no call. If offset 7 began during a short outage of offset 6, its crash would drop both. |
//! | An isolated record | The confirmation of the active record | That arrives, the lock ends, or `max_wait` has passed. |

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;

use super::runs::RecordRun;
use crate::data::record::locked::Lock;

/// How long a record waits for other calls, if `troupe.handler.stuck.ms` is 0.
const DEFAULT_MAX_WAIT: Duration = Duration::from_secs(30);
/// The time of a call if that setting is 0. The application's calls may then be long, but no operator hears
/// of a hung one.
const UNREPORTED_CALL_TIME: Duration = Duration::from_secs(600);

/// What else a subscription is doing when an isolated record could begin.
pub(super) struct OtherWork {
    /// The records that are with the streams, except for stalled and given-up ones.
    pub(super) calls: usize,
    pub(super) is_fetching: bool,
}

#[derive(Default)]
pub(super) struct Isolation {
    /// Runs of one record each, those with the most deliveries first.
    waiting: VecDeque<RecordRun>,
    /// The record that has begun last. It stays here when it is no longer [active](BegunRecord::is_active).
    latest: Option<BegunRecord>,
    /// The records that an operator has given up, and that the handlers still have. Nothing waits for them.
    given_up: Vec<BegunRecord>,
    /// How long a record waits for ordinary calls, or for a record that has no call.
    max_wait: Duration,
    /// The longest time of a call that is not stuck.
    call_time: Duration,
    /// The time after which a record is overdue: `call_time`, or a multiple of it during a crash loop.
    overdue_after: Duration,
    /// From this value of `overdue_after` on, only a last delivery that waits delays the next fetch.
    longest_overdue_after: Duration,
    /// Since when other calls have delayed the waiting records.
    delayed_since: Option<Duration>,
    /// How many calls have outlasted such a wait, and have not ended since.
    outlasting_calls: usize,
}

/// An isolated record that a driver has taken.
struct BegunRecord {
    lock: Arc<Lock>,
    offset: i64,
    stage: Stage,
    /// From then on, ordinary records may begin beside this one.
    overdue_at: Duration,
    /// From then on, the member may fetch beside this one.
    fetches_from: Duration,
    /// From then on, the record is not active while it has no call and nothing limits its wait.
    yields_from: Duration,
    /// The broker has confirmed the record's acknowledgement.
    is_confirmed: bool,
    /// The log has said that other isolated records wait for this overdue one.
    has_warned: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The record has a call, or is overdue and waits for one of a limited number of retries.
    Running,
    /// The record has failed in time, and waits for one of a limited number of retries.
    Backoff,
    /// The record waits for its decoder, for a write, or for one of unlimited retries.
    Waiting,
    /// The handlers are done with the record.
    Finished,
}

impl BegunRecord {
    fn is_among(&self, lock: &Arc<Lock>, offsets: &Range<i64>) -> bool {
        Arc::ptr_eq(&self.lock, lock) && offsets.contains(&self.offset)
    }

    /// Whether the next isolated record must wait for this one.
    fn is_active(&self, now: Duration) -> bool {
        match self.stage {
            // An operator cannot give up a record without a lock, so nothing else would end the wait for a
            // hung call.
            Stage::Running | Stage::Backoff => now < self.overdue_at || !self.lock.has_ended(),
            Stage::Waiting => now < self.yields_from,
            // No confirmation will come for a lock that has ended.
            Stage::Finished => now < self.yields_from && !self.is_confirmed && !self.lock.has_ended(),
        }
    }
}

/// Questions.
impl Isolation {
    /// `stuck_time` is `troupe.handler.stuck.ms`, and `timeout` is that of the subscription's calls.
    pub(super) fn new(stuck_time: Duration, timeout: Option<Duration>) -> Self {
        let max_wait = if stuck_time.is_zero() { DEFAULT_MAX_WAIT } else { stuck_time };
        let untimed_call = if stuck_time.is_zero() { UNREPORTED_CALL_TIME } else { stuck_time };

        let call_time = timeout.unwrap_or(untimed_call);
        let longest_overdue_after = timeout.unwrap_or(untimed_call.saturating_mul(4));
        Self { max_wait, call_time, overdue_after: call_time, longest_overdue_after, ..Self::default() }
    }

    /// How long a record waits for ordinary calls.
    pub(super) fn max_wait(&self) -> Duration {
        self.max_wait
    }

    /// The partition of each waiting record.
    pub(super) fn waiting_records(&self) -> impl ExactSizeIterator<Item = &TopicPartition> {
        self.waiting.iter().map(|run| &run.lock.partition)
    }

    /// The number of records that an operator has given up, and that the handlers still have.
    pub(super) fn given_up_records(&self) -> usize {
        self.given_up.len()
    }

    /// Whether any isolated record has arrived. Only then can time alone end a wait of the drivers.
    pub(super) fn is_in_use(&self) -> bool {
        self.latest.is_some() || !self.waiting.is_empty()
    }

    fn active(&self, now: Duration) -> Option<&BegunRecord> {
        self.latest.as_ref().filter(|record| record.is_active(now))
    }

    pub(super) fn has_active(&self, now: Duration) -> bool {
        self.active(now).is_some()
    }

    /// Whether a record is active and not overdue, so that no other may begin.
    pub(super) fn is_alone(&self, now: Duration) -> bool {
        self.active(now).is_some_and(|record| now < record.overdue_at)
    }

    /// Whether the member must fetch nothing. `delivers` says whether the records of a partition may begin.
    pub(super) fn forbids_fetches(&self, delivers: impl Fn(&TopicPartition) -> bool, now: Duration) -> bool {
        match self.active(now) {
            Some(record) => now < record.fetches_from,
            None => self.next(delivers).is_some(),
        }
    }

    /// The index of the first waiting record whose partition is delivered.
    pub(super) fn next(&self, delivers: impl Fn(&TopicPartition) -> bool) -> Option<usize> {
        self.waiting_records().position(delivers)
    }

    /// Whether one of these records may have another call now. `has_next` is whether a waiting record could
    /// begin.
    ///
    /// An isolated record that is no longer active has had its turn, so the waiting ones go before its retry.
    pub(super) fn admits_retry(
        &self,
        lock: &Arc<Lock>,
        offsets: &Range<i64>,
        has_next: bool,
        now: Duration,
    ) -> bool {
        if !lock.is_isolated() {
            return !self.is_alone(now);
        }

        match self.active(now) {
            Some(record) => record.is_among(lock, offsets),
            None => !has_next,
        }
    }
}

/// Events.
impl Isolation {
    /// Adds records that a fetch has brought, or that a driver has not begun.
    pub(super) fn add(&mut self, run: RecordRun, now: Duration) {
        if let Some(record) = &mut self.latest
            && record.is_active(now)
            && now >= record.fetches_from
        {
            if !std::mem::replace(&mut record.has_warned, true) {
                tracing::warn!(
                    partition = %record.lock.partition,
                    offset = record.offset,
                    waiting_partition = %run.lock.partition,
                    "jobs near their delivery limit wait for this one, which may hang; they can block their \
                     partitions and delay the member's fetches until it ends or is skipped"
                );
            }

            if run.lock.is_last || self.overdue_after < self.longest_overdue_after {
                self.overdue_after = self.overdue_after.saturating_mul(2);
                record.fetches_from = now.saturating_add(self.overdue_after);
            }
        }

        let first_index = self.waiting.partition_point(|other| other.lock.delivery >= run.lock.delivery);
        for (index, record) in run.records.iter().enumerate() {
            self.waiting.insert(first_index + index, run.with_records([*record].into()));
        }
    }

    /// Notes that no partition has shown an isolated record, so that no crash loop is going on.
    pub(super) fn end_crash_loop(&mut self) {
        self.overdue_after = self.call_time;
    }

    /// Makes the waiting record at `index` the active one, unless it must wait for other work.
    pub(super) fn begin(&mut self, index: usize, other: &OtherWork, now: Duration) -> Option<RecordRun> {
        self.note_calls(other.calls);

        if other.calls <= self.outlasting_calls && !other.is_fetching {
            self.delayed_since = None;
        } else {
            let delayed_since = *self.delayed_since.get_or_insert(now);
            if now < delayed_since + self.max_wait {
                return None;
            }
            self.outlasting_calls = other.calls;
        }

        let run = self.waiting.remove(index)?;
        let overdue_at = now.saturating_add(self.overdue_after);
        self.latest = Some(BegunRecord {
            lock: Arc::clone(&run.lock),
            offset: run.records[0].offset,
            stage: Stage::Running,
            overdue_at,
            fetches_from: overdue_at,
            yields_from: now + self.max_wait,
            is_confirmed: false,
            has_warned: false,
        });
        Some(run)
    }

    /// Whether [`note_calls`](Self::note_calls) is of use.
    pub(super) fn has_outlasting_calls(&self) -> bool {
        self.outlasting_calls > 0
    }

    /// Notes the number of [other calls](OtherWork::calls). If it has fallen, calls that seemed hung have
    /// ended.
    pub(super) fn note_calls(&mut self, calls: usize) {
        self.outlasting_calls = self.outlasting_calls.min(calls);
    }

    /// Makes an isolated record active for another call. If another has begun since its last call, it is
    /// overdue at once.
    pub(super) fn begin_retry(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>, now: Duration) {
        let overdue_at = now.saturating_add(self.overdue_after);
        if let Some(record) = self.latest_among(lock, offsets) {
            // Unlimited retries keep their time only until the record yields, or it would never become
            // overdue.
            let has_failed_in_time = match record.stage {
                Stage::Backoff => true,
                Stage::Waiting => now < record.overdue_at.min(record.yields_from),
                Stage::Running | Stage::Finished => false,
            };

            if has_failed_in_time {
                record.overdue_at = overdue_at;
                record.fetches_from = overdue_at;
            }
            record.stage = Stage::Running;
            return;
        }

        self.latest = Some(BegunRecord {
            lock: Arc::clone(lock),
            offset: offsets.start,
            stage: Stage::Running,
            overdue_at: now,
            fetches_from: now,
            yields_from: now,
            is_confirmed: false,
            has_warned: false,
        });
    }

    /// Notes that ordinary records have begun, for which the next isolated record waits anew.
    pub(super) fn others_began(&mut self) {
        self.delayed_since = None;
    }

    /// Takes the first waiting record without making it active, for a shutdown that has no time to handle
    /// each alone.
    pub(super) fn take_at_once(&mut self) -> Option<RecordRun> {
        self.waiting.pop_front()
    }

    /// Takes the waiting records that are not on their last delivery.
    pub(super) fn take_releasable(&mut self) -> Vec<RecordRun> {
        let last_deliveries = self.waiting.iter().take_while(|run| run.lock.is_last).count();
        self.waiting.drain(last_deliveries..).collect()
    }

    fn latest_among(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>) -> Option<&mut BegunRecord> {
        self.latest.as_mut().filter(|record| record.is_among(lock, offsets))
    }

    /// Notes that these records wait for one of a limited number of retries. A record that has failed in time
    /// does not hang, and its retry may still crash the process, so it does not become overdue meanwhile.
    pub(super) fn backs_off(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>, now: Duration) {
        if let Some(record) = self.latest_among(lock, offsets).filter(|record| now < record.overdue_at) {
            record.stage = Stage::Backoff;
            record.overdue_at = Duration::MAX;
            record.fetches_from = Duration::MAX;
        }
    }

    /// Notes that these records have begun a wait that nothing limits.
    pub(super) fn waits_without_end(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>, now: Duration) {
        let Some(record) = self.latest_among(lock, offsets) else { return };
        record.stage = Stage::Waiting;

        if now < record.overdue_at {
            record.overdue_at = record.yields_from;
            record.fetches_from = record.yields_from;
        }
    }

    /// Notes that the handlers are done with these records.
    pub(super) fn finished(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>, now: Duration) {
        self.given_up.retain(|record| !record.is_among(lock, offsets));

        let yields_from = now + self.max_wait;
        if let Some(record) = self.latest_among(lock, offsets) {
            record.stage = Stage::Finished;
            record.yields_from = yields_from;
        }
    }

    /// Notes that the broker has confirmed the results of these records.
    pub(super) fn confirmed(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>) {
        if let Some(record) = self.latest_among(lock, offsets) {
            record.is_confirmed = true;
        }
    }

    /// Lets the member continue without waiting for the active record, if it is one of these. Returns whether
    /// it was.
    pub(super) fn deactivate(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>) -> bool {
        self.latest.take_if(|record| record.is_among(lock, offsets)).is_some()
    }

    /// Ends all waits for these records, which an operator has given up. Their calls may still be running.
    pub(super) fn give_up(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>) {
        let Some(record) = self.latest.take_if(|record| record.is_among(lock, offsets)) else { return };
        self.end_crash_loop();

        if record.stage != Stage::Finished {
            self.given_up.push(record);
        }
    }
}
