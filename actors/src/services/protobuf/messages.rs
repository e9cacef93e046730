//! Translates between the name of a message and its indexes in a file.
//!
//! The indexes are the positions of the message and of those that enclose it, outermost first. Enums do not
//! count. In this file, `Order` is `[0]`, `Refund` is `[1]`, and `Refund.Line` is `[1, 0]`:
//!
//! ```proto
//! message Order {}
//! enum State { OPEN = 0; }
//! message Refund { message Line {} }
//! ```

use std::collections::BTreeSet;

use kafka_troupe_proto::input::excerpt;
use kafka_troupe_proto::protobuf::{File, is_map_entry};
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FieldDescriptorProto};

use super::indexing::{IndexCounting, Indexing, Reading, SettingSyntax};
use crate::data::record::decoder::indexes::{may_lack_indexes, take_message_indexes};
use crate::services::schema_registry::{Flaw, Format, Located, MAX_QUOTED_BYTES, ParsedSchema, Sources};

/// How many of a file's messages an error lists.
const MAX_LISTED: usize = 10;

/// The messages that one file defines. A record cannot name a message of an imported file, unless its own
/// file only [forwards](File::forwards_to) to that one.
pub(super) struct Messages {
    package: String,
    top_level: Vec<Message>,
}

struct Message {
    name: String,
    kind: Kind,
    nested: Vec<Message>,
}

/// What decides who counts a message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Ordinary,
    /// The entry of a map, which a text defines with `option map_entry = true`.
    SpelledOutEntry,
    /// The message of a map or a group of a text, which does not spell it out.
    Hidden,
}

/// The message that a record names, with its data.
pub(super) struct Named<'r> {
    /// It is empty if the frame has none, and the message is then only assumed to be the file's first.
    pub(super) indexes: Vec<u32>,
    pub(super) full_name: String,
    pub(super) payload: &'r [u8],
}

enum BadIndexes {
    Malformed,
    OfNoMessage(Vec<u32>),
}

impl ParsedSchema for Messages {
    const FORMAT: Option<Format> = Some(Format::Protobuf);
    const TOLERATES_MISSING_REFERENCES: bool = true;

    fn needs_references(text: &str) -> bool {
        File::parse(text).is_ok_and(|file| file.forwards_to().is_some())
    }

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        const ADVICE: &str = "to read its records without checking their type, use `.framed()`";
        Self::of(&sources).map_err(|flaw| flaw.with_advice(ADVICE))
    }
}

impl Messages {
    pub(super) fn of(sources: &Sources) -> Result<Self, Flaw> {
        let mut file = File::parse(&sources.root.text)?;

        // Each reference is used once, so a cycle of imports ends.
        let mut unused: Vec<_> = sources.references.iter().collect();
        while let Some(path) = file.forwards_to() {
            file = match unused.iter().position(|source| source.name == path) {
                Some(position) => File::parse(&unused.swap_remove(position).text)?,
                None => File::built_in_outline(path).ok_or_else(|| {
                    let path = excerpt(path, MAX_QUOTED_BYTES);
                    Flaw::Unusable(format!(
                        "the file only imports {path:?}, which is not among its references in the registry"
                    ))
                })?,
            };
        }

        let File { descriptor, is_text, .. } = file;
        let top_level = Message::all(&descriptor.message_type, &[], is_text);
        Ok(Self { package: descriptor.package().to_owned(), top_level })
    }

    /// Returns the indexes of a message as they follow the schema id, or `None` if the file does not define
    /// that message.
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

    pub(super) fn defines(&self, full_name: &str) -> bool {
        self.indexes(full_name, IndexCounting::Java).is_some()
    }

    pub(super) fn has_several(&self) -> bool {
        self.top_level.len() > 1
    }

    /// Whether Go gives a message other indexes than Java.
    pub(super) fn is_counted_differently_by_go(&self, full_name: &str) -> bool {
        self.indexes(full_name, IndexCounting::Go) != self.indexes(full_name, IndexCounting::Java)
    }

