//! What keeps a partition from advancing, for status, metrics and health.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::SystemTime;

use kafka_troupe_proto::group::start::Sighting;
use kafka_troupe_proto::kafka::records::OwnTimes;
use tokio::time::Instant;

use super::{Delayed, DueWait, Halt, HaltCause, OwnedPartition};
use crate::base::clock;
use crate::base::sync::lock;

/// The failed fetches and the waiting records of one claim.
#[derive(Default)]
pub(crate) struct Problems {
    /// Spares successful fetches the lock of `fetch_failure`.
    has_fetch_failure: AtomicBool,
    /// The last failure of a fetch persists until an operator intervenes.
    is_fetch_failure_lasting: AtomicBool,
    /// Allocated at the first problem, because most claims never have one.
    details: OnceLock<Box<Details>>,
    /// The member's counters, set when the claim enters the registry.
    pub(in crate::data::registry) skipped: OnceLock<Arc<SkippedByReset>>,
}

#[derive(Default)]
struct Details {
    /// Kept here because a failing partition moves between fetcher and manager, so neither sees it fail for
    /// long.
    fetch_failure: Mutex<Option<FetchFailure>>,
    /// The offset of the last batch that was too large to be fetched.
    oversized_batch: Mutex<Option<i64>>,
    /// The position at which the claim was stopped, and the end of its log, which lay before that.
    beyond_end: Mutex<Option<BeyondEnd>>,
    /// The offset up to which the attempts of an unfinished reset have counted skipped records.
    skip_counted_to: Mutex<Option<i64>>,
    /// The failed records, by offset. A success need not remove its entry, so those before the acknowledged
    /// position are stale.
    retries: Mutex<BTreeMap<i64, Retried>>,
    /// When the records of a retry topic or a delayed topic are due.
    delayed: Mutex<Delayed>,
    own_times: Mutex<OwnTimes>,
    /// The records whose decoder is not ready, by offset.
    decoder_waits: Mutex<BTreeMap<i64, WaitingRecord>>,
}

#[derive(Clone, Copy)]
struct BeyondEnd {
    position: i64,
    end: i64,
}

/// Fetches that have failed in a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FetchFailure {
    /// When the first of them failed.
    pub(crate) since: SystemTime,
    /// The error of the last.
    pub(crate) why: String,
}

/// A record whose decoder is not ready.
#[derive(Clone)]
struct WaitingRecord {
    report: Retried,
    /// Formatted for each status, so that it can show the latest cause of the wait.
    why: Arc<dyn Display + Send + Sync>,
}

/// A failed record that will be retried.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub(crate) struct Retried {
    /// The record's offset.
    pub(crate) offset: i64,
    /// The number of failed attempts.
    pub(crate) attempts: u32,
    /// The wall-clock time of the first failure.
    pub(crate) since: SystemTime,
    /// The monotonic time of the first failure.
    pub(crate) began: Instant,
    /// The handler's last error.
    pub(crate) why: String,
    /// The record has no retry left, and is not given up yet because its failures may be those of an outage.
    pub(crate) is_held: bool,
    /// The application has resumed the partition since the last attempt.
    is_resumed: bool,
    /// Since when the status shows the partition as stopped at this record, although the record is still
    /// retried.
    stopped: Option<SystemTime>,
}

impl Retried {
    /// A record that has waited since `began`, without an attempt.
    pub(in crate::data::registry) fn waiting(offset: i64, began: Instant, why: &str) -> Self {
        let since = clock::now() - began.elapsed();
        Self { attempts: 0, since, began, ..Self::first(offset, why.to_owned()) }
    }

    /// The failure of a step that is repeated like a record, after the `earlier` failures.
    pub(super) fn after(earlier: Option<Self>, offset: i64, why: String) -> Self {
        match earlier {
            Some(earlier) => Self {
                offset,
                attempts: earlier.attempts.saturating_add(1),
                why,
                is_resumed: false,
                stopped: None,
                ..earlier
            },
            None => Self::first(offset, why),
        }
    }

    /// A record whose first attempt has just failed.
    fn first(offset: i64, why: String) -> Self {
        Self {
            offset,
            attempts: 1,
            since: clock::now(),
            began: Instant::now(),
            why,
            is_held: false,
            is_resumed: false,
            stopped: None,
        }
    }
}

/// A dead letter that is not written yet.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub(crate) struct UnwrittenLetter {
    /// The dead-letter topic.
    pub(crate) topic: Arc<str>,
    /// When the first attempt began.
    pub(crate) since: SystemTime,
    /// The error of the last attempt, if one has failed.
    pub(crate) why: Option<String>,
    /// Whether the error persists until an operator intervenes.
    pub(crate) is_lasting: bool,
}

/// A member's count of offset resets that skipped records. All claims share it, so it outlives rebalances.
#[derive(Default)]
pub(crate) struct SkippedByReset {
    resets: AtomicU64,
    records: AtomicU64,
}

impl SkippedByReset {
    /// The resets since the member started.
    pub(crate) fn resets(&self) -> u64 {
        self.resets.load(Relaxed)
    }

