//! Decodes keys and values to JSON with the schemas of a registry.

use std::fmt;

use kafka_troupe::Record;
use kafka_troupe::avro::{Avro, Generic, ReferenceVersion};
use kafka_troupe::decoder::Decoder as _;
use kafka_troupe::schema_registry::Registry;
use kafka_troupe_actors::decoder::json_payload;
use kafka_troupe_actors::schema_registry::console::{
    Format, FormatDetector, Indexing, MessagePrinter, avro_decoder,
};

use super::{Undecoded, compact_json};

/// A decoder of keys or of values in any format. A schema that is unknown or unusable fails like any
/// undecodable record, so `--skip-message-on-error` applies.
pub struct Registered {
    formats: FormatDetector,
    avro: Avro<Generic>,
    protobuf: MessagePrinter,
}

impl Registered {
    pub fn new(
        registry: &Registry,
        is_key: bool,
        indexing: Indexing,
        version: Option<ReferenceVersion>,
    ) -> Self {
        Self {
            formats: FormatDetector::new(registry, is_key),
            avro: avro_decoder(registry, is_key, version),
            protobuf: MessagePrinter::new(registry, is_key, indexing),
        }
    }

    /// Decodes `bytes`, which are the record's key or value. Without a `format`, that of the record's schema
    /// applies.
    pub fn decode(&self, record: &Record, bytes: &[u8], format: Option<Format>) -> Result<String, Undecoded> {
        let format = match format {
            Some(format) => format,
            None => self.formats.decode(record)?,
        };

        match format {
            Format::Avro => Ok(serde_json::to_string(&self.avro.decode(record)?)?),
            Format::Protobuf => self.protobuf.json(record),
            Format::Json => {
                compact_json(json_payload(bytes)).map_err(|why| self.formats.payload_error(record, &why))
            }
        }
    }
}

impl fmt::Debug for Registered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Registered")
    }
}

#[cfg(test)]
mod tests;
