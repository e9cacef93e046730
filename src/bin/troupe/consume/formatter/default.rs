//! Kafka's `DefaultMessageFormatter`.

use kafka_troupe::Record;
use kafka_troupe::decoder::schema_id_of;

use super::layout::{Layout, timestamp};
use crate::consume::decoder::{Decoded, Decoder, Undecoded};

/// Prints timestamp, partition, offset, headers, key and value, in the order of Kafka 2.7 and later. Earlier releases
/// print a subset in the same order, except 2.5 and 2.6, which put the partition number after the value.
pub fn write(layout: &Layout, record: &Record, out: &mut Vec<u8>) -> Result<(), Undecoded> {
    let mut line = Line { out, separator: &layout.separator, begun: false };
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
        line.field(decoded(layout, &layout.key_decoder, record, "key", record.key())?.as_bytes());
        write_schema_id(layout, record, true, line.out);
    }
    if layout.value {
        line.field(decoded(layout, &layout.value_decoder, record, "value", record.value())?.as_bytes());
        write_schema_id(layout, record, false, line.out);
    }
    // without any field, no line separator is printed either
    if line.begun {
        line.out.extend_from_slice(layout.end.as_bytes());
    }
    Ok(())
}

/// Prints the id after its key or value, as Confluent's formatters do.
fn write_schema_id(layout: &Layout, record: &Record, is_key: bool, out: &mut Vec<u8>) {
    if layout.schema_ids {
        let decoder = if is_key { &layout.key_decoder } else { &layout.value_decoder };
        let id = schema_id_of(record, is_key, decoder.may_be_avro());
        out.extend_from_slice(layout.before_schema_id.as_bytes());
        out.extend_from_slice(id.as_ref().unwrap_or(&layout.null).as_bytes());
    }
}

fn headers(layout: &Layout, record: &Record) -> Result<Vec<u8>, Undecoded> {
    let mut text = Vec::new();
    let mut line = Line { out: &mut text, separator: &layout.between_headers, begun: false };
    for header in record.headers() {
        let name = header.name();
        line.field(format!("{name}:").as_bytes());
        let value =
            decoded(layout, &layout.headers_decoder, record, &format!("header {name}"), header.value)?;
        line.out.extend_from_slice(value.as_bytes());
    }
    if !line.begun {
        line.field(b"NO_HEADERS");
    }
    Ok(text)
}

/// Null is not decoded. (Java decodes the four bytes of the literal `null` instead, for example as an integer.)
fn decoded<'a>(
    layout: &'a Layout,
    decoder: &Decoder,
    record: &Record,
    part: &str,
    bytes: Option<&'a [u8]>,
) -> Result<Decoded<'a>, Undecoded> {
    bytes.map_or(Ok(Decoded::Bytes(layout.null.as_bytes())), |bytes| decoder.decode_in(record, part, bytes))
}

/// Joins fields with a separator.
struct Line<'a> {
    out: &'a mut Vec<u8>,
    separator: &'a str,
    begun: bool,
}

impl Line<'_> {
    fn field(&mut self, text: &[u8]) {
        if std::mem::replace(&mut self.begun, true) {
            self.out.extend_from_slice(self.separator.as_bytes());
        }
        self.out.extend_from_slice(text);
    }
}
