//! The outbox of a claim with `troupe.exactly.once`.
//!
//! Records are released only when all inputs up to theirs have finished. A *cut* hands the released records to the open
//! transaction, together with the position before which they are exactly the output.

use std::sync::atomic::{AtomicI64, Ordering::SeqCst};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use tokio::time::Instant;

use super::{Failure, Outbox, State};
use crate::base::sync::lock;

/// The longest time for which a record that has aborted a transaction is kept out of the next ones.
const LONGEST_WAIT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Cuts {
    /// Identifies the transactional writer; empty without transactions.
    pub(super) writer: OnceLock<usize>,
    /// The inputs before this position have released their output. Advances only under the outbox's lock.
    released: AtomicI64,
    /// The position of the last cut.
    cut: AtomicI64,
    /// The inputs before this position have committed their output earlier, so what they emit again is dropped.
    pub(super) replayed: AtomicI64,
    suspect: Mutex<Option<Suspect>>,
}

/// A record that could not be stored, and so has aborted the transaction of all partitions.
#[derive(Clone)]
struct Suspect {
    failure: Failure,
    aborts: u32,
    /// Until then, cuts stop before the record's input.
    until: Instant,
}

/// The output that a cut has taken.
pub(crate) struct Taken {
    pub(crate) sender: u64,
    /// The number of the first record.
    pub(crate) number: u64,
    pub(crate) blocks: Vec<Vec<u8>>,
}

impl Outbox {
    /// Binds a claim that starts, or starts again, at `position` to a transactional writer.
    pub(in super::super) fn transact(&self, writer: usize, position: i64) {
        let Cuts { released, cut, replayed, suspect, .. } = &self.cuts;
        self.cuts.writer.get_or_init(|| writer);
        [released, cut, replayed].iter().for_each(|it| it.store(position, SeqCst));
        *lock(suspect) = None;
    }

    #[inline]
    pub(crate) fn is_transactional(&self) -> bool {
        self.cuts.writer.get().is_some()
    }

    /// Continues the outbox of an earlier copy of the claim at the committed `position`.
    pub(in super::super) fn succeed(&self, earlier: &Self, position: i64) {
        if let Some(writer) = earlier.transactional_writer() {
            self.transact(writer, position);
            *lock(&self.cuts.suspect) = lock(&earlier.cuts.suspect).clone();
        }
    }

    /// The position of the last cut.
    pub(crate) fn last_cut(&self) -> i64 {
        self.cuts.cut.load(SeqCst)
    }

    /// Whether a transaction may already have the offset after `input`, so that further output would miss it.
    #[inline]
    pub(crate) fn is_closed_for(&self, input: i64) -> bool {
        (self.cuts.replayed.load(SeqCst)..self.cuts.released.load(SeqCst)).contains(&input)
    }

    /// The last input that has staged a record.
    pub(in super::super) fn last_staged(&self) -> Option<i64> {
        self.read(|state| state.staging.last_input())
    }

    /// Releases the records of all inputs before `position`.
    pub(crate) fn release_before(&self, position: i64) {
        let advance = || self.cuts.released.fetch_max(position, SeqCst);
        let inputs = i64::MIN..=position.saturating_sub(1);
        if self.update(|state| state.release(inputs, advance())).is_none() {
            advance();
        }
    }

    /// Makes a cut at `finished` or later, or before a suspect record.
    pub(crate) fn cut(&self, finished: i64) -> Option<Taken> {
        self.release_before(finished);
        let before = self.cuts.released.load(SeqCst);
        let taken = self.update(|state| {
            let suspect = lock(&self.cuts.suspect).clone().filter(|it| Instant::now() < it.until);
            let held = suspect.and_then(|it| state.hold_back(it.failure));
            let (end, position) = held.unwrap_or((state.next(), self.cuts.released.load(SeqCst)));
            let untaken =
                state.sizes.range((state.taken - state.first) as usize..(end - state.first) as usize);
            let blocks = match held {
                Some(_) => state.staging.take_bytes(untaken.map(|size| *size as usize).sum()),
                None => state.staging.take(),
            };
            self.cuts.cut.store(position, SeqCst);
            state.untaken = 0;
            Taken { sender: state.binding.sender, number: std::mem::replace(&mut state.taken, end), blocks }
        });
        if taken.is_none() {
            // the first record may have been released since
            self.cuts.cut.fetch_max(before, SeqCst);
        }
        self.changed.notify_waiters();
        taken
    }

    /// Notes an abort. If a record of this outbox has caused it, that record waits, so that other partitions can commit.
    pub(crate) fn aborted(&self) {
        let failure = self.read(|state| state.failure.clone().filter(|it| it.number < state.taken));
        let (Some(failure), mut suspect) = (failure, lock(&self.cuts.suspect)) else { return };
        let is_same = |it: &&Suspect| it.failure.report.began == failure.report.began;
        let aborts = suspect.as_ref().filter(is_same).map_or(0, |it| it.aborts) + 1;
        let until = Instant::now() + Duration::from_secs(1 << aborts.min(8)).min(LONGEST_WAIT);
        *suspect = Some(Suspect { failure, aborts, until });
    }
}

impl State {
    /// Reports `failure` for the records that were released together with its input's. Returns the number of the first,
    /// and the position before them.
    fn hold_back(&mut self, failure: Failure) -> Option<(u64, i64)> {
        let untaken = self.released.iter().zip(self.first..).skip((self.taken - self.first) as usize);
        let holds = untaken.clone().find(|(it, _)| it.input >= failure.report.offset)?.0.holds;
        let number = untaken.clone().find(|(it, _)| it.holds == holds)?.1;
        self.since = failure.report.began;
        self.failure = Some(Failure { number, ..failure });
        Some((number, holds))
    }
}
