//! Avro keys and values whose schemas are in a schema registry. The module `kafka_troupe::avro` has an
//! example.

pub(crate) mod decoder;
mod encoder;
mod generic;
mod subject;
mod versions;

use std::sync::Arc;

/// The Avro library, for its generic values, its schemas and its serde helpers.
#[doc(no_inline)]
pub use apache_avro;
pub use decoder::{Avro, Optional};
pub use encoder::Encoder;
pub use generic::Generic;
use kafka_troupe_proto::avro::Schema;
pub use versions::ReferenceVersion;

pub use crate::services::schema_registry::subject::Subject;
use crate::services::schema_registry::{Flaw, Format, ParsedSchema, Source, Sources};
pub use crate::services::schema_registry::{OnEncryption, Registry, RegistryError as AvroError};

impl ParsedSchema for Schema {
    const FORMAT: Option<Format> = Some(Format::Avro);

    fn needs_references(_text: &str) -> bool {
        true
    }

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        Schema::parse(&texts_of(&sources.references, &sources.root))
            .map_err(|why| Flaw::Invalid(why.to_string()))
    }
}

/// The schema with which a record was written. Only what describes its data must be valid.
struct WriterSchema {
    /// The schema with the first version of each reference.
    first: Arc<Schema>,
    conflict: Option<Conflict>,
}

/// The references of a schema have two versions of one name.
struct Conflict {
    description: String,
    /// The schema with the last version of each reference, unless that is invalid or incomplete.
    last: Option<Arc<Schema>>,
}

impl ParsedSchema for WriterSchema {
    const FORMAT: Option<Format> = Some(Format::Avro);
    const TOLERATES_MISSING_REFERENCES: bool = true;
    const READS_BOTH_VERSIONS: bool = true;

    fn needs_references(_text: &str) -> bool {
        true
    }

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        let Sources { root, references, conflict, last_versions, .. } = sources;
        let parse =
            |references: &[Source]| Schema::parse_of_writer(&texts_of(references, &root)).map(Arc::new);

        let first = parse(&references).map_err(|why| why.to_string())?;
        let last = last_versions.and_then(|references| parse(&references).ok());
        Ok(Self { first, conflict: conflict.map(|description| Conflict { description, last }) })
    }
}

/// Returns each text after those that it refers to.
fn texts_of<'s>(references: &'s [Source], root: &'s Source) -> Vec<&'s str> {
    let in_order = references.iter().chain([root]);
    in_order.map(|source| source.text.as_str()).collect()
}
