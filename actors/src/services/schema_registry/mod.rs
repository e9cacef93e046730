//! What Avro, Protobuf and JSON Schema share of a schema registry. The module `kafka_troupe::schema_registry`
//! has an example.
//!
//! A format implements [`ParsedSchema`] for what it keeps of a schema. Its decoder then asks
//! [`WriterSchemas`] for the schema of each record, and its encoder asks a `Subject` once.
//!
//! | File | Job |
//! |---|---|
//! | `part` | Finds the schema id and the payload of a key or a value |
//! | `writer_schemas` | The schemas that each stream has used, which it reads without a lock |
//! | `registry` | The cache that all streams share, and the lookups that fill it |
//! | `query` | The requests of one lookup |
//! | `sources` | Fetches the references of a schema, within the limits |
//! | `encryption` | Recognizes the rules by which a producer encrypts |
//! | `warnings` | Gives each warning once |
//! | `subject` | Finds or registers the schema of an encoder |

mod encryption;
mod error;
mod format;
mod nullable;
mod part;
mod query;
mod registry;
mod sources;
#[cfg(any(feature = "avro", feature = "json-schema", feature = "protobuf"))]
pub(crate) mod subject;
mod warnings;
mod writer_schemas;

pub use encryption::OnEncryption;
pub use error::RegistryError;
pub(crate) use format::{Flaw, ParsedSchema};
pub use format::{Format, FormatDetector};
pub use nullable::Nullable;
pub(crate) use part::{Located, Part};
pub use registry::Registry;
#[cfg(any(feature = "avro", feature = "json-schema"))]
pub(crate) use sources::Source;
pub(crate) use sources::Sources;
pub(crate) use warnings::Warning;
pub(crate) use writer_schemas::{Prepared, WriterSchemas};

/// What a decoder returns.
pub(crate) type Decoded<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The most bytes of a name from a schema that an error quotes.
pub(crate) const MAX_QUOTED_BYTES: usize = 200;
