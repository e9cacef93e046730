//! The formats of a registry's schemas.

use std::convert::Infallible;
use std::error::Error;
use std::fmt;

use kafka_troupe_proto::input::excerpt;
use serde_json::Value;

use super::{Decoded, Prepared, Registry, Sources, WriterSchemas};
use crate::data::record::Record;
use crate::data::record::decoder::Decoder;

/// The language of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Apache Avro.
    Avro,
    /// Protocol Buffers.
    Protobuf,
    /// JSON Schema.
    Json,
}

impl Format {
    /// The value of `schemaType` in the registry's API.
    pub(crate) fn schema_type(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        }
    }

    /// Returns the format of a schema in the registry's JSON form, if it is `wanted` or none is wanted. The
    /// error completes the sentence "the schema is".
    pub(super) fn of(schema: &Value, wanted: Option<Self>) -> Result<Self, String> {
        // The API omits the type of an Avro schema.
        let schema_type = schema["schemaType"].as_str().unwrap_or("AVRO");
        let all = [Self::Avro, Self::Protobuf, Self::Json];
        let format = all.into_iter().find(|format| format.schema_type() == schema_type);

        let quoted = excerpt(schema_type, 20);
        match (format, wanted) {
            (Some(format), None) => Ok(format),
            (Some(format), Some(wanted)) if format == wanted => Ok(format),
            (_, Some(wanted)) => Err(format!("{quoted:?}, not {wanted}")),
            (None, None) => Err(format!("{quoted:?}, not Avro, Protobuf or JSON Schema")),
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Avro => "Avro",
            Self::Protobuf => "Protobuf",
            Self::Json => "JSON Schema",
        })
    }
}

/// What a decoder or an encoder keeps of a schema. The registry's cache holds each implementation separately.
pub(crate) trait ParsedSchema: Sized + Send + Sync + 'static {
    /// The format that the schema must have, or `None` if any will do.
    const FORMAT: Option<Format>;

    /// Whether [`parse`](Self::parse) can do without a reference that the registry no longer has.
    const TOLERATES_MISSING_REFERENCES: bool = false;

    /// Whether [`parse`](Self::parse) needs [`Sources::last_versions`].
    const READS_BOTH_VERSIONS: bool = false;

    /// Whether [`parse`](Self::parse) reads the schemas that this text refers to. They are only fetched if it
    /// does.
    fn needs_references(_text: &str) -> bool {
        false
    }

    fn parse(sources: Sources) -> Result<Self, Flaw>;
}

/// Why a schema was not parsed.
pub(crate) enum Flaw {
    /// It breaks a rule of its format.
    Invalid(String),
    /// It may be valid, but is past a limit or lacks the encoder's type.
    #[cfg(any(feature = "json-schema", feature = "protobuf"))]
    Unusable(String),
}

#[cfg(any(feature = "json-schema", feature = "protobuf"))]
impl Flaw {
    pub(crate) fn with_advice(self, advice: &str) -> Self {
        match self {
            Self::Invalid(why) => Self::Invalid(format!("{why}; {advice}")),
            Self::Unusable(why) => Self::Unusable(format!("{why}; {advice}")),
        }
    }
}

impl From<String> for Flaw {
    fn from(why: String) -> Self {
        Self::Invalid(why)
    }
}

impl ParsedSchema for Format {
    const FORMAT: Option<Format> = None;

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        Ok(sources.format)
    }
}

/// Finds the format of a record's schema, for the console consumer.
pub struct FormatDetector(WriterSchemas<Format>);

impl FormatDetector {
    /// Creates a detector for keys or for values.
    pub fn new(registry: &Registry, is_key: bool) -> Self {
        Self(WriterSchemas::for_console(registry, is_key))
    }

    /// Returns the error of a record whose payload does not fit the format of its schema.
    pub fn payload_error(&self, record: &Record, why: &str) -> Box<dyn Error + Send + Sync> {
        let Err(error) = self.read::<Infallible>(record, |format| Err(self.0.payload_error(format, &why)));
        error
    }

    fn read<T>(&self, record: &Record, read: impl FnOnce(&Prepared<Format>) -> Decoded<T>) -> Decoded<T> {
        // As long as the format is unknown, the data may be Avro that starts like a prefix.
        let located = self.0.part.locate_header_first(record)?;
        self.0.read(record, &located, |format| *format, read)
    }
}

impl Decoder for FormatDetector {
    type Output = Format;

    fn decode(&self, record: &Record) -> Decoded<Format> {
        self.read(record, |format| Ok(format.schema))
    }
}
