//! Triggers a commit after a number of acknowledged records, counted over all streams of a member. Skipped
//! and dead-lettered records count too, or a crash could repeat a long run of dead letters.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::*};

use actix::Message;

use crate::base::supervise::Inbox;

/// The most records that a stream counts locally. Updating the shared counter for each record would cost more
/// than parsing the record.
const MAX_UNREPORTED: u64 = 64;

/// Notifies the `ConsumerSystem` that the record count is reached. Not sent again until that commit finishes.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct CommitDue;

/// The counter behind [`Builder::commit_after`](crate::consumer_system::Builder::commit_after): the records
/// that a member has acknowledged since the last commit that this counter triggered.
pub(crate) struct CommitAfter {
    records: u32,
    acknowledged: AtomicU64,
    /// The threshold: `records`, minus the most that the streams may not have reported yet.
    due: u64,
    /// How many records a stream counts before it reports them.
    report_every: u32,
    /// A requested commit has not finished yet.
    asked: AtomicBool,
    system: Inbox<CommitDue>,
}

impl CommitAfter {
    pub(crate) fn new(records: u32, streams: u32, system: Inbox<CommitDue>) -> Self {
        let limit = u64::from(records);
        let streams = u64::from(streams.max(1));

        // Together, the streams keep at most a sixteenth of the limit unreported.
        let report_every = (limit / 16 / streams).clamp(1, MAX_UNREPORTED);
        let max_unreported = (report_every - 1) * streams;

        Self {
            records,
            acknowledged: AtomicU64::new(0),
            due: limit - max_unreported,
            report_every: report_every as u32,
            asked: AtomicBool::new(false),
            system,
        }
    }

    /// The configured number of records.
    pub(crate) fn records(&self) -> u32 {
        self.records
    }

    /// Counts the records that a stream reports, and requests a commit if one is due.
    pub(crate) fn add(&self, records: u32) {
        self.acknowledged.fetch_add(records.into(), AcqRel);
        if self.request_if_due() {
            (self.system)(CommitDue);
        }
    }

    /// Marks a commit as requested if one is due. Only one caller gets `true`, and must start the commit.
    fn request_if_due(&self) -> bool {
        if self.acknowledged.load(SeqCst) < self.due {
            return false;
        }

        let was_asked = self.asked.swap(true, SeqCst);
        !was_asked
    }

    /// Resets the count when a commit begins.
    pub(crate) fn begin(&self) {
        self.acknowledged.store(0, SeqCst);
    }

    /// Marks the commit as finished, successfully or not, and returns whether another is due.
    pub(crate) fn is_due_again(&self) -> bool {
        self.asked.store(false, SeqCst);
        self.request_if_due()
    }
}

/// The acknowledgements that one stream has not yet reported to [`CommitAfter`].
#[derive(Default)]
pub(crate) struct Tally {
    count: u32,
    /// The count at which the stream reports, or 0 if `commit_after` is disabled.
    report_every: u32,
    after: Option<Arc<CommitAfter>>,
}

impl Tally {
    pub(crate) fn new(after: Option<Arc<CommitAfter>>) -> Self {
        let report_every = after.as_ref().map_or(0, |after| after.report_every);
        Self { count: 0, report_every, after }
    }

    /// Counts one acknowledged record.
    #[inline]
    pub(crate) fn add(&mut self) {
        self.count = self.count.wrapping_add(1);
        if self.count == self.report_every {
            self.report();
        }
    }

    /// Counts several acknowledged records.
    #[inline]
    pub(crate) fn add_all(&mut self, records: u32) {
        self.count = self.count.saturating_add(records);
        if self.report_every > 0 && self.count >= self.report_every {
            self.report();
        }
    }

    fn report(&mut self) {
        let count = std::mem::take(&mut self.count);
        if let Some(after) = &self.after
            && count > 0
        {
            after.add(count);
        }
    }
}

impl Drop for Tally {
    fn drop(&mut self) {
        // The stream's next tally starts at zero.
        self.report();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(records: u32, streams: u32) -> Arc<CommitAfter> {
        Arc::new(CommitAfter::new(records, streams, Arc::new(drop)))
    }

    /// No system runs in these tests, so the flag stays set once a commit is requested.
    fn asked(after: &CommitAfter) -> bool {
        after.asked.load(SeqCst)
    }

    #[test]
    fn a_commit_is_due_within_the_limit_for_any_number_of_streams() {
        for (records, streams) in
            [(1, 1), (1, 9), (7, 2), (16, 1), (100, 1), (100, 3), (10_000, 2), (u32::MAX, 1)]
        {
            let after = after(records, streams);
            let spread = u64::from(after.report_every - 1) * u64::from(streams);
            assert_eq!(after.due + spread, u64::from(records), "{records} records of {streams} streams");
            assert!(after.due >= u64::from(records) * 15 / 16, "{records} records of {streams} streams");
        }
        let after = after(1_000, 4);
        let mut tallies: Vec<_> = (0..4).map(|_| Tally::new(Some(Arc::clone(&after)))).collect();
        let first = (0..1_000).find(|number| {
            tallies[number % 4].add();
            asked(&after)
        });
        assert!(first.is_some_and(|number| number < 1_000), "{first:?}");
    }

    #[test]
    fn a_dropped_tally_reports_its_count() {
        let after = after(1_600, 1);
        let mut tally = Tally::new(Some(Arc::clone(&after)));
        (0..10).for_each(|_| tally.add());
        assert_eq!(after.acknowledged.load(SeqCst), 0);
        drop(tally);
        assert_eq!(after.acknowledged.load(SeqCst), 10);
    }

    #[test]
    fn records_acknowledged_during_a_commit_count_towards_the_next() {
        let after = after(2, 1);
        let mut tally = Tally::new(Some(Arc::clone(&after)));
        tally.add();
        assert!(!asked(&after));
        tally.add();
        assert!(asked(&after));
        after.begin();
        tally.add();
        assert!(!after.is_due_again());
        tally.add();
        assert!(asked(&after));
        after.begin();
        (0..5).for_each(|_| tally.add());
        assert!(after.is_due_again());
    }

    #[test]
    fn nothing_is_counted_when_it_is_off() {
        let mut tally = Tally::default();
        (0..1_000).for_each(|_| tally.add());
        assert!(tally.after.is_none());
        tally.count = u32::MAX;
        tally.add();
        assert_eq!(tally.count, 0);
    }
}
