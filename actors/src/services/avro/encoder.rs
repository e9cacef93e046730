//! Encodes values with a registered schema.

use std::fmt;
use std::sync::Arc;

use apache_avro::types::Value;
use apache_avro::writer::datum::GenericDatumWriter;
use serde::Serialize;

use super::layout::Input;
use super::schema::Parsed;
use super::{AvroError, brief};

/// The first writer takes the text form of types that have two, such as a UUID, and the second takes their bytes.
type TextAndBinary<'s> = [GenericDatumWriter<'s>; 2];

self_cell::self_cell!(
    struct Writers {
        owner: Parsed,
        #[covariant]
        dependent: TextAndBinary,
    }
);

/// Encodes keys or values with one schema, and puts its id before each. It never contacts the registry, and clones are
/// cheap. Get one from a [`Subject`](super::Subject).
#[derive(Clone)]
pub struct Encoder {
    id: u32,
    writers: Arc<Writers>,
}

impl Encoder {
    pub(super) fn new(id: u32, schema: Parsed) -> Result<Self, String> {
        let writers = Writers::try_new(schema, |schema| {
            let writer = |is_text| schema.parts().writer(schema.parts().types[0], is_text);
            Ok::<_, String>([writer(true)?, writer(false)?])
        });
        Ok(Self { id, writers: Arc::new(writers?) })
    }

    /// Encodes a serde value, for [`Outgoing::value`](kafka_troupe_proto::Outgoing::value) or
    /// [`key`](kafka_troupe_proto::Outgoing::key). Fields are matched by name, and one that is missing takes its default.
    ///
    /// # Errors
    /// [`AvroError::Value`] if the value does not match the schema.
    pub fn encode(&self, value: &impl Serialize) -> Result<Vec<u8>, AvroError> {
        let [text, binary] = self.writers.borrow_dependent();
        let with = |writer: &GenericDatumWriter<'_>| self.framed(|out| writer.write_ser(out, value));
        with(text).or_else(|error| with(binary).map_err(|_| error))
    }

    /// Encodes a generic value.
    ///
    /// # Errors
    /// [`AvroError::Value`] if the value does not match the schema.
    pub fn encode_generic(&self, value: &Value) -> Result<Vec<u8>, AvroError> {
        self.framed(|out| self.writers.borrow_dependent()[0].write_value_ref(out, value))
    }

    /// The schema's id in the registry.
    pub fn schema_id(&self) -> u32 {
        self.id
    }

    fn framed(
        &self,
        write: impl FnOnce(&mut Vec<u8>) -> apache_avro::AvroResult<usize>,
    ) -> Result<Vec<u8>, AvroError> {
        let invalid =
            |why| AvroError::Value(format!("cannot encode the value with schema id {}: {why}", self.id));
        let mut out = Vec::with_capacity(128);
        out.push(0);
        out.extend(self.id.to_be_bytes());
        let prefix = out.len();
        write(&mut out).map_err(|error| invalid(brief(error)))?;
        if self.writers.borrow_owner().parts().is_raw() {
            let length = Input::new(&out[prefix..]).sized().map_err(|flaw| invalid(flaw.to_string()))?.len();
            out.drain(prefix..out.len() - length);
        }
        Ok(out)
    }
}

impl fmt::Debug for Encoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Encoder(schema id {})", self.id)
    }
}
