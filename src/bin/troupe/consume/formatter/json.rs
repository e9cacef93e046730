//! Prints each record as a JSON object on one line.

use kafka_troupe::Record;

use super::layout::Layout;
use crate::consume::decoder::{Decoder, Undecoded, quoted};

/// Formats every field, ignoring the `print.*` properties. Only the layout's decoders are used.
pub fn line(layout: &Layout, record: &Record) -> Result<String, Undecoded> {
    let Layout { key_decoder, value_decoder, headers_decoder, .. } = layout;
    let json = |decoder: &Decoder, part: &str, bytes: Option<&[u8]>| -> Result<String, Undecoded> {
        bytes.map_or(Ok("null".to_owned()), |bytes| Ok(decoder.decode_in(record, part, bytes)?.to_json()))
    };
    let headers = record.headers().map(|header| {
        let name = header.name();
        let value = json(headers_decoder, &format!("header {name}"), header.value)?;
        Ok(format!(r#"{{"key":{},"value":{value}}}"#, quoted(&name)))
    });
    let headers = headers.collect::<Result<Vec<_>, Undecoded>>()?.join(",");
    let timestamp = record.timestamp().map_or("null".to_owned(), |at| at.to_string());
    let (topic, partition, offset) = (quoted(record.topic()), record.partition(), record.offset());
    let key = json(key_decoder, "key", record.key())?;
    let value = json(value_decoder, "value", record.value())?;
    Ok(format!(
        r#"{{"topic":{topic},"partition":{partition},"offset":{offset},"timestamp":{timestamp},"headers":[{headers}],"key":{key},"value":{value}}}"#
    ))
}
