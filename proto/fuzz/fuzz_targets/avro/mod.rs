//! Builds Avro schemas from a fuzzer's bytes, and checks what is read with them.

use std::sync::Arc;

use kafka_troupe_proto::avro::{Reader, Schema};
use libfuzzer_sys::arbitrary::{Result, Unstructured};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

/// There are few names, so that two schemas share some.
const NAMES: [&str; 5] = ["A", "B", "C", "x-y.A", "é"];
const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
const LOGICAL: [&str; 8] =
    ["", "decimal", "big-decimal", "uuid", "duration", "date", "time-micros", "timestamp-millis"];

pub fn parse(texts: &[String]) -> Option<Arc<Schema>> {
    Schema::parse(texts).ok().map(Arc::new)
}

/// The text of a schema, which is often valid.
pub fn text(input: &mut Unstructured<'_>) -> String {
    schema(input, 5).unwrap_or_default().to_string()
}

fn schema(input: &mut Unstructured<'_>, depth: u8) -> Result<Value> {
    let inner = |input: &mut Unstructured<'_>| schema(input, depth - 1);
    let mut schema = match input.int_in_range(0..=if depth == 0 { 4 } else { 8 })? {
        0 => return Ok(json!(input.choose(&PRIMITIVES)?)),
        1 => return name(input),
        2 => json!({ "type": input.choose(&PRIMITIVES)? }),
        3 => json!({ "type": "fixed", "size": input.int_in_range(0..=16)? }),
        4 => json!({ "type": "enum", "symbols": list(input, name)?, "default": name(input)? }),
        5 => return Ok(json!({ "type": "array", "items": inner(input)? })),
        6 => return Ok(json!({ "type": "map", "values": inner(input)? })),
        7 => return list(input, inner),
        _ => json!({ "type": "record", "fields": list(input, |input| field(input, depth - 1))? }),
    };
    (schema["name"], schema["aliases"]) = (name(input)?, list(input, name)?);
    schema["logicalType"] = json!(input.choose(&LOGICAL)?);
    (schema["precision"], schema["scale"]) =
        (input.int_in_range(0..=9)?.into(), input.int_in_range(0..=3)?.into());
    Ok(schema)
}

fn field(input: &mut Unstructured<'_>, depth: u8) -> Result<Value> {
    let mut field =
        json!({ "name": name(input)?, "aliases": list(input, name)?, "type": schema(input, depth)? });
    if input.arbitrary()? {
        let defaults = [
            json!(null),
            json!(true),
            json!(1),
            json!(0.5),
            json!("A"),
            json!([{}]),
            json!({}),
            json!({ "A": 1 }),
        ];
        field["default"] = input.choose(&defaults)?.clone();
    }
    Ok(field)
}

fn name(input: &mut Unstructured<'_>) -> Result<Value> {
    Ok(json!(input.choose(&NAMES)?))
}

fn list(
    input: &mut Unstructured<'_>,
    item: impl Fn(&mut Unstructured<'_>) -> Result<Value>,
) -> Result<Value> {
    (0..input.int_in_range(0..=3)?).map(|_| item(input)).collect()
}

/// Reads data as `reader`. A value must be written back as data with the same value, which is returned as JSON.
pub fn read(writer: &Arc<Schema>, reader: &Arc<Schema>, data: &[u8]) -> Option<String> {
    let resolving = Reader::new(Arc::clone(writer), Some(reader));
    let is_read = resolving.read::<Value>(data).is_ok() | resolving.read::<Vec<Option<String>>>(data).is_ok();
    resolving.read::<IgnoredAny>(data).inspect_err(|why| assert!(!is_read, "one pass missed: {why}")).ok()?;
    let value = resolving
        .read_generic(data)
        .inspect_err(|why| assert!(!why.to_string().contains("exceeds the data"), "the check missed: {why}"))
        .ok()?;
    let (json, mut written) = (|value| serde_json::to_string(&reader.json(value)).unwrap(), Vec::new());
    if let Err(why) = reader.write_generic(&value, &mut written) {
        assert!(why.to_string().contains("a decimal needs at least one byte"), "{why}");
        return None;
    }
    match &Reader::new(Arc::clone(reader), None).read_generic(&written) {
        Ok(again) => assert_eq!(json(again), json(&value)),
        // shorter data may have fewer of them
        Err(why) => assert!(why.to_string().contains("empty values"), "{why}"),
    }
    serde_json::to_string(&reader.json(&value)).ok()
}
