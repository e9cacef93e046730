//! Checks the lengths and the depth of Avro data without allocating. The Avro library trusts a length up to 512 MiB, so
//! it receives only data that has passed this check.

use apache_avro::util::{DEFAULT_MAX_DECODE_RECURSION_DEPTH, max_decode_recursion_depth};

/// How many values that take no bytes, such as nulls, the data may have in addition to one for each of its bytes.
const MAX_EMPTY: usize = 1 << 16;
/// The most bytes and the largest scale of a decimal. The time to print one grows faster than its length.
pub(super) const MAX_DECIMAL: usize = 1024;

/// A type, as far as it decides the encoding. Other types are named by their positions in the [`Layout`].
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Node {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes(Content),
    String,
    Fixed(usize),
    Enum,
    Array(usize),
    Map(usize),
    Union(Box<[usize]>),
    Record(Box<[usize]>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Any,
    Decimal,
    BigDecimal,
}

#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(super) enum Flaw {
    #[error("a length, a count or a field exceeds the data")]
    Short,
    #[error("bytes remain after the last field")]
    Long,
    #[error("a number, a length or the branch of a union is invalid")]
    Invalid,
    #[error("the nesting exceeds the limit of apache_avro::util::max_decode_recursion_depth")]
    Deep,
    #[error("the data has over {MAX_EMPTY} more empty values than bytes")]
    Empty,
    #[error("a decimal has over {MAX_DECIMAL} bytes, or a scale beyond {MAX_DECIMAL}")]
    Decimal,
}

/// The types of a schema. The first is the root.
pub(super) struct Layout {
    pub(super) nodes: Vec<Node>,
    pub(super) max_depth: usize,
}

impl Layout {
    pub(super) fn new(nodes: Vec<Node>) -> Self {
        // returns the limit that the application has set, if it has
        Self { nodes, max_depth: max_decode_recursion_depth(DEFAULT_MAX_DECODE_RECURSION_DEPTH) }
    }

    /// Checks that `bytes` is exactly one value.
    pub(super) fn check(&self, bytes: &[u8]) -> Result<(), Flaw> {
        let mut input = Input::new(bytes);
        self.skip(0, &mut input, self.max_depth)?;
        if input.rest.is_empty() { Ok(()) } else { Err(Flaw::Long) }
    }

    /// Passes one value, which may have `depth` levels.
    #[inline(always)]
    pub(super) fn skip(&self, node: usize, input: &mut Input<'_>, depth: usize) -> Result<(), Flaw> {
        match &self.nodes[node] {
            Node::Int | Node::Long | Node::Enum => input.skip_long(),
            Node::String | Node::Bytes(Content::Any) => input.sized().map(drop),
            Node::Null | Node::Fixed(0) => input.empty(),
            Node::Boolean => input.take(1).map(drop),
            Node::Float => input.take(4).map(drop),
            Node::Double => input.take(8).map(drop),
            Node::Fixed(size) => input.take(*size).map(drop),
            other => {
                // passing `input` itself would keep it out of the caller's registers
                let mut nested = *input;
                self.skip_nested(other, &mut nested, depth.checked_sub(1).ok_or(Flaw::Deep)?)?;
                *input = nested;
                Ok(())
            }
        }
    }

    #[inline(never)]
    fn skip_nested(&self, node: &Node, input: &mut Input<'_>, depth: usize) -> Result<(), Flaw> {
        let mut local = *input;
        self.skip_complex(node, &mut local, depth)?;
        *input = local;
        Ok(())
    }

    #[inline(always)]
    fn skip_complex(&self, node: &Node, input: &mut Input<'_>, depth: usize) -> Result<(), Flaw> {
        match node {
            Node::Record(fields) if !fields.is_empty() => {
                for field in fields {
                    self.skip(*field, input, depth)?;
                }
                Ok(())
            }
            Node::Union(branches) => self.skip(*input.choose(branches)?, input, depth),
            Node::Array(item) | Node::Map(item) => {
                while let count @ 1.. = input.block()? {
                    for _ in 0..count {
                        if matches!(node, Node::Map(_)) {
                            input.sized()?;
                        }
                        self.skip(*item, input, depth)?;
                    }
                }
                Ok(())
            }
            Node::Bytes(content) => {
                let mut number = Input::new(input.sized()?);
                let (length, scale) = match content {
                    Content::BigDecimal => (number.sized()?.len(), number.long()?.unsigned_abs()),
                    _ => (number.rest.len(), 0),
                };
                if scale.max(length as u64) > MAX_DECIMAL as u64 { Err(Flaw::Decimal) } else { Ok(()) }
            }
            _ => input.empty(),
        }
    }
}

/// The unread part of some Avro data.
#[derive(Clone, Copy)]
pub(super) struct Input<'a> {
    pub(super) rest: &'a [u8],
    empty_left: usize,
}

impl<'a> Input<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, empty_left: MAX_EMPTY + bytes.len() }
    }

    #[inline(always)]
    pub(super) fn take(&mut self, length: usize) -> Result<&'a [u8], Flaw> {
        self.rest.split_off(..length).ok_or(Flaw::Short)
    }

    #[inline(always)]
    pub(super) fn long(&mut self) -> Result<i64, Flaw> {
        let mut zigzag = 0;
        for shift in (0..64).step_by(7) {
            let byte = *self.rest.split_off_first().ok_or(Flaw::Short)?;
            zigzag |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
            }
        }
        Err(Flaw::Invalid)
    }

    /// Passes a number without a branch for each of its bytes.
    #[inline(always)]
    fn skip_long(&mut self) -> Result<(), Flaw> {
        match self.rest.first_chunk().map(|word| !u64::from_le_bytes(*word) & 0x8080_8080_8080_8080) {
            Some(ends @ 1..) => self.take(ends.trailing_zeros() as usize / 8 + 1).map(drop),
            _ => self.long().map(drop),
        }
    }

    /// Reads a length and that many bytes.
    #[inline(always)]
    pub(super) fn sized(&mut self) -> Result<&'a [u8], Flaw> {
        let length = usize::try_from(self.long()?).map_err(|_| Flaw::Invalid)?;
        self.take(length)
    }

    /// Reads the position of a branch or a symbol.
    #[inline(always)]
    pub(super) fn choose<'c, T>(&mut self, choices: &'c [T]) -> Result<&'c T, Flaw> {
        usize::try_from(self.long()?).ok().and_then(|index| choices.get(index)).ok_or(Flaw::Invalid)
    }

    /// Reads the number of items in the next block of an array or a map. A negative one is followed by the block's size.
    #[inline(always)]
    pub(super) fn block(&mut self) -> Result<u64, Flaw> {
        let count = self.long()?;
        if count < 0 {
            self.long()?;
        }
        Ok(count.unsigned_abs())
    }

    #[inline(always)]
    fn empty(&mut self) -> Result<(), Flaw> {
        self.empty_left = self.empty_left.checked_sub(1).ok_or(Flaw::Empty)?;
        Ok(())
    }
}

/// Appends an Avro `long`.
pub(super) fn put_long(out: &mut Vec<u8>, number: i64) {
    prost::encoding::encode_varint(((number << 1) ^ (number >> 63)) as u64, out);
}
