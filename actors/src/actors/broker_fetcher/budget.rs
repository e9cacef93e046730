//! Limits the combined requests of one broker's fetchers to the free space of their streams.
//!
//! A stream counts bytes only when they arrive, so each fetcher reserves the bytes that it requests. A
//! reservation is at most an even share of the free space: a fetcher that waits for data, or for a dead
//! broker, must not starve the others.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::base::sync::lock;
use crate::data::registry::Credit;

/// The byte reservations that the fetchers of one broker share. The default is for a single fetcher.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    /// `num.consumer.fetchers`.
    fetchers: usize,
    /// Reserved bytes by [`stream_key`]. Unused with a single fetcher.
    asked: Mutex<BTreeMap<usize, usize>>,
}

/// The bytes reserved for one request, until this value is dropped.
pub(super) struct Reservation {
    pub(super) bytes: usize,
    budget: Arc<Budget>,
    parts: Vec<ReservedPart>,
}

/// The bytes of a reservation that belong to one stream.
struct ReservedPart {
    /// Holding the `Arc` prevents reuse of the address that serves as the stream's key.
    stream: Arc<Credit>,
    bytes: usize,
}

impl Budget {
    /// Creates a budget for the given number of fetchers.
    pub(crate) fn new(fetchers: u32) -> Self {
        Self { fetchers: usize::try_from(fetchers).unwrap_or(usize::MAX), asked: Mutex::default() }
    }

    fn asked(&self) -> MutexGuard<'_, BTreeMap<usize, usize>> {
        lock(&self.asked)
    }

    /// Reserves up to `most` bytes of these streams. The minimum is one byte, which still fetches one whole
    /// batch.
    pub(super) fn reserve(self: &Arc<Self>, streams: Vec<Arc<Credit>>, most: usize) -> Reservation {
        let budget = Arc::clone(self);
        if self.fetchers <= 1 {
            let free = streams.iter().map(|stream| stream.free_bytes()).fold(0, usize::saturating_add);
            return Reservation { bytes: free.min(most).max(1), budget, parts: Vec::new() };
        }

        let mut parts = Vec::new();
        let mut total = 0_usize;
        let mut asked = self.asked();
        for stream in streams {
            let free = stream.free_bytes();
            let reserved_by_all = asked.entry(stream_key(&stream)).or_default();
            let even_share = free / self.fetchers;
            let unreserved = free.saturating_sub(*reserved_by_all);
            let bytes = even_share.min(unreserved).min(most - total);

            *reserved_by_all += bytes;
            total += bytes;
            parts.push(ReservedPart { stream, bytes });
        }
        drop(asked);

        Reservation { bytes: total.max(1), budget, parts }
    }
}

impl Reservation {
    /// The reserved size as the request's `max_bytes` field.
    pub(super) fn max_bytes(&self) -> i32 {
        i32::try_from(self.bytes).unwrap_or(i32::MAX)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.parts.is_empty() {
            return;
        }

        let mut asked = self.budget.asked();
        for part in &self.parts {
            if let Some(reserved_by_all) = asked.get_mut(&stream_key(&part.stream)) {
                *reserved_by_all -= part.bytes;
            }
        }
        asked.retain(|_, reserved_by_all| *reserved_by_all > 0);
    }
}

/// Identifies a stream by the address of its credit.
fn stream_key(stream: &Arc<Credit>) -> usize {
    Arc::as_ptr(stream).addr()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(room: usize) -> Arc<Credit> {
        Arc::new(Credit::new(10, room))
    }

    fn ask(budget: &Arc<Budget>, stream: &Arc<Credit>) -> Reservation {
        budget.reserve(vec![Arc::clone(stream)], 1_000)
    }

    #[test]
    fn fetchers_of_one_broker_ask_for_no_more_together_than_a_stream_has_room_for() {
        let (budget, busy, other) = (Arc::new(Budget::new(3)), stream(900), stream(300));
        // this fetcher waits for data, which may arrive at any time
        let waits = ask(&budget, &busy);
        assert_eq!(waits.bytes, 300);
        busy.take(500);
        let second = ask(&budget, &busy);
        assert_eq!(second.bytes, 100, "of 400, 300 are on their way");
        assert_eq!(ask(&budget, &busy).bytes, 1, "one batch, however little is left");
        assert_eq!(ask(&budget, &other).bytes, 100, "of another stream");
        busy.give_back(500);
        assert_eq!(ask(&budget, &busy).bytes, 300, "its share, whatever the others do");
        drop((waits, second));
        assert!(budget.asked().is_empty());
    }

    #[test]
    fn a_single_fetcher_requests_all_free_bytes() {
        let (budget, streams) = (Arc::new(Budget::new(1)), [stream(900), stream(300)]);
        let all = || streams.to_vec();
        let first = budget.reserve(all(), 5_000);
        let bytes = [first.bytes, budget.reserve(all(), 5_000).bytes, budget.reserve(all(), 700).bytes];
        assert_eq!(bytes, [1_200, 1_200, 700]);
        assert!(budget.asked().is_empty());
    }
}
