//! How the values of a map become bytes.

use std::error::Error;

#[cfg(feature = "json")]
use crate::data::record::decoder::Json;
use crate::data::record::decoder::{Protobuf, Utf8};

/// Turns the values of a [`Map`](super::Map) into bytes and back. `decoder::Json`, `decoder::Protobuf` and
/// `decoder::Utf8` are codecs. `Json` refuses a value that it could not read again, such as an infinite `f64`
/// or a nesting beyond 127 levels.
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
        serde_json::to_writer(&mut *out, value)?;

        // Once it is committed, an unreadable value would stop the partition at each later record of its key.
        if may_be_unreadable(out) {
            serde_json::from_slice::<V>(out).map_err(|error| {
                format!(
                    "its JSON could not be read again ({error}); JSON has no infinity or NaN, and nests \
                         at most 127 levels"
                )
            })?;
        }
        Ok(())
    }

    fn decode(&self, bytes: &[u8]) -> Result<V, Box<dyn Error + Send + Sync>> {
        Ok(serde_json::from_slice(bytes)?)
    }
}

/// Whether `json` has a `null`, which is also how an infinite float is written, or may nest more deeply than
/// the reader allows.
#[cfg(feature = "json")]
fn may_be_unreadable(json: &[u8]) -> bool {
    const DEPTH_LIMIT: usize = 128;

    let mut depth = 0_usize;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => skip_string(&mut bytes),
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            // Outside of strings, only `null` has this letter.
            b'n' => return true,
            _ => {}
        }

        if depth >= DEPTH_LIMIT {
            return true;
        }
    }
    false
}

/// Moves past the end of a JSON string whose first quote has been read.
#[cfg(feature = "json")]
fn skip_string(bytes: &mut std::slice::Iter<'_, u8>) {
    while bytes.find(|byte| matches!(byte, b'"' | b'\\')) == Some(&b'\\') {
        bytes.next();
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

#[cfg(all(test, feature = "json"))]
mod tests {
    use serde::Serialize;
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;

    fn stored<V: Serialize + DeserializeOwned + 'static>(value: &V) -> Result<V, String> {
        let mut bytes = Vec::new();
        Codec::encode(&Json::<V>::new(), value, &mut bytes).map_err(|error| error.to_string())?;

        Ok(Codec::decode(&Json::<V>::new(), &bytes).expect("what was encoded can be decoded"))
    }

    #[test]
    fn json_refuses_only_what_it_could_not_read_again() {
        assert!(stored(&(5.0_f64 / 0.0)).unwrap_err().contains("infinity"));
        assert!(stored(&("a \\\" ] n\\".to_owned(), f32::NAN)).is_err());
        assert_eq!(stored(&vec![Some(1), None]), Ok(vec![Some(1), None]));

        let nested = |levels| (0..levels).fold(json!("]]"), |inner, _| Value::Array(vec![json!("]"), inner]));
        assert_eq!(stored(&nested(127)), Ok(nested(127)));
        assert!(stored(&nested(128)).is_err());
    }

    #[test]
    fn json_keeps_the_last_bit_of_a_float() {
        for number in (1..2_000).map(|divisor| 1e-5 / f64::from(divisor)) {
            assert_eq!(stored(&number), Ok(number));
        }
    }
}
