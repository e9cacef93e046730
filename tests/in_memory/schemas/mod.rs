//! Protobuf and JSON Schema with the registry in memory. `avro::waiting` has the outages of all three formats.

mod json;
mod json_limits;
mod protobuf;

use kafka_troupe::decoder::{Json, Protobuf};
use kafka_troupe::schema_registry::RegistryError;
use kafka_troupe::testkit::{MemoryRegistry, TestRecord};
use serde_json::json;

use super::*;
use crate::avro::formats::decoded;

/// A key or a value with a schema id in its prefix.
fn framed(schema_id: u32, rest: &[u8]) -> Vec<u8> {
    [&[0][..], &schema_id.to_be_bytes(), rest].concat()
}

/// Returns the text of a [`RegistryError::Schema`].
#[track_caller]
fn refusal<T: std::fmt::Debug>(result: Result<T, RegistryError>) -> String {
    match result {
        Err(RegistryError::Schema(why)) => why,
        other => panic!("the schema was not refused: {other:?}"),
    }
}
