//! A set of key ranges.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::state::ShortBytes;

/// What a range takes beside the bytes of its two keys.
const RANGE_OVERHEAD: usize = 72;

/// The lowest key above `key`.
pub(super) fn after(key: &[u8]) -> ShortBytes {
    ShortBytes::from(&[key, &[0]].concat()[..])
}

/// The lowest key above all that begin with `prefix`. `None` if there is none.
pub(super) fn after_prefix(prefix: &[u8]) -> Option<ShortBytes> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;

    let mut key = prefix[..=last].to_vec();
    key[last] += 1;
    Some(ShortBytes::from(&key[..]))
}

/// Ranges that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Ranges {
    /// The end of each range, by its start.
    ends: BTreeMap<ShortBytes, ShortBytes>,
    bytes: usize,
}

impl Ranges {
    /// An estimate of their memory.
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The end of the range that has `key`, if one has.
    pub(super) fn end_after(&self, key: &ShortBytes) -> Option<&ShortBytes> {
        let (_, end) = self.ends.range::<ShortBytes, _>(..=key).next_back()?;
        (key < end).then_some(end)
    }

    /// The start of the first range that begins at `key` or later.
    pub(super) fn next_start(&self, key: &ShortBytes) -> Option<&ShortBytes> {
        self.ends.range::<ShortBytes, _>(key..).next().map(|(start, _)| start)
    }

    pub(super) fn insert(&mut self, mut keys: Range<ShortBytes>) {
        while let Some(touching) = self.take_last_touching(&keys) {
            keys = keys.start.min(touching.start)..keys.end.max(touching.end);
        }
        self.put(keys);
    }

    pub(super) fn remove(&mut self, keys: &Range<ShortBytes>) {
        let touching = Vec::from_iter(std::iter::from_fn(|| self.take_last_touching(keys)));

        for Range { start, end } in touching {
            self.put(start..keys.start.clone());
            self.put(keys.end.clone()..end);
        }
    }

    fn take_last_touching(&mut self, keys: &Range<ShortBytes>) -> Option<Range<ShortBytes>> {
        let last = self.ends.range::<ShortBytes, _>(..=&keys.end).next_back();
        let (start, _) = last.filter(|(_, end)| **end >= keys.start)?;

        let (start, end) = self.ends.remove_entry(&start.clone())?;
        self.bytes -= start.len() + end.len() + RANGE_OVERHEAD;
        Some(start..end)
    }

    fn put(&mut self, keys: Range<ShortBytes>) {
        if !keys.is_empty() {
            self.bytes += keys.start.len() + keys.end.len() + RANGE_OVERHEAD;
            self.ends.insert(keys.start, keys.end);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn key(byte: usize) -> ShortBytes {
        ShortBytes::from(&[byte as u8][..])
    }

    proptest! {
        #[test]
        fn the_ranges_agree_with_a_flag_for_each_key(steps in vec((any::<bool>(), 0..8_usize, 1..5_usize), 0..12)) {
            let mut ranges = Ranges::default();
            let mut flags = [false; 13];

            for (inserts, start, length) in steps {
                let keys = key(start)..key(start + length);
                if inserts { ranges.insert(keys) } else { ranges.remove(&keys) }
                flags[start..start + length].fill(inserts);

                for (byte, is_set) in flags.iter().enumerate() {
                    let end = (byte..).find(|later| !flags[*later]).filter(|_| *is_set).map(key);
                    prop_assert_eq!(ranges.end_after(&key(byte)), end.as_ref());
                }
                prop_assert_eq!(ranges.bytes(), ranges.ends.len() * (2 + RANGE_OVERHEAD));
            }
        }
    }

    #[test]
    fn a_prefix_ends_at_its_next_lower_carry() {
        assert_eq!(after_prefix(b"a\xff\xff").as_deref(), Some(&b"b"[..]));
        assert_eq!(after_prefix(b"\xff"), None);
    }
}
