//! Prints each record as a JSON object on one line.

use kafka_troupe::Record;

use super::layout::Layout;
use crate::consume::decoder::{Decoder, quoted};

/// Formats every field, ignoring the `print.*` properties. Only the layout's decoders are used.
pub fn line(layout: &Layout, record: &Record) -> Result<String, String> {
    let Layout { key_decoder, value_decoder, headers_decoder, .. } = layout;
    let headers = record.headers().map(|header| {
        let name = header.name();
        let value = json(headers_decoder, header.value).map_err(|why| format!("header {name}: {why}"))?;
        Ok(format!(r#"{{"key":{},"value":{value}}}"#, quoted(&name)))
    });
    let headers = headers.collect::<Result<Vec<_>, String>>()?.join(",");
    let timestamp = record.timestamp().map_or("null".to_owned(), |at| at.to_string());
    let (topic, partition, offset) = (quoted(record.topic()), record.partition(), record.offset());
    let key = json(key_decoder, record.key()).map_err(|why| format!("key: {why}"))?;
    let value = json(value_decoder, record.value()).map_err(|why| format!("value: {why}"))?;
    Ok(format!(
        r#"{{"topic":{topic},"partition":{partition},"offset":{offset},"timestamp":{timestamp},"headers":[{headers}],"key":{key},"value":{value}}}"#
    ))
}

fn json(decoder: &Decoder, bytes: Option<&[u8]>) -> Result<String, String> {
    bytes.map_or(Ok("null".to_owned()), |bytes| Ok(decoder.decode(bytes)?.to_json()))
}
