//! Reads the primitive types of a message.

use super::{NULL_LENGTH, WireError, WireProblem, varint};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;

/// The fewest bytes of a tagged field: one for its tag and one for its size.
const MIN_TAGGED_FIELD_BYTES: usize = 2;

/// Reads a message from its frame, field by field.
///
/// Each read takes `what`, the field's name for errors. No allocation exceeds the size of the frame. The
/// frame is [`Bytes`], or any byte slice if no byte strings are read.
///
/// String and array lengths have a fixed size, or are varints with [`Self::flexible`] (KIP-482).
#[derive(Debug, Clone)]
pub struct Reader<B = Bytes> {
    frame: B,
    /// The position of the next field, which is never beyond the end of the frame.
    at: usize,
    flexible: bool,
}

type Read<T> = Result<T, WireError>;

/// Defines the methods that read big-endian integers, from rows of `method -> type, "documentation";`.
macro_rules! fixed {
    ($($name:ident -> $type:ident, $doc:literal;)*) => {$(
        #[doc = $doc]
        pub fn $name(&mut self, what: &'static str) -> Read<$type> {
            self.fixed_bytes(what).map($type::from_be_bytes)
        }
    )*};
}

impl<B: AsRef<[u8]>> Reader<B> {
    /// Reads `frame` from its start.
    pub fn new(frame: B) -> Self {
        Self { frame, at: 0, flexible: false }
    }

    /// Sets whether the message uses a flexible version, with compact lengths and tagged fields.
    pub fn flexible(self, flexible: bool) -> Self {
        Self { flexible, ..self }
    }

    /// Bytes read so far.
    pub(crate) fn position(&self) -> usize {
        self.at
    }

    /// Bytes not read yet.
    pub(crate) fn remaining(&self) -> usize {
        self.frame.as_ref().len() - self.at
    }

    fixed! {
        i8 -> i8, "Reads an int8.";
        i16 -> i16, "Reads a big-endian int16.";
        i32 -> i32, "Reads a big-endian int32.";
        i64 -> i64, "Reads a big-endian int64.";
    }

    /// Reads a boolean: any byte but 0 is true.
    pub fn bool(&mut self, what: &'static str) -> Read<bool> {
        self.i8(what).map(|byte| byte != 0)
    }

    /// Reads a string of at most 32,767 bytes; null is an error.
    pub fn string(&mut self, what: &'static str) -> Read<Arc<str>> {
        let at = self.at;
        self.nullable_string(what)?.ok_or(WireError::null(what, at))
    }

    /// Reads a string or null.
    pub fn nullable_string(&mut self, what: &'static str) -> Read<Option<Arc<str>>> {
        let at = self.at;
        let length = self.length(what, |reader| reader.i16(what).map(i64::from))?;
        let Some(range) = self.content_range(what, at, length)? else { return Ok(None) };

        match std::str::from_utf8(&self.frame.as_ref()[range]) {
            // The default is shared, so an empty string allocates nothing.
            Ok("") => Ok(Some(Arc::default())),
            Ok(text) => Ok(Some(Arc::from(text))),
            Err(_) => Err(WireError { what, at, problem: WireProblem::Utf8 }),
        }
    }

    /// Reads an array; null is an error. See [`Self::nullable_array`].
    pub fn array<T>(
        &mut self,
        what: &'static str,
        least: usize,
        element: impl FnMut(&mut Self) -> Read<T>,
    ) -> Read<Vec<T>> {
        let at = self.at;
        let array = self.nullable_array(what, least, element)?;
        array.ok_or(WireError::null(what, at))
    }

    /// Reads an array, or null, whose elements take at least `least` bytes each on the wire.
    ///
    /// A count that cannot fit in the rest of the frame is an error, and no more memory is reserved at once
    /// than the frame has bytes left.
    pub fn nullable_array<T>(
        &mut self,
        what: &'static str,
        least: usize,
        mut element: impl FnMut(&mut Self) -> Read<T>,
    ) -> Read<Option<Vec<T>>> {
        let Some(count) = self.array_len(what, least)? else { return Ok(None) };

        let max_capacity = self.remaining() / size_of::<T>().max(1);
        let mut elements = Vec::with_capacity(count.min(max_capacity));
        for _ in 0..count {
            elements.push(element(self)?);
        }

        Ok(Some(elements))
    }

    /// Reads an array of int32, such as partition indexes or broker ids; null is an error.
    pub(crate) fn i32_array(&mut self, what: &'static str) -> Read<Vec<i32>> {
        self.array(what, size_of::<i32>(), |reader| reader.i32(what))
    }

    /// Reads an array of strings; null is an error.
    pub(crate) fn string_array(&mut self, what: &'static str) -> Read<Vec<Arc<str>>> {
        let length_bytes = if self.flexible { 1 } else { size_of::<i16>() };
        self.array(what, length_bytes, |reader| reader.string(what))
    }

    /// Reads an element count, `None` for null, that fits in the rest of the frame at `least` bytes each.
    pub(crate) fn array_len(&mut self, what: &'static str, least: usize) -> Read<Option<usize>> {
        let at = self.at;
        let count = self.length(what, |reader| reader.i32(what).map(i64::from))?;
        if count == i64::from(NULL_LENGTH) {
            return Ok(None);
        }
        let Ok(count) = usize::try_from(count) else {
            return Err(WireError { what, at, problem: WireProblem::Length(count) });
        };

        let left = self.remaining();
        if count.saturating_mul(least.max(1)) > left {
            return Err(WireError { what, at, problem: WireProblem::Count { count, left } });
        }
        Ok(Some(count))
    }

