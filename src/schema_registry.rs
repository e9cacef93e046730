//! A schema registry with Confluent's API, and the Protobuf and JSON keys and values whose schemas are in it.
//!
//! The guides have the recipes for [Protobuf](crate::guide::protobuf) and
//! [JSON Schema](crate::guide::json_schema), and say
//! [what happens when the registry fails](crate::guide::schema_registry). Avro has a module of its own.
//!
//! | To | Use | Feature |
//! |---|---|---|
//! | Connect to a registry | [`Registry::from_config`] | `registry` |
//! | Read Protobuf | `Protobuf::checked` or `Protobuf::one_of`, which give a `CheckedProtobuf` | `protobuf` |
//! | Write Protobuf | `registry.subject(..).protobuf()`, which leads to a `ProtobufEncoder` | `protobuf` |
//! | Read JSON | `Json::checked` or `Json::one_of`, which give a [`CheckedJson`] | `registry` |
//! | Write JSON | `registry.subject(..).json()`, which leads to a `JsonEncoder` | `json-schema` |
//!
//! ```no_run
//! use kafka_troupe::Subscription;
//! use kafka_troupe::decoder::Json;
//! use kafka_troupe::schema_registry::Registry;
//!
//! #[derive(serde::Deserialize)]
//! struct Order {
//!     id: i64,
//! }
//!
//! # fn subscribe(config: &kafka_troupe::ConsumerConfig) -> anyhow::Result<()> {
//! let registry = Registry::from_config(config)?; // schema.registry.url
//! let decoder = Json::<Order>::new().checked(&registry, "Order");
//!
//! let orders = Subscription::topic("orders").decoder(decoder).handle_async(async |order| {
//!     println!("order {}", order.decoded().id);
//!     anyhow::Ok(())
//! });
//! # Ok(())
//! # }
//! ```
//!
//! # How a record's schema is found
//! The schema id, a number or a GUID, is in a prefix of the data, or in the last header `__value_schema_id`
//! or `__key_schema_id`. If a record has both, Avro and the console consumer's decoder `registry` take the
//! header, because Avro data can start like a prefix. Protobuf and JSON take the prefix, unless what follows
//! it is malformed and the header's schema has an `ENCRYPT_PAYLOAD` rule.
//!
//! Any junk that starts with a byte 1 looks like a GUID. A record with a GUID in its prefix is therefore
//! undecodable as soon as the registry denies that GUID once, also with HTTP 400, 403 or 405.
//!
//! With a number, Troupe sends the subject `<topic>-value` or `<topic>-key`, by which the registry finds the
//! context. In a retry topic or a Spring dead letter, the original topic applies. If that subject lacks the
//! id or the client may not read it, the default context applies.

#[cfg(any(feature = "avro", feature = "json-schema", feature = "protobuf"))]
pub use kafka_troupe_actors::schema_registry::Subject;
pub use kafka_troupe_actors::schema_registry::{
    CheckedJson, Nullable, OnEncryption, Registry, RegistryError,
};
#[cfg(feature = "protobuf")]
pub use kafka_troupe_actors::schema_registry::{
    CheckedProtobuf, IndexCounting, ProtobufEncoder, ProtobufSubject,
};
#[cfg(feature = "json-schema")]
pub use kafka_troupe_actors::schema_registry::{JsonEncoder, JsonSubject};
