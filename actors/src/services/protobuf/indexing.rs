//! The ways in which producers write the indexes of a message.

use crate::services::schema_registry::Part;

/// Whose way to number the nested messages of a Protobuf file applies. Pass it to `index_counting` of a
/// decoder or a subject.
///
/// Each `map` has a hidden nested message. Confluent's Java client does not count it, and its Go client does.
/// In `message Event { map<string, string> labels = 1; message Placed {} message Refunded {} }`, the indexes
/// `[0, 1]` mean `Refunded` to Java, and `Placed` to Go. They always agree on a message that is not nested.
/// There is also no difference if the registry has a descriptor instead of a text.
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
    /// Without a choice, Java's count applies, with a warning where another differs.
    pub counting: Option<IndexCounting>,
    /// Whether a frame may have no indexes.
    pub is_optional: bool,
}

/// Who gets an advice, and so how its settings are spelled.
#[derive(Clone, Copy)]
pub(super) enum Audience {
    Program,
    #[cfg(feature = "protobuf-json")]
    Console,
}

impl Audience {
    pub(super) fn counting(self, counting: IndexCounting) -> String {
        match self {
            Self::Program => format!("`.index_counting(IndexCounting::{counting:?})`"),
            #[cfg(feature = "protobuf-json")]
            Self::Console => {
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
            Self::Program => "`.optional_indexes()`",
            #[cfg(feature = "protobuf-json")]
            Self::Console => "--property protobuf.optional.indexes=true",
        }
    }

    /// Warns a reader that a producer may count a message in the `rival` way, and not in Java's.
    pub(super) fn warn_of_counting(self, rival: IndexCounting, topic: &str, part: Part, full_name: &str) {
        let [java, go, normalizing] = IndexCounting::ALL.map(|counting| self.counting(counting));

        let advice = if rival == IndexCounting::Go {
            format!(
                "use {go} if the producer uses Go and its own .proto file declares the maps first, or {java} \
                 if it uses Java; the manual's page on Protobuf has the other cases"
            )
        } else {
            format!("use {normalizing} for such a producer, {go} for one in Go, and otherwise {java}")
        };

        tracing::warn!(
            topic,
            "{} gives the nested message {full_name} other indexes, so one type of {part} may be read as \
             another; {advice}",
            rival.client()
        );
    }
}
