//! Values in the wire format of a schema registry: a schema id in a header or a prefix, and the payload.

use std::error::Error;
use std::fmt;

use super::indexes::{may_lack_indexes, take_message_indexes};
use super::schema_id::{SchemaId, VALUE_HEADER};
use super::{Decoder, Protobuf, value};
use crate::data::record::Record;

type DecodeResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The length of the usual prefix: a zero byte and a 32-bit schema id. Errors quote this many bytes of a
/// value.
const PREFIX_LEN: usize = 5;

/// Decodes values in the wire format of the Confluent Schema Registry. `Json::framed` and
/// [`Protobuf::framed`] create it. The schema id may be in the value's prefix or in the header
/// `__value_schema_id`. The decoder never contacts the registry: your type is the schema, so a message of
/// another type is decoded as yours if its fields fit. To rule that out, use `.checked(..)` of the feature
/// `protobuf` or `registry`.
pub struct Framed<D> {
    decoder: D,
    has_optional_indexes: bool,
}

impl<D> Framed<D> {
    pub(super) fn new(decoder: D) -> Self {
        Self { decoder, has_optional_indexes: false }
    }
}

impl<M> Framed<Protobuf<M>> {
    /// Also accepts a message that follows its schema id directly, without the indexes of its type. kafkajs
    /// writes such frames. Frames with indexes are still recognized.
    ///
    /// Without this call, such a frame is undecodable, and so is one that could be read in both ways with
    /// different results.
    pub fn optional_indexes(mut self) -> Self {
        self.has_optional_indexes = true;
        self
    }
}

impl<D: fmt::Debug> fmt::Debug for Framed<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Framed").field(&self.decoder).finish()
    }
}

/// A value that [`Framed`] has decoded, with the schema that its producer named.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WithSchema<T> {
    /// The id of the producer's schema in the registry, or 0 if the producer wrote a GUID instead.
    pub schema_id: u32,
    /// The GUID of the producer's schema, if the producer wrote one.
    pub schema_guid: Option<[u8; 16]>,
    /// The path to the message type in a Protobuf schema, such as `[0]` for its first message. It is empty
    /// for JSON, and for a frame without indexes.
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
        let Unframed { id, payload, .. } = unframe(record)?;
        let value = serde_json::from_slice(payload).map_err(|error| format!("{id}: {error}"))?;
        Ok(WithSchema::new(id, Vec::new(), value))
    }
}

impl<M: prost::Message + Default + 'static> Decoder for Framed<Protobuf<M>> {
    type Output = WithSchema<M>;

    fn decode(&self, record: &Record) -> DecodeResult<Self::Output> {
        let unframed = unframe(record)?;

        if may_lack_indexes(unframed.header_rest, unframed.payload) {
            return self.decode_doubtful(unframed);
        }
        unframed.decode_after_indexes()
    }
}

impl<M: prost::Message + Default> Framed<Protobuf<M>> {
    /// Decodes a frame that may have no indexes.
    #[inline(never)]
    fn decode_doubtful(&self, unframed: Unframed<'_>) -> DecodeResult<WithSchema<M>> {
        let id = unframed.id;
        let without_indexes = M::decode(unframed.payload);

        if self.has_optional_indexes {
            return match without_indexes {
                Ok(value) => Ok(WithSchema::new(id, Vec::new(), value)),
                Err(error) => unframed.decode_after_indexes().map_err(|_| format!("{id}: {error}").into()),
            };
        }

        let with_indexes = unframed.decode_after_indexes::<M>();
        let Ok(without_indexes) = without_indexes else { return with_indexes };

        let why = match with_indexes {
            Ok(decoded) if decoded.value.encoded_len() == without_indexes.encoded_len() => {
                return Ok(decoded);
            }
            Ok(_) => {
                format!("{id}: its first bytes may be indexes or fields, which `.checked(..)` can tell apart")
            }
            Err(why) => why.to_string(),
        };
        Err(format!("{why}; if the producer writes no indexes, as kafkajs does, add `.optional_indexes()`")
            .into())
    }
}

/// A record's value, separated from its schema id.
#[derive(Clone, Copy)]
struct Unframed<'r> {
    id: SchemaId,
    /// What follows the id in its header, if it is in one.
    header_rest: Option<&'r [u8]>,
    /// The value without any prefix.
    payload: &'r [u8],
}

impl Unframed<'_> {
    #[inline(always)]
    fn decode_after_indexes<M: prost::Message + Default>(self) -> DecodeResult<WithSchema<M>> {
        let Self { id, mut header_rest, mut payload } = self;

        // The indexes follow the schema id, in the header or in the value.
        let after_id = header_rest.as_mut().unwrap_or(&mut payload);
        let Some(message_indexes) = take_message_indexes(after_id) else {
            return Err(format!("{id}: invalid message indexes; is it a Protobuf schema?").into());
        };

        let value = M::decode(payload).map_err(|error| format!("{id}: {error}"))?;
        Ok(WithSchema::new(id, message_indexes, value))
    }
}

/// Finds the schema id in the value's prefix, or else in the header.
///
/// A prefix overrides a header, which may have been copied from another record. That is safe, because neither
/// JSON nor Protobuf can start like a prefix. An encrypted payload can, but only a decoder with a registry
/// knows of encryption.
fn unframe(record: &Record) -> Result<Unframed<'_>, String> {
    let mut payload = value(record)?;
    if let Some(id) = SchemaId::take(&mut payload) {
        return Ok(Unframed { id, header_rest: None, payload });
    }

    let Some((id, header_rest)) = SchemaId::in_header(record, VALUE_HEADER)? else {
        return Err(format!(
            "the value starts with {:02x?}, not with a zero byte and a schema id: if the producer uses no \
             schema registry, decode without `.framed()`",
            &payload[..payload.len().min(PREFIX_LEN)]
        ));
    };
    Ok(Unframed { id, header_rest: Some(header_rest), payload })
}

/// JSON without the schema id that may precede it, for the console consumer.
pub fn json_payload(mut bytes: &[u8]) -> &[u8] {
    SchemaId::take(&mut bytes);
    bytes
}

/// A Protobuf message without the schema id and the indexes that may precede it, for the console consumer.
pub fn protobuf_payload(bytes: &[u8]) -> &[u8] {
    let mut rest = bytes;
    let Some(_id) = SchemaId::take(&mut rest) else { return bytes };
    let Some(_indexes) = take_message_indexes(&mut rest) else { return bytes };
    rest
}

/// What follows the schema id of a Protobuf message, if that may be the message without any indexes. It is
/// for the console consumer.
pub fn protobuf_without_indexes(mut bytes: &[u8]) -> Option<&[u8]> {
    SchemaId::take(&mut bytes)?;
    may_lack_indexes(None, bytes).then_some(bytes)
}

/// Adds advice to the error of a plain decoder if the value looks framed. Neither JSON nor Protobuf can start
/// with a byte 0 or 1.
#[cold]
pub(super) fn with_framing_advice(
    value: &[u8],
    error: impl Error + Send + Sync + 'static,
) -> Box<dyn Error + Send + Sync> {
    let Some(id) = SchemaId::take(&mut &*value) else { return error.into() };

    let start = &value[..PREFIX_LEN];
    format!(
        "{error}; the value starts with {start:02x?}, like the framing of a schema registry ({id}): \
         add `.framed()` to the decoder"
    )
    .into()
}
