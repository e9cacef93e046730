//! Maps, collecting and sorting with little machine code, for everything outside the path of records.
//!
//! The standard library compiles its sort anew for each comparison, and `collect` into a B-tree includes one.
//! Each copy takes about 8 KB, which every application's release build must optimize. With the
//! standard library's maps and sorts instead, the application in `benches/peers` has 5.4% more machine code.

mod ordered_map;

use std::cmp::Ordering;

pub use ordered_map::OrderedMap;

/// Collects into a `BTreeMap` or `BTreeSet` without a sort.
pub trait CollectTree: Iterator + Sized {
    /// Inserts the items one by one. As with `collect`, the last value of a key wins.
    fn collect_tree<C: Default + Extend<Self::Item>>(self) -> C {
        let mut tree = C::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectTree for I {}

/// Stable sorts that all share one copy of the algorithm.
pub trait SharedSort<T> {
    /// Sorts like [`slice::sort_by`].
    fn shared_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    /// Sorts like [`slice::sort`].
    fn shared_sort(&mut self)
    where
        T: Ord,
    {
        self.shared_sort_by(T::cmp);
    }

    /// Sorts like [`slice::sort_by_cached_key`].
    fn shared_sort_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> SharedSort<T> for [T] {
    fn shared_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        let order = sorted_indices(self.len(), &|one, other| compare(&self[one], &self[other]));
        permute(order, &mut |one, other| self.swap(one, other));
    }

    fn shared_sort_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K) {
        let keys: Vec<_> = self.iter().map(key).collect();
        let order = sorted_indices(keys.len(), &|one, other| keys[one].cmp(&keys[other]));
        permute(order, &mut |one, other| self.swap(one, other));
    }
}

/// The indices `0..length` in the order of their items. It is not generic, so its sort is compiled once.
fn sorted_indices(length: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indices: Vec<_> = (0..length).collect();
    indices.sort_by(|one, other| compare(*one, *other));
    indices
}

/// Moves the item at `order[index]` to `index`, one cycle at a time.
fn permute(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut at = start;
        loop {
            // A position that names itself is done, so a later start inside this cycle ends at once.
            let source = order[at];
            order[at] = at;
            if source == start {
                break;
            }

            swap(at, source);
            at = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn every_short_list_is_sorted_and_collected_as_by_the_standard_library() {
        for length in 0..=5_u32 {
            for digits in 0..length.pow(length) {
                let list: Vec<_> = (0..length).map(|at| (digits / length.pow(at) % length, at)).collect();
                let mut sorted = [list.clone(), list.clone(), list.clone()];
                sorted[0].sort_by_key(|it| it.0);
                sorted[1].shared_sort_by_key(|it| it.0);
                sorted[2].shared_sort_by(|one, other| one.0.cmp(&other.0));
                assert!(sorted.iter().all(|it| *it == sorted[0]), "{sorted:?}");
                assert_eq!(list.iter().copied().collect_tree::<BTreeMap<_, _>>(), BTreeMap::from_iter(list));
            }
        }
    }
}
