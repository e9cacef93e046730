//! Configuration errors and warnings.

use std::fmt;

use thiserror::Error;

use super::property::advice;
use crate::input::{InputError, excerpt};
use crate::secrets::without_credentials;

/// The approximate number of bytes to which the reason of an error is shortened.
const MAX_REASON_BYTES: usize = 400;
/// The approximate number of bytes to which a warning shortens an unknown key or variable.
const MAX_NAME_BYTES: usize = 160;

/// An error in a configuration.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// A required property is not set.
    #[error("missing required property {}", missing(.property))]
    Missing {
        /// The property.
        property: &'static str,
    },
    /// A property has an invalid value.
    #[error("property `{property}`: {reason}")]
    Invalid {
        /// The property.
        property: String,
        /// What is wrong with its value.
        reason: String,
    },
    /// A property has no effect, which is an error in strict mode.
    #[error("{0}")]
    NoEffect(PropertyNotice),
    /// Text that is not in the format of Java properties.
    #[error("line {line} of the properties: {reason}")]
    Syntax {
        /// The line, from 1.
        line: usize,
        /// Why the line is invalid.
        reason: String,
    },
    /// The whole properties file is invalid.
    #[error("{0}")]
    File(InputError),
}

/// The end of a sentence that names what can be set instead of a missing property. Empty if nothing can.
pub(super) fn alternative_to(property: &str) -> &'static str {
    if property == "zookeeper.connect" { " (or `bootstrap.servers`, for a broker group)" } else { "" }
}

/// Names a missing property in its error.
///
/// `zookeeper.connect` is reported as missing only if `bootstrap.servers` is missing too. Most groups need
/// the latter, so the error names it first.
fn missing(property: &str) -> String {
    match property {
        "zookeeper.connect" => {
            "`bootstrap.servers` (or `zookeeper.connect`, for a ZooKeeper group)".to_owned()
        }
        _ => format!("`{property}`"),
    }
}

impl ConfigError {
    pub(super) fn invalid(property: &str, reason: impl Into<String>) -> Self {
        let reason = excerpt(&reason.into(), MAX_REASON_BYTES).into_owned();
        Self::Invalid { property: property.to_owned(), reason }
    }

    /// The property that the error concerns, if any.
    pub fn property(&self) -> Option<&str> {
        match self {
            Self::Missing { property } => Some(property),
            Self::Invalid { property, .. } => Some(property),
            Self::NoEffect(notice) => Some(notice.key()),
            Self::Syntax { .. } | Self::File(_) => None,
        }
    }
}

/// All errors in a configuration. Never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigErrors(pub(super) Vec<ConfigError>);

impl ConfigErrors {
    /// The errors in order: parse errors, missing or out-of-range values, then conflicts between properties.
    pub fn problems(&self) -> &[ConfigError] {
        &self.0
    }
}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const MOST_SHOWN: usize = 20;

        let mut problems: Vec<String> = self.0.iter().take(MOST_SHOWN).map(ToString::to_string).collect();
        if self.0.len() > MOST_SHOWN {
            let omitted = self.0.len() - MOST_SHOWN;
            problems.push(format!("and {omitted} more; `troupe config check --output json` lists all"));
        }
        f.write_str(&problems.join("\n"))
    }
}

impl std::error::Error for ConfigErrors {}