    /// Reads only the length of a byte string, which is -1 for null. The bytes need not be in the frame.
    pub(crate) fn bytes_len(&mut self, what: &'static str) -> Read<i64> {
        self.length(what, |reader| reader.i32(what).map(i64::from))
    }

    /// Skips the tagged fields that end each struct of a flexible message. Does nothing in other messages.
    pub fn tagged_fields(&mut self, what: &'static str) -> Read<()> {
        self.each_tagged_field(what, |_, _| ())
    }

    /// Visits the tag and byte range of each tagged field.
    fn each_tagged_field(
        &mut self,
        what: &'static str,
        mut visit: impl FnMut(usize, Range<usize>),
    ) -> Read<()> {
        if !self.flexible {
            return Ok(());
        }

        let at = self.at;
        let count = self.unsigned_varint(what)?;
        let left = self.remaining();
        if count.saturating_mul(MIN_TAGGED_FIELD_BYTES) > left {
            return Err(WireError { what, at, problem: WireProblem::Count { count, left } });
        }

        for _ in 0..count {
            let tag = self.unsigned_varint(what)?;
            let size = self.unsigned_varint(what)?;
            let start = self.advance(what, size)?;
            visit(tag, start..start + size);
        }
        Ok(())
    }

    /// Reads a UUID.
    pub fn uuid(&mut self, what: &'static str) -> Read<[u8; 16]> {
        self.fixed_bytes(what)
    }

    /// Ends the message. Unread bytes are an error, because they indicate a different layout. Responses are
    /// not checked in this way: some compatible brokers and proxies append bytes, which the Java client
    /// ignores.
    pub fn finish(self, what: &'static str) -> Read<()> {
        match self.remaining() {
            0 => Ok(()),
            left => Err(WireError { what, at: self.at, problem: WireProblem::TrailingBytes(left) }),
        }
    }

    /// Reads a compact length (stored plus one, 0 for null) in a flexible message, and otherwise calls
    /// `fixed`.
    fn length(&mut self, what: &'static str, fixed: impl Fn(&mut Self) -> Read<i64>) -> Read<i64> {
        if self.flexible { Ok(self.unsigned_varint(what)? as i64 - 1) } else { fixed(self) }
    }

    fn unsigned_varint(&mut self, what: &'static str) -> Read<usize> {
        self.variable_length(what, varint::unsigned).map(|value| value as usize)
    }

    /// Reads a variable-length integer with `read`, which returns it and the position after it.
    fn variable_length<T>(
        &mut self,
        what: &'static str,
        read: impl Fn(&[u8], usize) -> Option<(T, usize)>,
    ) -> Read<T> {
        let Some((value, after)) = read(self.frame.as_ref(), self.at) else {
            return Err(WireError { what, at: self.at, problem: WireProblem::Varint });
        };

        self.at = after;
        Ok(value)
    }

    /// Consumes the `length` bytes of the string or byte string whose length field began at `at`.
    /// Returns their range, or `None` for null.
    fn content_range(&mut self, what: &'static str, at: usize, length: i64) -> Read<Option<Range<usize>>> {
        if length == i64::from(NULL_LENGTH) {
            return Ok(None);
        }
        let Ok(length) = usize::try_from(length) else {
            return Err(WireError { what, at, problem: WireProblem::Length(length) });
        };

        let start = self.advance(what, length)?;
        Ok(Some(start..start + length))
    }

    fn fixed_bytes<const N: usize>(&mut self, what: &'static str) -> Read<[u8; N]> {
        let start = self.advance(what, N)?;
        let mut array = [0; N];
        array.copy_from_slice(&self.frame.as_ref()[start..start + N]);
        Ok(array)
    }

    /// Consumes `needed` bytes, and returns the position of the first.
    fn advance(&mut self, what: &'static str, needed: usize) -> Read<usize> {
        let at = self.at;
        let left = self.remaining();
        if needed > left {
            return Err(WireError { what, at, problem: WireProblem::Truncated { needed, left } });
        }

        self.at += needed;
        Ok(at)
    }
}

impl Reader<Bytes> {
    /// Returns the unread bytes.
    pub(crate) fn rest(self) -> Bytes {
        self.frame.slice(self.at..)
    }

    /// Reads a byte string as a slice of the frame; null is an error.
    pub(crate) fn bytes(&mut self, what: &'static str) -> Read<Bytes> {
        let at = self.at;
        self.nullable_bytes(what)?.ok_or(WireError::null(what, at))
    }

    /// Reads a byte string, as a slice of the frame, or null.
    pub(crate) fn nullable_bytes(&mut self, what: &'static str) -> Read<Option<Bytes>> {
        let at = self.at;
        let length = self.bytes_len(what)?;
        let range = self.content_range(what, at, length)?;
        Ok(range.map(|range| self.frame.slice(range)))
    }

    /// Consumes the tagged fields, and returns the one with `tag` as a slice of the frame.
    pub(crate) fn tagged_field(&mut self, what: &'static str, tag: usize) -> Read<Option<Bytes>> {
        let mut found = None;
        self.each_tagged_field(what, |field_tag, range| {
            if field_tag == tag {
                found = Some(range);
            }
        })?;
        Ok(found.map(|range| self.frame.slice(range)))
    }
}
