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
use kafka_troupe_proto::protobuf::File;
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FieldDescriptorProto, MessageOptions};

use super::indexing::{IndexCounting, Indexing, Settings};
use crate::data::record::decoder::indexes::{may_lack_indexes, take_message_indexes};
use crate::services::schema_registry::{Flaw, Format, Located, MAX_QUOTED_BYTES, ParsedSchema, Sources};

/// How many of a file's messages an error lists.
const MAX_LISTED: usize = 10;

/// The messages that one file defines. A record cannot name a message of an imported file, unless its own file only
/// [forwards](File::forwards_to) to that one.
pub(super) struct Messages {
    package: String,
    top_level: Vec<Message>,
}

struct Message {
    name: String,
    /// Whether it belongs to a map or a group of a text, which does not spell it out as a message.
    is_hidden: bool,
    nested: Vec<Message>,
}

/// The message that a record names, with its data.
pub(super) struct Named<'r> {
    pub(super) indexes: Vec<u32>,
    pub(super) full_name: String,
    pub(super) payload: &'r [u8],
}

impl ParsedSchema for Messages {
    const FORMAT: Option<Format> = Some(Format::Protobuf);

    fn needs_references(text: &str) -> bool {
        File::parse(text).is_ok_and(|file| file.forwards_to().is_some())
    }

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        const ADVICE: &str = "to read its records without checking their type, use `.framed()`";

        Self::of(&sources).map_err(|flaw| match flaw {
            Flaw::Invalid(why) => Flaw::Invalid(format!("{why}; {ADVICE}")),
            Flaw::Unusable(why) => Flaw::Unusable(format!("{why}; {ADVICE}")),
        })
    }
}

impl Messages {
    pub(super) fn of(sources: &Sources) -> Result<Self, Flaw> {
        let mut file = File::parse(&sources.root.text)?;

        // Each reference is used once, so a cycle of imports ends.
        let mut unused: Vec<_> = sources.references.iter().collect();
        while let Some(path) = file.forwards_to() {
            let Some(position) = unused.iter().position(|source| source.name == path) else {
                let path = excerpt(path, MAX_QUOTED_BYTES);
                return Err(Flaw::Unusable(format!(
                    "the file only imports {path:?}, but has no reference to it"
                )));
            };
            file = File::parse(&unused.swap_remove(position).text)?;
        }

        let File { descriptor, is_text, .. } = file;
        let top_level =
            descriptor.message_type.iter().map(|message| Message::new(message, is_text)).collect();
        Ok(Self { package: descriptor.package().to_owned(), top_level })
    }

    /// Returns the indexes of a message as they follow the schema id, or `None` if the file does not define that message.
    pub(super) fn encoded_indexes(&self, full_name: &str, counting: IndexCounting) -> Option<Vec<u8>> {
        let indexes = self.indexes(full_name, counting)?;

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

    /// Whether Java and Go give a message different indexes.
    pub(super) fn is_counted_differently(&self, full_name: &str) -> bool {
        self.indexes(full_name, IndexCounting::Java) != self.indexes(full_name, IndexCounting::Go)
    }

    fn indexes(&self, full_name: &str, counting: IndexCounting) -> Option<Vec<usize>> {
        let mut within_package = full_name;
        if !self.package.is_empty() {
            within_package = within_package.strip_prefix(&self.package)?.strip_prefix('.')?;
        }

        let mut indexes = Vec::new();
        let mut candidates = &self.top_level;
        for name in within_package.split('.') {
            let is_wanted = |message: &Message| message.name == name && !message.is_hidden;
            let (index, message) =
                counted(candidates, counting).enumerate().find(|(_, message)| is_wanted(message))?;

            indexes.push(index);
            candidates = &message.nested;
        }
        Some(indexes)
    }

    /// Reads the indexes that follow a record's schema id, and finds their message.
    pub(super) fn named_by<'r>(
        &self,
        located: &Located<'r>,
        indexing: Indexing,
    ) -> Result<Named<'r>, String> {
        let mut payload = located.payload;
        let mut header_rest = located.header_rest;

