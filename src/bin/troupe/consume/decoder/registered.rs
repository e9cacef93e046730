//! Decodes keys and values to JSON with the schemas of a registry.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use kafka_troupe::actors::schema_registry::console::{Format, FormatDetector, MessageDescriber, Sources};
use kafka_troupe::avro::{Avro, Generic};
use kafka_troupe::decoder::json_payload;
use kafka_troupe::schema_registry::Registry;
use kafka_troupe::{Decoder as _, Record};
use prost_reflect::DescriptorPool;

use super::protobuf::Protobuf;
use super::{Undecoded, compact_json, linking};

/// The most Protobuf schemas that stay linked.
const MAX_LINKED: usize = 1000;

/// A decoder of keys or of values in any format. An unknown schema id fails like any undecodable record, so
/// `--skip-message-on-error` applies.
pub struct Registered {
    part: &'static str,
    formats: FormatDetector,
    avro: Avro<Generic>,
    messages: MessageDescriber,
    /// The Protobuf schemas so far, by the address of their sources.
    linked: Mutex<HashMap<usize, Linked>>,
}

struct Linked {
    /// Keeps the address from being reused.
    _sources: Arc<Sources>,
    pool: Result<DescriptorPool, String>,
}

impl Registered {
    pub fn new(registry: &Registry, is_key: bool) -> Self {
        let avro = Avro::generic(registry).unknown_schemas_are_undecodable();
        Self {
            part: if is_key { "key" } else { "value" },
            formats: FormatDetector::new(registry, is_key),
            avro: if is_key { avro.key() } else { avro },
            messages: MessageDescriber::new(registry, is_key),
            linked: Mutex::default(),
        }
    }

    /// Decodes `bytes`, which are the record's key or value. Without a `format`, that of the record's schema applies.
    pub fn decode(&self, record: &Record, bytes: &[u8], format: Option<Format>) -> Result<String, Undecoded> {
        let format = match format {
            Some(format) => format,
            None => self.formats.decode(record)?,
        };

        match format {
            Format::Avro => Ok(serde_json::to_string(&self.avro.decode(record)?)?),
            Format::Protobuf => self.decode_protobuf(record),
            Format::Json => compact_json(json_payload(bytes)).map_err(|why| self.error(&why)),
        }
    }

    fn decode_protobuf(&self, record: &Record) -> Result<String, Undecoded> {
        let message = self.messages.describe(record)?;

        let pool = self.pool_of(&message.sources).map_err(|why| self.error(&why))?;
        let Some(descriptor) = pool.get_message_by_name(&message.full_name) else {
            return Err(self.error(&format!("the schema has no message {}", message.full_name)));
        };

        Protobuf::new(descriptor).decode(message.payload).map_err(|why| self.error(&why))
    }

    fn pool_of(&self, sources: &Arc<Sources>) -> Result<DescriptorPool, String> {
        let mut linked = self.linked.lock().unwrap_or_else(PoisonError::into_inner);
        if linked.len() > MAX_LINKED {
            linked.clear();
        }

        let link = || Linked { _sources: Arc::clone(sources), pool: linking::link(sources) };
        linked.entry(Arc::as_ptr(sources).addr()).or_insert_with(link).pool.clone()
    }

    fn error(&self, why: &str) -> Undecoded {
        format!("{}: {why}", self.part).into()
    }
}

impl fmt::Debug for Registered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Registered({})", self.part)
    }
}
