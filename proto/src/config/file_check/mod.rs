//! Reports how Troupe treats each line of a consumer.properties file.

use std::collections::BTreeMap;

use super::coordination::keys::{
    ALIASES, BRIDGE_DEFAULTS, CLIENT_WITHOUT_GROUP, DEFAULTS, MEMBERSHIP, OF_GROUPS, OF_POSITIONS, lookup,
};
use super::errors::{BACKSLASH, alternative, of_0_7};
use super::java_properties;
use super::old_consumer::{DIFFERENT, is_old};
use super::property::{AUTO_COMMIT, Effect, Known, advice, keys, properties};
use super::strays::{Previous, after_unfinished_comments};
use super::{ConfigError, ConsumerConfig, Coordination, Parsed, PropertyNotice, security_properties};
use crate::secrets::{HIDDEN, is_secret, without_credentials};

/// What Troupe does with a property.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum Treatment {
    /// Applied. In a group that uses ZooKeeper, it behaves as in the old consumer.
    ActedOn,
    /// Applied, with behaviour that differs from the old consumer's or another client's.
    ActedOnDifferently,
    /// Applied by Troupe, but unknown to the old consumer.
    New,
    /// Ignored, because Troupe does not need the property.
    NotNeeded,
    /// Ignored, because another line sets the same property.
    Overridden,
    /// Ignored without a warning, as in the old consumer, because the key starts with `external`.
    PassedOver,
    /// Ignored, because neither Troupe nor the old consumer uses the key.
    Unknown,
    /// The value is invalid, so a consumer does not start.
    Refused,
    /// The property is required but not set, so a consumer does not start.
    Missing,
}

impl Treatment {
    /// A short label for display.
    pub fn words(self) -> &'static str {
        match self {
            Self::ActedOn => "applied",
            Self::ActedOnDifferently => "applied differently",
            Self::New => "applied (new)",
            Self::NotNeeded => "not needed",
            Self::Overridden => "overridden",
            Self::PassedOver => "ignored",
            Self::Unknown => "unknown",
            Self::Refused => "refused",
            Self::Missing => "missing",
        }
    }

    /// Whether a consumer can start with a property that has this treatment.
    pub fn starts(self) -> bool {
        !matches!(self, Self::Refused | Self::Missing)
    }
}

/// A property in a file, and how Troupe treats it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct CheckedProperty {
    /// The line on which the property starts, from 1; `None` if it is not in the file.
    pub line: Option<usize>,
    /// The unescaped key. Empty if the line cannot be parsed, and hidden if it may be part of a secret.
    pub key: String,
    /// The unescaped value. Secrets and the values of unknown keys are hidden.
    pub value: Option<String>,
    /// How Troupe treats the property.
    pub treatment: Treatment,
    /// The reason, the difference from the old consumer, or a suggestion. May be empty.
    pub note: String,
    /// Troupe's default, if Troupe applies the property.
    pub default: Option<&'static str>,
    /// The old consumer's default, if it has the property and the group uses ZooKeeper.
    pub old_default: Option<&'static str>,
}

/// Checks the text of a consumer.properties file. Returns its properties in file order, then the missing ones. The file
/// is valid if [`Treatment::starts`] is true for all of them.
pub fn check_file(text: &str) -> Vec<CheckedProperty> {
    let lines: Vec<_> = java_properties::lines(text).collect();
    let mut last = BTreeMap::new();
    for (line, pair) in &lines {
        pair.iter().for_each(|(key, _)| {
            last.insert(key.as_str(), *line);
        });
    }
    // Only the lines that can be parsed are validated, so that a syntax error does not hide other errors.
    let pairs = lines.iter().flat_map(|(_, pair)| pair);
    let (parsed, problems) =
        pairs.fold(ConsumerConfig::builder(), |builder, (key, value)| builder.property(key, value)).finish();
    let (mut previous, backslashes) = (Previous::default(), java_properties::lost_backslashes(text));
    let strays = after_unfinished_comments(text);
    let checked = lines.iter().map(|(line, pair)| {
        let (key, value) = match pair {
            Ok(pair) => pair,
            Err(error) => {
                previous = Previous::UnfinishedSecret;
                return unreadable(*line, error);
            }
        };
        if strays.contains(line) {
            previous = Previous::UnfinishedSecret;
        }
        let shown = previous.shown(key, value);
        let (treatment, mut note) = match last[key.as_str()] {
            by if by != *line => (Treatment::Overridden, format!("overridden by line {by}")),
            _ => property(shown, &problems, &parsed, &last),
        };
        if treatment != Treatment::Refused && backslashes.iter().any(|notice| notice.key() == key) {
            note = if note.is_empty() { BACKSLASH.to_owned() } else { format!("{note}; {BACKSLASH}") };
        }
        checked(*line, shown, value, treatment, note)
    });
    let missing = problems.iter().filter_map(|problem| match problem {
        ConfigError::Missing { property } => Some(absent(
            property,
            Treatment::Missing,
            &format!("required, with no default{}", alternative(property)),
        )),
        // its default conflicts with a value in the file
        ConfigError::Invalid { property, reason } if !last.contains_key(property.as_str()) => {
            Some(absent(property, Treatment::Refused, reason))
        }
        _ => None,
    });
    checked.chain(missing).map(|property| with_defaults(property, parsed.config.coordination)).collect()
}

