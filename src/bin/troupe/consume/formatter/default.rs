//! Kafka's `DefaultMessageFormatter`.

use kafka_troupe::Record;
use kafka_troupe_actors::decoder::schema_id_of;

use super::layout::{Layout, timestamp};
use crate::consume::decoder::{Decoded, Decoder, Undecoded};

/// Prints timestamp, partition, offset, headers, key and value, in the order of Kafka 2.7 and later. Earlier
/// releases print a subset in the same order, except 2.5 and 2.6, which put the partition number after the
/// value.
pub fn write(layout: &Layout, record: &Record, out: &mut Vec<u8>) -> Result<(), Undecoded> {
    let mut line = Line::new(out, &layout.separator);

    if layout.timestamp {
        line.field(timestamp(record).as_deref().unwrap_or("NO_TIMESTAMP").as_bytes());
    }
    if layout.partition {
        line.field(format!("Partition:{}", record.partition()).as_bytes());
    }
    if layout.offset {
        line.field(format!("Offset:{}", record.offset()).as_bytes());
    }
    if layout.headers {
        line.field(&headers(layout, record)?);
    }
    if layout.key {
        write_part(layout, record, Part::Key, &mut line)?;
    }
    if layout.value {
        write_part(layout, record, Part::Value, &mut line)?;
    }

    // Without any field, no line separator is printed either.
    if line.has_fields {
        line.append(layout.end.as_bytes());
    }
    Ok(())
}

/// A part of a record that may have a schema.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Key,
    Value,
}

/// Prints the key or the value. Its schema id follows on request, as in Confluent's formatters.
fn write_part(layout: &Layout, record: &Record, part: Part, line: &mut Line<'_>) -> Result<(), Undecoded> {
    let (name, decoder, bytes) = match part {
        Part::Key => ("key", &layout.key_decoder, record.key()),
        Part::Value => ("value", &layout.value_decoder, record.value()),
    };
    line.field(decoded(layout, decoder, record, name, bytes)?.as_bytes());

    if layout.schema_ids {
        let id = schema_id_of(record, part == Part::Key, decoder.may_be_avro());
        line.append(layout.before_schema_id.as_bytes());
        line.append(id.as_ref().unwrap_or(&layout.null).as_bytes());
    }
    Ok(())
}

/// The field with all headers, each as `name:value`.
fn headers(layout: &Layout, record: &Record) -> Result<Vec<u8>, Undecoded> {
    let mut text = Vec::new();
    let mut line = Line::new(&mut text, &layout.between_headers);

    for header in record.headers() {
        let name = header.name();
        line.field(format!("{name}:").as_bytes());

        let value =
            decoded(layout, &layout.headers_decoder, record, &format!("header {name}"), header.value)?;
        line.append(value.as_bytes());
    }

    if !line.has_fields {
        line.field(b"NO_HEADERS");
    }
    Ok(text)
}

/// Decodes a key, a value or a header value. Null is printed as `null.literal` without decoding, whereas Java
/// decodes the four bytes of the literal `null`, for example as an integer.
fn decoded<'a>(
    layout: &'a Layout,
    decoder: &Decoder,
    record: &Record,
    part: &str,
    bytes: Option<&'a [u8]>,
) -> Result<Decoded<'a>, Undecoded> {
    match bytes {
        Some(bytes) => decoder.decode_in(record, part, bytes),
        None => Ok(Decoded::Bytes(layout.null.as_bytes())),
    }
}

/// Joins fields with a separator.
struct Line<'a> {
    out: &'a mut Vec<u8>,
    separator: &'a str,
    has_fields: bool,
}

impl<'a> Line<'a> {
    fn new(out: &'a mut Vec<u8>, separator: &'a str) -> Self {
        Self { out, separator, has_fields: false }
    }

    /// Begins a new field with `text`.
    fn field(&mut self, text: &[u8]) {
        if self.has_fields {
            self.append(self.separator.as_bytes());
        }

        self.has_fields = true;
        self.append(text);
    }

    /// Appends `text` without a separator.
    fn append(&mut self, text: &[u8]) {
        self.out.extend_from_slice(text);
    }
}
