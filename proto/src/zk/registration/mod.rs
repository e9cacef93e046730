//! Registrations of members: `/consumers/<group>/ids/<consumer>`, which every member of the group reads.
//!
//! The encoding matches the Scala consumer of 0.8.2 to 0.11 byte for byte, because a member cannot rebalance
//! while any registration is unreadable to it. Kafka 1.0.1 and later escape a filter twice, which breaks
//! filters with a backslash. Troupe escapes a filter once. When it reads a filter that was escaped twice, it
//! keeps the extra backslashes, as the Scala members do.

mod read;

use std::fmt::Write;

use thiserror::Error;

use super::topic_filter::{TopicFilter, TopicFilterError};

pub use read::unreadable_before_1_0;

/// The topics that a member subscribes to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subscription {
    /// Topics by name, each with its number of streams (at least 1), in the order given.
    Static(Vec<(String, u32)>),
    /// Every topic that the filter matches.
    WhiteList {
        /// A regular expression, see [`TopicFilter`].
        filter: String,
        /// Number of streams, at least 1; each carries partitions of every matching topic.
        streams: u32,
    },
    /// Every topic that the filter does not match.
    BlackList {
        /// A regular expression, see [`TopicFilter`].
        filter: String,
        /// Number of streams, at least 1; each carries partitions of every topic that does not match.
        streams: u32,
    },
}

impl Subscription {
    /// Creates a filter subscription, in the form that the old consumer registers.
    pub fn matching(filter: &TopicFilter, streams: u32) -> Self {
        let pattern = filter.pattern().to_owned();
        if filter.is_white_list() {
            Self::WhiteList { filter: pattern, streams }
        } else {
            Self::BlackList { filter: pattern, streams }
        }
    }

    /// The compiled filter; `None` for topics by name.
    pub fn topic_filter(&self) -> Option<Result<TopicFilter, TopicFilterError>> {
        match self {
            Self::Static(_) => None,
            Self::WhiteList { filter, .. } => Some(TopicFilter::white_list(filter)),
            Self::BlackList { filter, .. } => Some(TopicFilter::black_list(filter)),
        }
    }

    /// The value of the field `pattern` in the registration.
    fn pattern(&self) -> &'static str {
        match self {
            Self::Static(_) => "static",
            Self::WhiteList { .. } => "white_list",
            Self::BlackList { .. } => "black_list",
        }
    }

    /// The fields of the object `subscription`: each topic, or the filter, with its number of streams.
    fn entries(&self) -> Vec<(&str, u32)> {
        match self {
            Self::Static(topics) => {
                topics.iter().map(|(topic, streams)| (topic.as_str(), *streams)).collect()
            }
            Self::WhiteList { filter, streams } | Self::BlackList { filter, streams } => {
                vec![(filter, *streams)]
            }
        }
    }
}

/// The registration of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Registration {
    /// The member's subscription.
    pub subscription: Subscription,
    /// The registration time in epoch milliseconds, or 0 if absent. No consumer uses it.
    pub(crate) timestamp: i64,
}

/// A registration that no consumer can read. Scala members cannot rebalance until the node is removed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "registration ids/{member} cannot be read: {reason}; Scala members cannot rebalance until that node is \
     removed"
)]
#[non_exhaustive]
pub struct RegistrationError {
    /// The member's consumer id: the name of its node.
    pub(crate) member: String,
    /// Why the registration is invalid.
    pub(crate) reason: String,
}

impl Registration {
    /// Creates a registration with `timestamp` in epoch milliseconds.
    pub fn new(subscription: Subscription, timestamp: i64) -> Self {
        Self { subscription, timestamp }
    }

    /// The data of the node, byte for byte what the Scala consumer would write.
    pub fn to_json(&self) -> String {
        let mut json = String::from(r#"{"version":1,"subscription":{"#);

        for (index, (name, streams)) in self.subscription.entries().into_iter().enumerate() {
            if index > 0 {
                json.push(',');
            }
            json.push('"');
            escape(name, &mut json);
            // Writing to a `String` cannot fail.
            let _ = write!(json, "\":{streams}");
        }

        let pattern = self.subscription.pattern();
        let _ = write!(json, r#"}},"pattern":"{pattern}","timestamp":"{}"}}"#, self.timestamp);

        json
    }

    /// Parses the registration of `member`, accepting exactly what the most lenient Scala consumer accepts.
    ///
    /// See [`unreadable_before_1_0`] for data that only older consumers reject. A valid Java filter that this
    /// crate does not support is accepted here, and fails in [`Subscription::topic_filter`].
    pub fn parse(member: &str, data: &[u8]) -> Result<Self, RegistrationError> {
        read::registration(data).map_err(|reason| RegistrationError { member: member.to_owned(), reason })
    }
}

/// Kafka's `JSONEscapeString`: escapes the slash and the control characters U+007F to U+009F too, in
/// lower-case hex.
fn escape(text: &str, json: &mut String) {
    for c in text.chars() {
        match c {
            '"' | '\\' | '/' => json.extend(['\\', c]),
            '\u{8}' => json.push_str("\\b"),
            '\u{c}' => json.push_str("\\f"),
            '\n' => json.push_str("\\n"),
            '\r' => json.push_str("\\r"),
            '\t' => json.push_str("\\t"),
            '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' => {
                let _ = write!(json, "\\u{:04x}", u32::from(c));
            }
            _ => json.push(c),
        }
    }
}

#[cfg(test)]
mod tests;
