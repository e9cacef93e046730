//! Finds the schema id and the payload of a record's key or value.

use std::fmt;

use super::Decoded;
use crate::data::record::Record;
use crate::data::record::decoder::schema_id::{KEY_HEADER, SchemaId, VALUE_HEADER};

/// A registry's ids are signed 32-bit numbers, and none is negative.
const FIRST_INVALID_ID: u32 = 0x8000_0000;

/// The part of a record that a decoder reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Key,
    Value,
}

/// A key or a value, separated from its schema id.
pub(crate) struct Located<'r> {
    pub(crate) id: SchemaId,
    /// What follows the id in its header. It is `None` if the id is in a prefix.
    pub(crate) header_rest: Option<&'r [u8]>,
    /// The key or the value after any prefix.
    pub(crate) payload: &'r [u8],
}

/// Tells whether the bytes after a schema id have the syntax of a format.
pub(crate) type IsWellFormed = fn(&[u8]) -> bool;

impl Part {
    /// Returns `None` for a null key or a tombstone.
    #[inline]
    pub(crate) fn bytes(self, record: &Record) -> Option<&[u8]> {
        match self {
            Self::Key => record.key(),
            Self::Value => record.value(),
        }
    }

    /// Takes the schema id from its header, or else from a prefix. This order is for Avro, whose data can
    /// start like a prefix.
    #[inline]
    pub(crate) fn locate_header_first(self, record: &Record) -> Decoded<Located<'_>> {
        let bytes = self.non_null(record)?;
        let located = match self.in_header(record, bytes)? {
            Some(located) => Some(located),
            None => in_prefix(bytes),
        };
        self.valid(located, bytes)
    }

    /// Takes the schema id from a prefix, or else from its header, which may have been copied from another
    /// record. This order is for Protobuf and JSON, which cannot start like a prefix unless they are
    /// encrypted.
    #[inline]
    pub(crate) fn locate_prefix_first(self, record: &Record) -> Decoded<Located<'_>> {
        let bytes = self.non_null(record)?;
        let located = match in_prefix(bytes) {
            Some(located) => Some(located),
            None => self.in_header(record, bytes)?,
        };
        self.valid(located, bytes)
    }

    /// Locates a payload by its header, if it also starts like a prefix and what follows that is not
    /// `is_well_formed`.
    pub(super) fn locate_despite_prefix(
        self,
        record: &Record,
        is_well_formed: IsWellFormed,
    ) -> Option<Located<'_>> {
        let bytes = self.bytes(record)?;
        let by_header = self.in_header(record, bytes).ok()??;

        let by_prefix = in_prefix(bytes)?;
        (!is_well_formed(by_prefix.payload)).then_some(by_header)
    }

    #[inline]
    fn non_null(self, record: &Record) -> Decoded<&[u8]> {
        let is_null = || format!("the {self} is null; to receive such records, add `.optional()`").into();
        self.bytes(record).ok_or_else(is_null)
    }

    #[inline]
    fn in_header<'r>(self, record: &'r Record, payload: &'r [u8]) -> Decoded<Option<Located<'r>>> {
        let found = SchemaId::in_header(record, self.header())?;
        Ok(found.map(|(id, rest)| Located { id, header_rest: Some(rest), payload }))
    }

    #[inline]
    fn valid<'r>(self, located: Option<Located<'r>>, bytes: &[u8]) -> Decoded<Located<'r>> {
        match located {
            None | Some(Located { id: SchemaId::Number(FIRST_INVALID_ID..), .. }) => {
                Err(self.lacks_id(bytes).into())
            }
            Some(located) => Ok(located),
        }
    }

    #[cold]
    fn lacks_id(self, bytes: &[u8]) -> String {
        let header = self.header();
        let start = &bytes[..bytes.len().min(5)];
        format!(
            "no schema id is in the header {header}, or at the start of the {self}, {start:02x?}; does the \
             producer use a schema registry?"
        )
    }

    /// The header that may have the schema id.
    #[inline]
    fn header(self) -> &'static str {
        match self {
            Self::Key => KEY_HEADER,
            Self::Value => VALUE_HEADER,
        }
    }
}

#[inline]
fn in_prefix(mut payload: &[u8]) -> Option<Located<'_>> {
    let id = SchemaId::take(&mut payload)?;
    Some(Located { id, header_rest: None, payload })
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}
