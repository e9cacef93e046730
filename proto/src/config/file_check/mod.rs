//! Reports how Troupe treats each line of a consumer.properties file.

use std::collections::BTreeMap;

use super::coordination::keys::{
    ALIASES, BRIDGE_DEFAULTS, CLIENT_ID_WITHOUT_GROUP, DEFAULTS, IGNORED_IN_SHARE_GROUP,
    IGNORED_WITHOUT_GROUP, MEMBERSHIP, REFRESH_INTERVAL, lookup,
};
use super::errors::{BACKSLASH, advice_for_0_7_key, alternative_to};
use super::finish::Finished;
use super::java_properties;
use super::old_consumer::{DIFFERENT, is_old, old_default};
use super::property::{AUTO_COMMIT, Effect, JAVA_AUTO_COMMIT, Known, advice, keys, properties};
use super::strays::{Previous, after_unfinished_comments};
use super::{
    ConfigError, ConsumerConfig, Coordination, Parsed, PropertyNotice, registry_properties,
    security_properties,
};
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

/// Checks the text of a consumer.properties file. Returns its properties in file order, then the missing
/// ones. The file is valid if [`Treatment::starts`] is true for all of them.
pub fn check_file(text: &str) -> Vec<CheckedProperty> {
    let lines: Vec<_> = java_properties::lines(text).collect();
    let file = BuiltFile::new(&lines);
    let backslashes = java_properties::lost_backslashes(text);
    let possible_secrets = after_unfinished_comments(text);

    let mut checked = Vec::new();
    let mut previous = Previous::default();
    for (line, pair) in &lines {
        let (key, value) = match pair {
            Ok(pair) => pair,
            Err(error) => {
                // The line may be part of a secret that the next line continues.
                previous = Previous::UnfinishedSecret;
                checked.push(unreadable(*line, error));
                continue;
            }
        };

        if possible_secrets.contains(line) {
            previous = Previous::UnfinishedSecret;
        }
        let shown_key = previous.shown(key, value);

        let mut verdict = file.judge_line(*line, key, shown_key);
        let lost_backslash = backslashes.iter().any(|notice| notice.key() == key);
        if lost_backslash && verdict.treatment != Treatment::Refused {
            verdict.add_note(BACKSLASH);
        }

        if file.turns_commits_off(key, &verdict) {
            verdict.add_note(MANUAL_COMMITS);
        }

        let value = Some(shown_value(shown_key, value));
        checked.push(CheckedProperty { line: Some(*line), value, ..verdict.into_entry(shown_key) });
    }
    checked.extend(file.problems.iter().filter_map(|problem| file.absent_property(problem)));

    let coordination = file.parsed.config.coordination;
    checked.into_iter().map(|property| with_defaults(property, coordination)).collect()
}

/// What `enable.auto.commit=false` means. Settings for rdkafka often have it, because its loops commit by
/// hand.
const MANUAL_COMMITS: &str = "a handler's success then commits nothing, so each start repeats all records \
                              unless the program commits; remove this line to commit what is handled";

/// The number of a line, and its key and value unless it has a syntax error.
type Line = (usize, Result<(String, String), ConfigError>);

/// The outcome of building a configuration from a file.
struct BuiltFile<'a> {
    parsed: Parsed,
    problems: Vec<ConfigError>,
    unneeded: Vec<PropertyNotice>,
    /// The number of the last line that sets each key. That line is the one that applies.
    last_lines: BTreeMap<&'a str, usize>,
}

impl<'a> BuiltFile<'a> {
    /// Skips the lines that cannot be parsed, so that a syntax error does not hide other errors.
    fn new(lines: &'a [Line]) -> Self {
        let mut builder = ConsumerConfig::builder();
        let mut last_lines = BTreeMap::new();
        for (line, pair) in lines {
            if let Ok((key, value)) = pair {
                builder = builder.property(key, value);
                last_lines.insert(key.as_str(), *line);
            }
        }

        let Finished { parsed, problems, unneeded } = builder.finish_in_full();
        Self { parsed, problems, unneeded, last_lines }
    }

    /// Judges the line that sets `key`, which errors and warnings call `shown_key`.
    fn judge_line(&self, line: usize, key: &str, shown_key: &str) -> Verdict {
        let last_line = self.last_lines[key];
        if line != last_line {
            return Verdict::new(Treatment::Overridden, format!("overridden by line {last_line}"));
        }

        let if_valid = self.judge_valid(shown_key);
        if let Some(error) = self.registry_error(shown_key) {
            // The property is not refused, because only a program that uses the registry fails.
            return Verdict::new(if_valid.treatment, format!("the schema registry cannot be used: {error}"));
        }

        let refusals = self.refusals(shown_key);
        if refusals.is_empty() { if_valid } else { Verdict::new(Treatment::Refused, refusals.join("; ")) }
    }

