//! Avro keys and values whose schemas are in a schema registry. The module `kafka_troupe::avro` has an example.

mod decoder;
mod encoder;
mod generic;
mod subject;

/// The Avro library, for its generic values, its schemas and its serde helpers.
#[doc(no_inline)]
pub use apache_avro;
pub use decoder::{Avro, Optional};
pub use encoder::Encoder;
pub use generic::Generic;
use kafka_troupe_proto::avro::Schema;

pub use crate::services::schema_registry::subject::Subject;
use crate::services::schema_registry::{Flaw, Format, ParsedSchema, Sources};
pub use crate::services::schema_registry::{Registry, RegistryError as AvroError};

impl ParsedSchema for Schema {
    const FORMAT: Option<Format> = Some(Format::Avro);
    const NEEDS_REFERENCES: bool = true;

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        let in_order = sources.references.iter().chain([&sources.root]);
        let texts: Vec<&str> = in_order.map(|source| source.text.as_str()).collect();
        Schema::parse(&texts).map_err(|why| Flaw::Invalid(why.to_string()))
    }
}
