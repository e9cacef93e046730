//! Prints each record as a JSON object on one line.

use kafka_troupe::Record;

use super::layout::Layout;
use crate::consume::decoder::{Decoder, Undecoded, quoted};

/// Formats every field, ignoring the `print.*` properties. Only the layout's decoders are used.
pub fn line(layout: &Layout, record: &Record) -> Result<String, Undecoded> {
    let headers = headers(&layout.headers_decoder, record)?;
    let key = json(&layout.key_decoder, record, "key", record.key())?;
    let value = json(&layout.value_decoder, record, "value", record.value())?;

    let topic = quoted(record.topic());
    let partition = record.partition();
    let offset = record.offset();
    let timestamp = record.timestamp().map_or("null".to_owned(), |millis| millis.to_string());

    Ok(format!(
        r#"{{"topic":{topic},"partition":{partition},"offset":{offset},"timestamp":{timestamp},"headers":[{headers}],"key":{key},"value":{value}}}"#
    ))
}

/// The headers as JSON objects, separated by commas.
fn headers(decoder: &Decoder, record: &Record) -> Result<String, Undecoded> {
    let mut objects = Vec::new();

    for header in record.headers() {
        let name = header.name();
        let value = json(decoder, record, &format!("header {name}"), header.value)?;
        objects.push(format!(r#"{{"key":{},"value":{value}}}"#, quoted(&name)));
    }

    Ok(objects.join(","))
}

/// A key, a value or a header value as JSON. An error names that `part`.
fn json(decoder: &Decoder, record: &Record, part: &str, bytes: Option<&[u8]>) -> Result<String, Undecoded> {
    match bytes {
        Some(bytes) => Ok(decoder.decode_in(record, part, bytes)?.to_json()),
        None => Ok("null".to_owned()),
    }
}
