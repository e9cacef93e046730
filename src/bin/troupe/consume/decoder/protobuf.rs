//! Decodes Protobuf messages to JSON, using a descriptor set.

use kafka_troupe::files::{self, FileKind};
use kafka_troupe::proto::input::excerpt;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};

/// A message type.
#[derive(Clone, Debug)]
pub struct Protobuf(MessageDescriptor);

impl Protobuf {
    pub fn new(message: MessageDescriptor) -> Self {
        Self(message)
    }

    /// Loads `FILE#package.Message`. The file is a `FileDescriptorSet`, as written by `protoc --include_imports
    /// --descriptor_set_out`.
    pub fn of(schema: &str) -> Result<Self, String> {
        let (file, message) = schema
            .rsplit_once('#')
            .ok_or_else(|| format!("protobuf:{schema}: must be protobuf:FILE#package.Message"))?;
        let bytes = files::read(file, FileKind::DescriptorSet).map_err(|error| error.to_string())?;
        let pool = DescriptorPool::decode(bytes.as_slice()).map_err(|error| {
            format!("{file}: not a descriptor set (protoc --include_imports --descriptor_set_out): {error}")
        })?;
        let found = pool.get_message_by_name(message);
        found.map(Self).ok_or_else(|| {
            let known: Vec<_> = pool.all_messages().map(|message| message.full_name().to_owned()).collect();
            format!("{file}: unknown message {message}; use one of {}", excerpt(&known.join(", "), 4000))
        })
    }

    /// Decodes a message to Protobuf's canonical JSON.
    pub fn decode(&self, bytes: &[u8]) -> Result<String, String> {
        let not = |error: &dyn std::fmt::Display| format!("not a {}: {error}", self.0.full_name());
        let message = DynamicMessage::decode(self.0.clone(), bytes).map_err(|error| not(&error))?;
        serde_json::to_string(&message).map_err(|error| not(&error))
    }
}
