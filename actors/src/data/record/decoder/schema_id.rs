//! Finds a record's schema id, which Confluent's serializers put in a header or before the payload: a zero
//! byte and a 32-bit id, or a byte 1 and a 16-byte GUID.

use std::fmt;

use crate::data::record::Record;

pub(crate) const KEY_HEADER: &str = "__key_schema_id";
pub(crate) const VALUE_HEADER: &str = "__value_schema_id";

/// The first byte of a 32-bit id.
const NUMBER_MAGIC: u8 = 0;
/// The first byte of a GUID.
const GUID_MAGIC: u8 = 1;

/// How a record names its schema in a registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SchemaId {
    Number(u32),
    Guid([u8; 16]),
}

impl SchemaId {
    /// Removes an id with its first byte from the start of `bytes`. Without a whole id, `bytes` stays as it
    /// is.
    #[inline]
    pub(crate) fn take(bytes: &mut &[u8]) -> Option<Self> {
        let (magic, after_magic) = bytes.split_first()?;
        match *magic {
            NUMBER_MAGIC => {
                let (number, rest) = after_magic.split_first_chunk()?;
                *bytes = rest;
                Some(Self::Number(u32::from_be_bytes(*number)))
            }
            GUID_MAGIC => {
                let (guid, rest) = after_magic.split_first_chunk()?;
                *bytes = rest;
                Some(Self::Guid(*guid))
            }
            _ => None,
        }
    }

    /// Reads the id in the last header called `name`, as Confluent's Java deserializers do. Also returns the
    /// rest of that header's value.
    #[inline]
    pub(crate) fn in_header<'r>(record: &'r Record, name: &str) -> Result<Option<(Self, &'r [u8])>, String> {
        let header = record.headers().filter(|header| header.key == name.as_bytes()).last();
        let Some(mut bytes) = header.and_then(|header| header.value) else { return Ok(None) };

        match Self::take(&mut bytes) {
            Some(id) => Ok(Some((id, bytes))),
            None => Err(format!("the header {name} holds no schema id or GUID")),
        }
    }

    /// The id and the GUID, one of which is set.
    pub(crate) fn parts(self) -> (Option<u32>, Option<[u8; 16]>) {
        match self {
            Self::Number(id) => (Some(id), None),
            Self::Guid(guid) => (None, Some(guid)),
        }
    }

    /// The number or the GUID alone.
    pub(crate) fn text(self) -> String {
        match self {
            Self::Number(id) => id.to_string(),
            Self::Guid(guid) => {
                let hex = format!("{:032x}", u128::from_be_bytes(guid));
                let groups = [0..8, 8..12, 12..16, 16..20, 20..32].map(|digits| &hex[digits]);
                groups.join("-")
            }
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if matches!(self, Self::Number(_)) { "id" } else { "GUID" };
        write!(f, "schema {kind} {}", self.text())
    }
}

/// The schema id of a record's key or value, for the console consumer. As in the decoders, a header overrides
/// the prefix only for Avro, whose data can start like one.
pub fn schema_id_of(record: &Record, is_key: bool, is_avro: bool) -> Option<String> {
    let mut bytes = if is_key { record.key()? } else { record.value()? };
    let in_prefix = SchemaId::take(&mut bytes);

    let header = if is_key { KEY_HEADER } else { VALUE_HEADER };
    let in_header = match SchemaId::in_header(record, header) {
        Ok(Some((id, _))) => Some(id),
        Ok(None) | Err(_) => None,
    };

    let id = if is_avro { in_header.or(in_prefix) } else { in_prefix.or(in_header) };
    id.map(SchemaId::text)
}
