//! Finds a record's schema id, which Confluent's serializers put in a header or before the payload: a zero byte and a
//! 32-bit id. A header may instead hold a byte 1 and a 16-byte GUID.

use std::fmt;

use crate::data::record::Record;

pub(crate) const VALUE_HEADER: &str = "__value_schema_id";

/// How a record names its schema in a registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SchemaId {
    Number(u32),
    Guid([u8; 16]),
}

impl SchemaId {
    /// Removes a number with its zero byte from the start of `bytes`.
    #[inline]
    pub(crate) fn take(bytes: &mut &[u8]) -> Option<Self> {
        let (id, rest) = bytes.strip_prefix(&[0])?.split_first_chunk()?;
        *bytes = rest;
        Some(Self::Number(u32::from_be_bytes(*id)))
    }

    /// Reads the id in the last header called `name`, as Confluent's Java deserializers do. Also returns the rest of that
    /// header's value.
    #[inline]
    pub(crate) fn in_header<'r>(record: &'r Record, name: &str) -> Result<Option<(Self, &'r [u8])>, String> {
        let header = record.headers().filter(|header| header.key == name.as_bytes()).last();
        let Some(mut bytes) = header.and_then(|header| header.value) else { return Ok(None) };
        if let Some((guid, rest)) = bytes.strip_prefix(&[1]).and_then(<[u8]>::split_first_chunk) {
            return Ok(Some((Self::Guid(*guid), rest)));
        }
        let id =
            Self::take(&mut bytes).ok_or_else(|| format!("the header {name} holds no schema id or GUID"))?;
        Ok(Some((id, bytes)))
    }

    /// The id and the GUID, one of which is set.
    pub(crate) fn parts(self) -> (Option<u32>, Option<[u8; 16]>) {
        match self {
            Self::Number(id) => (Some(id), None),
            Self::Guid(guid) => (None, Some(guid)),
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => write!(f, "schema id {id}"),
            Self::Guid(guid) => {
                let hex = format!("{:032x}", u128::from_be_bytes(*guid));
                write!(
                    f,
                    "schema GUID {}",
                    [0..8, 8..12, 12..16, 16..20, 20..32].map(|at| &hex[at]).join("-")
                )
            }
        }
    }
}
