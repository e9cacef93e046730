//! Variable-length integers: zigzag in records of magic 2, unsigned in flexible messages.
//!
//! Each byte holds seven bits of the number, the lowest first. Its top bit is set if another byte follows.
//! Zigzag keeps small negative numbers short: it stores 0, -1, 1, -2 as 0, 1, 2, 3.

/// The most bytes of a variable-length integer.
pub(crate) const MAX_BYTES: usize = 10;

/// Returns the varint at `at` and the position after it, or `None` if it is truncated or overflows.
///
/// Up to three bytes are the common case (the lengths and deltas of records) and stay inline.
#[inline(always)]
pub(crate) fn varint(bytes: &[u8], at: usize) -> Option<(i32, usize)> {
    if let Some((value, after)) = small(bytes, at) {
        return Some((from_zigzag32(value as u32), after));
    }
    let (value, after) = long(bytes, at)?;
    Some((from_zigzag32(u32::try_from(value).ok()?), after))
}

/// Reads a varlong at `at`, like [`varint`] but of 64 bits.
#[inline(always)]
pub(crate) fn varlong(bytes: &[u8], at: usize) -> Option<(i64, usize)> {
    if let Some((value, after)) = small(bytes, at) {
        return Some((from_zigzag64(value as u64), after));
    }
    let (value, after) = long(bytes, at)?;
    Some((from_zigzag64(value), after))
}

/// Reads an unsigned varint of 32 bits at `at`, like [`varint`].
pub(crate) fn unsigned(bytes: &[u8], at: usize) -> Option<(u32, usize)> {
    let (value, after) = long(bytes, at)?;
    Some((u32::try_from(value).ok()?, after))
}

/// Reads an unsigned varint of at most three bytes at `at`. Returns `None` for a longer one.
#[inline(always)]
pub(crate) fn small(bytes: &[u8], at: usize) -> Option<(usize, usize)> {
    let first = usize::from(*bytes.get(at)?);
    if first < 0x80 {
        return Some((first, at + 1));
    }

    let second = usize::from(*bytes.get(at + 1)?);
    if second < 0x80 {
        return Some((second << 7 | first & 0x7f, at + 2));
    }

    let third = usize::from(*bytes.get(at + 2)?);
    (third < 0x80).then_some((third << 14 | (second & 0x7f) << 7 | first & 0x7f, at + 3))
}

/// Reads an unsigned varint of up to 64 bits at `at`.
#[inline(never)]
fn long(bytes: &[u8], at: usize) -> Option<(u64, usize)> {
    let mut value = 0u64;
    let mut shift = 0;
    for (index, byte) in bytes.get(at..)?.iter().enumerate().take(MAX_BYTES) {
        // The tenth byte has room for only one bit.
        if shift == 63 && *byte > 1 {
            return None;
        }

        value |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Some((value, at + index + 1));
        }
        shift += 7;
    }
    None
}

#[inline(always)]
fn from_zigzag32(raw: u32) -> i32 {
    (raw >> 1) as i32 ^ -((raw & 1) as i32)
}

#[inline(always)]
pub(crate) fn from_zigzag64(raw: u64) -> i64 {
    (raw >> 1) as i64 ^ -((raw & 1) as i64)
}

#[inline(always)]
fn to_zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

/// Writes `value` as a zigzag varint; a varint and a varlong of the same value are the same bytes.
pub(crate) fn put(out: &mut impl bytes::BufMut, value: i64) {
    put_unsigned(out, to_zigzag(value));
}

/// Writes `raw` as an unsigned varint.
pub(crate) fn put_unsigned(out: &mut impl bytes::BufMut, mut raw: u64) {
    while raw >= 0x80 {
        out.put_u8(raw as u8 | 0x80);
        raw >>= 7;
    }
    out.put_u8(raw as u8);
}

/// Like [`put`], but faster for a `Vec`, whose `put_u8` copies each byte as a slice.
#[inline(always)]
pub(crate) fn push(out: &mut Vec<u8>, value: i64) {
    let mut raw = to_zigzag(value);
    while raw >= 0x80 {
        out.push(raw as u8 | 0x80);
        raw >>= 7;
    }
    out.push(raw as u8);
}

/// The number of bytes that `value` takes as a zigzag varint.
#[inline]
pub(crate) fn length(value: i64) -> usize {
    let highest_bit = (to_zigzag(value) | 1).ilog2();
    highest_bit as usize / 7 + 1
}
