//! Avro's binary encoding, and a check of its lengths and depth that allocates nothing.
//!
//! The formats are those of "Binary Encoding" in the Avro specification.

use super::error::Error;
use super::layout::{Kind, Layout, Logical, Node};

/// How many values that take no bytes, such as nulls, the data may have in addition to one for each of its
/// bytes.
const MAX_EMPTY: usize = 1 << 16;
/// The most bytes and the largest scale of a decimal. They are limited because the time to print a decimal
/// grows faster than its length.
pub(super) const MAX_DECIMAL: usize = 1024;

/// The count of zero that ends the blocks of an array or a map.
pub(super) const END_OF_BLOCKS: u8 = 0;
/// The bit of each byte of a number that says that another byte follows.
const CONTINUES: u8 = 0x80;

/// Why data is not a value of its schema, or exceeds a limit.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(super) enum Flaw {
    #[error("a length, a count or a field exceeds the data")]
    Truncated,
    #[error("bytes remain after the last field")]
    TrailingBytes,
    #[error("a number, a length, a symbol or the branch of a union is invalid")]
    Invalid,
    #[error("the string is not UTF-8")]
    NotUtf8,
    #[error("the nesting exceeds its limit, which apache_avro::util::max_decode_recursion_depth can raise")]
    TooDeep,
    #[error("the data has over {MAX_EMPTY} more empty values than bytes")]
    TooManyEmpty,
    #[error("a decimal has over {MAX_DECIMAL} bytes, or a scale beyond {MAX_DECIMAL}")]
    DecimalTooLarge,
}

impl From<Flaw> for Error {
    #[cold]
    fn from(flaw: Flaw) -> Self {
        Self::new(flaw)
    }
}

/// Checks that `bytes` is exactly one value of the layout's root type.
pub(super) fn check(layout: &Layout, bytes: &[u8]) -> Result<(), Flaw> {
    let mut input = Input::new(bytes);
    input.skip(layout, layout.root())?;
    if input.rest.is_empty() { Ok(()) } else { Err(Flaw::TrailingBytes) }
}

/// Whether the schema alone keeps its data within the limits on depth and empty values. Every value then has
/// at least one byte. The answer is `false` for a recursive schema, and for a very large one.
pub(super) fn is_bounded(layout: &Layout) -> bool {
    const MAX_VISITS: usize = 10_000;

    let mut pending = vec![(layout.root, 0)];
    let mut visits = 0;
    while let Some((node, depth)) = pending.pop() {
        visits += 1;
        if depth >= layout.max_depth || visits + pending.len() > MAX_VISITS {
            return false;
        }

        let one_deeper = |node: &usize| (*node, depth + 1);
        match &layout[node].kind {
            Kind::Record(fields) if !fields.is_empty() => {
                pending.extend(fields.iter().map(|field| one_deeper(&field.node)));
            }
            // These types take no bytes.
            Kind::Null | Kind::Fixed(0) | Kind::Record(_) => return false,
            Kind::Array(item) | Kind::Map(item) => pending.push(one_deeper(item)),
            // A null in a union has the byte of its position.
            Kind::Union(branches) => {
                pending.extend(branches.iter().filter(|branch| !layout[**branch].is_null()).map(one_deeper));
            }
            _ => {}
        }
    }
    true
}

/// The unread part of some Avro data.
#[derive(Clone, Copy)]
pub(super) struct Input<'a> {
    pub(super) rest: &'a [u8],
    /// How many more values that take no bytes may be skipped. Without this limit, an array of a few bytes
    /// could hold billions of nulls.
    empty_left: usize,
}

