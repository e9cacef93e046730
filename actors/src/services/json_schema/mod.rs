//! JSON keys and values whose schemas are in a schema registry. The module `kafka_troupe::schema_registry`
//! has an example.
//!
//! The decoder only reads a schema's title. Validation belongs to the encoder, which needs the feature
//! `json-schema`.

mod decoder;
#[cfg(feature = "json-schema")]
mod documents;
#[cfg(feature = "json-schema")]
mod encoder;
#[cfg(feature = "json-schema")]
mod subschemas;
mod title;
#[cfg(feature = "json-schema")]
mod validator;

pub use decoder::CheckedJson;
#[cfg(feature = "json-schema")]
pub use encoder::{JsonEncoder, JsonSubject};
