//! Knows which part of a copy on disk the [`Layers`] hold, and keeps that part sufficient.
//!
//! The layers work as without a disk. Their user first *loads* what it is about to read or write, and only
//! that can fail. Three rules make the layers' answers right:
//!
//! - A *dirty* key is one whose entry may differ from the disk's. It is never evicted, and never loaded, so a
//!   deleted entry does not return. It stays dirty until a finished checkpoint has its entry, and no layer
//!   has it.
//! - In a *complete* range of keys, memory has every entry. A scan extends these ranges, and an eviction cuts
//!   them.
//! - Memory has all due times up to the *horizon*, which is the due time of a key that is not dirty. So the
//!   first due time in memory is the first of all, whichever layers are undone. Suppose that timers are set
//!   for 1, 2 and 3 o'clock, and the horizon is 2. Before that timer is written, the one of 3 is loaded and
//!   becomes the horizon.
//!
//! Evictions go round the keys like the hand of a clock. That needs no bookkeeping at a read, and costs a
//! much-used key one load in each round.

use std::collections::VecDeque;
use std::mem::take;
use std::ops::{Bound, ControlFlow, Range};

use super::dirty::{DirtyKeys, OnDisk};
use super::import::{Import, Indexer};
use super::ranges::{Ranges, after, after_prefix};
use super::rows::{self, Change, Checkpoint, DiskError, END_OF_KEYS, FIRST_KEY, Header, Rows};
use crate::state::entries::bytes_of;
use crate::state::{Entry, Layers, ShortBytes, Size, View};

/// Where entries are loaded from.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    /// The copy, which has all finished checkpoints, and may have the begun ones.
    pub rows: &'a dyn Rows,
    /// A scan of the keys or of the index ends with the entry at which it has passed so much memory.
    pub page_bytes: usize,
}

/// Where a load has found its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// In memory.
    Hit,
    /// On disk, even if that lacks the key too.
    Miss,
    /// Nowhere: the last load was for the same key, or an import needs none.
    Needless,
}

/// A checkpoint that has begun, and is not known to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
struct Flight {
    keys: DirtyKeys,
    /// The memory of the checkpoint itself.
    checkpoint_bytes: usize,
}

/// What one partition's memory holds of its copy. The default is that of an empty copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
pub struct Cache {
    /// The keys that were written since the last checkpoint began, or that a layer had then.
    dirty: DirtyKeys,
    /// Oldest first. Their keys are dirty too.
    flights: VecDeque<Flight>,
    /// Meaningless while no entry is only on disk.
    complete: Ranges,
    /// `None` if memory has all due times.
    horizon: Option<(i64, ShortBytes)>,
    only_on_disk: Size,
    /// Memory is right about this key. That spares `put` a second read after `get` has found nothing.
    last_loaded: Option<ShortBytes>,
    /// The next eviction begins at this key.
    hand: ShortBytes,
    /// With this, `only_on_disk` can be too high, and the layers must not be read.
    import: Option<Import>,
}

/// Sizes.
impl Cache {
    /// The entries that memory lacks.
    #[inline]
    pub fn entries_only_on_disk(&self) -> u64 {
        self.only_on_disk.entries
    }

    /// An estimate of the memory that this takes beside the layers, with the begun checkpoints.
    #[inline]
    pub fn own_bytes(&self) -> usize {
        let of_flights = self.flights.iter().map(|flight| flight.keys.own_bytes() + flight.checkpoint_bytes);
        self.dirty.own_bytes() + self.imported_bytes() + self.complete.bytes() + of_flights.sum::<usize>()
    }

    /// The memory that only a further checkpoint can free.
    #[inline]
    pub fn dirty_bytes(&self) -> usize {
        self.dirty.pinned_bytes() + self.imported_bytes()
    }

    #[inline]
    fn imported_bytes(&self) -> usize {
        self.import.as_ref().map_or(0, Import::bytes)
    }

    /// The memory that no eviction can free now.
    #[inline]
    pub fn pinned_bytes(&self) -> usize {
        let of_flights =
            self.flights.iter().map(|flight| flight.keys.pinned_bytes() + flight.checkpoint_bytes);
        self.dirty_bytes() + of_flights.sum::<usize>()
    }

    /// The checkpoints that have begun and not finished.
    #[inline]
    pub fn checkpoints_in_flight(&self) -> usize {
        self.flights.len()
    }

