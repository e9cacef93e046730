//! The keys that have been written since a checkpoint began.

use foldhash::HashMap;

use crate::state::entries::bytes_of;
use crate::state::{Entry, ShortBytes};

/// What a key takes in the table beside its bytes.
const KEY_OVERHEAD: usize = 56;

/// What the disk has of a dirty key, once all begun checkpoints are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum OnDisk {
    Nothing,
    Entry { due: Option<i64> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Dirt {
    on_disk: OnDisk,
    /// The memory of the key's largest entry. A layer may still hold that one.
    entry_bytes: usize,
}

/// Keys whose entries may differ from those on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DirtyKeys {
    keys: HashMap<ShortBytes, Dirt>,
    own_bytes: usize,
    entry_bytes: usize,
}

impl DirtyKeys {
    #[inline]
    pub(super) fn contains(&self, key: &ShortBytes) -> bool {
        self.keys.contains_key(key)
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&ShortBytes, OnDisk)> {
        self.keys.iter().map(|(key, dirt)| (key, dirt.on_disk))
    }

    /// The memory of this set.
    #[inline]
    pub(super) fn own_bytes(&self) -> usize {
        self.own_bytes
    }

    /// The memory of this set and of the entries that it keeps from being evicted.
    #[inline]
    pub(super) fn pinned_bytes(&self) -> usize {
        self.own_bytes + self.entry_bytes
    }

    /// Notes that `entry` is about to be written. `stored` gives the entry on disk, if the key is new here.
    #[inline]
    pub(super) fn mark<'a>(
        &mut self,
        key: &ShortBytes,
        entry: Option<&Entry>,
        stored: impl FnOnce() -> Option<&'a Entry>,
    ) {
        let entry_bytes = bytes_of(key, entry);

        if let Some(dirt) = self.keys.get_mut(key) {
            let growth = entry_bytes.saturating_sub(dirt.entry_bytes);
            dirt.entry_bytes += growth;
            self.entry_bytes += growth;
            return;
        }

        let stored = stored();
        if stored.is_some() || entry.is_some() {
            self.insert(key, stored, entry_bytes);
        }
    }

    /// Adds a key that is not in the set. Its new entry takes `entry_bytes`.
    pub(super) fn insert(&mut self, key: &ShortBytes, stored: Option<&Entry>, entry_bytes: usize) {
        let on_disk = stored.map_or(OnDisk::Nothing, |stored| OnDisk::Entry { due: stored.due() });
        let entry_bytes = entry_bytes.max(bytes_of(key, stored));

        self.keys.insert(key.clone(), Dirt { on_disk, entry_bytes });
        self.own_bytes += key.len() + KEY_OVERHEAD;
        self.entry_bytes += entry_bytes;
    }
}

/// For the model, whose states must have a hash.
#[cfg(test)]
impl std::hash::Hash for DirtyKeys {
    fn hash<H: std::hash::Hasher>(&self, hasher: &mut H) {
        std::collections::BTreeMap::from_iter(&self.keys).hash(hasher);
    }
}
