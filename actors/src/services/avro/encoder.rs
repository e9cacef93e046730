//! Encodes values with a registered schema.

use std::fmt;
use std::sync::{Arc, Once};

use apache_avro::types::Value;
use kafka_troupe_proto::avro::{ByPosition, Error, Schema};
use kafka_troupe_proto::producer::note_encoder;
use serde::Serialize;

use super::AvroError;
use crate::services::schema_registry::subject::prefix;

/// The bytes that are allocated for an encoded value before its size is known.
const INITIAL_CAPACITY: usize = 128;

/// Encodes keys or values with one schema, and puts its id before each. It never contacts the registry, and
/// clones are cheap. Get one from a [`Subject`](super::Subject).
#[derive(Clone)]
pub struct Encoder {
    id: u32,
    schema: Arc<Schema>,
    /// Lets the encoder and its clones warn only once of a variant that is matched by its position.
    position_warning: Arc<Once>,
}

impl Encoder {
    pub(super) fn new(id: u32, schema: Schema) -> Self {
        let schema = Arc::new(schema);

        let noted = Arc::clone(&schema);
        note_encoder(id, schema.text(), move |payload| noted.fits(payload));

        Self { id, schema, position_warning: Arc::new(Once::new()) }
    }

    /// Encodes a serde value, for [`Outgoing::value`](kafka_troupe_proto::Outgoing::value) or
    /// [`key`](kafka_troupe_proto::Outgoing::key). Fields, branches and symbols are matched by name, and a
    /// field that is missing takes its default.
    ///
    /// A variant that names no branch of a union is matched by its position. The encoder logs one warning if
    /// it has chosen among several records in that way.
    ///
    /// # Errors
    /// [`AvroError::Value`] with the field's path if the schema cannot hold the value unchanged.
    pub fn encode(&self, value: &impl Serialize) -> Result<Vec<u8>, AvroError> {
        let mut out = self.prefix();
        let by_position = self.schema.write(value, &mut out).map_err(|why| self.error(&why))?;

        if let Some(ByPosition { variant, record }) = by_position {
            self.position_warning.call_once(|| {
                tracing::warn!(
                    schema_id = self.id,
                    variant,
                    record,
                    "a variant names no branch of its union, and is written as the record in its position; \
                     give it the name of its record with #[serde(rename)]"
                );
            });
        }
        Ok(out)
    }

    /// Encodes a generic value.
    ///
    /// # Errors
    /// [`AvroError::Value`] with the field's path if the schema cannot hold the value unchanged.
    pub fn encode_generic(&self, value: &Value) -> Result<Vec<u8>, AvroError> {
        let mut out = self.prefix();
        self.schema.write_generic(value, &mut out).map_err(|why| self.error(&why))?;
        Ok(out)
    }

    /// The schema's id in the registry.
    pub fn schema_id(&self) -> u32 {
        self.id
    }

    /// Returns a buffer that starts with the schema id.
    fn prefix(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(INITIAL_CAPACITY);
        out.extend(prefix(self.id));
        out
    }

    fn error(&self, why: &Error) -> AvroError {
        AvroError::Value(format!("cannot encode the value with schema id {}: {why}", self.id))
    }
}

impl fmt::Debug for Encoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Encoder(schema id {})", self.id)
    }
}
