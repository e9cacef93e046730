//! Avro keys and values whose schemas are in a schema registry.
//!
//! Requires the `avro` feature. [The guide](crate::guide::avro) has the recipes and the mapping of types, and
//! [another](crate::guide::schema_registry) says what happens when the registry fails.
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
//! let decoder = Avro::<Order>::new(&registry);
//! let orders = Subscription::topic("orders").decoder(decoder).handle_async(async |order| {
//!     println!("order {}", order.decoded().id);
//!     anyhow::Ok(())
//! });
//! # Ok(())
//! # }
//! ```

#[doc(no_inline)]
pub use kafka_troupe_actors::avro::apache_avro;
pub use kafka_troupe_actors::avro::{
    Avro, AvroError, Encoder, Generic, OnEncryption, Optional, Registry, Subject,
};
