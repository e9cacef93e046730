//! Decodes keys, values and header values for printing.

mod binary;
mod java_numbers;
mod protobuf;
mod registered;

use std::borrow::Cow;
use std::sync::Arc;

use kafka_troupe::Record;
use kafka_troupe_actors::decoder::json_payload;
use kafka_troupe_actors::schema_registry::console::Format;
use kafka_troupe_proto::json_text::without_white_space;
use serde::de::IgnoredAny;

pub use binary::base64;
use protobuf::Protobuf;
pub use registered::Registered;

/// A conversion of non-null bytes to text.
#[derive(Clone, Debug)]
pub enum Decoder {
    /// The raw bytes. In JSON they become a string, or base64 if they are not UTF-8.
    Utf8,
    /// Java's `StringDeserializer`: replaces invalid UTF-8 with U+FFFD.
    Text,
    /// Java's `BytesDeserializer`: writes bytes other than printable ASCII as `\xNN`.
    Escaped,
    Json,
    Hex,
    Base64,
    Boolean,
    Short,
    Integer,
    Long,
    Float,
    Double,
    Uuid,
    Protobuf(Protobuf),
    /// A key or a value whose schema is in a registry.
    Registered {
        /// The format that the schema must have, or `None` if any will do.
        format: Option<Format>,
        /// The decoder that uses the registry. `None` until `Formatter::connect` has read the registry's
        /// properties.
        connected: Option<Arc<Registered>>,
    },
}

/// Why a record cannot be printed. It may be a [`NotReady`](kafka_troupe::decoder::NotReady).
pub type Undecoded = Box<dyn std::error::Error + Send + Sync>;

/// The result of a [`Decoder`]. The variants differ in how they are written as JSON.
#[derive(Debug, PartialEq, Eq)]
pub enum Decoded<'a> {
    Bytes(&'a [u8]),
    Text(Cow<'a, str>),
    /// A serialized JSON value.
    Json(String),
}

/// The decoders without parameters: our name, and the Java class name without `Deserializer`, which is empty
/// if Java has no such class.
const NAMES: &[(&str, &str, Decoder)] = &[
    ("utf8", "ByteArray", Decoder::Utf8),
    ("utf8", "ByteBuffer", Decoder::Utf8),
    ("utf8", "Default", Decoder::Utf8),
    ("string", "String", Decoder::Text),
    ("escaped", "Bytes", Decoder::Escaped),
    ("json", "json.KafkaJsonSchema", Decoder::Json),
    ("hex", "", Decoder::Hex),
    ("base64", "", Decoder::Base64),
    ("boolean", "Boolean", Decoder::Boolean),
    ("short", "Short", Decoder::Short),
    ("integer", "Integer", Decoder::Integer),
    ("long", "Long", Decoder::Long),
    ("float", "Float", Decoder::Float),
    ("double", "Double", Decoder::Double),
    ("uuid", "UUID", Decoder::Uuid),
    ("avro", "KafkaAvro", Decoder::Registered { format: Some(Format::Avro), connected: None }),
    (
        "protobuf",
        "protobuf.KafkaProtobuf",
        Decoder::Registered { format: Some(Format::Protobuf), connected: None },
    ),
    ("registry", "", Decoder::Registered { format: None, connected: None }),
];

impl Decoder {
    /// Looks up a decoder by our name, by Java class, or as `protobuf:FILE#MESSAGE`.
    pub fn named(name: &str) -> Result<Self, String> {
        let name = name.trim();
        if let Some(schema) = name.strip_prefix("protobuf:") {
            return Protobuf::of(schema).map(Self::Protobuf);
        }

        let given_class = java_name(name);
        for (our_name, class, decoder) in NAMES {
            if our_name.eq_ignore_ascii_case(name) || given_class == Some(*class) {
                return Ok(decoder.clone());
            }
        }

        Err(unknown_decoder(name))
    }

    /// Decodes the key, the value or a header value of `record`. An error names that `part`.
    pub fn decode_in<'a>(
        &self,
        record: &Record,
        part: &str,
        bytes: &'a [u8],
    ) -> Result<Decoded<'a>, Undecoded> {
        match self {
            Self::Registered { format, connected: Some(registered) } => {
                Ok(Decoded::Json(registered.decode(record, bytes, *format)?))
            }
            _ => Ok(self.decode(bytes).map_err(|why| format!("{part}: {why}"))?),
        }
    }

    /// Decodes the bytes. The error names the expected type.
    pub fn decode<'a>(&self, bytes: &'a [u8]) -> Result<Decoded<'a>, String> {
        Ok(match self {
            Self::Utf8 => Decoded::Bytes(bytes),
            Self::Text => Decoded::Text(String::from_utf8_lossy(bytes)),
            Self::Escaped => Decoded::Text(binary::escaped(bytes).into()),
            Self::Json => Decoded::Json(compact_json(json_payload(bytes))?),
            Self::Hex => Decoded::Text(binary::hex(bytes).into()),
            Self::Base64 => Decoded::Text(base64(bytes).into()),
            Self::Boolean => Decoded::Json(boolean(bytes)?.to_string()),
            Self::Short => Decoded::Json(i16::from_be_bytes(sized(bytes, "a short")?).to_string()),
            Self::Integer => Decoded::Json(i32::from_be_bytes(sized(bytes, "an integer")?).to_string()),
            Self::Long => Decoded::Json(i64::from_be_bytes(sized(bytes, "a long")?).to_string()),
            Self::Float => number(java_numbers::float(f32::from_be_bytes(sized(bytes, "a float")?))),
            Self::Double => number(java_numbers::double(f64::from_be_bytes(sized(bytes, "a double")?))),
            Self::Uuid => Decoded::Text(uuid(bytes)?.into()),
            Self::Protobuf(message) => Decoded::Json(message.decode(bytes)?),
            // Only the decoders of keys and values are connected to the registry, and `decode_in` handles
            // those.
            Self::Registered { format: Some(format), .. } => {
                return Err(format!("only a key or a value can be {format}"));
            }
            Self::Registered { format: None, .. } => {
                return Err("only a key or a value can have a schema".to_owned());
            }
        })
    }

    /// Returns the name of a decoder that needs a schema registry.
    pub fn name_if_registered(&self) -> Option<&'static str> {
        match self {
            Self::Registered { format: Some(Format::Avro), .. } => Some("avro"),
            Self::Registered { format: Some(_), .. } => Some("protobuf"),
            Self::Registered { format: None, .. } => Some("registry"),
            _ => None,
        }
    }

    /// Whether the data may be Avro, so that a schema id in a header overrides one in a prefix.
    pub fn may_be_avro(&self) -> bool {
        matches!(self, Self::Registered { format: Some(Format::Avro) | None, .. })
    }
}

