//! The committed entries. The layers use only these methods, so that another store can take their place.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::{Entry, ShortBytes};

/// An ordered map in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Base(BTreeMap<ShortBytes, Entry>);

impl Base {
    #[inline]
    pub(super) fn get(&self, key: &ShortBytes) -> Option<&Entry> {
        self.0.get(key)
    }

    /// The first key that is not below `from`.
    pub(super) fn first_key(&self, from: Bound<&ShortBytes>) -> Option<&ShortBytes> {
        let (key, _) = self.0.range::<ShortBytes, _>((from, Bound::Unbounded)).next()?;
        Some(key)
    }

    /// Sets or deletes an entry, and returns the earlier one.
    #[inline]
    pub(super) fn replace(&mut self, key: ShortBytes, entry: Option<Entry>) -> Option<Entry> {
        match entry {
            Some(entry) => self.0.insert(key, entry),
            None => self.0.remove(&key),
        }
    }
}