    /// Returns the readings of the indexes that Java gives a message.
    pub(super) fn readings_of_javas_indexes(&self, full_name: &str) -> Vec<Reading> {
        let Some(indexes) = self.indexes(full_name, IndexCounting::Java) else { return Vec::new() };
        self.readings(&Vec::from_iter(indexes.into_iter().map(|index| index as u32)))
    }

    /// Returns each message that these indexes mean in some count, with the first such count. The entry of a
    /// map is left out, because nobody sends one.
    pub(super) fn readings(&self, indexes: &[u32]) -> Vec<Reading> {
        let mut readings = Vec::<Reading>::new();

        for counting in IndexCounting::ALL {
            let Some(full_name) = self.full_name(indexes, counting) else { continue };

            // This count gives no entry any indexes.
            let is_entry = self.indexes(&full_name, IndexCounting::NormalizingJava).is_none();
            if !is_entry && readings.iter().all(|known| known.full_name != full_name) {
                readings.push(Reading { counting, full_name });
            }
        }
        readings
    }

    fn indexes(&self, full_name: &str, counting: IndexCounting) -> Option<Vec<usize>> {
        let mut within_package = full_name;
        if !self.package.is_empty() {
            within_package = within_package.strip_prefix(&self.package)?.strip_prefix('.')?;
        }

        let mut indexes = Vec::new();
        let mut candidates = &self.top_level;
        for name in within_package.split('.') {
            let is_wanted = |message: &Message| message.name == name && message.kind != Kind::Hidden;
            let (index, message) =
                counted(candidates, counting).enumerate().find(|(_, message)| is_wanted(message))?;

            indexes.push(index);
            candidates = &message.nested;
        }
        Some(indexes)
    }

