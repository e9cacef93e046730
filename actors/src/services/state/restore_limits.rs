//! Limits what the restores of one subscription hold together: their fetches, and the entries that do not
//! count towards `Changelog::max_bytes` yet.
//!
//! The restores stand in a line, the oldest first. Suppose that there is room for 64 MiB, and twelve restores
//! of 24 MiB each have read that much together. Eleven discard their work, and the first continues. Each of
//! the others begins anew when it is the first, so one always comes to its end.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::sync::Semaphore;

use crate::base::sync::lock;

/// A restore of fewer offsets does not wait for the long ones.
const SHORT_RESTORE: u64 = 50_000;
/// How many restores of each length may fetch at once.
const SHORT_TURNS: usize = 16;
const LONG_TURNS: usize = 4;

/// The turns and the line of one subscription.
pub(super) struct RestoreLimits {
    short_turns: Semaphore,
    long_turns: Semaphore,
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
    pub(super) fn new() -> Self {
        Self {
            short_turns: Semaphore::new(SHORT_TURNS),
            long_turns: Semaphore::new(LONG_TURNS),
            line: Mutex::default(),
            next_ticket: AtomicU64::new(0),
        }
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
    fn at_the_bound_the_oldest_continues_after_the_others_have_given_way() {
        let limits = RestoreLimits::new();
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
