//! How the values of a map become bytes.

use std::error::Error;

#[cfg(feature = "json")]
use crate::data::record::decoder::Json;
use crate::data::record::decoder::{Protobuf, Utf8};

/// Turns the values of a [`Map`](super::Map) into bytes and back. `decoder::Json`, `decoder::Protobuf` and `decoder::Utf8`
/// are codecs.
///
/// The bytes outlive your program, so its later versions must read what earlier ones have written.
///
/// ```
/// use std::error::Error;
/// use kafka_troupe::state::Codec;
///
/// struct BigEndian;
///
/// impl Codec<u64> for BigEndian {
///     fn encode(&self, count: &u64, out: &mut Vec<u8>) -> Result<(), Box<dyn Error + Send + Sync>> {
///         out.extend(count.to_be_bytes());
///         Ok(())
///     }
///
///     fn decode(&self, bytes: &[u8]) -> Result<u64, Box<dyn Error + Send + Sync>> {
///         Ok(u64::from_be_bytes(bytes.try_into()?))
///     }
/// }
/// ```
pub trait Codec<V>: 'static {
    /// Appends the bytes of `value` to `out`, which is empty.
    ///
    /// # Errors
    /// An error makes the `put` fail.
    fn encode(&self, value: &V, out: &mut Vec<u8>) -> Result<(), Box<dyn Error + Send + Sync>>;

    /// Reads a stored value.
    ///
    /// # Errors
    /// In the call of a record or a timer, an error stops the partition.
    fn decode(&self, bytes: &[u8]) -> Result<V, Box<dyn Error + Send + Sync>>;
}

#[cfg(feature = "json")]
impl<V: serde::Serialize + serde::de::DeserializeOwned + 'static> Codec<V> for Json<V> {
    fn encode(&self, value: &V, out: &mut Vec<u8>) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(serde_json::to_writer(out, value)?)
    }

    fn decode(&self, bytes: &[u8]) -> Result<V, Box<dyn Error + Send + Sync>> {
        Ok(serde_json::from_slice(bytes)?)
    }
}

impl<V: prost::Message + Default + 'static> Codec<V> for Protobuf<V> {
    fn encode(&self, value: &V, out: &mut Vec<u8>) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(value.encode(out)?)
    }

    fn decode(&self, bytes: &[u8]) -> Result<V, Box<dyn Error + Send + Sync>> {
        Ok(V::decode(bytes)?)
    }
}

impl Codec<String> for Utf8 {
    fn encode(&self, value: &String, out: &mut Vec<u8>) -> Result<(), Box<dyn Error + Send + Sync>> {
        out.extend_from_slice(value.as_bytes());
        Ok(())
    }

    fn decode(&self, bytes: &[u8]) -> Result<String, Box<dyn Error + Send + Sync>> {
        Ok(str::from_utf8(bytes)?.to_owned())
    }
}