impl Decoded<'_> {
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Text(text) => text.as_bytes(),
            Self::Json(json) => json.as_bytes(),
        }
    }

    /// Serializes to JSON. Bytes that are not UTF-8 become `{"base64":"..."}`.
    pub fn to_json(&self) -> String {
        match self {
            Self::Bytes(bytes) => match str::from_utf8(bytes) {
                Ok(text) => quoted(text),
                Err(_) => format!(r#"{{"base64":"{}"}}"#, base64(bytes)),
            },
            Self::Text(text) => quoted(text),
            Self::Json(json) => json.clone(),
        }
    }
}

/// A JSON string.
pub fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn unknown_decoder(name: &str) -> String {
    let mut known: Vec<&str> = NAMES.iter().map(|(name, ..)| *name).collect();
    known.dedup();
    let known = known.join(", ");

    format!(
        "unknown decoder `{name}`; use one of {known}, protobuf:FILE#MESSAGE (FILE is a descriptor set), or \
         the matching org.apache.kafka.common.serialization.*Deserializer"
    )
}

/// The type in the name of a Java deserializer or Scala decoder class, such as `Long`.
fn java_name(class: &str) -> Option<&str> {
    let between = |package: &str, suffix: &str| class.strip_prefix(package)?.strip_suffix(suffix);

    let name = between("org.apache.kafka.common.serialization.", "Deserializer")
        .or_else(|| between("io.confluent.kafka.serializers.", "Deserializer"))
        .or_else(|| between("kafka.serializer.", "Decoder"));
    name.filter(|name| !name.is_empty())
}

/// Requires exactly `N` bytes. The error names `what` they should hold.
fn sized<const N: usize>(bytes: &[u8], what: &str) -> Result<[u8; N], String> {
    bytes.try_into().map_err(|_| format!("expected {what} of {N} bytes, found {} bytes", bytes.len()))
}

fn boolean(bytes: &[u8]) -> Result<bool, String> {
    match sized(bytes, "a boolean")? {
        [0] => Ok(false),
        [1] => Ok(true),
        [other] => Err(format!("expected a boolean (0 or 1), found {other}")),
    }
}

/// Wraps the text of a floating-point number. JSON has no NaN or infinity, so these become strings.
fn number<'a>(text: String) -> Decoded<'a> {
    if text.ends_with(|last: char| last.is_ascii_digit()) {
        Decoded::Json(text)
    } else {
        Decoded::Text(text.into())
    }
}

/// Checks the text of a UUID, and returns it in lower case.
fn uuid(bytes: &[u8]) -> Result<String, String> {
    match str::from_utf8(bytes) {
        Ok(text) if is_uuid(text) => Ok(text.to_ascii_lowercase()),
        _ => Err(format!("not a UUID string ({} bytes)", bytes.len())),
    }
}

fn is_uuid(text: &str) -> bool {
    let group_lengths = text.split('-').map(str::len);
    group_lengths.eq([8, 4, 4, 4, 12]) && text.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}

/// Removes the white space between JSON tokens, preserving number literals and key order.
fn compact_json(bytes: &[u8]) -> Result<String, String> {
    let text = str::from_utf8(bytes).map_err(|error| format!("not JSON: {error}"))?;
    serde_json::from_str::<IgnoredAny>(text).map_err(|error| format!("not JSON: {error}"))?;
    Ok(without_white_space(text))
}

#[cfg(test)]
mod tests;
