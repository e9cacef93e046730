//! Values of any schema.

use std::fmt;
use std::sync::Arc;

use apache_avro::Schema;
use apache_avro::types::Value;
use kafka_troupe_proto::avro::{Error, Reader};
use serde::{Serialize, Serializer};

use crate::data::record::decoder::schema_id::SchemaId;

/// How one stream reads the records with one schema id.
pub(super) struct Reading {
    pub(super) id: SchemaId,
    pub(super) reader: Reader,
}

/// An Avro value with its schema, from [`Avro::generic`](super::Avro::generic).
///
/// `Display` and `Serialize` give plain JSON. A union is its branch's value, bytes are base64, and dates and
/// times are Avro's numbers. Decimals, UUIDs, `NaN` and the infinities are strings.
#[derive(Clone)]
pub struct Generic {
    /// The value, resolved to the reader's schema if the decoder has one.
    pub value: Value,
    reading: Arc<Reading>,
}

impl Generic {
    pub(super) fn read(reading: &Arc<Reading>, payload: &[u8]) -> Result<Self, Error> {
        Ok(Self { value: reading.reader.read_generic(payload)?, reading: Arc::clone(reading) })
    }

    /// The value's schema: the reader's if the decoder has one, and otherwise the writer's. In the name of a
    /// type, each character that `apache-avro` rejects is escaped, so `-` becomes `_u002d`.
    pub fn schema(&self) -> &Schema {
        self.reading.reader.schema().library()
    }

    /// The full name of the value's record, enum or fixed type, as its schema spells it. It tells the record
    /// types of a topic apart.
    pub fn type_name(&self) -> Option<&str> {
        self.reading.reader.schema().name()
    }

    /// The id of the writer's schema, unless the producer wrote a GUID.
    pub fn schema_id(&self) -> Option<u32> {
        self.reading.id.parts().0
    }
}

impl Serialize for Generic {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.reading.reader.schema().json(&self.value).serialize(serializer)
    }
}

impl fmt::Display for Generic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).unwrap_or_else(|error| error.to_string()))
    }
}

impl fmt::Debug for Generic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Generic({}, {self})", self.reading.id)
    }
}
