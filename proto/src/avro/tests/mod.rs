//! The data is written out in hex, from the Avro specification.

mod data;
mod enums;
mod library;
mod mapping;
mod schemas;

use std::fmt::Debug;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Reader, Schema};

/// Quotes the words of a schema.
fn quoted(schema: &str) -> String {
    schema.replace('\'', "\"")
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

fn logical(base: &str, name: &str) -> String {
    format!("{{'type':'{base}','logicalType':{name}}}")
}

fn decimal(precision: u32, scale: u32) -> String {
    logical("bytes", &format!("'decimal','precision':{precision},'scale':{scale}"))
}

fn reading(writer: &str, reader: Option<&str>) -> Reader {
    let parse = |text| Arc::new(Schema::parse(&[quoted(text)]).unwrap());
    Reader::new(parse(writer), reader.map(parse).as_ref())
}

fn bytes(hex: &str) -> Vec<u8> {
    let hex = hex.replace(' ', "");
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

/// The data as JSON with single quotes, or the error.
fn json(reader: &Reader, data: &[u8]) -> String {
    match reader.read_generic(data) {
        Ok(value) => serde_json::to_string(&reader.schema().json(&value)).unwrap().replace('"', "'"),
        Err(error) => error.to_string(),
    }
}

fn read<T: DeserializeOwned>(schema: &str, hex: &str) -> Result<T, String> {
    reading(schema, None).read(&bytes(hex)).map_err(|error| error.to_string())
}

fn write(schema: &str, value: impl Serialize) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    reading(schema, None).schema().write(&value, &mut out).map_err(|error| error.to_string())?;
    Ok(out)
}

#[track_caller]
fn both_ways<T: Serialize + DeserializeOwned + Debug + PartialEq>(schema: &str, value: T, hex: &str) {
    assert_eq!(write(schema, &value), Ok(bytes(hex)), "{value:?} as {schema}");
    assert_eq!(read(schema, hex), Ok(value), "{schema}");
}

#[track_caller]
fn fails(result: Result<impl Debug, String>, expected: &str) {
    let why = result.unwrap_err();
    assert!(why.contains(expected), "{why}");
}
