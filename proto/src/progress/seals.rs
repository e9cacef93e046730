//! How a claim with durable state releases its work: in *seals*, which a transaction takes whole.
//!
//! The calls of records 0 to 6 and of a timer succeed. The first of them [holds](Progress::hold) the finished
//! position at 0. [`Progress::seal`] then releases their output together with the changelog's records, so
//! that no commit has one without the other. A seal of timers alone moves no position, so seals have numbers,
//! which tell how far commits have come.

use std::collections::VecDeque;

use super::Progress;
use super::postponed::Action;
use super::staging::Role;

/// How far the seals of a claim have come. Their numbers begin at 1, and continue those of the partition's
/// earlier claims.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Seals {
    /// The released seals that no transaction has taken, oldest first.
    uncut: VecDeque<UncutSeal>,
    cut: u64,
    committed: u64,
    /// The changelog's offset after the last of the claim's records that a broker has stored.
    stored_end: Option<i64>,
    /// The value of `stored_end` at the last commit.
    committed_end: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct UncutSeal {
    number: u64,
    /// The number of the released record after its last one.
    end: u64,
}

impl Seals {
    /// The seals of a claim that follows a commit of the seal with this number.
    pub(super) fn after(committed: u64) -> Self {
        Self { cut: committed, committed, ..Self::default() }
    }

    /// The number of the last released seal.
    pub fn last(&self) -> u64 {
        self.uncut.back().map_or(self.cut, |seal| seal.number)
    }

    /// The number of the last seal that a transaction has taken.
    pub fn cut(&self) -> u64 {
        self.cut
    }

    /// The number of the last committed seal.
    pub fn committed(&self) -> u64 {
        self.committed
    }

    /// An offset of the changelog before which this claim has written only committed seals, if a broker has
    /// reported one.
    pub fn committed_end(&self) -> Option<i64> {
        self.committed_end
    }

    /// Whether a seal ends just before the released record with this number.
    pub(super) fn ends_before(&self, record: u64) -> bool {
        self.uncut.binary_search_by_key(&record, |seal| seal.end).is_ok()
    }

    /// Notes that a transaction has taken the released records before the number `end`.
    pub(super) fn taken(&mut self, end: u64) {
        while let Some(seal) = self.uncut.front().filter(|seal| seal.end <= end) {
            self.cut = seal.number;
            self.uncut.pop_front();
        }
    }

    pub(super) fn commit(&mut self) {
        self.committed = self.cut;
        self.committed_end = self.stored_end;
    }
}

/// Takes the changelog's records of one seal.
pub struct Sealing<'a> {
    progress: &'a mut Progress,
}

impl Sealing<'_> {
    /// The seal's number.
    pub fn number(&self) -> u64 {
        self.progress.seals().last() + 1
    }

    /// The offset of the first input whose writes neither this seal nor an earlier one has.
    pub fn next_offset(&self) -> i64 {
        self.progress.acked
    }

    /// Adds a record.
    #[inline]
    pub fn push(&mut self, encode: impl FnOnce(&mut Vec<u8>)) {
        let last_input = self.progress.acked - 1;
        self.progress.staging.stage(last_input, Role::Result, encode);
    }
}

/// What the driver of durable state does. The claim must commit in transactions, and have a position.
impl Progress {
    /// How far the claim's seals have come.
    pub fn seals(&self) -> &Seals {
        &self.released.seals
    }

    /// Lets the next seal follow the committed one with this number. The claim must have no uncommitted seal.
    pub fn continue_seals(&mut self, committed: u64) {
        debug_assert_eq!(self.seals().last(), self.seals().committed(), "a seal is not committed");
        self.released.seals = Seals::after(committed);
    }

    /// Keeps all that happens from now on unfinished until the next seal. Call this when a call has
    /// succeeded, and before its record is acknowledged.
    pub fn hold(&mut self) {
        self.extend_deferral(self.acked);
    }

    /// The call of a timer has succeeded, so its output joins the next seal.
    ///
    /// After the unsealed record 6, that output is filed under 6, and so precedes that of record 7. Without
    /// an unsealed record it is the last output of its seal, so make that seal before the next record.
    pub fn timer_succeeded(&mut self) {
        self.hold();
        self.apply_actions(self.acked - 1);

        if self.finished() < self.acked {
            let is_replayed = false;
            self.bind_unbound(self.acked - 1, is_replayed);
        }
    }

    /// The call of a timer has failed, so its output is dropped.
    pub fn timer_failed(&mut self) {
        let actions = self.postponed.take_actions();
        self.dropped.add(actions.into_iter().filter_map(Action::into_record));
    }

    /// Finishes all calls that have succeeded, and releases their output with the records that `write` adds.
    /// It must add at least one. A call that is running belongs to a later seal.
    pub fn seal(&mut self, write: impl FnOnce(&mut Sealing<'_>)) {
        let finished_before = self.finished();
        let is_replayed = false;
        self.bind_unbound(self.acked - 1, is_replayed);

        let mut sealing = Sealing { progress: self };
        let number = sealing.number();
        write(&mut sealing);

        self.deferred = None;
        self.release(finished_before);

        let end = self.released.numbers().end;
        self.released.seals.uncut.push_back(UncutSeal { number, end });
    }

    /// A broker has stored records of this claim in the changelog, the last of them just before the offset
    /// `end`.
    pub fn changelog_stored(&mut self, end: i64) {
        let seals = &mut self.released.seals;
        seals.stored_end = seals.stored_end.max(Some(end));
    }
}
