//! The entries of one partition in memory, in the order of their keys and in that of their due times.

use std::collections::btree_map::Entry as Slot;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Add, Bound, Range, Sub};

use super::ShortBytes;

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

impl Size {
    /// The size of one entry, or of none.
    pub(super) fn of(key: &[u8], entry: Option<&Entry>) -> Self {
        Self { entries: u64::from(entry.is_some()), bytes: bytes_of(key, entry) }
    }
}

impl Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { entries: self.entries + other.entries, bytes: self.bytes.saturating_add(other.bytes) }
    }
}

impl Sub for Size {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self { entries: self.entries - other.entries, bytes: self.bytes - other.bytes }
    }
}

/// An estimate of the memory for an entry, or 0 without one.
#[inline]
pub(super) fn bytes_of(key: &[u8], entry: Option<&Entry>) -> usize {
    let Some(entry) = entry else { return 0 };

    let in_index = if entry.due().is_some() { key.len() + DUE_OVERHEAD } else { 0 };
    key.len() + entry.value.len() + ENTRY_OVERHEAD + in_index
}

/// A write would have added more bytes than there is room for.
pub(super) struct NoRoom;

/// An ordered map with an index of due times.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Entries {
    by_key: BTreeMap<ShortBytes, Entry>,
    by_due_time: BTreeSet<(i64, ShortBytes)>,
    bytes: usize,
}

impl Entries {
    #[inline]
    pub(super) fn get(&self, key: &ShortBytes) -> Option<&Entry> {
        self.by_key.get(key)
    }

    /// The entries whose keys are not below `from`, in the order of the keys.
    pub(super) fn starting_at(
        &self,
        from: Bound<&ShortBytes>,
    ) -> impl Iterator<Item = (&ShortBytes, &Entry)> + use<'_> {
        self.by_key.range::<ShortBytes, _>((from, Bound::Unbounded))
    }

    /// All keys, the highest first.
    pub(super) fn keys_descending(&self) -> impl Iterator<Item = &ShortBytes> {
        self.by_key.keys().rev()
    }

    /// The due times and the keys of their entries, the earliest first.
    #[inline]
    pub(super) fn by_due_time(&self) -> impl Iterator<Item = (i64, &ShortBytes)> {
        self.by_due_time.iter().map(|(due, key)| (*due, key))
    }

    #[inline]
    pub(super) fn first_due(&self) -> Option<(i64, &ShortBytes)> {
        self.by_due_time.first().map(|(due, key)| (*due, key))
    }

    #[inline]
    pub(super) fn size(&self) -> Size {
        Size { entries: self.by_key.len() as u64, bytes: self.bytes }
    }

    /// Sets or deletes an entry, and returns the earlier one.
    #[inline]
    pub(super) fn replace(&mut self, key: &ShortBytes, entry: Option<Entry>) -> Option<Entry> {
        self.replace_if(key, entry, |_| true).unwrap_or_default()
    }

    /// Like [`replace`](Self::replace), unless the entries would grow by a number of bytes for which
    /// `has_room` is false.
    #[inline]
    pub(super) fn replace_if(
        &mut self,
        key: &ShortBytes,
        entry: Option<Entry>,
        has_room: impl FnOnce(usize) -> bool,
    ) -> Result<Option<Entry>, NoRoom> {
        let bytes = bytes_of(key, entry.as_ref());
        let due = entry.as_ref().and_then(Entry::due);

        let replaced = match entry {
            None => self.by_key.remove(key),
            Some(entry) => match self.by_key.entry(key.clone()) {
                Slot::Vacant(slot) => {
                    if !has_room(bytes) {
                        return Err(NoRoom);
                    }
                    slot.insert(entry);
                    None
                }
                Slot::Occupied(mut slot) => {
                    let growth = bytes.saturating_sub(bytes_of(key, Some(slot.get())));
                    if growth > 0 && !has_room(growth) {
                        return Err(NoRoom);
                    }
                    Some(slot.insert(entry))
                }
            },
        };

        self.bytes = self.bytes + bytes - bytes_of(key, replaced.as_ref());
        self.move_in_index(key, replaced.as_ref().and_then(Entry::due), due);
        Ok(replaced)
    }

    /// Removes the entries in `keys` that are not needed, in order, until they add up to `bytes`. Returns
    /// their size, and the last one's key if they have reached `bytes`.
    pub(super) fn evict(
        &mut self,
        keys: &Range<ShortBytes>,
        bytes: usize,
        is_needed: impl Fn(&ShortBytes, &Entry) -> bool,
    ) -> (Size, Option<ShortBytes>) {
        let mut evicted = Size::default();
        let mut last_key = None;

        for (key, entry) in self.by_key.extract_if(keys.clone(), |key, entry| !is_needed(key, entry)) {
            evicted = evicted + Size::of(&key, Some(&entry));
            if let Some(due) = entry.due() {
                self.by_due_time.remove(&(due, key.clone()));
            }

            if evicted.bytes >= bytes {
                last_key = Some(key);
                break;
            }
        }

        self.bytes -= evicted.bytes;
        (evicted, last_key)
    }

    #[inline]
    fn move_in_index(&mut self, key: &ShortBytes, from: Option<i64>, to: Option<i64>) {
        if from == to {
            return;
        }

        if let Some(due) = from {
            // Most entries leave the index because their time has come, and so need no search.
            if self.first_due() == Some((due, key)) {
                self.by_due_time.pop_first();
            } else {
                self.by_due_time.remove(&(due, key.clone()));
            }
        }
        if let Some(due) = to {
            self.by_due_time.insert((due, key.clone()));
        }
    }
}
