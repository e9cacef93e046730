//! Topic filters: the whitelists and blacklists of wildcard subscriptions, as Java regular expressions.
//!
//! Every member evaluates every member's filter, and all must get the same topics. A filter therefore either
//! behaves exactly as in `java.util.regex` or is rejected.

mod java_regex;

use std::sync::LazyLock;

use regex::{Captures, Regex};
use thiserror::Error;

/// Kafka's internal topics, which `exclude.internal.topics` (default true) excludes from wildcard
/// subscriptions.
pub const INTERNAL_TOPICS: &[&str] = &["__consumer_offsets", TRANSACTION_STATE];

/// The internal topics of Scala consumers before 0.11, for which `.*` also matches the transaction state
/// topic. See `troupe.internal.topics.peers`.
pub(crate) const INTERNAL_BEFORE_0_11: &[&str] = &["__consumer_offsets"];

/// The topic that stores transaction state, since Kafka 0.11.
pub(crate) const TRANSACTION_STATE: &str = "__transaction_state";

/// A compiled whitelist or blacklist.
///
/// Troupe rejects a filter that it would interpret differently from Java, and does not join a ZooKeeper group
/// in which another member uses one. If such a member joins later, the Troupe member keeps its partitions,
/// claims no more, and is failing until that member leaves.
#[derive(Clone, Debug)]
pub struct TopicFilter {
    kind: Kind,
    pattern: String,
    regex: Regex,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    WhiteList,
    BlackList,
}

/// Why a filter is refused.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TopicFilterError {
    /// The filter is not a valid Java regular expression. The old consumer reports "… is an invalid regex".
    #[error("topic filter {pattern:?} is not a regular expression: {reason}")]
    Invalid {
        /// The filter, normalised.
        pattern: String,
        /// Why the filter is invalid.
        reason: String,
    },
    /// The filter may be valid in Java, but this crate cannot evaluate it with the same result.
    #[error(
        "topic filter {pattern:?} uses {construct}, which this consumer does not support; rewrite the filter \
         without it"
    )]
    Unsupported {
        /// The filter, normalised.
        pattern: String,
        /// The unsupported construct.
        construct: String,
    },
}

impl TopicFilter {
    /// Allows the topics whose whole name matches `filter`. Spaces and surrounding quotes are removed.
    ///
    /// A comma means `|`, except in a repetition such as `{1,3}`. A ZooKeeper group and a bridge refuse such
    /// a repetition, because the Scala consumer replaces that comma too.
    pub fn white_list(filter: &str) -> Result<Self, TopicFilterError> {
        Self::new(Kind::WhiteList, filter)
    }

    /// Allows the topics whose whole name does not match `filter`, which is normalised first (see
    /// [`white_list`](Self::white_list)).
    pub fn black_list(filter: &str) -> Result<Self, TopicFilterError> {
        Self::new(Kind::BlackList, filter)
    }

    fn new(kind: Kind, filter: &str) -> Result<Self, TopicFilterError> {
        let pattern = normalise(filter);
        let regex = java_regex::compile(&pattern)?;
        Ok(Self { kind, pattern, regex })
    }

    /// Whether the filter selects `topic`. Always `false` for `kept_out`, the internal topics that the
    /// *evaluating* member excludes (`ConsumerConfig::kept_out_topics`).
    pub fn allows(&self, topic: &str, kept_out: &[&str]) -> bool {
        let wanted = self.regex.is_match(topic) == (self.kind == Kind::WhiteList);
        wanted && !kept_out.contains(&topic)
    }

    /// Whether the filter is a whitelist rather than a blacklist.
    pub fn is_white_list(&self) -> bool {
        self.kind == Kind::WhiteList
    }

    /// The normalised expression.
    pub fn pattern(&self) -> &str {
        &self.pattern
    }
}

/// Normalises a filter as the old consumer does: trims it, replaces `,` with `|`, and removes spaces and
/// surrounding quotes.
///
/// Only the comma of a repetition such as `{1,3}` stays, where the old consumer would fail.
pub(crate) fn normalise(filter: &str) -> String {
    // The escapes are matched so that `\{` begins no repetition, whereas `\\{` does.
    static COMMA_OR_KEPT: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r",|\\[\\{]|\{[0-9]+,[0-9]*\}").expect("this fixed pattern is valid"));

    // Java's `String.trim` removes every character up to U+0020.
    let trimmed = filter.trim_matches(|c: char| c <= ' ');
    let without_spaces = trimmed.replace(' ', "");
    let alternatives = COMMA_OR_KEPT.replace_all(&without_spaces, |found: &Captures<'_>| match &found[0] {
        "," => "|".to_owned(),
        kept => kept.to_owned(),
    });

    alternatives.trim_matches(['\'', '"']).to_owned()
}

#[cfg(test)]
mod tests;