/// Fills in the defaults that apply under a coordination.
fn with_defaults(property: CheckedProperty, coordination: Coordination) -> CheckedProperty {
    let key = property.key.as_str();
    let ours = |key: &str| {
        let mut known = properties().chain(security_properties()).chain(super::registry_properties());
        known.find(|it| it.key == key && it.effect == Effect::Full).map(|it| it.default)
    };
    let old = Known::in_table(key).filter(|_| is_old(key)).map(|it| it.default);
    let (default, old_default) = match coordination {
        Coordination::None if MEMBERSHIP.contains(&key) || OF_GROUPS.contains(&key) => (None, None),
        Coordination::None if key == "client.id" => (Some(CLIENT_WITHOUT_GROUP), None),
        Coordination::Share if MEMBERSHIP.contains(&key) || OF_POSITIONS.contains(&key) => (None, None),
        Coordination::Kafka | Coordination::None | Coordination::Share => {
            (lookup(DEFAULTS, key).or_else(|| ours(lookup(ALIASES, key).unwrap_or(key))), None)
        }
        Coordination::Zookeeper if MEMBERSHIP.contains(&key) => (None, None),
        Coordination::Zookeeper => (ours(key), old),
        Coordination::Bridge => (lookup(BRIDGE_DEFAULTS, key).or_else(|| ours(key)), old),
    };
    CheckedProperty { default, old_default, ..property }
}

fn property(
    key: &str,
    problems: &[ConfigError],
    parsed: &Parsed,
    lines: &BTreeMap<&str, usize>,
) -> (Treatment, String) {
    let unless_refused = match parsed.report.iter().find(|notice| notice.key() == key) {
        Some(PropertyNotice::NotActedOn { about, .. }) => (Treatment::NotNeeded, (*about).to_owned()),
        Some(PropertyNotice::Differs { about, .. }) => (Treatment::ActedOnDifferently, (*about).to_owned()),
        Some(PropertyNotice::Overridden { by, .. }) => {
            (Treatment::Overridden, format!("{by} in line {} takes precedence", lines[by]))
        }
        _ => treated(key, parsed.config.coordination),
    };
    // only a program that uses the registry fails
    if let Err(error @ ConfigError::Invalid { property, .. }) = parsed.config.registry()
        && (key == property || key.strip_prefix("schema.registry.") == Some(property))
    {
        return (unless_refused.0, format!("the schema registry cannot be used: {error}"));
    }
    let refused: Vec<&str> = problems
        .iter()
        .filter_map(|problem| match problem {
            ConfigError::Invalid { property, reason } if property == key => Some(reason.as_str()),
            _ => None,
        })
        .collect();
    if refused.is_empty() { unless_refused } else { (Treatment::Refused, refused.join("; ")) }
}

fn treated(key: &str, coordination: Coordination) -> (Treatment, String) {
    if coordination != Coordination::Zookeeper && MEMBERSHIP.contains(&key) {
        return (Treatment::ActedOn, String::new());
    }
    match (coordination.uses_zookeeper(), lookup(ALIASES, key), Known::of(key)) {
        (false, Some(property), _) => (Treatment::ActedOn, format!("applied as {property}")),
        (false, _, Known::Property(_) | Known::Security | Known::Provider) => {
            (Treatment::ActedOn, String::new())
        }
        _ => compared_with_old_consumer(key),
    }
}

fn compared_with_old_consumer(key: &str) -> (Treatment, String) {
    match Known::of(key) {
        Known::Property(it) if it.effect == Effect::None => (Treatment::NotNeeded, it.about.to_owned()),
        Known::Property(_) if is_old(key) => match lookup(DIFFERENT, key) {
            Some(how) => (Treatment::ActedOnDifferently, how.to_owned()),
            None => (Treatment::ActedOn, String::new()),
        },
        Known::Renamed(_, successor) => (Treatment::Unknown, of_0_7(successor)),
        Known::External => {
            (Treatment::PassedOver, "keys that start with `external` are left to the application".to_owned())
        }
        Known::JavaAutoCommit => {
            (Treatment::New, format!("applied as {AUTO_COMMIT}; the old consumer ignores it"))
        }
        Known::Property(_) | Known::Security | Known::Provider => {
            (Treatment::New, "not a property of the old consumer".to_owned())
        }
        Known::No => (Treatment::Unknown, unknown(key)),
    }
}

fn unknown(key: &str) -> String {
    advice(key).unwrap_or_else(|| "not a property of Troupe or the old consumer".to_owned())
}

fn unreadable(line: usize, error: &ConfigError) -> CheckedProperty {
    let note = match error {
        ConfigError::Syntax { reason, .. } => reason.clone(),
        other => other.to_string(),
    };
    CheckedProperty { value: None, ..checked(line, "", "", Treatment::Refused, note) }
}

fn absent(key: &str, treatment: Treatment, note: &str) -> CheckedProperty {
    CheckedProperty { line: None, value: None, ..checked(0, key, "", treatment, note.to_owned()) }
}

fn checked(line: usize, key: &str, value: &str, treatment: Treatment, note: String) -> CheckedProperty {
    let is_known = key == "config.providers"
        || matches!(Known::of(key), Known::Renamed(..))
        || keys().any(|it| it == key);
    let is_url = key == "schema.registry.url" || key.ends_with("proxy");
    let value = if is_secret(key) || !is_known || (is_url && value.contains('@')) {
        HIDDEN.to_owned()
    } else {
        without_credentials(value.trim()).into_owned()
    };
    CheckedProperty {
        line: Some(line),
        key: key.to_owned(),
        value: Some(value),
        treatment,
        note,
        default: None,
        old_default: None,
    }
}

#[cfg(test)]
mod tests;
