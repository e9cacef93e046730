use std::error::Error;
use std::fmt;
use std::marker::PhantomData;

use super::framed::{Framed, with_framing_advice};
use super::{Decoder, value};
use crate::data::record::Record;

/// Decodes the whole value as a Protobuf message. A tombstone is an error; an empty value is the default
/// message.
pub struct Protobuf<M>(PhantomData<fn() -> M>);

impl<M: prost::Message + Default + 'static> Protobuf<M> {
    /// Creates a Protobuf decoder for `M`.
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Decodes values that a schema registry's serializer has framed, and gives the handler the schema id
    /// too.
    pub fn framed(self) -> Framed<Self> {
        Framed::new(self)
    }
}

impl<M: prost::Message + Default + 'static> Decoder for Protobuf<M> {
    type Output = M;

    fn decode(&self, record: &Record) -> Result<M, Box<dyn Error + Send + Sync>> {
        let value = value(record)?;
        M::decode(value).map_err(|error| with_framing_advice(value, error))
    }
}

impl<M: prost::Message + Default + 'static> Default for Protobuf<M> {
    fn default() -> Self {
        Self::new()
    }
}

impl<M> fmt::Debug for Protobuf<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Protobuf<{}>", std::any::type_name::<M>())
    }
}
