//! The buffered records that have no outcome yet: their memory, their age and who waits for them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use tokio::time::Instant;

use super::delivery::{Delivery, Outcome, PAGE, Page};
use crate::base::sync::lock;

/// The bytes that the producer needs to track a record.
const OVERHEAD: usize = 40;
/// The bytes of a full page, which its last record keeps.
const PAGE_BYTES: usize = size_of::<Page>() + size_of::<OpenPage>();
/// Records that are enqueued within this time count as equally old.
const GRANULARITY: Duration = Duration::from_millis(10);

struct OpenPage {
    page: Arc<Page>,
    sizes: [u32; PAGE as usize],
    /// A bit for each record without an outcome.
    open: u64,
    /// A bit for each record that a failed attempt may have stored.
    in_doubt: u64,
}

/// The records by their numbers, which count up from 0.
#[derive(Default)]
pub(super) struct Unsettled {
    /// The pages that have an open record or room for another.
    pages: BTreeMap<u64, Box<OpenPage>>,
    next: u64,
    bytes: usize,
    /// The records from each number on were enqueued at about that time.
    times: VecDeque<(u64, Instant)>,
}

/// Who has an interest in the outcomes that were just set.
#[derive(Default)]
pub(super) struct Settled {
    pub(super) records: u64,
    pub(super) unobserved: u64,
    pub(super) wakers: Vec<Waker>,
}

fn bit(number: u64) -> u64 {
    1 << (number % PAGE)
}

impl Unsettled {
    /// The number of the next record.
    pub(super) fn next(&self) -> u64 {
        self.next
    }

    /// The number of the first open record, or else of the next.
    pub(super) fn first(&self) -> u64 {
        let first = self.pages.first_key_value().filter(|(_, it)| it.open != 0);
        first.map_or(self.next, |(index, it)| index * PAGE + u64::from(it.open.trailing_zeros()))
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether a further record stays within `limit`. A larger record fits when it is the only one.
    #[inline]
    pub(super) fn has_room(&self, size: usize, limit: usize) -> bool {
        self.bytes == 0 || self.bytes + self.cost(size) <= limit
    }

    #[inline]
    fn cost(&self, size: usize) -> usize {
        size + OVERHEAD + if (self.next + 1).is_multiple_of(PAGE) { PAGE_BYTES } else { 0 }
    }

    pub(super) fn is_open(&self, number: u64) -> bool {
        self.pages.get(&(number / PAGE)).is_some_and(|it| it.open & bit(number) != 0)
    }

    pub(super) fn is_in_doubt(&self, number: u64) -> bool {
        self.pages.get(&(number / PAGE)).is_some_and(|it| it.in_doubt & bit(number) != 0)
    }

    pub(super) fn set_in_doubt(&mut self, number: u64) {
        self.pages.entry(number / PAGE).and_modify(|it| it.in_doubt |= bit(number));
    }

    /// Notes the time of the records that follow.
    pub(super) fn stamp(&mut self, now: Instant) {
        if self.times.back().is_none_or(|(_, at)| *at + GRANULARITY <= now) {
            self.times.push_back((self.next, now));
        }
    }

    /// The age of the first open record.
    pub(super) fn age(&self) -> Option<Duration> {
        self.times.front().map(|(_, at)| at.elapsed())
    }

    /// The number before which all open records have reached this age.
    pub(super) fn older_than(&self, age: Duration) -> u64 {
        let now = Instant::now();
        self.times.iter().find(|(_, at)| now - *at < age).map_or(self.next, |(number, _)| *number)
    }

    #[inline]
    pub(super) fn open(&mut self, size: usize, new_page: impl FnOnce() -> Arc<Page>) -> Delivery {
        let number = self.next;
        self.bytes += self.cost(size);
        let entry = match self.pages.last_entry().filter(|_| !number.is_multiple_of(PAGE)) {
            Some(last) => last.into_mut(),
            None => {
                let page = OpenPage { page: new_page(), sizes: [0; _], open: 0, in_doubt: 0 };
                self.pages.entry(number / PAGE).or_insert(Box::new(page))
            }
        };
        entry.sizes[(number % PAGE) as usize] = size as u32;
        entry.open |= bit(number);
        self.next += 1;
        Delivery::new(Arc::clone(&entry.page), number)
    }

    /// Sets the outcomes of those of these records that are still open.
    pub(super) fn settle(&mut self, outcomes: impl Iterator<Item = (u64, Outcome)>) -> Settled {
        let (mut outcomes, mut settled) = (outcomes.peekable(), Settled::default());
        while let Some(index) = outcomes.peek().map(|(number, _)| number / PAGE) {
            let of_page = std::iter::from_fn(|| outcomes.next_if(|(number, _)| number / PAGE == index));
            let Some(entry) = self.pages.get_mut(&index) else {
                of_page.for_each(drop);
                continue;
            };
            let (open, mut slots) = (entry.open, lock(&entry.page.outcomes));
            for (number, outcome) in of_page.filter(|(number, _)| open & bit(*number) != 0) {
                let at = (number % PAGE) as usize;
                entry.open &= !bit(number);
                self.bytes -= entry.sizes[at] as usize + OVERHEAD;
                settled.records += 1;
                match std::mem::replace(&mut slots[at], outcome) {
                    Outcome::Awaited(waker) => settled.wakers.push(waker),
                    Outcome::Unobserved => settled.unobserved += 1,
                    _ => {}
                }
            }
            drop(slots);
            if entry.open == 0 && index < self.next / PAGE {
                self.pages.remove(&index);
                self.bytes -= PAGE_BYTES;
            }
        }
        let first = self.first();
        while !self.times.is_empty() && self.times.get(1).map_or(self.next, |(number, _)| *number) <= first {
            self.times.pop_front();
        }
        settled
    }
}
