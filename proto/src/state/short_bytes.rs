//! Bytes that need no allocation if they are few.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

/// The most bytes that fit beside a length and a tag in the 24 bytes of a `Vec`.
const INLINE: usize = 22;

/// A key or a value. A search of a large map compares short keys within its nodes, and so misses the cache
/// far less often.
#[derive(Clone)]
pub struct ShortBytes(Place);

#[derive(Clone)]
enum Place {
    Inline { length: u8, bytes: [u8; INLINE] },
    Heap(Box<[u8]>),
}

impl ShortBytes {
    /// Whether a clone needs no allocation.
    #[inline]
    pub(super) fn is_inline(&self) -> bool {
        matches!(self.0, Place::Inline { .. })
    }
}

impl From<&[u8]> for ShortBytes {
    #[inline]
    fn from(source: &[u8]) -> Self {
        if source.len() > INLINE {
            return Self(Place::Heap(source.into()));
        }

        let mut bytes = [0; INLINE];
        bytes[..source.len()].copy_from_slice(source);
        Self(Place::Inline { length: source.len() as u8, bytes })
    }
}

impl Default for ShortBytes {
    fn default() -> Self {
        Self::from(&[][..])
    }
}

impl Deref for ShortBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Place::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Place::Heap(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for ShortBytes {
    #[inline]
    fn borrow(&self) -> &[u8] {
        self
    }
}

/// The bytes of an inline value as two numbers that have their order. The length comes last, after the zeros
/// that pad them.
#[inline]
fn as_numbers(length: u8, bytes: &[u8; INLINE]) -> (u128, u64) {
    let mut padded = [0; 24];
    padded[..INLINE].copy_from_slice(bytes);
    padded[INLINE] = length;

    let (high, low) = padded.split_at(16);
    let high = high.try_into().expect("the first part has 16 bytes");
    let low = low.try_into().expect("the second part has 8 bytes");
    (u128::from_be_bytes(high), u64::from_be_bytes(low))
}

/// The order of the bytes.
impl Ord for ShortBytes {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (&self.0, &other.0) {
            // This spares a call of `memcmp`, which costs more than the comparison.
            (Place::Inline { length, bytes }, Place::Inline { length: other_length, bytes: other_bytes }) => {
                as_numbers(*length, bytes).cmp(&as_numbers(*other_length, other_bytes))
            }
            _ => (**self).cmp(&**other),
        }
    }
}

impl PartialOrd for ShortBytes {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ShortBytes {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for ShortBytes {}

impl Hash for ShortBytes {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (**self).hash(hasher);
    }
}

impl fmt::Debug for ShortBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_order_is_that_of_the_bytes(prefix in vec(0..2_u8, 0..24), one in vec(0..2_u8, 0..3), other in vec(0..2_u8, 0..3)) {
            let [one, other] = [one, other].map(|end| [&prefix[..], &end[..]].concat());

            prop_assert_eq!(&*ShortBytes::from(&one[..]), &one[..]);
            prop_assert_eq!(ShortBytes::from(&one[..]).cmp(&ShortBytes::from(&other[..])), one.cmp(&other));
        }
    }
}
