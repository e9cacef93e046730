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
//!
//! # Values that serde buffers
//! Serde buffers the values inside `#[serde(flatten)]` and untagged enums. There, a time is always an integer
//! and a decimal is text, as for `serde_json::Value`. That type cannot hold bytes, so read unknown schemas
//! with [`Avro::generic`]. To get a decimal's unscaled bytes in a buffered value, give a reader's schema that
//! declares it as plain `bytes` or `fixed`.
//!
//! # Differences from Java
//! Troupe accepts each schema that Confluent's Java client accepts, within the limits below. Of a writer's
//! schema, a decoder checks only what describes the data. Tests compare 20,000 generated schemas and values
//! with Java Avro 1.12.2, in both directions. These cases differ:
//!
//! | Case | Java | Troupe |
//! |---|---|---|
//! | The reader has another unit of time or another logical type | Reinterprets the data | An error |
//! | The reader has another scale or a lower precision | Applies the reader's scale | The same number, or an error if it does not fit |
//! | A default that is used does not fit its type | Truncates, pads or replaces it | An error |
//! | A string that is read is not UTF-8 | Replaces characters | An error |
//! | Trailing bytes, or a malformed `big-decimal` in a skipped field | Ignores them | An error |
//! | No single branch names the writer's record, and either union has several records | Takes one whose fields suit | An error; add an alias |
//! | A name or a default fits only a later branch, as `null` does in `[array, "null"]` | May take the earlier branch | The branch that fits |
//! | A record is renamed without an alias | May miss a field's alias, and take its default | The written value |
//! | `uuid` on `bytes`, a precision too large for its `fixed`, or a logical type beside `avro.java.string` | Ignores the logical type | Applies it |
//! | The name `X` inside the record `ns.X`, after an `X` without a namespace | The earlier type | `ns.X`, as specified |
//!
//! # Limits
//! | What | Limit |
//! |---|---|
//! | A length or a count in the data | The bytes that remain. Each is checked before memory is reserved for it. |
//! | Nesting of the data | 256 levels of records, arrays, maps and unions, which is 128 links of a recursive record. Call `apache_avro::util::max_decode_recursion_depth` before the first schema is parsed to raise it. |
//! | Values that take no bytes, such as the items of an array of nulls | 65,536, and one for each byte of the data |
//! | A decimal | 1,024 bytes, and a scale of 1,024 |
//! | A schema | JSON nested 127 deep, names of 1,024 bytes, and the limits of a [`Registry`] |
//! | A default that is used | 262,144 values and characters |
//! | A generic value | 512 MiB of memory, or `apache_avro::util::max_allocation_bytes` |

#[doc(no_inline)]
pub use kafka_troupe_actors::avro::apache_avro;
pub use kafka_troupe_actors::avro::{
    Avro, AvroError, Encoder, Generic, OnEncryption, Optional, ReferenceVersion, Registry, Subject,
};