    #[inline]
    fn has_all(&self) -> bool {
        self.only_on_disk.entries == 0
    }

    fn is_dirty(&self, key: &ShortBytes) -> bool {
        self.dirty.contains(key) || self.flights.iter().any(|flight| flight.keys.contains(key))
    }

    fn is_beyond_horizon(&self, due: i64, key: &ShortBytes) -> bool {
        self.horizon.as_ref().is_some_and(|(last_due, last_key)| (due, key) > (*last_due, last_key))
    }
}

/// Loads. After an error, the cache and its layers must not be read again.
impl Cache {
    /// The cache of a copy with this header, for empty layers.
    pub fn open(layers: &mut Layers, source: Source<'_>, header: &Header) -> Result<Self, DiskError> {
        let import = Import::resumed(header.stage());
        let mut cache = Self { only_on_disk: header.size(), import, ..Self::default() };

        if cache.import.is_none() {
            cache.load_due_times(layers, source)?;
        }
        Ok(cache)
    }

    /// Makes [`Layers::get`] right for `key`.
    #[inline]
    pub fn load(
        &mut self,
        layers: &mut Layers,
        source: Source<'_>,
        key: &ShortBytes,
    ) -> Result<Lookup, DiskError> {
        if self.has_all() { Ok(Lookup::Hit) } else { self.look_up(layers, source, key) }
    }

    fn look_up(
        &mut self,
        layers: &mut Layers,
        source: Source<'_>,
        key: &ShortBytes,
    ) -> Result<Lookup, DiskError> {
        if self.last_loaded.as_ref() == Some(key) {
            return Ok(Lookup::Needless);
        }

        let is_known = self.knows(layers, key) || self.complete.end_after(key).is_some();
        if !is_known && let Some(entry) = rows::read_entry(source.rows, key)? {
            self.admit(layers, key, entry)?;
        }

        self.last_loaded = Some(key.clone());
        Ok(if is_known { Lookup::Hit } else { Lookup::Miss })
    }

    /// Lets the layers write `entry` under `key`. No eviction may come between.
    #[inline]
    pub fn prepare_write(
        &mut self,
        layers: &mut Layers,
        source: Source<'_>,
        key: &ShortBytes,
        entry: Option<&Entry>,
    ) -> Result<Lookup, DiskError> {
        let lookup = self.load(layers, source, key)?;
        if self.horizon.as_ref().is_some_and(|(_, last_key)| last_key == key) {
            self.load_due_times(layers, source)?;
        }

        self.dirty.mark(key, entry, || layers.get(key, View::OfCall));
        Ok(lookup)
    }

    /// Makes [`Layers::first`] right for the keys between these bounds that begin with `prefix`.
    pub fn load_first(
        &mut self,
        layers: &mut Layers,
        source: Source<'_>,
        (from, to): (Bound<&ShortBytes>, Bound<&ShortBytes>),
        prefix: &[u8],
        view: View,
    ) -> Result<Lookup, DiskError> {
        let mut lookup = Lookup::Hit;
        if self.has_all() {
            return Ok(lookup);
        }

        let Range { mut start, end } = keys_within(from, to, prefix);
        while start < end {
            let Some(complete_until) = self.complete.end_after(&start) else {
                self.load_page(layers, source, &start, &end)?;
                lookup = Lookup::Miss;
                continue;
            };

            if layers.first(from, view).is_some_and(|(first, _)| first < complete_until) {
                break;
            }
            start = complete_until.clone();
        }
        Ok(lookup)
    }

    /// Makes some keys from `start` on complete, and none from `end` on.
    fn load_page(
        &mut self,
        layers: &mut Layers,
        source: Source<'_>,
        start: &ShortBytes,
        end: &ShortBytes,
    ) -> Result<(), DiskError> {
        let limit = self.complete.next_start(start).map_or(end, |next| next.min(end)).clone();
        let mut last_key = None;
        let mut bytes = 0;

        source.rows.scan(start, &limit, &mut |key, row| {
            let key = ShortBytes::from(key);
            let entry = rows::decode_entry(row)?;

            bytes += bytes_of(&key, Some(&entry));
            if !self.knows(layers, &key) {
                self.admit(layers, &key, entry)?;
            }

            if bytes < source.page_bytes {
                return Ok(ControlFlow::Continue(()));
            }
            last_key = Some(key);
            Ok(ControlFlow::Break(()))
        })?;

        self.complete.insert(start.clone()..last_key.map_or(limit, |key| after(&key)));
        Ok(())
    }

