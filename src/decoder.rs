//! Decoders turn a record's bytes into a typed value for the handler. Each subscription has one [`Decoder`].
//!
//! | decoder | output |
//! |---|---|
//! | none | nothing: the handler reads the bytes of a [`Record`](crate::Record) |
//! | [`Utf8`] | a `String` |
//! | [`Json<T>`](Json) (feature `json`) | a `T: serde::Deserialize` |
//! | [`Protobuf<M>`](Protobuf) | an `M: prost::Message` |
//! | either of those two with [`.framed()`](Framed) | a [`WithSchema`], from the wire format of a schema registry |
//! | either of those two with `.checked(..)` or `::one_of(..)` (features `registry` and `protobuf`) | your type, after the registry has confirmed that the record has it |
//! | `avro::Avro<T>` (feature `avro`) | a `T: serde::Deserialize` or a generic value, with schemas from a registry |
//! | a closure, or a type of your own | any type |
//! | a pair of decoders, such as one for the key and one for the value | a pair |
//! | [`decoder.as_value()`](Decoder::as_value) | a `Result`, so that the handler sees each [`DecodeError`] |
//!
//! ```
//! use kafka_troupe::Record;
//! use kafka_troupe::decoder::Decoder;
//!
//! /// Parses a temperature in the unit that the first header names.
//! struct Celsius;
//!
//! impl Decoder for Celsius {
//!     type Output = f64;
//!
//!     fn decode(&self, record: &Record) -> Result<f64, Box<dyn std::error::Error + Send + Sync>> {
//!         let degrees: f64 = std::str::from_utf8(record.value().ok_or("no temperature")?)?.parse()?;
//!         let fahrenheit = record.headers().next().is_some_and(|header| header.key == b"fahrenheit");
//!         Ok(if fahrenheit { (degrees - 32.0) / 1.8 } else { degrees })
//!     }
//! }
//!
//! // a closure is a decoder too
//! let kelvin = |record: &Record| record.text().parse::<f64>().map(|degrees| degrees - 273.15);
//! # fn takes(_: impl Decoder<Output = f64>) {}
//! # takes(Celsius);
//! # takes(kelvin);
//! ```

#[cfg(feature = "json")]
pub use kafka_troupe_actors::decoder::Json;
pub use kafka_troupe_actors::decoder::{
    AsValue, DecodeError, Decoder, Framed, NotReady, Protobuf, Undecoded, Utf8, WithSchema,
};
