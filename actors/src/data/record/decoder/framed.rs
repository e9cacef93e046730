//! Values in the wire format of a schema registry: a zero byte, a 32-bit schema id, and the payload.

use std::error::Error;

use super::{Decoder, Protobuf, value};
use crate::data::record::Record;

type DecodeResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Decodes values in the wire format of the Confluent Schema Registry. `Json::framed` and [`Protobuf::framed`] create
/// it. The decoder never contacts the registry: your type is the schema, and the handler can check the id.
#[derive(Debug)]
pub struct Framed<D>(pub(super) D);

/// A value that [`Framed`] has decoded, with the schema that its producer named.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WithSchema<T> {
    /// The id of the producer's schema in the registry.
    pub schema_id: u32,
    /// The path to the message type in a Protobuf schema, such as `[0]` for its first message. Empty for JSON.
    pub message_indexes: Vec<u32>,
    /// The decoded value.
    pub value: T,
}

#[cfg(feature = "json")]
impl<T: serde::de::DeserializeOwned + 'static> Decoder for Framed<super::Json<T>> {
    type Output = WithSchema<T>;

    fn decode(&self, record: &Record) -> DecodeResult<Self::Output> {
        let (schema_id, payload) = unframe(value(record)?)?;
        let value =
            serde_json::from_slice(payload).map_err(|error| format!("schema id {schema_id}: {error}"))?;
        Ok(WithSchema { schema_id, message_indexes: Vec::new(), value })
    }
}

impl<M: prost::Message + Default + 'static> Decoder for Framed<Protobuf<M>> {
    type Output = WithSchema<M>;

    fn decode(&self, record: &Record) -> DecodeResult<Self::Output> {
        let (schema_id, mut payload) = unframe(value(record)?)?;
        let invalid = || format!("schema id {schema_id}: invalid message indexes; is it a Protobuf schema?");
        let message_indexes = message_indexes(&mut payload).ok_or_else(invalid)?;
        let value = M::decode(payload).map_err(|error| format!("schema id {schema_id}: {error}"))?;
        Ok(WithSchema { schema_id, message_indexes, value })
    }
}

fn unframe(value: &[u8]) -> Result<(u32, &[u8]), String> {
    match value {
        [0, a, b, c, d, payload @ ..] => Ok((u32::from_be_bytes([*a, *b, *c, *d]), payload)),
        _ => Err(format!(
            "the value starts with {:02x?}, not with a zero byte and a schema id: if the producer uses no schema \
             registry, decode without `.framed()`",
            &value[..value.len().min(5)]
        )),
    }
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
/// zero byte.
#[cold]
pub(super) fn explained(
    value: &[u8],
    error: impl Error + Send + Sync + 'static,
) -> Box<dyn Error + Send + Sync> {
    let Ok((schema_id, _)) = unframe(value) else { return error.into() };
    let start = &value[..5];
    format!(
        "{error}; the value starts with {start:02x?}, like the framing of a schema registry (schema id {schema_id}): \
         add `.framed()` to the decoder"
    )
    .into()
}
