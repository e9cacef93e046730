//! The ways in which producers write the indexes of a message.

/// Whose way to number the nested messages of a Protobuf file applies. Pass it to `index_counting` of a decoder or a subject.
///
/// Each `map` has a hidden nested message. Confluent's Java client does not count it, and its Go client does. In
/// `message Event { map<string, string> labels = 1; message Placed {} message Refunded {} }`, the indexes `[0, 1]` mean
/// `Refunded` to Java, and `Placed` to Go. They always agree on a message that is not nested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum IndexCounting {
    /// Only the messages that the registry's text spells out count. This also fits a Go producer whose own `.proto` file
    /// declares its maps after its nested messages.
    #[default]
    Java,
    /// The hidden messages count too, in the order of the registry's text, where maps usually come first.
    Go,
}

impl IndexCounting {
    pub(super) fn other(self) -> Self {
        match self {
            Self::Java => Self::Go,
            Self::Go => Self::Java,
        }
    }
}

/// What a reader has been told of its producers' indexes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Indexing {
    /// Without a choice, Java's count applies, with a warning where Go's differs.
    pub counting: Option<IndexCounting>,
    /// Whether a frame may have no indexes, and then holds the file's first message.
    pub is_optional: bool,
}

/// How a reader's settings are spelled, for its advice.
pub(super) struct Settings {
    pub(super) java: &'static str,
    pub(super) go: &'static str,
    pub(super) optional: &'static str,
}

impl Settings {
    pub(super) const OF_LIBRARY: Self = Self {
        java: "`.index_counting(IndexCounting::Java)`",
        go: "`.index_counting(IndexCounting::Go)`",
        optional: "`.optional_indexes()`",
    };

    /// Warns a reader that a producer in Go may give a message other indexes.
    pub(super) fn warn_of_counting(&self, topic: &str, full_name: &str) {
        let Self { java, go, .. } = self;
        tracing::warn!(
            topic,
            "Confluent's Java and Go clients count the nested message {full_name} differently, so one type may be read as \
             another; use {go} if the producer uses Go and its .proto file declares the map before the nested messages, and \
             otherwise {java}"
        );
    }
}
