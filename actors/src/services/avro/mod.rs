//! Avro keys and values whose schemas are in a schema registry.
//!
//! Requires the `avro` feature. [The guide](../../kafka_troupe/guide/avro/index.html) has the recipes, and the mapping of types.
//!
//! | To | Use |
//! |---|---|
//! | Connect to a registry | [`Registry::from_config`] |
//! | Read records into a serde type or a [`Generic`] value | [`Avro`] |
//! | Write records | [`Registry::subject`], which gives an [`Encoder`] |
//!
//! ```no_run
//! use kafka_troupe::Subscription;
//! use kafka_troupe::avro::{Avro, Registry};
//!
//! #[derive(serde::Deserialize)]
//! struct Order {
//!     id: i64,
//! }
//!
//! # fn subscribe(config: &kafka_troupe::ConsumerConfig) -> anyhow::Result<()> {
//! let registry = Registry::from_config(config)?; // schema.registry.url
//! let orders = Subscription::topic("orders").decoder(Avro::<Order>::new(&registry)).handle_async(async |order| {
//!     println!("order {}", order.decoded().id);
//!     anyhow::Ok(())
//! });
//! # Ok(())
//! # }
//! ```

mod decoder;
mod encoder;
mod generic;
mod query;
mod references;
mod registry;
mod subject;

/// The Avro library, for its generic values, its schemas and its serde helpers.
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
