//! The buffered records that have no outcome yet: their memory, their age and who waits for them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use tokio::time::Instant;

use super::delivery::{Delivery, Outcome, PAGE_RECORDS, Page};
use crate::base::sync::lock;

/// The bytes that the producer needs to track a record.
const RECORD_OVERHEAD_BYTES: usize = 40;
/// The memory of a page. It is counted when the page gets its last record, and until all its records have
/// outcomes.
const PAGE_BYTES: usize = size_of::<Page>() + size_of::<OpenPage>();
/// Records that are enqueued within this time count as equally old.
const AGE_GRANULARITY: Duration = Duration::from_millis(10);

/// The buffer's side of a [`Page`].
struct OpenPage {
    page: Arc<Page>,
    /// The encoded size of each record.
    sizes: [u32; PAGE_RECORDS as usize],
    /// A bit for each record without an outcome.
    open: u64,
    /// A bit for each record that a failed attempt may have stored.
    in_doubt: u64,
}

/// The records from `first` until the next such entry were enqueued at about this time.
struct EnqueueTime {
    first: u64,
    at: Instant,
}

/// The records by their numbers, which count up from 0. A record is *open* until it has an outcome.
#[derive(Default)]
pub(super) struct Unsettled {
    /// The pages that have an open record or room for another, by their index: `number / PAGE_RECORDS`.
    pages: BTreeMap<u64, Box<OpenPage>>,
    next: u64,
    bytes: usize,
    /// In ascending order. The first entry covers the first open record.
    times: VecDeque<EnqueueTime>,
}

/// Who has an interest in the outcomes that were just set.
#[derive(Default)]
pub(super) struct Settled {
    /// How many records got an outcome.
    pub(super) records: u64,
    /// How many of those have no [`Delivery`] any more.
    pub(super) unobserved: u64,
    pub(super) wakers: Vec<Waker>,
}

/// The record's bit in the masks of its page.
fn bit(number: u64) -> u64 {
    1 << (number % PAGE_RECORDS)
}

impl Unsettled {
    /// The number of the next record.
    pub(super) fn next(&self) -> u64 {
        self.next
    }

    /// The number of the first open record, or else of the next.
    pub(super) fn first(&self) -> u64 {
        match self.pages.first_key_value() {
            Some((index, page)) if page.open != 0 => {
                index * PAGE_RECORDS + u64::from(page.open.trailing_zeros())
            }
            _ => self.next,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether a further record stays within `limit`. A larger record fits when it is the only one.
    #[inline]
    pub(super) fn has_room(&self, size: usize, limit: usize) -> bool {
        self.bytes == 0 || self.bytes + self.cost(size) <= limit
    }

    /// The bytes that the next record adds to the count.
    #[inline]
    fn cost(&self, size: usize) -> usize {
        let fills_page = (self.next + 1).is_multiple_of(PAGE_RECORDS);
        let page_bytes = if fills_page { PAGE_BYTES } else { 0 };
        size + RECORD_OVERHEAD_BYTES + page_bytes
    }

    pub(super) fn is_open(&self, number: u64) -> bool {
        self.pages.get(&(number / PAGE_RECORDS)).is_some_and(|page| page.open & bit(number) != 0)
    }

    pub(super) fn is_in_doubt(&self, number: u64) -> bool {
        self.pages.get(&(number / PAGE_RECORDS)).is_some_and(|page| page.in_doubt & bit(number) != 0)
    }

    pub(super) fn set_in_doubt(&mut self, number: u64) {
        if let Some(page) = self.pages.get_mut(&(number / PAGE_RECORDS)) {
            page.in_doubt |= bit(number);
        }
    }

    /// Notes the time of the records that follow.
    pub(super) fn note_time(&mut self, now: Instant) {
        if self.times.back().is_none_or(|last| last.at + AGE_GRANULARITY <= now) {
            self.times.push_back(EnqueueTime { first: self.next, at: now });
        }
    }

    /// The age of the first open record.
    pub(super) fn age(&self) -> Option<Duration> {
        self.times.front().map(|time| time.at.elapsed())
    }

    /// The number before which all open records have reached this age.
    pub(super) fn older_than(&self, age: Duration) -> u64 {
        let now = Instant::now();
        let first_younger = self.times.iter().find(|time| now - time.at < age);
        first_younger.map_or(self.next, |time| time.first)
    }

    /// Adds the next record, which has `size` bytes.
    #[inline]
    pub(super) fn open(&mut self, size: usize, new_page: impl FnOnce() -> Arc<Page>) -> Delivery {
        let number = self.next;
        self.bytes += self.cost(size);

        let begins_page = number.is_multiple_of(PAGE_RECORDS);
        let entry = match self.pages.last_entry() {
            Some(last) if !begins_page => last.into_mut(),
            _ => {
                let page = OpenPage { page: new_page(), sizes: [0; _], open: 0, in_doubt: 0 };
                self.pages.entry(number / PAGE_RECORDS).or_insert(Box::new(page))
            }
        };
        entry.sizes[(number % PAGE_RECORDS) as usize] = size as u32;
        entry.open |= bit(number);

        self.next += 1;
        Delivery::new(Arc::clone(&entry.page), number)
    }

    /// Sets the outcomes of those of these records that are still open.
    pub(super) fn settle(&mut self, outcomes: impl Iterator<Item = (u64, Outcome)>) -> Settled {
        let mut outcomes = outcomes.peekable();
        let mut settled = Settled::default();

        // Consecutive records of one page are settled together, so that it is locked once for them.
        while let Some(index) = outcomes.peek().map(|(number, _)| number / PAGE_RECORDS) {
            let of_page =
                std::iter::from_fn(|| outcomes.next_if(|(number, _)| number / PAGE_RECORDS == index));
            let Some(entry) = self.pages.get_mut(&index) else {
                of_page.for_each(drop);
                continue;
            };

            let was_open = entry.open;
            let mut slots = lock(&entry.page.outcomes);
            for (number, outcome) in of_page.filter(|(number, _)| was_open & bit(*number) != 0) {
                let slot = (number % PAGE_RECORDS) as usize;
                entry.open &= !bit(number);
                self.bytes -= entry.sizes[slot] as usize + RECORD_OVERHEAD_BYTES;
                settled.records += 1;

                match std::mem::replace(&mut slots[slot], outcome) {
                    Outcome::Awaited(waker) => settled.wakers.push(waker),
                    Outcome::Unobserved => settled.unobserved += 1,
                    _ => {}
                }
            }
            drop(slots);

            let is_full = index < self.next / PAGE_RECORDS;
            if entry.open == 0 && is_full {
                self.pages.remove(&index);
                self.bytes -= PAGE_BYTES;
            }
        }

        self.forget_settled_times();
        settled
    }

    /// Removes the enqueue times that cover no open record.
    fn forget_settled_times(&mut self) {
        let first_open = self.first();

        while !self.times.is_empty() {
            let end = self.times.get(1).map_or(self.next, |following| following.first);
            if end > first_open {
                break;
            }
            self.times.pop_front();
        }
    }
}
