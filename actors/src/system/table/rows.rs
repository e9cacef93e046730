//! One map of a table, and the rule for which record of a key it keeps. No I/O.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use dashmap::{DashMap, Entry};

pub(super) type Map<K, V> = DashMap<K, Row<V>>;

pub(super) struct Row<V> {
    pub(super) value: V,
    source: Source,
}

/// The record that has set or deleted a key.
#[derive(Clone, Copy)]
pub(super) struct Source {
    pub(super) timestamp: i64,
    pub(super) partition: i32,
    /// The size of the key and the value in the topic.
    pub(super) bytes: u32,
}

impl Source {
    /// Whether this record overrides `old`, which has the same key and was read before it.
    ///
    /// Within a partition the later offset wins, and between partitions the later timestamp. With equal
    /// timestamps, a map that `is_loaded` takes the record that it read last. A load reads partitions in any
    /// order, so it takes that of the higher partition: keys mostly move to added partitions.
    fn replaces(self, old: Self, is_loaded: bool) -> bool {
        self.partition == old.partition
            || self.timestamp > old.timestamp
            || (self.timestamp == old.timestamp && (is_loaded || self.partition > old.partition))
    }
}

/// A deleted key that is still remembered.
#[derive(Clone, Copy)]
struct Tombstone {
    source: Source,
    /// The value of [`Rows::catch_ups`] when the tombstone was read.
    catch_ups: u64,
}

/// The writing side of a map.
pub(super) struct Rows<K, V> {
    map: Arc<Map<K, V>>,
    /// The deleted keys of which another partition may still deliver an older value.
    ///
    /// A key was set in partition 0, and deleted in partition 2 after partitions were added. If partition 2
    /// is read first, only this entry keeps the older value from bringing the key back.
    tombstones: HashMap<K, Tombstone>,
    /// How often all partitions have caught up.
    catch_ups: u64,
    /// The size of the rows in the map.
    bytes: usize,
    tombstone_bytes: usize,
}

impl<K: Eq + Hash, V> Rows<K, V> {
    pub(super) fn new() -> Self {
        Self { map: Arc::default(), tombstones: HashMap::new(), catch_ups: 0, bytes: 0, tombstone_bytes: 0 }
    }

    pub(super) fn map(&self) -> &Arc<Map<K, V>> {
        &self.map
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The size of the rows, and of the deleted keys that are still remembered.
    pub(super) fn bytes_with_tombstones(&self) -> usize {
        self.bytes + self.tombstone_bytes
    }

    /// The bytes that a key counts with: its record's key and value, and its entry in the map.
    fn cost(source: Source) -> usize {
        source.bytes as usize + size_of::<(K, Row<V>)>()
    }

    /// Applies a record, which is a tombstone if it has no value.
    #[inline]
    pub(super) fn apply(&mut self, key: K, value: Option<V>, source: Source) {
        let is_loaded = self.catch_ups > 0;

        if let Some(&Tombstone { source: deleted, .. }) = self.tombstones.get(&key) {
            if !source.replaces(deleted, is_loaded) {
                return;
            }
            self.tombstones.remove(&key);
            self.tombstone_bytes -= Self::cost(deleted);
        }

        let entry = self.map.entry(key);
        if let Entry::Occupied(old) = &entry {
            if !source.replaces(old.get().source, is_loaded) {
                return;
            }
            self.bytes -= Self::cost(old.get().source);
        }

        let deleted = match (entry, value) {
            (entry, Some(value)) => {
                self.bytes += Self::cost(source);
                entry.insert(Row { value, source });
                return;
            }
            (Entry::Occupied(old), None) => old.remove_entry().0,
            (Entry::Vacant(absent), None) => absent.into_key(),
        };

        self.tombstone_bytes += Self::cost(source);
        self.tombstones.insert(deleted, Tombstone { source, catch_ups: self.catch_ups });
    }

    /// Notes that all partitions have caught up, and forgets the tombstones that were read before the
    /// previous call. Any older value of their keys existed by then, and so has been read by now.
    pub(super) fn caught_up(&mut self) {
        let expired = self.tombstones.extract_if(|_, tombstone| tombstone.catch_ups < self.catch_ups);
        for (_, tombstone) in expired {
            self.tombstone_bytes -= Self::cost(tombstone.source);
        }
        self.tombstones.shrink_to_fit();

        self.catch_ups += 1;
    }
}
