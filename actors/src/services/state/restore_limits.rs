//! Limits what the restores of one subscription hold together: their fetches, and the entries that do not
//! count towards `Changelog::max_bytes` yet.
//!
//! The restores stand in a line, the oldest first. Suppose that there is room for 64 MiB, and twelve restores
//! of 24 MiB each have read that much together. Eleven discard their work, and the first continues. Each of
//! the others begins anew when it is the first, so one always comes to its end.
//!
//! The fetches get half of `Changelog::max_bytes`. Under a low limit they shrink to the size of one batch,
//! and then fewer restores fetch at once.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use kafka_troupe_proto::producer::BATCH_BYTES;
use tokio::sync::Semaphore;

use crate::base::sync::lock;

/// A restore of fewer offsets does not wait for the long ones.
const SHORT_RESTORE: u64 = 50_000;
/// How many restores may fetch at once. One in [`TURNS_PER_LONG_TURN`] may be a long one.
const MAX_TURNS: usize = 20;
/// With fewer, a few restores that wait for open transactions would hold up all others.
const MIN_TURNS: usize = 5;
const TURNS_PER_LONG_TURN: usize = 5;
const MAX_FETCH_BYTES: usize = 2 << 20;

/// The turns and the line of one subscription.
pub(super) struct RestoreLimits {
    short_turns: Semaphore,
    long_turns: Semaphore,
    fetch_bytes: usize,
    line: Mutex<VecDeque<Holding>>,
    next_ticket: AtomicU64,
}

/// What one restore holds.
struct Holding {
    ticket: u64,
    bytes: usize,
}

/// How much a restore has left to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Length {
    Short,
    Long,
}

impl Length {
    /// `remaining` is the number of offsets, if that is known.
    pub(super) fn of(remaining: Option<u64>) -> Self {
        if remaining >= Some(SHORT_RESTORE) { Self::Long } else { Self::Short }
    }
}

/// What a restore must do about its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Continue,
    /// It must discard its work, and wait until it is the first.
    GiveWay,
    /// It is the first, and must wait until the others have given way.
    AwaitOthers,
    /// It is the first, and holds too much by itself.
    Shrink,
}

impl RestoreLimits {
    /// `max_bytes` is `Changelog::max_bytes`.
    pub(super) fn new(max_bytes: usize) -> Self {
        let for_fetches = max_bytes / 2;
        // A broker returns a whole batch however little is requested.
        let fetch_bytes = (for_fetches / MAX_TURNS).clamp(BATCH_BYTES, MAX_FETCH_BYTES);
        let turns = (for_fetches / fetch_bytes).clamp(MIN_TURNS, MAX_TURNS);
        let long_turns = turns / TURNS_PER_LONG_TURN;

        Self {
            short_turns: Semaphore::new(turns - long_turns),
            long_turns: Semaphore::new(long_turns),
            fetch_bytes,
            line: Mutex::default(),
            next_ticket: AtomicU64::new(0),
        }
    }

    /// The size of one restore's fetch.
    pub(super) fn fetch_bytes(&self) -> i32 {
        self.fetch_bytes as i32
    }

    /// The permits of which a restore of this length needs one while it fetches.
    pub(super) fn turns(&self, length: Length) -> &Semaphore {
        match length {
            Length::Short => &self.short_turns,
            Length::Long => &self.long_turns,
        }
    }

    /// Adds a restore to the end of the line.
    pub(super) fn join(&self) -> PlaceInLine<'_> {
        let ticket = self.next_ticket.fetch_add(1, Relaxed);

        lock(&self.line).push_back(Holding { ticket, bytes: 0 });
        PlaceInLine { line: &self.line, ticket }
    }
}

/// One restore in the line, until this is dropped.
pub(super) struct PlaceInLine<'a> {
    line: &'a Mutex<VecDeque<Holding>>,
    ticket: u64,
}

impl PlaceInLine<'_> {
    /// Notes that the restore holds `bytes`, while all restores together may hold `room`.
    pub(super) fn hold(&self, bytes: usize, room: usize) -> Verdict {
        let mut line = lock(self.line);
        let position = self.position(&line);
        line[position].bytes = bytes;

        let total: usize = line.iter().map(|holding| holding.bytes).sum();
        if total <= room || bytes == 0 {
            Verdict::Continue
        } else if position > 0 {
            Verdict::GiveWay
        } else if total > bytes {
            Verdict::AwaitOthers
        } else {
            Verdict::Shrink
        }
    }

    pub(super) fn is_first(&self) -> bool {
        self.position(&lock(self.line)) == 0
    }

    /// Lets all other restores go first.
    pub(super) fn move_to_end(&self) {
        let mut line = lock(self.line);
        let position = self.position(&line);

        let own = line.remove(position);
        line.extend(own);
    }

    fn position(&self, line: &VecDeque<Holding>) -> usize {
        line.iter().position(|holding| holding.ticket == self.ticket).expect("a place is in its line")
    }
}

impl Drop for PlaceInLine<'_> {
    fn drop(&mut self) {
        lock(self.line).retain(|holding| holding.ticket != self.ticket);
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::*;
    use super::*;

    #[test]
    fn the_fetches_take_at_most_half_of_the_limit_and_at_least_five_batches() {
        let kib_of_fetches = |max_bytes| {
            let limits = RestoreLimits::new(max_bytes);
            let turns = [Length::Short, Length::Long].map(|length| limits.turns(length).available_permits());
            turns.map(|count| (count * limits.fetch_bytes) >> 10)
        };

        assert_eq!(kib_of_fetches(256 << 20), [32_768, 8_192]);
        assert_eq!(kib_of_fetches(40 << 20), [16_384, 4_096]);
        assert_eq!(kib_of_fetches(8 << 20), [3_584, 512]);
        assert_eq!(kib_of_fetches(1), [2_048, 512]);
    }

    #[test]
    fn at_the_bound_the_oldest_continues_after_the_others_have_given_way() {
        let limits = RestoreLimits::new(100);
        let [first, second, third] = [(); 3].map(|()| limits.join());

        assert_eq!([first.hold(60, 100), second.hold(40, 100)], [Continue, Continue]);
        assert_eq!(
            [first.hold(61, 100), second.hold(40, 100), third.hold(0, 100)],
            [AwaitOthers, GiveWay, Continue]
        );
        assert_eq!(
            [second.hold(0, 100), first.hold(100, 100), first.hold(101, 100)],
            [Continue, Continue, Shrink]
        );

        first.move_to_end();
        assert_eq!((second.is_first(), first.hold(101, 100)), (true, GiveWay));

        drop((first, second));
        assert_eq!((third.is_first(), third.hold(100, 100)), (true, Continue));
    }
}
