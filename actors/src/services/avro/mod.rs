//! Avro keys and values whose schemas are in a schema registry. The module `kafka_troupe::avro` has an example.

mod decoder;
mod encoder;
mod generic;
mod query;
mod references;
mod registry;
mod subject;

/// The Avro library, for its generic values, its schemas and its serde helpers.
#[doc(no_inline)]
pub use apache_avro;
pub use decoder::{Avro, Optional};
pub use encoder::Encoder;
pub use generic::Generic;
pub use registry::Registry;
pub use subject::Subject;

use crate::clients::schema_registry::Problem;

/// The error of a registry's settings, a schema or an encoder. The text contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AvroError {
    /// A property of the registry is missing or invalid.
    #[error("{0}")]
    Config(String),
    /// The registry is down or overloaded, refuses the client's credentials, or is not at the URL. A later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The registry lacks the subject or the schema.
    #[error("{0}")]
    NotFound(String),
    /// A schema is invalid, past a limit or has an encryption rule, or the registry finds it incompatible with its subject.
    #[error("{0}")]
    Schema(String),
    /// A value does not match the encoder's schema.
    #[error("{0}")]
    Value(String),
}

impl AvroError {
    fn of(problem: Problem, context: &str) -> Self {
        match problem {
            Problem::Unavailable(why) | Problem::Busy(why, _) | Problem::Declined(why, _) => {
                Self::Unavailable(format!("{context}: {why}"))
            }
            Problem::NotFound(why) => Self::NotFound(format!("{context}: {why}")),
            Problem::Refused(why) => Self::Schema(format!("{context}: {why}")),
        }
    }
}