    /// Judges a key by its notice, or else by the coordination, without regard to errors.
    fn judge_valid(&self, key: &str) -> Verdict {
        let is_about_key = |notice: &&PropertyNotice| notice.key() == key;
        let unneeded = self.unneeded.iter().find(is_about_key);

        match unneeded.or_else(|| self.parsed.report.iter().find(is_about_key)) {
            Some(PropertyNotice::NotValid { .. }) if unneeded.is_some() => {
                Verdict::new(Treatment::NotNeeded, advice(key).unwrap_or_default())
            }
            Some(PropertyNotice::NotActedOn { about, .. }) => Verdict::new(Treatment::NotNeeded, *about),
            Some(PropertyNotice::Differs { about, .. }) => {
                Verdict::new(Treatment::ActedOnDifferently, *about)
            }
            Some(PropertyNotice::Overridden { by, .. }) => {
                let note = format!("{by} in line {} takes precedence", self.last_lines[by]);
                Verdict::new(Treatment::Overridden, note)
            }
            _ => {
                let (treatment, note) = treated(key, self.parsed.config.coordination);
                Verdict { treatment, note }
            }
        }
    }

    /// Whether the line of `key`, which has this verdict, leaves all commits to the program.
    fn turns_commits_off(&self, key: &str, verdict: &Verdict) -> bool {
        let config = &self.parsed.config;
        let is_applied = matches!(verdict.treatment, Treatment::ActedOn | Treatment::New);

        let is_switch = [AUTO_COMMIT, JAVA_AUTO_COMMIT].contains(&key);
        is_switch && is_applied && !config.auto_commit_enable && !config.exactly_once
    }

    /// The error in the settings of the schema registry, if it concerns `key`.
    fn registry_error(&self, key: &str) -> Option<&ConfigError> {
        let error = self.parsed.config.registry().err()?;
        let ConfigError::Invalid { property, .. } = error else { return None };

        let concerns_key = key == property || key.strip_prefix("schema.registry.") == Some(property);
        concerns_key.then_some(error)
    }

    /// The reasons why the value of `key` is invalid.
    fn refusals(&self, key: &str) -> Vec<&str> {
        let reasons = self.problems.iter().filter_map(|problem| match problem {
            ConfigError::Invalid { property, reason } if property == key => Some(reason.as_str()),
            _ => None,
        });
        reasons.collect()
    }

    /// The entry for a problem with a property that no line sets. Returns `None` for other problems.
    fn absent_property(&self, problem: &ConfigError) -> Option<CheckedProperty> {
        match problem {
            ConfigError::Missing { property } => {
                let note = format!("required, with no default{}", alternative_to(property));
                Some(Verdict::new(Treatment::Missing, note).into_entry(property))
            }
            // Another line requires this property, or conflicts with its default.
            ConfigError::Invalid { property, reason } if !self.last_lines.contains_key(property.as_str()) => {
                Some(Verdict::new(Treatment::Refused, reason).into_entry(property))
            }
            _ => None,
        }
    }
}

/// The treatment of a property, and the note that explains it.
struct Verdict {
    treatment: Treatment,
    note: String,
}

impl Verdict {
    fn new(treatment: Treatment, note: impl Into<String>) -> Self {
        Self { treatment, note: note.into() }
    }

    fn add_note(&mut self, note: &str) {
        if !self.note.is_empty() {
            self.note.push_str("; ");
        }
        self.note.push_str(note);
    }

    /// The entry for `key`, still without a line, a value and defaults.
    fn into_entry(self, key: &str) -> CheckedProperty {
        CheckedProperty {
            line: None,
            key: key.to_owned(),
            value: None,
            treatment: self.treatment,
            note: self.note,
            default: None,
            old_default: None,
        }
    }
}

/// The treatment and the note of a key that has caused no particular warning or error.
fn treated(key: &str, coordination: Coordination) -> (Treatment, String) {
    if coordination != Coordination::Zookeeper && MEMBERSHIP.contains(&key) {
        return (Treatment::ActedOn, String::new());
    }

    if key == REFRESH_INTERVAL {
        return (Treatment::ActedOn, "applied as an upper limit of metadata.max.age.ms".to_owned());
    }

    if !coordination.uses_zookeeper() {
        if let Some(property) = lookup(ALIASES, key) {
            return (Treatment::ActedOn, format!("applied as {property}"));
        }
        if matches!(Known::of(key), Known::Property(_) | Known::Security | Known::Provider) {
            return (Treatment::ActedOn, String::new());
        }
    }

    compared_with_old_consumer(key)
}

