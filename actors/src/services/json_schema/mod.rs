//! JSON keys and values whose schemas are in a schema registry. The module `kafka_troupe::schema_registry` has an example.
//!
//! The decoder only reads a schema's title. Validation belongs to the encoder, which needs the feature `json-schema`.

mod decoder;
#[cfg(feature = "json-schema")]
mod documents;
#[cfg(feature = "json-schema")]
mod encoder;
#[cfg(feature = "json-schema")]
mod subschemas;
#[cfg(feature = "json-schema")]
mod validator;

pub use decoder::CheckedJson;
#[cfg(feature = "json-schema")]
pub use encoder::{JsonEncoder, JsonSubject};
use serde_json::Value;

/// Parses the text of a schema. The parser refuses text that is nested more than 127 deep.
fn parse_document(text: &str) -> Result<Value, String> {
    match serde_json::from_str(text) {
        Ok(document @ (Value::Object(_) | Value::Bool(_))) => Ok(document),
        Ok(_) => Err("it must be an object or a boolean".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}