    /// Reads the indexes that follow a record's schema id, and finds their message. Without a chosen count,
    /// that is the first of their [`readings`](Self::readings), and the caller must check for others.
    pub(super) fn named_by<'r>(
        &self,
        located: &Located<'r>,
        indexing: Indexing,
    ) -> Result<Named<'r>, String> {
        let named = self.named_by_indexes(located, indexing.counting);

        // Fields that look like four or more indexes hardly ever lead to a message.
        if named.is_err()
            && indexing.is_optional
            && may_lack_indexes(located.header_rest, located.payload)
            && let Some(full_name) = self.full_name(&[0], IndexCounting::Java)
        {
            return Ok(Named { indexes: Vec::new(), full_name, payload: located.payload });
        }

        named.map_err(|bad_indexes| match bad_indexes {
            BadIndexes::Malformed => "its message indexes are invalid".to_owned(),
            BadIndexes::OfNoMessage(indexes) => {
                let indexes = format!("{indexes:?}");
                let indexes = excerpt(&indexes, MAX_QUOTED_BYTES);
                format!("the schema has no message at the indexes {indexes}; {}", self.listed())
            }
        })
    }

    fn named_by_indexes<'r>(
        &self,
        located: &Located<'r>,
        counting: Option<IndexCounting>,
    ) -> Result<Named<'r>, BadIndexes> {
        let mut payload = located.payload;
        let mut header_rest = located.header_rest;

        let after_id = header_rest.as_mut().unwrap_or(&mut payload);
        let indexes = take_message_indexes(after_id).ok_or(BadIndexes::Malformed)?;

        let full_name = match counting {
            Some(counting) => self.full_name(&indexes, counting),
            // All counts agree on a message that is not nested.
            None if indexes.len() == 1 => self.full_name(&indexes, IndexCounting::Java),
            None => self.readings(&indexes).into_iter().next().map(|reading| reading.full_name),
        };

        match full_name {
            Some(full_name) => Ok(Named { indexes, full_name, payload }),
            None => Err(BadIndexes::OfNoMessage(indexes)),
        }
    }

    /// Names the settings under which a record would be read differently. The text is empty, or begins with
    /// `; `.
    #[cold]
    pub(super) fn advice(&self, located: &Located<'_>, indexing: Indexing, syntax: SettingSyntax) -> String {
        let name_under = |indexing| self.named_by(located, indexing).ok().map(|named| named.full_name);
        let own_name = name_under(indexing);

        let mut advice = String::new();
        let mut advised_names = Vec::new();
        for counting in IndexCounting::ALL {
            let other_name = name_under(Indexing { counting: Some(counting), ..indexing });
            if other_name == own_name || advised_names.contains(&other_name) {
                continue;
            }

            if let Some(name) = &other_name {
                let name = excerpt(name, MAX_QUOTED_BYTES);
                let setting = syntax.counting(counting);
                advice +=
                    &format!("; if {} has written it, it is {name}, so use {setting}", counting.client());
            }
            advised_names.push(other_name);
        }

        if !advice.is_empty() && indexing.counting.is_some() {
            advice +=
                "; if no count fits all records, the producer must move these messages to the top level";
        }
        if !indexing.is_optional && may_lack_indexes(located.header_rest, located.payload) {
            advice += "; if the producer writes no indexes, as kafkajs does, add ";
            advice += syntax.optional_indexes();
        }
        advice
    }

    fn full_name(&self, indexes: &[u32], counting: IndexCounting) -> Option<String> {
        let mut full_name = String::with_capacity(64);
        full_name.push_str(&self.package);

        let mut candidates = &self.top_level;
        for index in indexes {
            let message = counted(candidates, counting)
                .nth(*index as usize)
                .filter(|message| message.kind != Kind::Hidden)?;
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
    messages.iter().filter(move |message| match message.kind {
        Kind::Ordinary => true,
        Kind::SpelledOutEntry => counting != IndexCounting::NormalizingJava,
        Kind::Hidden => counting == IndexCounting::Go,
    })
}

impl Message {
    /// Converts the messages of one scope, beside which these fields are declared.
    ///
    /// A descriptor has a message for each map and each group, and all clients that register a descriptor
    /// count them. So only a text has hidden ones. The group of an extension is not hidden, because Java
    /// never registers such a text.
    fn all(messages: &[DescriptorProto], fields: &[FieldDescriptorProto], is_text: bool) -> Vec<Self> {
        let groups = fields.iter().filter(|field| field.r#type == Some(Type::Group.into()));
        let groups: BTreeSet<&str> = groups.map(FieldDescriptorProto::type_name).collect();

        let convert = |message: &DescriptorProto| {
            let kind = match &message.options {
                _ if !is_text => Kind::Ordinary,
                _ if groups.contains(message.name()) => Kind::Hidden,
                // The parser sets `map_entry` only on the entries that it has added.
                Some(options) if options.map_entry() => Kind::Hidden,
                Some(options) if is_map_entry(options) => Kind::SpelledOutEntry,
                _ => Kind::Ordinary,
            };

            let nested = Self::all(&message.nested_type, &message.field, is_text);
            Self { name: message.name().to_owned(), kind, nested }
        };
        messages.iter().map(convert).collect()
    }
}

/// Whether what follows a schema id has the form of a message, with or without indexes.
pub(super) fn is_well_formed(after_id: &[u8]) -> bool {
    let is_message = |bytes: &[u8]| <() as prost::Message>::decode(bytes).is_ok();

    let mut after_indexes = after_id;
    let has_indexes = take_message_indexes(&mut after_indexes).is_some();
    (has_indexes && is_message(after_indexes)) || is_message(after_id)
}

/// Returns a full name as records have it. `prost::Name` puts a dot before the name of a message without a
/// package, unless prost-build has implemented it.
pub(super) fn without_leading_dot(full_name: &str) -> String {
    full_name.trim_start_matches('.').to_owned()
}
