//! The types of keys, whose bytes have the order of their values.

/// Something that names an entry of a [`Map`](super::Map) or a timer: text, bytes or an integer.
///
/// Text is stored as UTF-8. An integer is stored in big-endian order, and a signed one with its first bit inverted, so that
/// -1 comes before 0. A `u32` and a `u64` with the same value are therefore different keys.
pub trait KeyBytes: Encode {}

/// The type of a map's keys: `String`, `Vec<u8>`, or an integer of 32, 64 or 128 bits.
pub trait Key: KeyBytes + Decode + 'static {}

pub(super) mod sealed {
    pub trait Encode {
        fn encode(&self, out: &mut Vec<u8>);
    }

    pub trait Decode: Sized {
        fn decode(bytes: &[u8]) -> Option<Self>;
    }
}
use sealed::{Decode, Encode};

macro_rules! byte_keys {
    ($($bytes:ty),+) => { $(
        impl KeyBytes for $bytes {}

        impl Encode for $bytes {
            #[inline]
            fn encode(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(self.as_ref());
            }
        }
    )+ };
}

byte_keys!(str, String, [u8], Vec<u8>);

impl Key for String {}

impl Decode for String {
    fn decode(bytes: &[u8]) -> Option<Self> {
        str::from_utf8(bytes).ok().map(str::to_owned)
    }
}

impl Key for Vec<u8> {}

impl Decode for Vec<u8> {
    fn decode(bytes: &[u8]) -> Option<Self> {
        Some(bytes.to_vec())
    }
}

// `MIN` is the first bit of a signed integer, and 0 for an unsigned one.
macro_rules! integer_keys {
    ($($integer:ty),+) => { $(
        impl KeyBytes for $integer {}

        impl Key for $integer {}

        impl Encode for $integer {
            #[inline]
            fn encode(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&(self ^ Self::MIN).to_be_bytes());
            }
        }

        impl Decode for $integer {
            fn decode(bytes: &[u8]) -> Option<Self> {
                Some(Self::from_be_bytes(bytes.try_into().ok()?) ^ Self::MIN)
            }
        }
    )+ };
}

integer_keys!(u32, u64, u128, i32, i64, i128);

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bytes(key: impl KeyBytes) -> Vec<u8> {
        let mut out = Vec::new();
        key.encode(&mut out);
        out
    }

    #[test]
    fn the_stored_bytes_of_integers_stay_the_same() {
        assert_eq!(bytes(258_u32), [0, 0, 1, 2]);
        assert_eq!(bytes(-1_i32), [0x7f, 0xff, 0xff, 0xff]);
        assert_eq!(u64::decode(&bytes(258_u32)), None);
    }

    proptest! {
        #[test]
        fn signed_integers_keep_their_order_and_their_value(one: i64, other: i64) {
            prop_assert_eq!(bytes(one).cmp(&bytes(other)), one.cmp(&other));
            prop_assert_eq!(i64::decode(&bytes(one)), Some(one));
        }
    }
}
