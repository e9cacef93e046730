//! The properties of Kafka's formatters.

use kafka_troupe::avro::ReferenceVersion;
use kafka_troupe::schema_registry::IndexCounting;
use kafka_troupe::{Record, TimestampType};
use kafka_troupe_actors::schema_registry::console::Indexing;

use crate::consume::decoder::Decoder;

/// The keys that [`Layout::set`] knows, for suggestions.
pub const KEYS: [&str; 19] = [
    "print.timestamp",
    "print.partition",
    "print.offset",
    "print.headers",
    "print.key",
    "print.value",
    "print.schema.ids",
    "schema.id.separator",
    "key.separator",
    "line.separator",
    "headers.separator",
    "null.literal",
    "key.deserializer",
    "value.deserializer",
    "headers.deserializer",
    "avro.reference.version",
    "protobuf.index.counting",
    "protobuf.optional.indexes",
    "topic",
];

/// Which fields of a record are printed, and how.
pub struct Layout {
    pub timestamp: bool,
    pub partition: bool,
    pub offset: bool,
    pub headers: bool,
    pub key: bool,
    pub value: bool,
    /// Whether the key and the value are each followed by their schema id.
    pub schema_ids: bool,
    pub before_schema_id: String,
    /// Printed between fields.
    pub separator: String,
    /// Printed after the last field.
    pub end: String,
    pub between_headers: String,
    /// Printed for a null key, value or header value, and for a missing schema id.
    pub null: String,
    pub key_decoder: Decoder,
    pub value_decoder: Decoder,
    pub headers_decoder: Decoder,
    /// How producers write the indexes of Protobuf messages.
    pub indexing: Indexing,
    /// Which of two versions of an Avro reference they write with.
    pub reference_version: Option<ReferenceVersion>,
    /// Printed before a checksum.
    pub topic: Option<String>,
}

impl Default for Layout {
    fn default() -> Self {
        Self {
            timestamp: false,
            partition: false,
            offset: false,
            headers: false,
            key: false,
            value: true,
            schema_ids: false,
            before_schema_id: "\t".to_owned(),
            separator: "\t".to_owned(),
            end: "\n".to_owned(),
            between_headers: ",".to_owned(),
            null: "null".to_owned(),
            key_decoder: Decoder::Utf8,
            value_decoder: Decoder::Utf8,
            headers_decoder: Decoder::Utf8,
            indexing: Indexing::default(),
            reference_version: None,
            topic: None,
        }
    }
}

impl Layout {
    /// Sets a property. Returns `false` if the key is not a formatter property.
    pub fn set(&mut self, key: &str, value: &str) -> Result<bool, String> {
        let flag = || boolean(key, value);
        let decoder = || Decoder::named(value).map_err(|why| format!("{key}: {why}"));

        match key {
            "print.timestamp" => self.timestamp = flag()?,
            "print.partition" => self.partition = flag()?,
            "print.offset" => self.offset = flag()?,
            "print.headers" => self.headers = flag()?,
            "print.key" => self.key = flag()?,
            "print.value" => self.value = flag()?,
            "print.schema.ids" => self.schema_ids = flag()?,
            "schema.id.separator" => self.before_schema_id = value.to_owned(),
            "key.separator" => self.separator = value.to_owned(),
            "line.separator" => self.end = value.to_owned(),
            "headers.separator" => self.between_headers = value.to_owned(),
            "null.literal" => self.null = value.to_owned(),
            "key.deserializer" => self.key_decoder = decoder()?,
            "value.deserializer" => self.value_decoder = decoder()?,
            "headers.deserializer" => self.headers_decoder = decoder()?,
            "avro.reference.version" => self.reference_version = Some(reference_version(key, value)?),
            "protobuf.index.counting" => self.indexing.counting = Some(index_counting(key, value)?),
            "protobuf.optional.indexes" => self.indexing.is_optional = flag()?,
            "topic" => self.topic = Some(value.to_owned()),
            _ => return Ok(false),
        }

        Ok(true)
    }

    /// Replaces all decoders with the hex decoder.
    pub fn in_hex(self) -> Self {
        Self { key_decoder: Decoder::Hex, value_decoder: Decoder::Hex, headers_decoder: Decoder::Hex, ..self }
    }
}

/// Parses `true` or `false`. White space and case are ignored, as in Java.
fn boolean(key: &str, value: &str) -> Result<bool, String> {
    let parsed = value.trim().to_ascii_lowercase().parse();
    parsed.map_err(|_| format!("{key}: must be true or false, not `{value}`"))
}

fn reference_version(key: &str, value: &str) -> Result<ReferenceVersion, String> {
    match value.trim().to_ascii_lowercase().as_str() {
        "first" => Ok(ReferenceVersion::First),
        "last" => Ok(ReferenceVersion::Last),
        _ => Err(format!("{key}: must be first or last, not `{value}`")),
    }
}

fn index_counting(key: &str, value: &str) -> Result<IndexCounting, String> {
    match value.trim().to_ascii_lowercase().as_str() {
        "java" => Ok(IndexCounting::Java),
        "go" => Ok(IndexCounting::Go),
        "normalizing-java" => Ok(IndexCounting::NormalizingJava),
        _ => Err(format!("{key}: must be java, go or normalizing-java, not `{value}`")),
    }
}

/// The timestamp and its type as Java prints them. Message format 0 has none.
pub fn timestamp(record: &Record) -> Option<String> {
    let kind = match record.timestamp_type() {
        TimestampType::Create => "CreateTime",
        TimestampType::LogAppend => "LogAppendTime",
        _ => return None,
    };
    Some(format!("{kind}:{}", record.timestamp().unwrap_or(-1)))
}