    /// Moves the horizon on by a page of the index. Without a horizon, this loads the first page.
    fn load_due_times(&mut self, layers: &mut Layers, source: Source<'_>) -> Result<(), DiskError> {
        let passed = self.horizon.take();
        if self.has_all() {
            return Ok(());
        }

        let mut bytes = 0;
        rows::scan_index(source.rows, passed.as_ref(), |row| {
            // The row of a dirty key may be outdated.
            if self.is_dirty(&row.key) {
                return Ok(ControlFlow::Continue(()));
            }

            if layers.get(&row.key, View::OfCall).is_none() {
                self.admit(layers, &row.key, row.entry(source.rows)?)?;
            }
            bytes += bytes_of(&row.key, layers.get(&row.key, View::OfCall));

            if bytes < source.page_bytes {
                return Ok(ControlFlow::Continue(()));
            }
            self.horizon = Some((row.due, row.key));
            Ok(ControlFlow::Break(()))
        })
    }

    /// Whether memory has the key's entry, or has deleted it.
    fn knows(&self, layers: &Layers, key: &ShortBytes) -> bool {
        layers.get(key, View::OfCall).is_some() || self.is_dirty(key)
    }

    fn admit(&mut self, layers: &mut Layers, key: &ShortBytes, entry: Entry) -> Result<(), DiskError> {
        let Size { entries, bytes } = self.only_on_disk;
        let entries = entries.checked_sub(1).ok_or_else(|| DiskError::invalid("count of entries"))?;

        self.only_on_disk = Size { entries, bytes: bytes.saturating_sub(bytes_of(key, Some(&entry))) };
        layers.load(key, entry);
        Ok(())
    }
}

/// The [import](super::import).
impl Cache {
    /// The cache of an empty copy, into which a whole changelog will be restored.
    pub fn importing() -> Self {
        Self { import: Some(Import::InMemory), ..Self::default() }
    }

    /// Whether the import must [end](Self::end_import) before the layers are read.
    pub fn is_importing(&self) -> bool {
        self.import.is_some()
    }

    /// Whether it must also end before a further record is restored.
    pub fn is_indexing(&self) -> bool {
        matches!(self.import, Some(Import::Indexing(_) | Import::Indexed))
    }

    /// Applies a record of the changelog to the base of the layers.
    #[inline]
    pub fn restore(
        &mut self,
        layers: &mut Layers,
        source: Source<'_>,
        key: ShortBytes,
        entry: Option<Entry>,
    ) -> Result<Lookup, DiskError> {
        let Some(Import::Writing(gathered)) = &mut self.import else {
            let lookup = self.prepare_write(layers, source, &key, entry.as_ref())?;
            layers.restore(&key, entry);
            return Ok(lookup);
        };

        self.only_on_disk = self.only_on_disk + Size::of(&key, entry.as_ref());
        gathered.add(key, entry);
        Ok(Lookup::Needless)
    }

    /// Takes one step towards the end of the import, which passes over entries of at most about `bytes`. No
    /// checkpoint may be in flight. Returns whether one must follow.
    pub fn end_import(
        &mut self,
        layers: &mut Layers,
        source: Source<'_>,
        bytes: usize,
    ) -> Result<bool, DiskError> {
        match &mut self.import {
            None | Some(Import::InMemory) => self.import = None,
            Some(Import::Writing(gathered)) if !gathered.is_empty() => return Ok(true),
            Some(Import::Writing(_)) => self.import = Some(Import::Indexing(Indexer::new())),
            Some(Import::Indexing(indexer)) => {
                indexer.scan(source.rows, bytes)?;
                self.only_on_disk = indexer.total().unwrap_or(self.only_on_disk);
                return Ok(indexer.needs_checkpoint());
            }
            Some(Import::Indexed) => {
                *self = Self { only_on_disk: self.only_on_disk, ..Self::default() };
                self.load_due_times(layers, source)?;
            }
        }
        Ok(false)
    }
}