    /// The skipped records since the member started.
    pub(crate) fn records(&self) -> u64 {
        self.records.load(Relaxed)
    }
}

impl Problems {
    pub(super) fn renewed(&self) -> Self {
        let renewed = Self { skipped: self.skipped.clone(), ..Self::default() };
        renewed.inherit_sighting(self.sighting());
        renewed
    }

    /// The details, for recording a problem.
    fn details(&self) -> &Details {
        self.details.get_or_init(Box::default)
    }

    /// Counts a reset that skips `records` on its way to `offset`. Returns how many of them an earlier
    /// attempt has not counted, or `None` if that attempt went as far.
    ///
    /// A reset from 0 to 100 is counted, but cannot be stored. If the next attempt goes to 130, it adds only
    /// 30 records.
    pub(crate) fn note_skip(&self, offset: i64, records: i64) -> Option<i64> {
        let mut counted_to = lock(&self.details().skip_counted_to);
        let uncounted = match *counted_to {
            Some(earlier) if earlier >= offset => return None,
            Some(earlier) => records.min(offset - earlier),
            None => records,
        };
        *counted_to = Some(offset);

        if let Some(skipped) = self.skipped.get()
            && uncounted > 0
        {
            skipped.resets.fetch_add(1, Relaxed);
            skipped.records.fetch_add(uncounted.unsigned_abs(), Relaxed);
        }
        Some(uncounted)
    }

    /// Ends the attempts of a reset.
    pub(crate) fn end_skip(&self) {
        if let Some(details) = self.details.get() {
            *lock(&details.skip_counted_to) = None;
        }
    }

    /// Since when fetches have failed or found no leader, and the last error.
    pub(crate) fn fetch_failure(&self) -> Option<FetchFailure> {
        lock(&self.details.get()?.fetch_failure).clone()
    }

    pub(crate) fn set_fetch_failure(&self, why: &str) {
        let mut failure = lock(&self.details().fetch_failure);
        let since = match &*failure {
            Some(earlier) => earlier.since,
            None => clock::now(),
        };
        *failure = Some(FetchFailure { since, why: why.to_owned() });

        self.has_fetch_failure.store(true, Relaxed);
        self.is_fetch_failure_lasting.store(false, Relaxed);
    }

    /// Notes that the failure which was just set persists until an operator intervenes.
    pub(crate) fn mark_fetch_failure_lasting(&self) {
        self.is_fetch_failure_lasting.store(true, Relaxed);
    }

    /// Why fetches fail, if that persists until an operator intervenes.
    pub(crate) fn lasting_fetch_failure(&self) -> Option<String> {
        let why = self.fetch_failure()?.why;
        self.is_fetch_failure_lasting.load(Relaxed).then_some(why)
    }

    pub(crate) fn set_beyond_end(&self, position: i64, end: i64) {
        *lock(&self.details().beyond_end) = Some(BeyondEnd { position, end });
    }

    /// Where the log ended, if the claim is stopped because `position` lies beyond that.
    pub(crate) fn end_before(&self, position: i64) -> Option<i64> {
        let stop = (*lock(&self.details.get()?.beyond_end))?;
        (stop.position == position && self.lasting_fetch_failure().is_some()).then_some(stop.end)
    }

    pub(crate) fn set_oversized_batch(&self, offset: i64) {
        *lock(&self.details().oversized_batch) = Some(offset);
    }

    /// Whether the batch at `offset` is too large to be fetched.
    pub(crate) fn is_batch_oversized(&self, offset: i64) -> bool {
        self.details.get().is_some_and(|details| *lock(&details.oversized_batch) == Some(offset))
    }

    /// Records that a fetch succeeded, or that none is needed because the stream is full.
    pub(crate) fn clear_fetch_failure(&self) {
        if self.has_fetch_failure.load(Relaxed) {
            let mut failure = lock(&self.details().fetch_failure);
            *failure = None;
            self.has_fetch_failure.store(false, Relaxed);
        }
    }

    /// The attempts at a record, if a resume has followed the last of them; otherwise zero.
    ///
    /// `driver_attempts` is the driver's own count. If that is lower, the driver has restarted its count, and
    /// the result is zero too.
    pub(crate) fn attempts_before_resume(&self, offset: i64, driver_attempts: u32) -> u32 {
        let Some(details) = self.details.get() else { return 0 };

        let retries = lock(&details.retries);
        match retries.get(&offset) {
            Some(retry) if retry.is_resumed && retry.attempts <= driver_attempts => retry.attempts,
            _ => 0,
        }
    }

    /// The failed attempts at a record that is being retried, and otherwise zero.
    pub(crate) fn failed_attempts(&self, offset: i64) -> u32 {
        let Some(details) = self.details.get() else { return 0 };
        lock(&details.retries).get(&offset).map_or(0, |retry| retry.attempts)
    }