impl<'a> Input<'a> {
    #[inline]
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, empty_left: MAX_EMPTY + bytes.len() }
    }

    /// Like [`new`](Self::new), for data that cannot exceed the limit on empty values.
    #[inline]
    pub(super) fn uncounted(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, empty_left: usize::MAX }
    }

    #[inline(always)]
    pub(super) fn take(&mut self, length: usize) -> Result<&'a [u8], Flaw> {
        self.rest.split_off(..length).ok_or(Flaw::Truncated)
    }

    #[inline(always)]
    pub(super) fn byte_array<const N: usize>(&mut self) -> Result<[u8; N], Flaw> {
        self.take(N)?.try_into().map_err(|_| Flaw::Truncated)
    }

    #[inline]
    pub(super) fn boolean(&mut self) -> Result<bool, Flaw> {
        match self.byte_array()? {
            [byte @ (0 | 1)] => Ok(byte == 1),
            _ => Err(Flaw::Invalid),
        }
    }

    #[inline]
    pub(super) fn int(&mut self) -> Result<i32, Flaw> {
        self.long()?.try_into().map_err(|_| Flaw::Invalid)
    }

    /// Reads a number in variable-length zig-zag coding: seven bits in each byte, the lowest first, and the
    /// sign in the lowest bit. So the bytes 0, 1, 2 and 3 mean 0, -1, 1 and -2.
    #[inline(always)]
    pub(super) fn long(&mut self) -> Result<i64, Flaw> {
        let mut zigzag = 0;
        for shift in (0..64).step_by(7) {
            let byte = *self.rest.split_off_first().ok_or(Flaw::Truncated)?;
            zigzag |= u64::from(byte & !CONTINUES) << shift;

            // The tenth byte has room for only one bit.
            let last_byte_limit = if shift == 63 { 2 } else { CONTINUES };
            if byte < last_byte_limit {
                return Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
            }
        }
        Err(Flaw::Invalid)
    }

    /// Reads a length and that many bytes.
    #[inline(always)]
    pub(super) fn length_prefixed(&mut self) -> Result<&'a [u8], Flaw> {
        let length = usize::try_from(self.long()?).map_err(|_| Flaw::Invalid)?;
        self.take(length)
    }

    #[inline(always)]
    pub(super) fn string(&mut self) -> Result<&'a str, Flaw> {
        str::from_utf8(self.length_prefixed()?).map_err(|_| Flaw::NotUtf8)
    }

    /// Reads the content of `bytes`, a `string` or a `fixed`.
    pub(super) fn bytes(&mut self, node: &Node) -> Result<&'a [u8], Flaw> {
        match node.kind {
            Kind::Fixed(size) => self.take(size),
            _ => {
                let bytes = self.length_prefixed()?;
                check_decimal(node, bytes)?;
                Ok(bytes)
            }
        }
    }

    /// Reads the position of a branch or a symbol, and returns it with the element of `choices` there.
    #[inline(always)]
    pub(super) fn choose<'c, T>(&mut self, choices: &'c [T]) -> Result<(usize, &'c T), Flaw> {
        let position = usize::try_from(self.long()?).map_err(|_| Flaw::Invalid)?;
        Ok((position, choices.get(position).ok_or(Flaw::Invalid)?))
    }

    /// Reads the number of items in the next block of an array or a map, which is zero after the last block.
    ///
    /// The specification lets a writer negate the count, and then add the block's size in bytes.
    #[inline(always)]
    pub(super) fn block_count(&mut self) -> Result<usize, Flaw> {
        let count = self.long()?;
        if count < 0 {
            self.long()?;
        }
        count.unsigned_abs().try_into().map_err(|_| Flaw::Truncated)
    }

    /// Skips one value, and returns its encoding.
    pub(super) fn skip(&mut self, layout: &Layout, node: &Node) -> Result<&'a [u8], Flaw> {
        let start = self.rest;
        self.skip_within(layout, node, layout.max_depth)?;
        Ok(&start[..start.len() - self.rest.len()])
    }

    /// Skips one value, which may have `depth` levels.
    #[inline(always)]
    fn skip_within(&mut self, layout: &Layout, node: &Node, depth: usize) -> Result<(), Flaw> {
        match node.kind {
            Kind::Int | Kind::Long | Kind::Enum { .. } => self.skip_long(),
            Kind::String => self.length_prefixed().map(drop),
            Kind::Bytes => check_decimal(node, self.length_prefixed()?),
            Kind::Null | Kind::Fixed(0) => self.count_empty(),
            Kind::Boolean => self.take(1).map(drop),
            Kind::Float => self.take(4).map(drop),
            Kind::Double => self.take(8).map(drop),
            Kind::Fixed(size) => self.take(size).map(drop),
            Kind::Array(_) | Kind::Map(_) | Kind::Union(_) | Kind::Record(_) => {
                let inner_depth = depth.checked_sub(1).ok_or(Flaw::TooDeep)?;

                // The call gets a copy. Passing `self` to a function that is not inlined would keep `self`
                // out of the caller's registers.
                let mut nested = *self;
                nested.skip_nested(layout, node, inner_depth)?;
                *self = nested;
                Ok(())
            }
        }
    }

    /// Skips a record, a union, an array or a map, whose parts may have `depth` levels.
    #[inline(never)]
    fn skip_nested(&mut self, layout: &Layout, node: &Node, depth: usize) -> Result<(), Flaw> {
        let mut input = *self;
        match &node.kind {
            Kind::Record(fields) if !fields.is_empty() => {
                for field in fields {
                    input.skip_within(layout, &layout[field.node], depth)?;
                }
            }
            Kind::Union(branches) => {
                let (_, branch) = input.choose(branches)?;
                input.skip_within(layout, &layout[*branch], depth)?;
            }
            Kind::Array(item) | Kind::Map(item) => {
                while let count @ 1.. = input.block_count()? {
                    for _ in 0..count {
                        if matches!(node.kind, Kind::Map(_)) {
                            input.length_prefixed()?;
                        }
                        input.skip_within(layout, &layout[*item], depth)?;
                    }
                }
            }
            // A record without fields takes no bytes.
            _ => input.count_empty()?,
        }

        *self = input;
        Ok(())
    }

    /// Skips a number. If it ends within the next eight bytes, one test of all eight finds its end.
    #[inline(always)]
    fn skip_long(&mut self) -> Result<(), Flaw> {
        const CONTINUES_IN_EACH_BYTE: u64 = u64::from_le_bytes([CONTINUES; 8]);

        // This has a bit set in each byte that ends a number.
        let ends = self.rest.first_chunk().map(|word| !u64::from_le_bytes(*word) & CONTINUES_IN_EACH_BYTE);
        match ends {
            Some(ends @ 1..) => {
                let length = ends.trailing_zeros() as usize / 8 + 1;
                self.take(length).map(drop)
            }
            _ => self.long().map(drop),
        }
    }

    /// Counts a value that takes no bytes.
    #[inline(always)]
    fn count_empty(&mut self) -> Result<(), Flaw> {
        self.empty_left = self.empty_left.checked_sub(1).ok_or(Flaw::TooManyEmpty)?;
        Ok(())
    }
}

