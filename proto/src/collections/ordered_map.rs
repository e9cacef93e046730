//! A map whose B-tree does not depend on the type of its values.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Index;

use slab::Slab;

/// An empty map keeps room for at most this many values.
const IDLE_CAPACITY: usize = 1024;

/// A map that iterates in the order of its keys, like a `BTreeMap`, whose methods it mirrors.
///
/// The tree holds only the places of the values, so all maps with one type of key share its 10 to 15 KB of
/// code.
#[derive(Clone)]
pub struct OrderedMap<K, V> {
    /// The index in `values` for each key. Each value has exactly one key.
    places: BTreeMap<K, usize>,
    values: Slab<V>,
}

#[expect(missing_docs, reason = "each method is that of `BTreeMap`")]
impl<K, V> OrderedMap<K, V> {
    pub const fn new() -> Self {
        Self { places: BTreeMap::new(), values: Slab::new() }
    }

    pub fn len(&self) -> usize {
        self.places.len()
    }

    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    pub fn clear(&mut self) {
        *self = Self::new();
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.places.keys()
    }

    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.places.values().map(|place| &self.values[*place])
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        self.places.iter().map(|(key, place)| (key, &self.values[*place]))
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }

    /// Unlike the method of `BTreeMap`, this visits all values before it yields the first.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        let mut values = Vec::new();
        values.resize_with(self.values.capacity(), || None);
        for (place, value) in &mut self.values {
            values[place] = Some(value);
        }

        self.places
            .iter()
            .map(move |(key, place)| (key, values[*place].take().expect("each key has its own place")))
    }

    pub fn into_values(self) -> impl Iterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }
}

#[expect(missing_docs, reason = "each method is that of `BTreeMap`")]
impl<K: Ord, V> OrderedMap<K, V> {
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.places.contains_key(key)
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.values.get(*self.places.get(key)?)
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.values.get_mut(*self.places.get(key)?)
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let place = self.places.remove(key)?;
        let value = self.values.try_remove(place);
        self.free_if_empty();
        value
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let place = self.values.insert(value);
        let replaced_place = self.places.insert(key, place)?;
        self.values.try_remove(replaced_place)
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        Entry { map: self, key }
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        retain_places(&mut self.places, &mut |key, place| {
            let is_kept = keep(key, &mut self.values[*place]);
            if !is_kept {
                self.values.remove(*place);
            }
            is_kept
        });
        self.free_if_empty();
    }

    /// Frees the room of a map that was large for a moment, such as that of the partitions which are
    /// starting.
    fn free_if_empty(&mut self) {
        if self.values.is_empty() && self.values.capacity() > IDLE_CAPACITY {
            self.values = Slab::new();
        }
    }
}

/// Takes `keep` as a trait object, so that `BTreeMap::retain` is compiled once for each type of key.
fn retain_places<K: Ord>(places: &mut BTreeMap<K, usize>, keep: &mut dyn FnMut(&K, &mut usize) -> bool) {
    places.retain(keep);
}

/// A key of an [`OrderedMap`], which may have no value yet.
pub struct Entry<'a, K, V> {
    map: &'a mut OrderedMap<K, V>,
    key: K,
}

impl<'a, K: Ord, V> Entry<'a, K, V> {
    /// Returns the key's value, after inserting a new one if it has none.
    pub fn or_insert_with(self, new: impl FnOnce() -> V) -> &'a mut V {
        let OrderedMap { places, values } = self.map;
        if let Some(&place) = places.get(&self.key) {
            return &mut values[place];
        }

        let place = values.insert(new());
        places.insert(self.key, place);
        &mut values[place]
    }

    /// Returns the key's value, after inserting `value` if it has none.
    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    /// Returns the key's value, after inserting the default if it has none.
    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}

/// The entries of an [`OrderedMap`], in the order of their keys.
pub struct IntoIter<K, V> {
    places: std::collections::btree_map::IntoIter<K, usize>,
    values: Slab<V>,
}

impl<K, V> Iterator for IntoIter<K, V> {
    type Item = (K, V);

    fn next(&mut self) -> Option<(K, V)> {
        let (key, place) = self.places.next()?;
        Some((key, self.values.remove(place)))
    }
}

impl<K, V> IntoIterator for OrderedMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(self) -> IntoIter<K, V> {
        IntoIter { places: self.places.into_iter(), values: self.values }
    }
}

impl<K: Ord, V> Index<&K> for OrderedMap<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        &self.values[self.places[key]]
    }
}

impl<K, V> Default for OrderedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord, V> Extend<(K, V)> for OrderedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for OrderedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_map_frees_its_room_when_it_becomes_empty() {
        let mut removed = OrderedMap::new();
        removed.extend((0..5000).map(|key| (key, key)));
        let mut filtered = removed.clone();

        for key in 0..5000 {
            assert_eq!(removed.remove(&key), Some(key));
        }
        filtered.retain(|_, _| false);

        assert_eq!((removed.values.capacity(), filtered.values.capacity()), (0, 0));
    }

    #[test]
    fn every_short_history_matches_a_btree_map() {
        const STEPS: u32 = 4;
        // a step is one of four operations on one of three keys
        for history in 0..12_u32.pow(STEPS) {
            let (mut ours, mut theirs) = (OrderedMap::new(), BTreeMap::new());
            for at in 0..STEPS {
                let step = history / 12_u32.pow(at) % 12;
                match (step / 3, step % 3) {
                    (0, key) => assert_eq!(ours.insert(key, at), theirs.insert(key, at)),
                    (1, key) => assert_eq!(ours.remove(&key), theirs.remove(&key)),
                    (2, key) => assert_eq!(ours.entry(key).or_insert(at), theirs.entry(key).or_insert(at)),
                    (_, key) => {
                        ours.retain(|it, _| *it >= key);
                        theirs.retain(|it, _| *it >= key);
                    }
                }
                assert!(ours.iter().eq(&theirs) && ours.iter_mut().eq(&mut theirs), "{ours:?} {theirs:?}");
                assert_eq!(ours.values.len(), theirs.len(), "a value outlives its key");
            }
            assert!(ours.into_iter().eq(theirs));
        }
    }
}
