//! Prints Protobuf messages for the console consumer, which has no generated code.
//!
//! ```text
//! 00 | 00 00 00 07 | 02 02   | 08 2a ...
//!      schema id     indexes   payload
//! ```
//!
//! The schema id names a `.proto` file in the registry, which is fetched and parsed once. The indexes name a
//! message of that file, here `[1]`, the second. The id and the indexes may stand in a header instead of this
//! *prefix*.

use std::sync::Arc;

use kafka_troupe_proto::input::excerpt;
use kafka_troupe_proto::protobuf::{Catalog, File};

use super::indexing::{Indexing, SettingSyntax};
use super::messages::{Messages, Named, is_well_formed};
use crate::data::record::Record;
use crate::services::schema_registry::{
    Decoded, Flaw, Format, Located, MAX_QUOTED_BYTES, ParsedSchema, Prepared, Registry, Sources, Warning,
    WriterSchemas,
};

/// Prints keys or values as JSON, with the files of a registry. No import is read from the disk or from
/// another server.
pub struct MessagePrinter {
    /// The files with which the records were written, by their schema ids.
    writers: WriterSchemas<Arc<Files>>,
    indexing: Indexing,
}

/// A file and its imports.
struct Files {
    /// Finds the name of a message by its indexes.
    messages: Messages,
    /// Prints a payload by the name of its message.
    types: Catalog,
}

impl ParsedSchema for Files {
    const FORMAT: Option<Format> = Some(Format::Protobuf);
    const TOLERATES_MISSING_REFERENCES: bool = true;

    fn needs_references(_text: &str) -> bool {
        true
    }

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        let messages = Messages::of(&sources)?;
        let root = File::parse(&sources.root.text)?;

        // An import that is missing or invalid only fails the records that use its types.
        let imports = sources.references.iter().rev().filter_map(|import| {
            let mut file = File::parse(&import.text).ok()?;
            file.descriptor.name = Some(import.name.clone());
            Some(file)
        });
        Ok(Self { messages, types: Catalog::new([root].into_iter().chain(imports)) })
    }
}

impl MessagePrinter {
    /// Creates a printer of keys or of values.
    pub fn new(registry: &Registry, is_key: bool, indexing: Indexing) -> Self {
        let writers = WriterSchemas::for_console(registry, is_key).preferring_prefix(is_well_formed);
        Self { writers, indexing }
    }

    /// Returns the key or the value of a record in Protobuf's canonical JSON.
    ///
    /// # Errors
    /// Those of a [`Decoder`](crate::data::record::decoder::Decoder).
    pub fn json(&self, record: &Record) -> Decoded<String> {
        self.writers.refuse_ciphertext(record)?;

        let located = self.writers.locate_prefix_first(record)?;
        self.writers.read(
            record,
            &located,
            |files| files,
            |writer| self.print(writer, &located, record.topic()),
        )
    }

    /// Prints a payload as the message that its indexes name in the `writer`'s file.
    fn print(&self, writer: &Prepared<Arc<Files>>, located: &Located<'_>, topic: &str) -> Decoded<String> {
        let Files { messages, types } = &*writer.schema;
        let with_advice =
            |why: String| why + &messages.advice(located, self.indexing, SettingSyntax::CommandLine);

        let named = messages.named_by(located, self.indexing);
        let Named { indexes, full_name, payload } =
            named.map_err(|why| self.writers.error(writer, &with_advice(why)))?;

        // The clients of Java and Go number nested messages differently, so `[0, 1]` may name two of them.
        let is_nested = indexes.len() > 1;
        if is_nested && self.indexing.counting.is_none() {
            let readings = messages.readings(&indexes);
            if readings.len() > 1 {
                let why = SettingSyntax::CommandLine.ambiguity(&readings);
                return Err(self.writers.ambiguity(writer, &why));
            }
        }

        if indexes.is_empty() && messages.has_several() {
            self.warn_of_assumed_type(&full_name, topic);
        }

        types.json(&full_name, payload).map_err(|why| self.writers.payload_error(writer, &with_advice(why)))
    }

    fn warn_of_assumed_type(&self, full_name: &str, topic: &str) {
        let name = excerpt(full_name, MAX_QUOTED_BYTES);

        if self.writers.is_first_warning(Warning::AssumedType, topic, &name) {
            tracing::warn!(
                topic,
                "a record has no indexes, so it is printed as {name}, the first message of its file; for \
                 another type, decode with protobuf:FILE#MESSAGE"
            );
        }
    }
}
