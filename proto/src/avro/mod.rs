//! Avro schemas and data, as Confluent's Java serializers read and write them.
//!
//! | Module | Job |
//! |---|---|
//! | `schema`, `reader` | The entry points: parse a schema, write values and read them |
//! | `text`, `essentials`, `parser`, `layout` | From a schema's JSON to its types |
//! | `input` | The binary encoding, and the check of its lengths |
//! | `resolution`, `defaults` | From the writer's schema to the reader's |
//! | `de`, `ser`, `branches` | The mapping between serde and Avro |
//! | `scalar`, `decimal`, `time` | The conversions of simple values |
//! | `generic`, `json`, `library` | The values and schemas of `apache-avro` |
//!
//! The mapping is Troupe's own, because the existing crates do not suffice. `apache-avro` 0.23 matches
//! branches by position, writes the bytes of a default as UTF-8 and rejects names that Java accepts.
//! `serde_avro_fast` 2.1 writes no defaults and limits decimals to 96 bits.

mod branches;
mod de;
mod decimal;
mod defaults;
mod error;
mod essentials;
mod generic;
mod input;
mod json;
mod layout;
mod library;
mod parser;
mod reader;
mod resolution;
mod scalar;
mod schema;
mod ser;
mod text;
mod time;

pub use error::Error;
pub use reader::Reader;
pub use schema::Schema;
pub use ser::ByPosition;
pub use text::compact;

#[cfg(test)]
mod tests;
