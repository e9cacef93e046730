//! Encodes JSON values that a registered schema accepts.

use std::fmt;
use std::sync::Arc;

use kafka_troupe_proto::json_text::without_white_space;
use kafka_troupe_proto::producer::note_encoder;
use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::validator::Validator;
use crate::services::schema_registry::subject::{EncodingSchema, Opened, Subject, Wanted, prefix};
use crate::services::schema_registry::{Flaw, Format, ParsedSchema, RegistryError, Sources};

/// A subject whose schema is a JSON Schema, from [`Subject::json`].
///
/// A schema has draft 7, unless its `$schema` names draft 4, 6, 2019-09 or 2020-12. `format` is checked up to
/// draft 7. Apicurio 2.3 refuses to register a schema without `$schema`.
///
/// Like Confluent's server, the encoder accepts `[\w-.]` and `\<` in a pattern, a `$ref` such as
/// `#/definitions/Größe`, and a relative `$ref` under an `$id` such as `urn:shop:order`.
///
/// # Limits
/// Before a schema is compiled, it is checked against the limits of a `Registry` and those below. Of those
/// below, only the limit on the nesting of a value also applies to a decoder.
///
/// | What | Limit |
/// |---|---|
/// | Nesting of a schema or a value | 127 levels |
/// | Subschemas, including those of references | 20,000 |
/// | A chain of subschemas that apply to one value, as through `$ref` or `allOf` | 32. Recursion into a member or an item does not count. |
/// | The levels of a value, times its schema's longest such chain | 1,024. With a chain of 16, a value may have 64 levels. |
/// | Finding the path of an error | 50,000 applications of a subschema, and 4 for each byte of the value. Beyond that, the value is refused without a path. |
#[derive(Clone, Debug)]
#[must_use = "call look_up, register or latest to get an encoder"]
pub struct JsonSubject {
    subject: Subject,
    validates: bool,
}

impl Subject {
    /// Selects an encoder of JSON. Call [`reference`](Self::reference) first for each other schema that a
    /// `$ref` names.
    pub fn json(self) -> JsonSubject {
        JsonSubject { subject: self, validates: true }
    }
}

impl JsonSubject {
    /// Gives an encoder that writes any value, as Confluent's Java serializer does by default. Use it for a
    /// schema that the registry accepts and Troupe cannot compile, such as one with a pattern that only Java
    /// understands.
    pub fn without_validation(mut self) -> Self {
        self.validates = false;
        self
    }

    /// Returns an encoder for `schema`, which must be a version of this subject. The registry is not changed.
    ///
    /// # Errors
    /// [`RegistryError::NotFound`] if the subject lacks the schema, [`RegistryError::Schema`] if the schema
    /// is invalid, or [`RegistryError::Unavailable`].
    pub async fn look_up(self, schema: &str) -> Result<JsonEncoder, RegistryError> {
        self.encoder(Wanted::Existing(schema.to_owned())).await
    }

    /// Returns an encoder for `schema`, and registers it as a new version unless the subject has it.
    ///
    /// # Errors
    /// [`RegistryError::Schema`] if the schema is invalid or incompatible with the subject, or
    /// [`RegistryError::Unavailable`].
    pub async fn register(self, schema: &str) -> Result<JsonEncoder, RegistryError> {
        self.encoder(Wanted::Registered(schema.to_owned())).await
    }

    /// Returns an encoder for the version that is the subject's latest now.
    ///
    /// # Errors
    /// [`RegistryError::NotFound`] if the subject does not exist, [`RegistryError::Schema`] if its schema is
    /// not a valid JSON Schema, or [`RegistryError::Unavailable`].
    pub async fn latest(self) -> Result<JsonEncoder, RegistryError> {
        self.encoder(Wanted::Latest).await
    }

    async fn encoder(self, wanted: Wanted) -> Result<JsonEncoder, RegistryError> {
        if !self.validates {
            let Opened { id, schema: Uncompiled } = self.subject.open(wanted).await?;
            return Ok(JsonEncoder::new(id, None));
        }

        let Opened { id, schema } = self.subject.open(wanted).await?;
        Ok(JsonEncoder::new(id, Some(Arc::new(schema))))
    }
}

impl EncodingSchema for Validator {
    const ENCODES: Format = Format::Json;

    fn compact(text: &str) -> Result<String, String> {
        Uncompiled::compact(text)
    }
}

/// The schema of an encoder that does not validate.
struct Uncompiled;

impl ParsedSchema for Uncompiled {
    const FORMAT: Option<Format> = Some(Format::Json);

    fn parse(_sources: Sources) -> Result<Self, Flaw> {
        Ok(Self)
    }
}

impl EncodingSchema for Uncompiled {
    const ENCODES: Format = Format::Json;

    fn compact(text: &str) -> Result<String, String> {
        // An error must name its line in the text that the application has given.
        serde_json::from_str::<IgnoredAny>(text).map_err(|error| error.to_string())?;
        Ok(without_white_space(text))
    }
}

/// Encodes keys or values as JSON, validates each against one schema, and puts that schema's id before each.
/// It never contacts the registry, and clones are cheap. Get one from a [`JsonSubject`].
#[derive(Clone)]
pub struct JsonEncoder {
    id: u32,
    validator: Option<Arc<Validator>>,
}

impl JsonEncoder {
    fn new(id: u32, validator: Option<Arc<Validator>>) -> Self {
        let is_json = |payload: &[u8]| serde_json::from_slice::<IgnoredAny>(payload).is_ok();
        note_encoder(id, Format::Json.schema_type(), is_json);

        Self { id, validator }
    }

    /// Encodes a serde value, for [`Outgoing::value`](kafka_troupe_proto::Outgoing::value) or
    /// [`key`](kafka_troupe_proto::Outgoing::key).
    ///
    /// # Errors
    /// [`RegistryError::Value`] if the schema does not accept the value. It has the path of the invalid part,
    /// such as `/lines/1/count`, and the names of members, but no other data.
    pub fn encode(&self, value: &impl Serialize) -> Result<Vec<u8>, RegistryError> {
        let prefix = prefix(self.id);
        let mut bytes = Vec::with_capacity(128);
        bytes.extend(prefix);
        serde_json::to_writer(&mut bytes, value).map_err(|why| self.error(&why))?;

        self.validate(&bytes[prefix.len()..])?;
        Ok(bytes)
    }

    /// Validates the text, because that is what readers get. For example, the `f32` 0.1 is written as `0.1`,
    /// but would become 0.10000000149 in a generic value, and fail `"maximum": 0.1`.
    fn validate(&self, json: &[u8]) -> Result<(), RegistryError> {
        let Some(validator) = &self.validator else { return Ok(()) };

        let written: Value = serde_json::from_slice(json).map_err(|why| self.error(&why))?;
        validator.validate(&written, json.len()).map_err(|why| self.error(&why))
    }

    /// The schema's id in the registry.
    pub fn schema_id(&self) -> u32 {
        self.id
    }

    fn error(&self, why: &dyn fmt::Display) -> RegistryError {
        RegistryError::Value(format!("cannot encode the value with schema id {}: {why}", self.id))
    }
}

impl fmt::Debug for JsonEncoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JsonEncoder(schema id {})", self.id)
    }
}
