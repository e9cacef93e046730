//! The error of a registry's settings, a schema or an encoder.

/// The error of a schema registry's settings, of a schema or of an encoder. The text contains no secret.
///
/// `avro::AvroError` and `schema_registry::RegistryError` are the same type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RegistryError {
    /// A property of the registry is missing or invalid.
    #[error("{0}")]
    Config(String),
    /// The registry is down or overloaded, refuses the client's credentials, or is not at the URL. A later
    /// attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The registry lacks the subject or the schema.
    #[error("{0}")]
    NotFound(String),
    /// A schema is invalid, past a limit or has an encryption rule, or the registry finds it incompatible
    /// with its subject.
    #[error("{0}")]
    Schema(String),
    /// A value does not match the encoder's schema.
    #[error("{0}")]
    Value(String),
}
