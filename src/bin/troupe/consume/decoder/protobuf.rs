//! Decodes Protobuf messages to JSON, using a descriptor set.

use std::sync::Arc;

use kafka_troupe::files::{self, FileKind};
use kafka_troupe_actors::decoder::{protobuf_payload, protobuf_without_indexes};
use kafka_troupe_proto::input::excerpt;
use kafka_troupe_proto::protobuf::{Catalog, files_of_set};

/// The most names that an error lists.
const MAX_LISTED: usize = 200;

/// An error has only an excerpt of a longer list of names.
const MAX_LISTED_BYTES: usize = 4000;

/// A message type.
#[derive(Clone, Debug)]
pub struct Protobuf {
    types: Arc<Catalog>,
    full_name: String,
    /// Whether a message may follow its schema id without indexes.
    pub has_optional_indexes: bool,
}

impl Protobuf {
    /// Loads `FILE#package.Message`. The file is a `FileDescriptorSet`, as written by
    /// `protoc --include_imports --descriptor_set_out`.
    pub fn of(schema: &str) -> Result<Self, String> {
        let (file, message) = schema
            .rsplit_once('#')
            .ok_or_else(|| format!("protobuf:{schema}: must be protobuf:FILE#package.Message"))?;

        let bytes = files::read(file, FileKind::DescriptorSet).map_err(|error| error.to_string())?;
        let types = Catalog::new(files_of_set(&bytes).map_err(|why| format!("{file}: {why}"))?);

        if !types.has_message(message) {
            let known: Vec<String> = types.message_names().take(MAX_LISTED).collect();
            if known.is_empty() {
                return Err(format!(
                    "{file}: the descriptor set has no message; check that it is the right file"
                ));
            }
            return Err(format!(
                "{file}: unknown message {message}; use one of {}",
                excerpt(&known.join(", "), MAX_LISTED_BYTES)
            ));
        }
        Ok(Self { types: Arc::new(types), full_name: message.to_owned(), has_optional_indexes: false })
    }

    /// Decodes a message, which may follow a schema id, to Protobuf's canonical JSON.
    ///
    /// Most producers write the indexes of the message type between the id and the message. A message without
    /// them is refused unless `has_optional_indexes` is set, because its first field could pass for indexes.
    pub fn decode(&self, bytes: &[u8]) -> Result<String, String> {
        let json_of = |encoded| self.types.json(&self.full_name, encoded);

        let Some(after_id) = protobuf_without_indexes(bytes) else { return json_of(protobuf_payload(bytes)) };

        // What follows the id can be read in two ways: as the message, or as indexes and then the message.
        if self.has_optional_indexes {
            // The reading without indexes is preferred, and so is its error.
            return json_of(after_id).or_else(|why| json_of(protobuf_payload(bytes)).map_err(|_| why));
        }

        // The bytes are refused if they are valid without indexes, and the two readings differ.
        match (json_of(protobuf_payload(bytes)), json_of(after_id)) {
            (with_indexes, Ok(without_indexes)) if with_indexes.as_ref() != Ok(&without_indexes) => Err(
                "the message seems to follow its schema id without indexes, as kafkajs writes it; if so, \
                     add --property protobuf.optional.indexes=true"
                    .to_owned(),
            ),
            (with_indexes, _) => with_indexes,
        }
    }
}
