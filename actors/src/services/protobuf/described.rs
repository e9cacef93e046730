//! Finds the type of a Protobuf message for the console consumer, which has no generated code.

use std::sync::Arc;

use super::messages::{Messages, Named};
use crate::data::record::Record;
use crate::services::schema_registry::{
    Decoded, Flaw, Format, ParsedSchema, Registry, Sources, WriterSchemas,
};

/// Gives each message with the files that define it. An unknown schema id makes a record undecodable.
pub struct MessageDescriber(WriterSchemas<Arc<Files>>);

/// A Protobuf message with the files that define it.
#[non_exhaustive]
pub struct DescribedMessage<'r> {
    /// The file and its imports. Records with the same schema share them.
    pub sources: Arc<Sources>,
    /// The name of the message's type, with its package.
    pub full_name: String,
    /// The encoded message.
    pub payload: &'r [u8],
}

struct Files {
    sources: Arc<Sources>,
    messages: Messages,
}

impl ParsedSchema for Files {
    const FORMAT: Option<Format> = Some(Format::Protobuf);
    const NEEDS_REFERENCES: bool = true;

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        let messages = Messages::of(&sources.root.text)?;
        Ok(Self { sources: Arc::new(sources), messages })
    }
}

impl MessageDescriber {
    /// Creates a describer of keys or of values.
    pub fn new(registry: &Registry, is_key: bool) -> Self {
        Self(WriterSchemas::for_console(registry, is_key))
    }

    /// Describes the key or the value of a record.
    ///
    /// # Errors
    /// Those of a [`Decoder`](crate::data::record::decoder::Decoder).
    pub fn describe<'r>(&self, record: &'r Record) -> Decoded<DescribedMessage<'r>> {
        let located = self.0.part.locate_prefix_first(record)?;

        let describe = |files: &Arc<Files>| {
            let named = files.messages.named_by(&located);
            let Named { full_name, payload } = named.map_err(|why| self.0.error(located.id, &why))?;
            Ok(DescribedMessage { sources: Arc::clone(&files.sources), full_name, payload })
        };
        self.0.read(record, &located, |files| files, describe)
    }
}