/// A warning about a property that has no effect or an unexpected one, or that was given under another name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PropertyNotice {
    /// An unknown key. The message starts with the old consumer's words, and suggests the nearest known key.
    ///
    /// No message shows the value of an unknown key. A line that may be part of a secret counts as an unknown
    /// key, and is shown as `[hidden]`. That applies to a word without a value, to a key with unusual
    /// characters, and to most unknown keys directly after a secret. In a file, it also applies to the line
    /// after a comment such as `#sasl.password=`. In any other position, a password of the form `word=word`
    /// looks like a property, and its first word is shown.
    NotValid {
        /// The key as given, or `[hidden]` if it may be part of a secret.
        key: String,
    },
    /// A known property that has no effect in this configuration.
    NotActedOn {
        /// The key.
        key: &'static str,
        /// Why the property is ignored, and what replaces it.
        about: &'static str,
    },
    /// A Kafka 0.7 property, which Kafka 0.8 and later also ignore.
    Renamed {
        /// The key.
        key: &'static str,
        /// The property that replaced the key, if any.
        successor: Option<&'static str>,
    },
    /// The Java consumer's name for a property. Its value is applied.
    #[non_exhaustive]
    Alias {
        /// The key as given.
        key: &'static str,
        /// The property that it sets.
        property: &'static str,
    },
    /// The Java consumer's name for a property that is also set under its own name. Its value is ignored.
    #[non_exhaustive]
    Overridden {
        /// The key as given.
        key: &'static str,
        /// The property that takes precedence.
        by: &'static str,
    },
    /// A value in a file has a single backslash, which Java reads as an escape and librdkafka keeps. Java's
    /// reading applies.
    #[non_exhaustive]
    Backslash {
        /// The key.
        key: &'static str,
    },
    /// An environment variable that has the prefix but names no known property.
    #[non_exhaustive]
    UnknownVariable {
        /// The key that the name stands for.
        key: String,
        /// The variable's name.
        variable: String,
    },
    /// A value that is applied, but gives another guarantee than in another client.
    #[non_exhaustive]
    Differs {
        /// The key.
        key: &'static str,
        /// What differs, and how to get the other client's behaviour.
        about: &'static str,
    },
}

/// The advice of [`PropertyNotice::Backslash`].
pub(super) const BACKSLASH: &str = r"a single backslash starts an escape, as in Java; to keep it, write \\";

/// The warnings that `build` could not return. They are not a setting, so they do not affect `==`.
#[derive(Clone, Debug, Default, Eq)]
pub(super) struct Unreported(pub Vec<PropertyNotice>);

impl PartialEq for Unreported {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl PropertyNotice {
    /// The key as given.
    pub fn key(&self) -> &str {
        match self {
            Self::NotValid { key } | Self::UnknownVariable { key, .. } => key,
            Self::NotActedOn { key, .. }
            | Self::Differs { key, .. }
            | Self::Renamed { key, .. }
            | Self::Alias { key, .. }
            | Self::Backslash { key }
            | Self::Overridden { key, .. } => key,
        }
    }
}

impl fmt::Display for PropertyNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotValid { key } => {
                write!(f, "Property {} is not valid", excerpt(&without_credentials(key), MAX_NAME_BYTES))?;
                write_advice(f, key)
            }
            Self::UnknownVariable { key, variable } => {
                write!(f, "Variable {} sets no property", excerpt(variable, MAX_NAME_BYTES))?;
                write_advice(f, key)
            }
            Self::Backslash { key } => write!(f, "Property {key} lost a backslash: {BACKSLASH}"),
            Self::Alias { key, property } => write!(f, "Property {key} is applied as {property}"),
            Self::Overridden { key, by } => {
                write!(f, "Property {key} is ignored: {by} is also set and takes precedence")
            }
            Self::Differs { key, about } => write!(f, "Property {key} is applied differently: {about}"),
            Self::NotActedOn { key, about } => write!(f, "Property {key} is ignored: {about}"),
            Self::Renamed { key, successor } => {
                write!(f, "Property {key} is not valid: {}", advice_for_0_7_key(*successor))
            }
        }
    }
}

/// Appends the advice for an unknown key, if there is any.
fn write_advice(f: &mut fmt::Formatter<'_>, key: &str) -> fmt::Result {
    match advice(key) {
        Some(advice) => write!(f, ": {advice}"),
        None => Ok(()),
    }
}

/// Advice for a key of Kafka 0.7.
pub(super) fn advice_for_0_7_key(successor: Option<&str>) -> String {
    match successor {
        Some(successor) => format!("obsolete Kafka 0.7 property; use {successor}"),
        None => "obsolete Kafka 0.7 property with no replacement".to_owned(),
    }
}
