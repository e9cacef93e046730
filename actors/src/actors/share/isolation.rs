//! The records that are near their delivery limit, each of which is handled alone.
//!
//! A crash uses up a delivery of every record that the member holds. Suppose that offset 7 ends the process, and that the
//! offsets 0 to 31 run together. All of them then reach the limit together, and the broker drops 31 good records. Alone,
//! each good record succeeds, and only offset 7 is dropped.
//!
//! # Rules
//! * While such a record waits or is *active*, the member fetches nothing, and begins no other new record.
//! * The record with the most deliveries goes first, because the others can still afford a crash.
//! * A record becomes active when the other calls and all fetches have ended. A call that hangs is awaited only for a
//!   while.
//! * It stays active until the broker has confirmed its result. If offset 7 began while the acceptance of offset 6 was
//!   still unsent, the crash would count against offset 6 too.
//! * A record that is stopped ceases to be active, so that it cannot block the member. So does one that is retried without
//!   end, but only after a while: if offset 7 began during a short outage of offset 6, its crash would drop both.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;

use super::backlog::RecordRun;
use crate::data::record::locked::Lock;

#[derive(Default)]
pub(super) struct Isolation {
    /// Runs of one record each, those with the most deliveries first.
    waiting: VecDeque<RecordRun>,
    /// The record that has begun last. It stays here when it is [over](ActiveRecord::is_over).
    active: Option<ActiveRecord>,
    /// How long a record waits for other calls.
    max_wait: Duration,
    /// Since when other calls have delayed the waiting records.
    delayed_since: Option<Duration>,
}

/// The record that is handled alone.
struct ActiveRecord {
    lock: Arc<Lock>,
    offset: i64,
    began: Duration,
    /// It has failed, and its attempts have no limit.
    is_retried_without_end: bool,
    /// The handlers are done with the record.
    is_finished: bool,
    /// The broker has confirmed the record's acknowledgement.
    is_confirmed: bool,
}

impl ActiveRecord {
    fn is_among(&self, lock: &Arc<Lock>, offsets: &Range<i64>) -> bool {
        Arc::ptr_eq(&self.lock, lock) && offsets.contains(&self.offset)
    }

    /// Whether the next record may begin. No confirmation will come for a lock that has ended.
    fn is_over(&self) -> bool {
        self.is_finished && (self.is_confirmed || self.lock.has_ended())
    }
}

impl Isolation {
    pub(super) fn new(max_wait: Duration) -> Self {
        Self { max_wait, ..Self::default() }
    }

    /// How long a record waits for other calls.
    pub(super) fn max_wait(&self) -> Duration {
        self.max_wait
    }

    pub(super) fn add(&mut self, run: RecordRun) {
        let first_index = self.waiting.partition_point(|other| other.lock.delivery >= run.lock.delivery);

        for (index, record) in run.records.into_iter().enumerate() {
            let single = RecordRun {
                lock: Arc::clone(&run.lock),
                batch: Arc::clone(&run.batch),
                records: [record].into(),
            };
            self.waiting.insert(first_index + index, single);
        }
    }

    pub(super) fn waiting_records(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn has_active(&self, now: Duration) -> bool {
        let Some(active) = &self.active else { return false };
        let has_had_its_time = active.is_retried_without_end && now >= active.began + self.max_wait;

        !active.is_over() && !has_had_its_time
    }

    /// Limits the time for which the active record stays active, if it is one of these.
    pub(super) fn retried_without_end(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>) {
        if let Some(active) = &mut self.active
            && active.is_among(lock, offsets)
        {
            active.is_retried_without_end = true;
        }
    }

    /// Whether one of these records is the active one.
    pub(super) fn is_active(&self, lock: &Arc<Lock>, offsets: &Range<i64>) -> bool {
        self.active.as_ref().is_some_and(|active| active.is_among(lock, offsets))
    }

    /// The index of the first waiting record whose partition is delivered.
    pub(super) fn next(&self, delivers: impl Fn(&TopicPartition) -> bool) -> Option<usize> {
        self.waiting.iter().position(|run| delivers(&run.lock.partition))
    }

    /// Makes the waiting record at `index` the active one, unless it must wait for other work.
    pub(super) fn begin(&mut self, index: usize, is_alone: bool, now: Duration) -> Option<RecordRun> {
        if is_alone {
            self.delayed_since = None;
        } else {
            let delayed_since = *self.delayed_since.get_or_insert(now);
            if now < delayed_since + self.max_wait {
                return None;
            }
        }

        let run = self.waiting.remove(index)?;
        self.active = Some(ActiveRecord {
            lock: Arc::clone(&run.lock),
            offset: run.records[0].offset,
            began: now,
            is_retried_without_end: false,
            is_finished: false,
            is_confirmed: false,
        });
        Some(run)
    }

    /// Notes that other records have begun, for which the next isolated record waits anew.
    pub(super) fn others_began(&mut self) {
        self.delayed_since = None;
    }

    /// Takes the first waiting record without making it active, for a shutdown that has no time to handle each alone.
    pub(super) fn take_at_once(&mut self) -> Option<RecordRun> {
        self.waiting.pop_front()
    }

    /// Notes that the handlers are done with these records.
    pub(super) fn finished(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>) {
        if let Some(active) = &mut self.active
            && active.is_among(lock, offsets)
        {
            active.is_finished = true;
        }
    }

    /// Notes that the broker has confirmed the results of these records.
    pub(super) fn confirmed(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>) {
        if let Some(active) = &mut self.active
            && active.is_among(lock, offsets)
        {
            active.is_confirmed = true;
        }
    }

    /// Lets the member continue without waiting for the active record, if it is one of these. Returns whether it was.
    pub(super) fn deactivate(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>) -> bool {
        self.active.take_if(|active| active.is_among(lock, offsets)).is_some()
    }
}
