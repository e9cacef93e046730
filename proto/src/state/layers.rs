//! The entries of one partition, as one state machine.
//!
//! ```text
//! attempt ── succeeds ──▶ open ── sealed ──▶ seals ── committed ──▶ base ◀── restored
//! ```
//!
//! A read goes through the layers from left to right, and the first that knows the key answers. Suppose that the base has
//! `a=1`, a seal has deleted `a`, and the running call has put `a=3`. The call reads 3, and any other message of the actor
//! reads nothing. If the call fails and the transaction aborts, both read 1 again.
//!
//! The base never holds an uncommitted write, so it stays valid whatever becomes of its actor or its claim.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::ops::Bound;

use super::ShortBytes;
use super::base::Base;

/// What an entry takes beside its bytes: its place in a node of the tree, which is about two thirds full.
const ENTRY_OVERHEAD: usize = 80;
/// What the index of due times takes for an entry, beside a second copy of its key.
const DUE_OVERHEAD: usize = 48;
/// The due time of an entry that has none.
const NEVER: i64 = i64::MAX;

/// A value of a map, or a timer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// The codec's bytes. A timer has none.
    pub value: ShortBytes,
    due: i64,
}

impl Entry {
    /// `due` is when the value expires or the timer fires, in Unix milliseconds.
    #[inline]
    pub fn new(value: &[u8], due: Option<i64>) -> Self {
        Self { value: value.into(), due: due.map_or(NEVER, |due| due.min(NEVER - 1)) }
    }

    /// When the value expires or the timer fires.
    #[inline]
    pub fn due(&self) -> Option<i64> {
        (self.due != NEVER).then_some(self.due)
    }
}

/// How much state there is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Size {
    /// The values and the timers.
    pub entries: u64,
    /// An estimate of their memory.
    pub bytes: usize,
}

/// Whose read it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum View {
    /// The running call sees its own writes.
    OfCall,
    /// Anybody else sees only the writes of calls that have succeeded.
    Successful,
}

/// The last write of each key. `None` is a deletion.
type Writes = BTreeMap<ShortBytes, Option<Entry>>;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Seal {
    number: u64,
    writes: Writes,
}

/// What the size and the index of due times need to know of an entry.
#[derive(Clone, Copy)]
struct Footprint {
    bytes: usize,
    due: Option<i64>,
}

impl Footprint {
    #[inline]
    fn of(key: &[u8], entry: Option<&Entry>) -> Option<Self> {
        let entry = entry?;
        let due = entry.due();

        let in_index = if due.is_some() { key.len() + DUE_OVERHEAD } else { 0 };
        Some(Self { bytes: key.len() + entry.value.len() + ENTRY_OVERHEAD + in_index, due })
    }
}

/// The state of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Layers {
    /// The writes of the running call.
    attempt: Writes,
    /// The writes of the calls that have succeeded since the last seal.
    open: Writes,
    /// The keys and values of `open`.
    open_bytes: usize,
    /// The uncommitted seals, oldest first.
    seals: VecDeque<Seal>,
    base: Base,

    // These two describe the entries that the running call sees.
    size: Size,
    by_due_time: BTreeSet<(i64, ShortBytes)>,

    /// The value of `size.entries` without the running call.
    successful_entries: u64,
}

/// Reads.
impl Layers {
    /// The entry with this key.
    #[inline]
    pub fn get(&self, key: &ShortBytes, view: View) -> Option<&Entry> {
        match self.uncommitted(view).find_map(|writes| writes.get(key)) {
            Some(written) => written.as_ref(),
            None => self.base.get(key),
        }
    }

    /// The first entry whose key is not below `from`.
    pub fn first<'a>(&'a self, from: Bound<&ShortBytes>, view: View) -> Option<(&'a ShortBytes, &'a Entry)> {
        let mut key = self.first_key(from, view)?;

        loop {
            match self.get(key, view) {
                Some(entry) => return Some((key, entry)),
                None => key = self.first_key(Bound::Excluded(key), view)?,
            }
        }
    }

    /// The first key in any layer that is not below `from`. Its entry may be deleted.
    fn first_key(&self, from: Bound<&ShortBytes>, view: View) -> Option<&ShortBytes> {
        let written = self.uncommitted(view).filter_map(|writes| {
            let (key, _) = writes.range::<ShortBytes, _>((from, Bound::Unbounded)).next()?;
            Some(key)
        });

        written.chain(self.base.first_key(from)).min()
    }

    /// The layers above the base, newest first.
    #[inline]
    fn uncommitted(&self, view: View) -> impl Iterator<Item = &Writes> {
        let attempt = (view == View::OfCall).then_some(&self.attempt);
        let seals = self.seals.iter().rev().map(|seal| &seal.writes);

        attempt.into_iter().chain([&self.open]).chain(seals)
    }

    /// The earliest due time, and the key of its entry.
    #[inline]
    pub fn first_due(&self) -> Option<(i64, &ShortBytes)> {
        self.by_due_time.first().map(|(due, key)| (*due, key))
    }

    /// The entries that the running call sees.
    #[inline]
    pub fn size(&self) -> Size {
        self.size
    }

    /// The number of entries without the writes of the running call, as the next seal leaves it.
    pub fn successful_entries(&self) -> u64 {
        self.successful_entries
    }

    /// The bytes of the keys and values in the next seal.
    #[inline]
    pub fn open_bytes(&self) -> usize {
        self.open_bytes
    }
}