/// Checks the content of a `bytes` value against [`MAX_DECIMAL`], if its type is a decimal.
fn check_decimal(node: &Node, bytes: &[u8]) -> Result<(), Flaw> {
    let size = match node.logical {
        Logical::BigDecimal => {
            let mut content = Input::new(bytes);
            let length = content.length_prefixed()?.len() as u64;
            let scale = content.long()?.unsigned_abs();
            length.max(scale)
        }
        Logical::Decimal { .. } => bytes.len() as u64,
        _ => 0,
    };
    if size > MAX_DECIMAL as u64 { Err(Flaw::DecimalTooLarge) } else { Ok(()) }
}

/// Appends an Avro `long`.
#[inline]
pub(super) fn put_long(out: &mut Vec<u8>, number: i64) {
    let zigzag = (number << 1) ^ (number >> 63);
    prost::encoding::encode_varint(zigzag as u64, out);
}

/// Appends a length, a count or a position.
#[inline]
pub(super) fn put_size(out: &mut Vec<u8>, size: usize) {
    put_long(out, size as i64);
}

/// Appends bytes after their length.
pub(super) fn put_length_prefixed(out: &mut Vec<u8>, bytes: &[u8]) {
    put_size(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Appends an array, or a map if the items have keys. All items are in one block.
pub(super) fn put_items<'k, T>(
    out: &mut Vec<u8>,
    items: impl ExactSizeIterator<Item = (Option<&'k String>, T)>,
    mut put: impl FnMut(T, &mut Vec<u8>) -> Result<(), Error>,
) -> Result<(), Error> {
    if items.len() > 0 {
        put_size(out, items.len());
    }

    for (index, (key, item)) in items.enumerate() {
        let key = key.map(String::as_bytes);
        if let Some(key) = key {
            put_length_prefixed(out, key);
        }
        put(item, out).map_err(|error| error.in_item(index, key))?;
    }

    out.push(END_OF_BLOCKS);
    Ok(())
}
