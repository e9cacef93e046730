//! Writes the primitive types of a message.

use super::{NULL_LENGTH, WireError, WireProblem, varint};
use bytes::{BufMut, BytesMut};

/// Null in a flexible message, where every other length is stored plus one.
const COMPACT_NULL: u8 = 0;

/// Writes a message into a growing buffer.
///
/// [`Writer::finish`] reports any value too long for its length field, so encoders need no error handling.
/// Each method that writes a length takes `what`, the field's name for that error.
///
/// Lengths and counts of strings and arrays are of fixed size, or varints after [`Self::begin_flexible`]
/// (KIP-482).
#[derive(Debug, Default)]
pub struct Writer {
    out: BytesMut,
    /// The error for the first value that was too long.
    failed: Option<WireError>,
    flexible: bool,
}

impl Writer {
    /// Appends to `out`, which may be a recycled buffer.
    pub fn new(out: BytesMut) -> Self {
        Self { out, failed: None, flexible: false }
    }

    /// Switches to the flexible encoding, with compact lengths and tagged fields.
    pub fn begin_flexible(&mut self) {
        self.flexible = true;
    }

    /// Writes an empty set of tagged fields in a flexible message. Does nothing in other messages.
    pub fn no_tagged_fields(&mut self) {
        if self.flexible {
            self.out.put_u8(0); // the number of tagged fields
        }
    }

    /// Writes a UUID.
    pub fn uuid(&mut self, uuid: [u8; 16]) {
        self.out.put_slice(&uuid);
    }

    /// The length of the buffer, including its initial content.
    pub(crate) fn position(&self) -> usize {
        self.out.len()
    }

    /// Returns the buffer, or an error for the first value that did not fit its length field.
    pub fn finish(self) -> Result<BytesMut, WireError> {
        self.failed.map_or(Ok(self.out), Err)
    }

    /// Writes an int8.
    pub(crate) fn i8(&mut self, value: i8) {
        self.out.put_i8(value);
    }

    /// Writes a boolean as one byte.
    pub(crate) fn bool(&mut self, value: bool) {
        self.out.put_u8(value.into());
    }

    /// Writes a big-endian int16.
    pub fn i16(&mut self, value: i16) {
        self.out.put_i16(value);
    }

    /// Writes a big-endian int32.
    pub fn i32(&mut self, value: i32) {
        self.out.put_i32(value);
    }

    /// Writes a big-endian int64.
    pub fn i64(&mut self, value: i64) {
        self.out.put_i64(value);
    }

    /// Writes a string of at most 32,767 bytes.
    pub fn string(&mut self, what: &'static str, text: &str) {
        match i16::try_from(text.len()) {
            Err(_) => self.fail(what, text.len()),
            Ok(length) if self.flexible => self.compact_length(length as usize),
            Ok(length) => self.out.put_i16(length),
        }
        self.out.put_slice(text.as_bytes());
    }

    /// Writes a string or null.
    pub fn nullable_string(&mut self, what: &'static str, text: Option<&str>) {
        match text {
            Some(text) => self.string(what, text),
            None if self.flexible => self.out.put_u8(COMPACT_NULL),
            None => self.out.put_i16(NULL_LENGTH as i16),
        }
    }

    /// Writes a byte string or null.
    pub fn nullable_bytes(&mut self, what: &'static str, bytes: Option<&[u8]>) {
        let Some(bytes) = bytes else { return self.null_length() };
        self.length(what, bytes.len());
        self.out.put_slice(bytes);
    }

    /// Writes an array.
    pub fn array<T>(&mut self, what: &'static str, all: &[T], mut element: impl FnMut(&mut Self, &T)) {
        self.length(what, all.len());
        for value in all {
            element(self, value);
        }
    }

    /// Writes an array or null.
    pub(crate) fn nullable_array<T>(
        &mut self,
        what: &'static str,
        all: Option<&[T]>,
        element: impl FnMut(&mut Self, &T),
    ) {
        match all {
            Some(all) => self.array(what, all, element),
            None => self.null_length(),
        }
    }

    /// Overwrites the int32 at `at` with the count of bytes that follow it.
    pub(crate) fn close_size(&mut self, what: &'static str, at: usize) {
        let after_size = at + size_of::<i32>();
        let length = self.out.len() - after_size;
        match i32::try_from(length) {
            Ok(size) => self.out[at..after_size].copy_from_slice(&size.to_be_bytes()),
            Err(_) => self.fail(what, length),
        }
    }

    /// Writes the length of a byte string, or the count of an array.
    fn length(&mut self, what: &'static str, length: usize) {
        match i32::try_from(length) {
            Err(_) => self.fail(what, length),
            Ok(_) if self.flexible => self.compact_length(length),
            Ok(length) => self.out.put_i32(length),
        }
    }

    fn compact_length(&mut self, length: usize) {
        varint::put_unsigned(&mut self.out, length as u64 + 1);
    }

    fn null_length(&mut self) {
        if self.flexible { self.out.put_u8(COMPACT_NULL) } else { self.out.put_i32(NULL_LENGTH) }
    }

    fn fail(&mut self, what: &'static str, length: usize) {
        let at = self.out.len();
        self.failed.get_or_insert(WireError { what, at, problem: WireProblem::TooLong(length) });
    }
}
