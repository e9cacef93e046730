//! The ways in which producers write the indexes of a message.

use kafka_troupe_proto::input::excerpt;

use crate::services::schema_registry::MAX_QUOTED_BYTES;

/// Whose way to number the nested messages of a Protobuf file applies. Pass it to `index_counting` of a
/// decoder or a subject.
///
/// Each `map` has a hidden nested message. Confluent's Java client does not count it, and its Go client does.
/// In `message Event { map<string, string> labels = 1; message Placed {} message Refunded {} }`, the indexes
/// `[0, 1]` mean `Refunded` to Java, and `Placed` to Go. They always agree on a message that is not nested.
/// There is also no difference if the registry has a descriptor instead of a text.
///
/// Without a choice, a record whose indexes can mean two messages stops its partition. The entry of a map is
/// no such message, because nobody sends one. So `[0, 0]` is `Placed` above, and `[0, 2]` is `Refunded`.
///
/// | The other client | Choose |
/// |---|---|
/// | Uses Java | `Java` |
/// | Writes with Java and `normalize.schemas=true`, through Karapace or Apicurio | `NormalizingJava` |
/// | Reads with Go | `Go` |
/// | Writes with Go, and its own `.proto` file declares the maps before the nested messages | `Go` |
/// | Writes with Go, and declares the maps after them | `Java`, because Go counts in the order of that file |
/// | Writes with Go, and declares a map between them | No choice is right, and Go misreads these records itself. Move the messages to the top level. |
/// | Writes through Confluent's server, which normalizes for Python, or for a Java client that has not asked for it | As for a writer in Go |
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum IndexCounting {
    /// Only the messages that the registry's text spells out count. This also fits a Go producer whose own
    /// `.proto` file declares its maps after its nested messages.
    #[default]
    Java,
    /// The hidden messages count too, in the order of the registry's text, where maps usually come first.
    Go,
    /// No entry of a map counts, even if the registry's text spells it out. Java writes such indexes with
    /// `normalize.schemas=true`, and Karapace and Apicurio then keep the entries in the text.
    NormalizingJava,
}

impl IndexCounting {
    pub(super) const ALL: [Self; 3] = [Self::Java, Self::Go, Self::NormalizingJava];

    /// Who counts in this way.
    pub(super) fn client(self) -> &'static str {
        match self {
            Self::Java => "Confluent's Java client",
            Self::Go => "Confluent's Go client",
            Self::NormalizingJava => "Confluent's Java client with normalize.schemas=true",
        }
    }
}

/// What a reader has been told of its producers' indexes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Indexing {
    /// Without a choice, indexes must mean the same message in every count in which they mean one.
    pub counting: Option<IndexCounting>,
    /// Whether a frame may have no indexes.
    pub is_optional: bool,
}

/// How an error spells the settings that it recommends.
#[derive(Clone, Copy)]
pub(super) enum SettingSyntax {
    /// As methods of a decoder.
    Rust,
    /// As flags of the console consumer.
    #[cfg(feature = "protobuf-json")]
    CommandLine,
}

impl SettingSyntax {
    pub(super) fn counting(self, counting: IndexCounting) -> String {
        match self {
            Self::Rust => format!("`.index_counting(IndexCounting::{counting:?})`"),
            #[cfg(feature = "protobuf-json")]
            Self::CommandLine => {
                let value = match counting {
                    IndexCounting::Java => "java",
                    IndexCounting::Go => "go",
                    IndexCounting::NormalizingJava => "normalizing-java",
                };
                format!("--property protobuf.index.counting={value}")
            }
        }
    }

    pub(super) fn optional_indexes(self) -> &'static str {
        match self {
            Self::Rust => "`.optional_indexes()`",
            #[cfg(feature = "protobuf-json")]
            Self::CommandLine => "--property protobuf.optional.indexes=true",
        }
    }

    /// Explains that a record's indexes have these readings, and how to choose one.
    pub(super) fn ambiguity(self, readings: &[Reading]) -> String {
        let describe = |Reading { counting, full_name }: &Reading| {
            format!("{} to {}", excerpt(full_name, MAX_QUOTED_BYTES), counting.client())
        };
        let meanings = Vec::from_iter(readings.iter().map(describe)).join(", and ");
        let [java, go, normalizing] = IndexCounting::ALL.map(|counting| self.counting(counting));

        format!(
            "its indexes mean {meanings}; add {java} if the producer uses Java, {normalizing} if it also has \
             normalize.schemas=true, or {go} if it uses Go and its own .proto file declares the maps first; \
             the documentation of IndexCounting has the other cases"
        )
    }
}

/// The message that a record's indexes mean in one count.
pub(super) struct Reading {
    pub(super) counting: IndexCounting,
    pub(super) full_name: String,
}
