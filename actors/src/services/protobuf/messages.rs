//! Translates between the name of a message and its indexes in a file.
//!
//! The indexes are the positions of the message and of those that enclose it, outermost first. Enums do not count. In this
//! file, `Order` is `[0]`, `Refund` is `[1]`, and `Refund.Line` is `[1, 0]`:
//!
//! ```proto
//! message Order {}
//! enum State { OPEN = 0; }
//! message Refund { message Line {} }
//! ```

use std::collections::BTreeSet;

use kafka_troupe_proto::input::excerpt;
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FieldDescriptorProto, MessageOptions};

use super::file::File;
use crate::data::record::decoder::take_message_indexes;
use crate::services::schema_registry::{Flaw, Format, Located, MAX_QUOTED_BYTES, ParsedSchema, Sources};

/// How many of a file's messages an error lists.
const MAX_LISTED: usize = 10;

/// The messages that one file defines. A record cannot name a message of an imported file.
pub(super) struct Messages {
    package: String,
    top_level: Vec<Message>,
}

struct Message {
    name: String,
    nested: Vec<Message>,
}

/// The message that a record names, with its data.
pub(super) struct Named<'r> {
    pub(super) full_name: String,
    pub(super) payload: &'r [u8],
}

impl ParsedSchema for Messages {
    const FORMAT: Option<Format> = Some(Format::Protobuf);
    const NEEDS_REFERENCES: bool = false;

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        Ok(Self::of(&sources.root.text)?)
    }
}

impl Messages {
    pub(super) fn of(schema: &str) -> Result<Self, String> {
        let File { descriptor, is_text } = File::parse("schema", schema)?;

        let top_level =
            descriptor.message_type.iter().map(|message| Message::new(message, is_text)).collect();
        Ok(Self { package: descriptor.package().to_owned(), top_level })
    }

    /// Returns the indexes of a message as they follow the schema id, or `None` if the file does not define that message.
    pub(super) fn encoded_indexes(&self, full_name: &str) -> Option<Vec<u8>> {
        let indexes = self.indexes(full_name)?;

        // the most common case has a short form
        if indexes == [0] {
            return Some(vec![0]);
        }

        let mut encoded = Vec::new();
        for number in [indexes.len()].into_iter().chain(indexes) {
            // the zigzag form of a number that is not negative
            let zigzag = number * 2;
            prost::encode_length_delimiter(zigzag, &mut encoded).ok()?;
        }
        Some(encoded)
    }

    fn indexes(&self, full_name: &str) -> Option<Vec<usize>> {
        // `prost::Name` puts a dot before the name of a message without a package, unless prost-build has implemented it.
        let mut within_package = full_name.trim_start_matches('.');
        if !self.package.is_empty() {
            within_package = within_package.strip_prefix(&self.package)?.strip_prefix('.')?;
        }

        let mut indexes = Vec::new();
        let mut candidates = &self.top_level;
        for name in within_package.split('.') {
            let index = candidates.iter().position(|message| message.name == name)?;
            indexes.push(index);
            candidates = &candidates[index].nested;
        }
        Some(indexes)
    }

    /// Reads the indexes that follow a record's schema id, and finds their message.
    pub(super) fn named_by<'r>(&self, located: &Located<'r>) -> Result<Named<'r>, String> {
        let mut payload = located.payload;
        let mut header_rest = located.header_rest;
        let after_id = header_rest.as_mut().unwrap_or(&mut payload);
        let indexes = take_message_indexes(after_id).ok_or("its message indexes are invalid")?;

        let Some(full_name) = self.full_name(&indexes) else {
            let indexes = format!("{indexes:?}");
            let indexes = excerpt(&indexes, MAX_QUOTED_BYTES);
            return Err(format!("the schema has no message at the indexes {indexes}; {}", self.listed()));
        };
        Ok(Named { full_name, payload })
    }

    fn full_name(&self, indexes: &[u32]) -> Option<String> {
        let mut full_name = self.package.clone();
        let mut candidates = &self.top_level;

        for index in indexes {
            let message = candidates.get(*index as usize)?;
            if !full_name.is_empty() {
                full_name.push('.');
            }
            full_name.push_str(&message.name);
            candidates = &message.nested;
        }
        Some(full_name)
    }

    /// Lists the first messages of the file, for an error.
    pub(super) fn listed(&self) -> String {
        if self.top_level.is_empty() {
            return "it defines no message".to_owned();
        }

        let first =
            (0..self.top_level.len().min(MAX_LISTED) as u32).filter_map(|index| self.full_name(&[index]));
        let mut names: Vec<String> =
            first.map(|name| excerpt(&name, MAX_QUOTED_BYTES).into_owned()).collect();
        if self.top_level.len() > MAX_LISTED {
            names.push("and more".to_owned());
        }
        format!("it defines {}", names.join(", "))
    }
}

impl Message {
    /// A descriptor has a nested message for each map and each group, and clients that register a descriptor count them.
    /// Java counts the messages that a text spells out. For `message A { map<string, string> m = 1; message B {} }`, `B` is
    /// therefore `[0, 0]` if the registry has the text, and `[0, 1]` if it has the descriptor.
    fn new(descriptor: &DescriptorProto, is_text: bool) -> Self {
        let groups = descriptor.field.iter().filter(|field| field.r#type == Some(Type::Group.into()));
        let groups: BTreeSet<&str> = groups.map(FieldDescriptorProto::type_name).collect();

        // The parser interprets no option of the text, so `map_entry` is only set on the entries that it has added.
        let is_implied = |nested: &DescriptorProto| {
            let is_map_entry = nested.options.as_ref().is_some_and(MessageOptions::map_entry);
            is_map_entry || groups.contains(nested.name())
        };

        let counted = descriptor.nested_type.iter().filter(|nested| !(is_text && is_implied(nested)));
        Self {
            name: descriptor.name().to_owned(),
            nested: counted.map(|nested| Self::new(nested, is_text)).collect(),
        }
    }
}
