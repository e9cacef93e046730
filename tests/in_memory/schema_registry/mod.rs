//! What Avro, Protobuf and JSON Schema have in common, with the registry in memory.

mod copied_headers;
mod encryption;
mod evolution;
mod subjects;
mod waiting;

use kafka_troupe::schema_registry::RegistryError;

/// A key or a value with a schema id in its prefix.
pub fn framed(schema_id: u32, rest: &[u8]) -> Vec<u8> {
    [&[0][..], &schema_id.to_be_bytes(), rest].concat()
}

/// Returns the text of a [`RegistryError::Schema`].
#[track_caller]
pub fn refusal<T: std::fmt::Debug>(result: Result<T, RegistryError>) -> String {
    match result {
        Err(RegistryError::Schema(why)) => why,
        other => panic!("the schema was not refused: {other:?}"),
    }
}
