use std::error::Error;
use std::fmt;
use std::marker::PhantomData;

use serde::de::DeserializeOwned;

use super::framed::{Framed, with_framing_advice};
use super::{Decoder, value};
use crate::data::record::Record;

/// Decodes the value as JSON with serde. A tombstone is an error, and so is trailing data. The JSON text
/// `null` is deserialized like any other value.
///
/// ```
/// use kafka_troupe::Subscription;
/// use kafka_troupe::decoder::Json;
///
/// #[derive(serde::Deserialize)]
/// struct Order {
///     id: u64,
///     lines: Vec<String>,
/// }
///
/// let subscription = Subscription::topic("orders").decoder(Json::<Order>::new());
/// ```
pub struct Json<T>(PhantomData<fn() -> T>);

impl<T: DeserializeOwned + 'static> Json<T> {
    /// Creates a JSON decoder for `T`.
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Decodes values that a schema registry's serializer has framed, and gives the handler the schema id
    /// too.
    pub fn framed(self) -> Framed<Self> {
        Framed::new(self)
    }
}

impl<T: DeserializeOwned + 'static> Decoder for Json<T> {
    type Output = T;

    fn decode(&self, record: &Record) -> Result<T, Box<dyn Error + Send + Sync>> {
        let value = value(record)?;
        serde_json::from_slice(value).map_err(|error| with_framing_advice(value, error))
    }
}

impl<T: DeserializeOwned + 'static> Default for Json<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> fmt::Debug for Json<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Json<{}>", std::any::type_name::<T>())
    }
}