/// Calls.
impl Layers {
    /// Sets or deletes an entry for the running call. Returns `false` instead if the state would grow by a number of bytes
    /// for which `has_room` is false.
    #[inline]
    #[must_use]
    pub fn write(
        &mut self,
        key: ShortBytes,
        entry: Option<Entry>,
        has_room: impl FnOnce(usize) -> bool,
    ) -> bool {
        let before = Footprint::of(&key, self.get(&key, View::OfCall));
        let after = Footprint::of(&key, entry.as_ref());

        let bytes_of = |footprint: Option<Footprint>| footprint.map_or(0, |footprint| footprint.bytes);
        let growth = bytes_of(after).saturating_sub(bytes_of(before));
        if growth > 0 && !has_room(growth) {
            return false;
        }

        // The changelog needs no tombstone for a key that it does not have.
        if before.is_some() || after.is_some() {
            self.account(&key, before, after);
            self.attempt.insert(key, entry);
        }
        true
    }

    /// The running call has succeeded.
    #[inline]
    pub fn succeed(&mut self) {
        // Emptying the map in this way keeps its first node for the next call.
        while let Some((key, entry)) = self.attempt.pop_first() {
            let key_length = key.len();
            let bytes_of =
                |entry: &Option<Entry>| key_length + entry.as_ref().map_or(0, |entry| entry.value.len());

            self.open_bytes += bytes_of(&entry);
            if let Some(replaced) = self.open.insert(key, entry) {
                self.open_bytes -= bytes_of(&replaced);
            }
        }

        self.successful_entries = self.size.entries;
    }

    /// The running call has failed, and leaves no write.
    pub fn fail(&mut self) {
        let attempt = take(&mut self.attempt);
        self.undo(attempt);
    }
}

/// Transactions and restores.
impl Layers {
    /// Makes the writes since the last seal a seal with this number, and returns them in the order of their keys.
    pub fn seal(&mut self, number: u64) -> impl Iterator<Item = (&ShortBytes, Option<&Entry>)> {
        self.seals.push_back(Seal { number, writes: take(&mut self.open) });
        self.open_bytes = 0;

        let writes = self.seals.back().into_iter().flat_map(|seal| &seal.writes);
        writes.map(|(key, entry)| (key, entry.as_ref()))
    }

    /// The seals up to this number are committed.
    pub fn commit(&mut self, number: u64) {
        let committed = self.seals.partition_point(|seal| seal.number <= number);

        for seal in self.seals.drain(..committed) {
            for (key, entry) in seal.writes {
                self.base.replace(key, entry);
            }
        }
    }

    /// Keeps only the base, because the claim has ended. The changelog shows which of the seals have committed.
    pub fn keep_base(&mut self) {
        self.fail();

        let open = take(&mut self.open);
        self.open_bytes = 0;
        self.undo(open);

        while let Some(seal) = self.seals.pop_back() {
            self.undo(seal.writes);
        }
        self.successful_entries = self.size.entries;
    }

    /// Applies a committed record of the changelog. There must be nothing but the base.
    #[inline]
    pub fn restore(&mut self, key: ShortBytes, entry: Option<Entry>) {
        debug_assert!(self.uncommitted(View::OfCall).all(Writes::is_empty), "a restore needs the base alone");

        let after = Footprint::of(&key, entry.as_ref());
        let replaced = self.base.replace(key.clone(), entry);
        let before = Footprint::of(&key, replaced.as_ref());

        self.account(&key, before, after);
        self.successful_entries = self.size.entries;
    }

    /// Corrects the size and the index after the newest layer, with these writes, has been removed.
    fn undo(&mut self, removed: Writes) {
        for (key, entry) in removed {
            let before = Footprint::of(&key, entry.as_ref());
            let after = Footprint::of(&key, self.get(&key, View::OfCall));
            self.account(&key, before, after);
        }
    }

    #[inline]
    fn account(&mut self, key: &ShortBytes, before: Option<Footprint>, after: Option<Footprint>) {
        if let Some(before) = before {
            self.size.entries -= 1;
            self.size.bytes -= before.bytes;
            if let Some(due) = before.due {
                self.by_due_time.remove(&(due, key.clone()));
            }
        }

        if let Some(after) = after {
            self.size.entries += 1;
            self.size.bytes += after.bytes;
            if let Some(due) = after.due {
                self.by_due_time.insert((due, key.clone()));
            }
        }
    }
}
