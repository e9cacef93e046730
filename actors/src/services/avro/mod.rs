//! Avro keys and values whose schemas are in a schema registry. The module `kafka_troupe::avro` has an
//! example.

pub(crate) mod decoder;
mod encoder;
mod generic;
mod subject;

use std::sync::Arc;

/// The Avro library, for its generic values, its schemas and its serde helpers.
#[doc(no_inline)]
pub use apache_avro;
pub use decoder::{Avro, Optional};
pub use encoder::Encoder;
pub use generic::Generic;
use kafka_troupe_proto::avro::Schema;

pub use crate::services::schema_registry::subject::Subject;
use crate::services::schema_registry::{Flaw, Format, ParsedSchema, Sources};
pub use crate::services::schema_registry::{OnEncryption, Registry, RegistryError as AvroError};

impl ParsedSchema for Schema {
    const FORMAT: Option<Format> = Some(Format::Avro);

    fn needs_references(_text: &str) -> bool {
        true
    }

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        Schema::parse(&texts_of(&sources)).map_err(|why| Flaw::Invalid(why.to_string()))
    }
}

/// The schema with which a record was written. Only what describes its data must be valid.
struct WriterSchema(Arc<Schema>);

impl ParsedSchema for WriterSchema {
    const FORMAT: Option<Format> = Some(Format::Avro);
    const TOLERATES_MISSING_REFERENCES: bool = true;

    fn needs_references(_text: &str) -> bool {
        true
    }

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        let schema = Schema::parse_of_writer(&texts_of(&sources)).map_err(|why| why.to_string())?;
        Ok(Self(Arc::new(schema)))
    }
}

/// Returns each text after those that it refers to.
fn texts_of(sources: &Sources) -> Vec<&str> {
    let in_order = sources.references.iter().chain([&sources.root]);
    in_order.map(|source| source.text.as_str()).collect()
}
