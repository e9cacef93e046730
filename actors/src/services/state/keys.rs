//! The types of keys, whose bytes have the order of their values.

/// Something that names an entry of a [`Map`](super::Map) or a timer: text, bytes, an integer, or a pair of
/// those.
///
/// Text is stored as UTF-8. An integer is stored in big-endian order, and a signed one with its first bit
/// inverted, so that -1 comes before 0. A `u32` and a `u64` with the same value are therefore different keys.
///
/// Pairs are ordered by their first parts, and then by their second parts. So all windows of one customer are
/// `windows.scan(&customer)`, and its first ten are `windows.range((customer.clone(), 0)..(customer, 10))`. A
/// part may itself be a pair.
pub trait KeyBytes: Encode {}

/// The type of a map's keys: `String`, `Vec<u8>`, an integer of 32, 64 or 128 bits, or a pair such as
/// `(String, u64)`.
pub trait Key: KeyBytes + Decode + 'static {}

pub(super) mod sealed {
    pub trait Encode {
        fn encode(&self, out: &mut Vec<u8>);

        /// Like `encode`, for a part that another follows, so its end must be recognizable.
        fn encode_leading(&self, out: &mut Vec<u8>);
    }

    pub trait Decode: Sized {
        fn decode(bytes: &[u8]) -> Option<Self>;

        /// Reads what `encode_leading` has written, and removes that from `bytes`.
        fn decode_leading(bytes: &mut &[u8]) -> Option<Self>;

        /// Appends the bytes with which each key begins that a scan for `prefix` yields. The key `is_leading`
        /// as the first part of a pair.
        fn encode_prefix(prefix: &[u8], _is_leading: bool, out: &mut Vec<u8>) {
            out.extend_from_slice(prefix);
        }
    }
}
use sealed::{Decode, Encode};

/// Ends the bytes of a leading part. It is lower than any continuation, so `("a", 9)` comes before
/// `("ab", 1)`.
const END: [u8; 2] = [0, 0];
/// Stands for a zero within a leading part.
const ZERO: [u8; 2] = [0, 0xff];

fn encode_leading_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    for &byte in bytes {
        match byte {
            0 => out.extend(ZERO),
            _ => out.push(byte),
        }
    }
    out.extend(END);
}

macro_rules! byte_keys {
    ($($bytes:ty),+) => { $(
        impl KeyBytes for $bytes {}

        impl Encode for $bytes {
            #[inline]
            fn encode(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(self.as_ref());
            }

            fn encode_leading(&self, out: &mut Vec<u8>) {
                encode_leading_bytes(self.as_ref(), out);
            }
        }
    )+ };
}

// The references are for the parts of a timer's key, as in `&("alice", 7_u64)`.
byte_keys!(str, &str, String, &String, [u8], &[u8], Vec<u8>, &Vec<u8>);

impl Key for String {}

impl Decode for String {
    fn decode(bytes: &[u8]) -> Option<Self> {
        str::from_utf8(bytes).ok().map(str::to_owned)
    }

    fn decode_leading(bytes: &mut &[u8]) -> Option<Self> {
        Self::from_utf8(Vec::decode_leading(bytes)?).ok()
    }

    fn encode_prefix(prefix: &[u8], is_leading: bool, out: &mut Vec<u8>) {
        Vec::encode_prefix(prefix, is_leading, out);
    }
}

impl Key for Vec<u8> {}

impl Decode for Vec<u8> {
    fn decode(bytes: &[u8]) -> Option<Self> {
        Some(bytes.to_vec())
    }

    fn decode_leading(bytes: &mut &[u8]) -> Option<Self> {
        let mut part = Self::new();

        loop {
            let (plain, rest) = bytes.split_at(bytes.iter().position(|byte| *byte == 0)?);
            let (escape, rest) = rest.split_first_chunk()?;
            part.extend_from_slice(plain);
            *bytes = rest;

            match *escape {
                END => return Some(part),
                ZERO => part.push(0),
                _ => return None,
            }
        }
    }

    /// A first part must match whole, or the windows of `page1` would include those of `page10`.
    fn encode_prefix(prefix: &[u8], is_leading: bool, out: &mut Vec<u8>) {
        if is_leading && !prefix.is_empty() {
            encode_leading_bytes(prefix, out);
        } else {
            out.extend_from_slice(prefix);
        }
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

            fn encode_leading(&self, out: &mut Vec<u8>) {
                self.encode(out);
            }
        }

        impl Decode for $integer {
            fn decode(bytes: &[u8]) -> Option<Self> {
                Some(Self::from_be_bytes(bytes.try_into().ok()?) ^ Self::MIN)
            }

            fn decode_leading(bytes: &mut &[u8]) -> Option<Self> {
                Self::decode(bytes.split_off(..size_of::<Self>())?)
            }
        }
    )+ };
}

integer_keys!(u32, u64, u128, i32, i64, i128);

impl<A: KeyBytes, B: KeyBytes> KeyBytes for (A, B) {}

impl<A: Key, B: Key> Key for (A, B) {}

impl<A: Encode, B: Encode> Encode for (A, B) {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode_leading(out);
        self.1.encode(out);
    }

    fn encode_leading(&self, out: &mut Vec<u8>) {
        self.0.encode_leading(out);
        self.1.encode_leading(out);
    }
}

impl<A: Decode, B: Decode> Decode for (A, B) {
    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let first = A::decode_leading(&mut bytes)?;
        Some((first, B::decode(bytes)?))
    }

    fn decode_leading(bytes: &mut &[u8]) -> Option<Self> {
        let first = A::decode_leading(bytes)?;
        Some((first, B::decode_leading(bytes)?))
    }

    fn encode_prefix(prefix: &[u8], _is_leading: bool, out: &mut Vec<u8>) {
        let is_leading = true;
        A::encode_prefix(prefix, is_leading, out);
    }
}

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

    #[test]
    fn the_stored_bytes_of_pairs_stay_the_same() {
        assert_eq!(bytes(("a\0b", 258_u32)), b"a\0\xffb\0\0\0\0\x01\x02");
        assert_eq!(bytes((1_u32, "a\0")), b"\0\0\0\x01a\0");

        for other in [&b"alice"[..], b"a\0", b"a\0\x01\0\0\0\0\0\0", b"a\0\0\0"] {
            assert_eq!(<(String, u32)>::decode(other), None, "{other:?}");
        }
    }

    type Nested = ((Vec<u8>, i32), Vec<u8>);

    fn nested() -> impl Strategy<Value = Nested> {
        let part = || proptest::collection::vec(proptest::sample::select(&[0_u8, 1, 0xff][..]), 0..3);
        ((part(), -1..2), part())
    }

    proptest! {
        #[test]
        fn pairs_keep_their_order_and_their_parts(one in nested(), other in nested()) {
            prop_assert_eq!(bytes(one.clone()).cmp(&bytes(other.clone())), one.cmp(&other));
            prop_assert_eq!(Nested::decode(&bytes(one.clone())), Some(one));
        }

        #[test]
        fn signed_integers_keep_their_order_and_their_value(one: i64, other: i64) {
            prop_assert_eq!(bytes(one).cmp(&bytes(other)), one.cmp(&other));
            prop_assert_eq!(i64::decode(&bytes(one)), Some(one));
        }
    }
}
