//! Limits the combined requests of one broker's fetchers to the free space of their streams.
//!
//! A stream counts bytes only when they arrive, so each fetcher reserves the bytes that it requests. A reservation is
//! at most an even share of the free space: a fetcher that waits for data, or for a dead broker, must not starve the
//! others.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::base::sync::lock;
use crate::data::registry::Credit;

/// The byte reservations that the fetchers of one broker share. The default is for a single fetcher.
#[derive(Debug, Default)]
pub struct Budget {
    /// `num.consumer.fetchers`.
    fetchers: usize,
    /// Reserved bytes by stream. Unused with a single fetcher.
    asked: Mutex<BTreeMap<usize, usize>>,
}

/// The bytes reserved for one request, until this value is dropped.
pub(super) struct Reservation {
    pub(super) bytes: usize,
    budget: Arc<Budget>,
    /// The bytes per stream. Holding the `Arc` prevents reuse of the address that serves as the stream's key.
    parts: Vec<(Arc<Credit>, usize)>,
}

impl Budget {
    /// Creates a budget for the given number of fetchers.
    pub fn new(fetchers: u32) -> Self {
        Self { fetchers: usize::try_from(fetchers).unwrap_or(usize::MAX), asked: Mutex::default() }
    }

    fn asked(&self) -> MutexGuard<'_, BTreeMap<usize, usize>> {
        lock(&self.asked)
    }

    /// Reserves up to `most` bytes of these streams. The minimum is one byte, which still fetches one whole batch.
    pub(super) fn ask(self: &Arc<Self>, streams: Vec<Arc<Credit>>, most: usize) -> Reservation {
        let (budget, mut parts, mut bytes) = (Arc::clone(self), Vec::new(), 0_usize);
        if self.fetchers <= 1 {
            bytes = streams.iter().map(|stream| stream.free_bytes()).fold(0, usize::saturating_add).min(most);
            return Reservation { bytes: bytes.max(1), budget, parts };
        }
        let mut asked = self.asked();
        for stream in streams {
            let (free, of_all) = (stream.free_bytes(), asked.entry(place(&stream)).or_default());
            let part = (free / self.fetchers).min(free.saturating_sub(*of_all)).min(most - bytes);
            *of_all += part;
            bytes += part;
            parts.push((stream, part));
        }
        drop(asked);
        Reservation { bytes: bytes.max(1), budget, parts }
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
        for (stream, part) in &self.parts {
            if let Some(of_all) = asked.get_mut(&place(stream)) {
                *of_all -= part;
            }
        }
        asked.retain(|_, of_all| *of_all > 0);
    }
}

fn place(stream: &Arc<Credit>) -> usize {
    Arc::as_ptr(stream).addr()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(room: usize) -> Arc<Credit> {
        Arc::new(Credit::new(10, room))
    }

    fn ask(budget: &Arc<Budget>, stream: &Arc<Credit>) -> Reservation {
        budget.ask(vec![Arc::clone(stream)], 1_000)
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
        let first = budget.ask(all(), 5_000);
        let bytes = [first.bytes, budget.ask(all(), 5_000).bytes, budget.ask(all(), 700).bytes];
        assert_eq!(bytes, [1_200, 1_200, 700]);
        assert!(budget.asked().is_empty());
    }
}
