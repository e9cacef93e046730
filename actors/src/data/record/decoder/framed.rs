//! Values in the wire format of a schema registry: a schema id in a header or a prefix, and the payload.

use std::error::Error;

use super::schema_id::{SchemaId, VALUE_HEADER};
use super::{Decoder, Protobuf, value};
use crate::data::record::Record;

type DecodeResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Decodes values in the wire format of the Confluent Schema Registry. `Json::framed` and [`Protobuf::framed`] create
/// it. The schema id may be in the value's prefix or in the header `__value_schema_id`. The decoder never contacts the
/// registry: your type is the schema, and the handler can check the id.
#[derive(Debug)]
pub struct Framed<D>(pub(super) D);

/// A value that [`Framed`] has decoded, with the schema that its producer named.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WithSchema<T> {
    /// The id of the producer's schema in the registry, or 0 if the producer wrote a GUID instead.
    pub schema_id: u32,
    /// The GUID of the producer's schema, if the producer wrote one.
    pub schema_guid: Option<[u8; 16]>,
    /// The path to the message type in a Protobuf schema, such as `[0]` for its first message. Empty for JSON.
    pub message_indexes: Vec<u32>,
    /// The decoded value.
    pub value: T,
}

impl<T> WithSchema<T> {
    fn new(id: SchemaId, message_indexes: Vec<u32>, value: T) -> Self {
        let (schema_id, schema_guid) = id.parts();
        Self { schema_id: schema_id.unwrap_or(0), schema_guid, message_indexes, value }
    }
}

#[cfg(feature = "json")]
impl<T: serde::de::DeserializeOwned + 'static> Decoder for Framed<super::Json<T>> {
    type Output = WithSchema<T>;

    fn decode(&self, record: &Record) -> DecodeResult<Self::Output> {
        let (id, _, payload) = unframe(record)?;
        let value = serde_json::from_slice(payload).map_err(|error| format!("{id}: {error}"))?;
        Ok(WithSchema::new(id, Vec::new(), value))
    }
}

impl<M: prost::Message + Default + 'static> Decoder for Framed<Protobuf<M>> {
    type Output = WithSchema<M>;

    fn decode(&self, record: &Record) -> DecodeResult<Self::Output> {
        let (id, mut header, mut payload) = unframe(record)?;
        let invalid = || format!("{id}: invalid message indexes; is it a Protobuf schema?");
        let message_indexes = message_indexes(header.as_mut().unwrap_or(&mut payload)).ok_or_else(invalid)?;
        let value = M::decode(payload).map_err(|error| format!("{id}: {error}"))?;
        Ok(WithSchema::new(id, message_indexes, value))
    }
}

/// A schema id, the rest of its header if it is in one, and the rest of the value.
type Unframed<'r> = (SchemaId, Option<&'r [u8]>, &'r [u8]);

/// Neither JSON nor Protobuf can start like a prefix, so a prefix overrides a header, which may have been copied from
/// another record.
fn unframe(record: &Record) -> Result<Unframed<'_>, String> {
    let mut value = value(record)?;
    if let Some(id) = SchemaId::take(&mut value) {
        return Ok((id, None, value));
    }
    let (id, header) = SchemaId::in_header(record, VALUE_HEADER)?.ok_or_else(|| {
        format!(
            "the value starts with {:02x?}, not with a zero byte and a schema id: if the producer uses no schema \
             registry, decode without `.framed()`",
            &value[..value.len().min(5)]
        )
    })?;
    Ok((id, Some(header), value))
}

/// JSON without the schema id that may precede it, for the console consumer.
pub fn json_payload(mut bytes: &[u8]) -> &[u8] {
    SchemaId::take(&mut bytes);
    bytes
}

/// A Protobuf message without the schema id and the indexes that may precede it, for the console consumer.
pub fn protobuf_payload(bytes: &[u8]) -> &[u8] {
    let mut rest = bytes;
    let is_framed = SchemaId::take(&mut rest).is_some() && message_indexes(&mut rest).is_some();
    if is_framed { rest } else { bytes }
}

/// Reads a count and that many indexes, all zigzag varints. A count of 0 is short for `[0]`.
fn message_indexes(payload: &mut &[u8]) -> Option<Vec<u32>> {
    let mut next = || {
        let zigzag = u32::try_from(prost::decode_length_delimiter(&mut *payload).ok()?).ok()?;
        (zigzag & 1 == 0).then_some(zigzag >> 1)
    };
    match next()? {
        0 => Some(vec![0]),
        count => (0..count).map(|_| next()).collect(),
    }
}

/// Adds advice to the error of a plain decoder if the value looks framed. Neither JSON nor Protobuf can start with a
/// byte 0 or 1.
#[cold]
pub(super) fn explained(
    value: &[u8],
    error: impl Error + Send + Sync + 'static,
) -> Box<dyn Error + Send + Sync> {
    let Some(id) = SchemaId::take(&mut &*value) else { return error.into() };
    let start = &value[..5];
    format!(
        "{error}; the value starts with {start:02x?}, like the framing of a schema registry ({id}): \
         add `.framed()` to the decoder"
    )
    .into()
}