    /// Records a failed attempt. The time of the record's first failure is kept, and so is a reported stop.
    pub(crate) fn set_retry(&self, offset: i64, attempts: u32, why: &str) {
        let mut retries = lock(&self.details().retries);
        let why = why.to_owned();

        let retry = match retries.get(&offset) {
            Some(earlier) => Retried { offset, attempts, why, is_resumed: false, ..*earlier },
            None => Retried { attempts, ..Retried::first(offset, why) },
        };
        retries.insert(offset, retry);
    }

    /// Sets [`Retried::is_held`] of a record that is retried.
    pub(crate) fn set_held(&self, offset: i64, is_held: bool) {
        if let Some(retried) = lock(&self.details().retries).get_mut(&offset) {
            retried.is_held = is_held;
        }
    }

    /// Reports the partition as stopped for as long as this record is retried.
    pub(crate) fn report_stopped(&self, offset: i64) {
        if let Some(retried) = lock(&self.details().retries).get_mut(&offset) {
            retried.stopped.get_or_insert_with(clock::now);
        }
    }

    /// The first record at or after `acked` that reports its partition as stopped.
    pub(crate) fn reported_stop(&self, acked: i64) -> Option<Halt> {
        let retries = lock(&self.details.get()?.retries);
        retries.range(acked..).find_map(|(_, retry)| {
            let since = retry.stopped?;
            Some(Halt {
                offset: Some(retry.offset),
                since,
                why: retry.why.clone(),
                attempts: retry.attempts,
                cause: HaltCause::Other,
            })
        })
    }

    /// Ends the reported stops, and gives the records all their retries again.
    pub(super) fn restart_retries(&self) {
        for retry in lock(&self.details().retries).values_mut() {
            retry.is_resumed = true;
            retry.stopped = None;
            retry.began = Instant::now();
            retry.since = clock::now();
        }
    }

    /// Takes over the retries of a claim whose records are the same.
    pub(crate) fn inherit_retries(&self, earlier: &Self) {
        let retries = lock(&earlier.details().retries).clone();
        *lock(&self.details().retries) = retries;
    }

    pub(crate) fn clear_retry(&self, offset: i64) {
        if let Some(details) = self.details.get() {
            lock(&details.retries).remove(&offset);
        }
    }

    pub(super) fn clear_retries(&self) {
        if let Some(details) = self.details.get() {
            lock(&details.retries).clear();
            *lock(&details.delayed) = Delayed::default();
            *lock(&details.own_times) = OwnTimes::default();
        }
    }

    /// The partition's present wait for a record that is not due.
    pub(crate) fn due_wait(&self) -> Option<DueWait> {
        lock(&self.details.get()?.delayed).wait.filter(|wait| wait.until >= Instant::now())
    }

    pub(crate) fn delayed(&self) -> MutexGuard<'_, Delayed> {
        lock(&self.details().delayed)
    }

    /// See [`Delayed::sighting`].
    pub(super) fn sighting(&self) -> Option<Sighting> {
        lock(&self.details.get()?.delayed).sighting
    }

    pub(super) fn inherit_sighting(&self, sighting: Option<Sighting>) {
        if sighting.is_some() {
            self.delayed().sighting = sighting;
        }
    }

    pub(super) fn forget_sighting(&self) {
        if let Some(details) = self.details.get() {
            lock(&details.delayed).sighting = None;
        }
    }

    pub(super) fn own_times(&self) -> MutexGuard<'_, OwnTimes> {
        lock(&self.details().own_times)
    }

    /// The timestamp of the record at `offset`, if it belongs to a decoded mixed batch.
    pub(super) fn own_time(&self, offset: i64) -> Option<i64> {
        lock(&self.details.get()?.own_times).of(offset)
    }

    /// The first retry at or after `acked`. Earlier ones are removed here, so that a success costs no lock.
    pub(super) fn first_retry(&self, acked: i64) -> Option<Retried> {
        let mut retries = lock(&self.details.get()?.retries);
        retries.retain(|offset, _| *offset >= acked);
        retries.values().next().cloned()
    }

    /// The first record whose decoder is not ready. It has no attempts.
    pub(crate) fn first_wait(&self) -> Option<Retried> {
        let details = self.details.get()?;
        let WaitingRecord { report, why } = lock(&details.decoder_waits).values().next().cloned()?;
        Some(Retried { attempts: 0, why: why.to_string(), ..report })
    }
}

/// Shows in the status that a record waits for its decoder, until it is dropped.
pub(crate) struct DecoderWait<'p> {
    problems: &'p Problems,
    offset: i64,
}

impl<'p> DecoderWait<'p> {
    pub(crate) fn begin(
        claim: &'p OwnedPartition,
        offset: i64,
        why: impl Display + Send + Sync + 'static,
    ) -> Self {
        let problems = &claim.problems;
        let record = WaitingRecord { report: Retried::first(offset, String::new()), why: Arc::new(why) };
        lock(&problems.details().decoder_waits).insert(offset, record);

        Self { problems, offset }
    }
}

impl Drop for DecoderWait<'_> {
    fn drop(&mut self) {
        lock(&self.problems.details().decoder_waits).remove(&self.offset);
    }
}