/// The treatment and the note of a key, in comparison with what the old consumer does with it.
fn compared_with_old_consumer(key: &str) -> (Treatment, String) {
    match Known::of(key) {
        Known::Property(property) if property.effect == Effect::None => {
            (Treatment::NotNeeded, property.about.to_owned())
        }
        Known::Property(_) if is_old(key) => match lookup(DIFFERENT, key) {
            Some(difference) => (Treatment::ActedOnDifferently, difference.to_owned()),
            None => (Treatment::ActedOn, String::new()),
        },
        Known::Renamed(_, successor) => (Treatment::Unknown, advice_for_0_7_key(successor)),
        Known::Retired { about, .. } => (Treatment::NotNeeded, about.to_owned()),
        Known::External => {
            (Treatment::PassedOver, "keys that start with `external` are left to the application".to_owned())
        }
        Known::JavaAutoCommit => {
            (Treatment::New, format!("applied as {AUTO_COMMIT}; the old consumer ignores it"))
        }
        Known::Property(_) | Known::Security | Known::Provider => {
            (Treatment::New, "not a property of the old consumer".to_owned())
        }
        Known::No => {
            let note =
                advice(key).unwrap_or_else(|| "not a property of Troupe or the old consumer".to_owned());
            (Treatment::Unknown, note)
        }
    }
}

/// The entry for a line with a syntax error. It has an empty key.
fn unreadable(line: usize, error: &ConfigError) -> CheckedProperty {
    let note = match error {
        ConfigError::Syntax { reason, .. } => reason.clone(),
        other => other.to_string(),
    };

    CheckedProperty { line: Some(line), ..Verdict::new(Treatment::Refused, note).into_entry("") }
}

/// The value for display. It is hidden if it may be a secret, as the value of any unknown key may.
fn shown_value(key: &str, value: &str) -> String {
    let is_known = key == "config.providers"
        || matches!(Known::of(key), Known::Renamed(..) | Known::Retired { .. })
        || keys().any(|known| known == key);
    let is_url = key == "schema.registry.url" || key.ends_with("proxy");

    if is_secret(key) || !is_known || (is_url && value.contains('@')) {
        HIDDEN.to_owned()
    } else {
        without_credentials(value.trim()).into_owned()
    }
}

/// Fills in the defaults that apply under a coordination.
fn with_defaults(property: CheckedProperty, coordination: Coordination) -> CheckedProperty {
    let default = default_under(coordination, &property.key);

    let old_default = old_default(&property.key).filter(|_| coordination.uses_zookeeper());

    CheckedProperty { default, old_default, ..property }
}

/// Troupe's default for `key` under a coordination, if it declares one. A property of groups has no default
/// under a coordination that does not use it.
fn default_under(coordination: Coordination, key: &str) -> Option<&'static str> {
    match coordination {
        Coordination::None if MEMBERSHIP.contains(&key) || IGNORED_WITHOUT_GROUP.contains(&key) => None,
        Coordination::None if key == "client.id" => Some(CLIENT_ID_WITHOUT_GROUP),
        Coordination::None | Coordination::Share if key == "auto.offset.reset" => Some("largest"),
        Coordination::Share if key == "isolation.level" => Some("read_uncommitted"),
        Coordination::Share if MEMBERSHIP.contains(&key) || IGNORED_IN_SHARE_GROUP.contains(&key) => None,
        Coordination::Kafka | Coordination::None | Coordination::Share => {
            let property = lookup(ALIASES, key).unwrap_or(key);
            lookup(DEFAULTS, key).or_else(|| declared_default(property))
        }
        Coordination::Zookeeper if MEMBERSHIP.contains(&key) => None,
        Coordination::Zookeeper => declared_default(key),
        Coordination::Bridge => lookup(BRIDGE_DEFAULTS, key).or_else(|| declared_default(key)),
    }
}

/// The default in the declaration of a property that Troupe applies.
fn declared_default(key: &str) -> Option<&'static str> {
    let mut declared = properties().chain(security_properties()).chain(registry_properties());
    let property = declared.find(|property| property.key == key && property.effect == Effect::Full)?;

    Some(property.default)
}

#[cfg(test)]
mod tests;