/// The keys between two bounds that begin with `prefix`. `from` must not be below that.
fn keys_within(from: Bound<&ShortBytes>, to: Bound<&ShortBytes>, prefix: &[u8]) -> Range<ShortBytes> {
    let start = match from {
        Bound::Included(key) => key.clone(),
        Bound::Excluded(key) => after(key),
        Bound::Unbounded => FIRST_KEY.into(),
    };
    let end = match to {
        Bound::Included(key) => after(key),
        Bound::Excluded(key) => key.clone(),
        Bound::Unbounded => END_OF_KEYS.into(),
    };

    let end_of_prefix = after_prefix(prefix).unwrap_or_else(|| END_OF_KEYS.into());
    start..end.min(end_of_prefix)
}

/// Evictions.
impl Cache {
    /// Frees about `bytes`, or all that is possible. The first `page_bytes` of due entries stay.
    pub fn evict(&mut self, layers: &mut Layers, mut bytes: usize, page_bytes: usize) {
        self.last_loaded = None;
        if self.has_all() {
            self.complete.insert(FIRST_KEY.into()..END_OF_KEYS.into());
        }
        self.lower_horizon(layers, page_bytes);

        let first = take(&mut self.hand);
        for keys in [first.clone()..END_OF_KEYS.into(), ShortBytes::default()..first] {
            let is_needed = |key: &ShortBytes, entry: &Entry| {
                entry.due().is_some_and(|due| !self.is_beyond_horizon(due, key)) || self.is_dirty(key)
            };
            let (evicted, last_key) = layers.evict(&keys, bytes, is_needed);
            self.only_on_disk = self.only_on_disk + evicted;

            // This also drops the ranges that have no entries, which would otherwise add up without limit.
            self.hand = last_key.as_deref().map_or(keys.end, after);
            self.complete.remove(&(keys.start..self.hand.clone()));

            if last_key.is_some() {
                return;
            }
            bytes = bytes.saturating_sub(evicted.bytes);
        }
    }

    fn lower_horizon(&mut self, layers: &Layers, page_bytes: usize) {
        let within = layers.by_due_time().take_while(|(due, key)| !self.is_beyond_horizon(*due, key));

        let mut bytes = 0;
        let end_of_page = within.filter(|(_, key)| !self.is_dirty(key)).find(|(_, key)| {
            bytes += bytes_of(key, layers.get(key, View::OfCall));
            bytes >= page_bytes
        });

        if let Some((due, key)) = end_of_page {
            self.horizon = Some((due, key.clone()));
        }
    }
}

/// Checkpoints.
impl Cache {
    /// Collects the committed entry of each dirty key. `header` must describe the base of the layers.
    ///
    /// Checkpoints must be written in their order, and none after one that has failed.
    pub fn begin_checkpoint(&mut self, layers: &mut Layers, header: Header) -> Checkpoint {
        let mut keys = take(&mut self.dirty);
        let uncommitted = layers.base_of_uncommitted();

        let mut size = layers.size() + self.only_on_disk;
        for (&key, &committed) in &uncommitted {
            let present = layers.get(key, View::OfCall);
            size = size + Size::of(key, committed) - Size::of(key, present);
            self.dirty.insert(key, committed, bytes_of(key, present));
        }

        // In this order, each search of the layers finds the nodes of the last one in the processor's cache.
        let mut sorted = Vec::from_iter(keys.iter().map(|(key, on_disk)| (key.clone(), on_disk)));
        sorted.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));

        let mut changes = Vec::with_capacity(sorted.len());
        for (key, on_disk) in sorted {
            let entry = uncommitted.get(&key).copied().unwrap_or_else(|| layers.get(&key, View::OfCall));
            let indexed_at = match on_disk {
                OnDisk::Nothing if entry.is_none() => continue,
                OnDisk::Nothing => None,
                OnDisk::Entry { due } => due,
            };

            changes.push(Change { entry: entry.cloned(), key, indexed_at });
        }

        let mut checkpoint = Checkpoint::new(header, size, changes);
        if let Some(import) = &mut self.import {
            let (stage, imported) = import.begin_checkpoint();
            checkpoint = checkpoint.of_import(stage, imported);

            // The import's further writes pass the layers by, and nothing is loaded until its end.
            self.only_on_disk = size;
            *layers = Layers::default();
            keys = DirtyKeys::default();
        }

        self.flights.push_back(Flight { keys, checkpoint_bytes: checkpoint.bytes() });
        checkpoint
    }

    /// The oldest checkpoint in flight is written.
    pub fn finish_checkpoint(&mut self) {
        self.flights.pop_front();
    }
}