        let indexes = if indexing.is_optional && may_lack_indexes(header_rest, payload) {
            vec![0]
        } else {
            let after_id = header_rest.as_mut().unwrap_or(&mut payload);
            take_message_indexes(after_id).ok_or("its message indexes are invalid")?
        };

        let Some(full_name) = self.full_name(&indexes, indexing.counting.unwrap_or_default()) else {
            let indexes = format!("{indexes:?}");
            let indexes = excerpt(&indexes, MAX_QUOTED_BYTES);
            return Err(format!("the schema has no message at the indexes {indexes}; {}", self.listed()));
        };
        Ok(Named { indexes, full_name, payload })
    }

    /// Names the setting under which a record would be read differently, if there is one. The text begins with `; `.
    #[cold]
    pub(super) fn advice(
        &self,
        located: &Located<'_>,
        indexing: Indexing,
        settings: &Settings,
    ) -> Option<String> {
        let name_under = |indexing| self.named_by(located, indexing).ok().map(|named| named.full_name);

        let other = indexing.counting.unwrap_or_default().other();
        if let Some(other_name) = name_under(Indexing { counting: Some(other), ..indexing })
            && name_under(indexing).as_ref() != Some(&other_name)
        {
            let name = excerpt(&other_name, MAX_QUOTED_BYTES);
            let setting = if other == IndexCounting::Go { settings.go } else { settings.java };
            return Some(format!(
                "; if Confluent's {other:?} client has written it, it is {name}, so use {setting}"
            ));
        }

        let may_lack = !indexing.is_optional && may_lack_indexes(located.header_rest, located.payload);
        may_lack.then(|| {
            format!("; if the producer writes no indexes, as kafkajs does, add {}", settings.optional)
        })
    }

    fn full_name(&self, indexes: &[u32], counting: IndexCounting) -> Option<String> {
        let mut full_name = String::with_capacity(64);
        full_name.push_str(&self.package);

        let mut candidates = &self.top_level;
        for index in indexes {
            let message =
                counted(candidates, counting).nth(*index as usize).filter(|message| !message.is_hidden)?;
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

        let first = (0..MAX_LISTED as u32).map_while(|index| self.full_name(&[index], IndexCounting::Java));
        let mut names: Vec<String> =
            first.map(|name| excerpt(&name, MAX_QUOTED_BYTES).into_owned()).collect();
        if self.top_level.len() > MAX_LISTED {
            names.push("and more".to_owned());
        }
        format!("it defines {}", names.join(", "))
    }
}

/// Returns those of a message's nested messages, or of a file's messages, that have an index.
fn counted(messages: &[Message], counting: IndexCounting) -> impl Iterator<Item = &Message> {
    messages.iter().filter(move |message| counting == IndexCounting::Go || !message.is_hidden)
}

impl Message {
    /// A descriptor has a nested message for each map and each group, and all clients that register a descriptor count
    /// them. So only a text has hidden ones.
    fn new(descriptor: &DescriptorProto, is_text: bool) -> Self {
        let groups = descriptor.field.iter().filter(|field| field.r#type == Some(Type::Group.into()));
        let groups: BTreeSet<&str> = groups.map(FieldDescriptorProto::type_name).collect();

        // The parser sets `map_entry` only on the entries that it has added.
        let is_implied = |nested: &DescriptorProto| {
            let is_map_entry = nested.options.as_ref().is_some_and(MessageOptions::map_entry);
            is_map_entry || groups.contains(nested.name())
        };

        let nested = descriptor.nested_type.iter();
        let nested = nested
            .map(|nested| Self { is_hidden: is_text && is_implied(nested), ..Self::new(nested, is_text) });
        Self { name: descriptor.name().to_owned(), is_hidden: false, nested: nested.collect() }
    }
}

/// Returns a full name as records have it. `prost::Name` puts a dot before the name of a message without a package, unless
/// prost-build has implemented it.
pub(super) fn without_leading_dot(full_name: &str) -> String {
    full_name.trim_start_matches('.').to_owned()
}
