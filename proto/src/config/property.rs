//! Property metadata and value parsing.

use std::fmt::Display;
use std::time::Duration;

use super::coordination::keys::{ALIASES, MEMBERSHIP, REFRESH_INTERVAL, ignored, lookup};
use super::errors::PropertyNotice;
use super::nearest::{nearest, unprefixed};
use super::offset_reset::OffsetReset;
use super::old_consumer::NEVER_ACTED_ON;
use super::producer::keys::{APPLIED, advice_for_member};
use super::providers::Providers;
use super::security;
use super::table::{ConsumerConfigBuilder, TABLE};
use crate::secrets::{HIDDEN, without_credentials};
use crate::servers::{BootstrapServers, ServerError};
use crate::zk::connect_string::ConnectString;

/// A property that the old consumer or Troupe knows.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Property {
    /// The key in a properties file.
    pub key: &'static str,
    /// The default value, or the rule that computes it.
    pub default: &'static str,
    /// The unit or format of the value.
    pub unit: &'static str,
    /// What the property does, or why Troupe ignores it.
    pub about: &'static str,
    /// Whether Troupe applies the property. An ignored property is still validated, and causes a warning.
    pub effect: Effect,
    /// Parses a trimmed value into the builder. The error is the reason for refusing the value.
    pub(super) set: fn(&mut ConsumerConfigBuilder, &str) -> Result<(), String>,
}

/// Whether Troupe applies a property.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Effect {
    /// The property is applied.
    Full,
    /// The property is ignored; [`Property::about`] gives the reason.
    None,
}

impl Property {
    /// The warning for setting this property, if any.
    pub(super) fn notice(&self) -> Option<PropertyNotice> {
        let key = self.key;
        match self.effect {
            Effect::Full => None,
            Effect::None => Some(PropertyNotice::NotActedOn { key, about: self.about }),
        }
    }
}

/// The `default` of a required property.
pub(super) const REQUIRED: &str = "required";

/// Every property except the [`security_properties`](super::security_properties), in the order of their
/// declaration.
pub fn properties() -> impl Iterator<Item = &'static Property> {
    TABLE.iter()
}

/// Kafka 0.7 properties and their replacements. These are not aliases: like Kafka 0.8 and later, Troupe
/// ignores them with a warning.
pub(crate) const RENAMED: &[(&str, Option<&str>)] = &[
    ("zk.connect", Some("zookeeper.connect")),
    ("zk.sessiontimeout.ms", Some("zookeeper.session.timeout.ms")),
    ("zk.connectiontimeout.ms", Some("zookeeper.connection.timeout.ms")),
    ("zk.synctime.ms", Some("zookeeper.sync.time.ms")),
    ("groupid", Some("group.id")),
    ("consumerid", Some("consumer.id")),
    ("socket.buffersize", Some("socket.receive.buffer.bytes")),
    ("fetch.size", Some("fetch.message.max.bytes")),
    ("fetcher.backoff.ms", None),
    ("autocommit.enable", Some("auto.commit.enable")),
    ("autocommit.interval.ms", Some("auto.commit.interval.ms")),
    ("queuedchunks.max", Some("queued.max.message.chunks")),
    ("rebalance.retries.max", Some("rebalance.max.retries")),
    ("autooffset.reset", Some("auto.offset.reset")),
    ("shallowiterator.enable", None),
];

/// Keys that Troupe has retired, each with the text of its warning. They fail no start, even in strict mode.
const RETIRED: &[(&str, &str)] = &[
    (
        "troupe.dead.letters.wait",
        "remove it; if the application stores offsets, call Builder::stores_offsets",
    ),
    (
        "troupe.fetch.adaptive.connection",
        "remove it; troupe.fetch.adaptive.max.bytes=0 turns the second connection off",
    ),
    (
        "troupe.fetch.message.max.bytes.limit",
        "remove it; a fetch grows up to troupe.decompressed.batch.max.bytes",
    ),
    (
        "troupe.opentelemetry.conventions",
        "remove it; the feature opentelemetry alone turns the conventions on",
    ),
];

pub(super) const AUTO_COMMIT: &str = "auto.commit.enable";
/// The Java consumer's name for `auto.commit.enable`. Ignoring it would commit offsets against the user's
/// intent.
pub(super) const JAVA_AUTO_COMMIT: &str = "enable.auto.commit";

/// The keys that Troupe applies or explains under some coordination.
pub(super) fn keys<'a>() -> impl Iterator<Item = &'a str> {
    let in_table = properties().map(|property| -> &'a str { property.key });
    let of_other_clients = ALIASES.iter().copied().chain(ignored()).map(|(key, _)| -> &'a str { key });
    let of_security = security::names().chain(security::registry_names());

    in_table.chain(of_other_clients).chain([REFRESH_INTERVAL]).chain(of_security)
}

/// Whether Troupe, Kafka's own consumers and producers, or librdkafka have this key.
pub(super) fn is_key_of_any_client(key: &str) -> bool {
    keys().any(|known| known == key)
        || lookup(NEVER_ACTED_ON, key).is_some()
        || advice_for_member(key).is_some()
}

/// Advice for an unknown key: what replaces it, or the nearest known key.
pub(super) fn advice(key: &str) -> Option<String> {
    if key == HIDDEN {
        return Some(
            "the line may be part of a secret; join it to the line before it, or remove it".to_owned(),
        );
    }
    if let Some(advice) = lookup(NEVER_ACTED_ON, key) {
        return Some(advice.to_owned());
    }
    if let Some((_, why)) = ignored().find(|(ignored_key, _)| *ignored_key == key) {
        return Some(why.to_owned());
    }
    if let Some(advice) = advice_for_member(key) {
        return Some(advice);
    }

    let producer_keys = APPLIED.iter().map(|applied| applied.key);
    let meant = nearest(key, keys())
        .or_else(|| nearest(&unprefixed(key), keys()))
        .or_else(|| nearest(key, producer_keys))?;

    (meant != key).then(|| format!("did you mean {meant}?"))
}

/// What kind of key the builder has been given.
///
/// The coordination is not chosen yet, so the key is classified as for a ZooKeeper group. The keys of broker
/// groups and most names of the Java consumer are therefore [`No`](Self::No), until `coordinate` reads them
/// again.
pub(super) enum Known {
    /// A property of the table, other than those in [`MEMBERSHIP`].
    Property(&'static Property),
    /// A key of Kafka 0.7, and its successor if it has one.
    Renamed(&'static str, Option<&'static str>),
    /// A key in [`RETIRED`].
    Retired { key: &'static str, about: &'static str },
    /// A key that starts with `external`, which the old consumer leaves to the application.
    External,
    /// `enable.auto.commit`.
    JavaAutoCommit,
    /// A property of security or the schema registry, or another spelling of a key that turns on TLS or SASL.
    Security,
    /// `config.providers` or one of its options.
    Provider,
    /// An unknown key.
    No,
}

impl Known {
    /// Finds a property in the table, whichever coordination it belongs to.
    pub(super) fn in_table(key: &str) -> Option<&'static Property> {
        TABLE.iter().find(|property| property.key == key)
    }

    pub(super) fn of(key: &str) -> Self {
        if let Some(property) = Self::in_table(key)
            && !MEMBERSHIP.contains(&key)
        {
            return Self::Property(property);
        }

        if let Some(&(key, about)) = RETIRED.iter().find(|(retired, _)| *retired == key) {
            return Self::Retired { key, about };
        }

        match RENAMED.iter().find(|(old, _)| *old == key) {
            Some((old, successor)) => Self::Renamed(old, *successor),
            None if key.starts_with("external") => Self::External,
            None if key == JAVA_AUTO_COMMIT => Self::JavaAutoCommit,
            None if security::is_known(key) => Self::Security,
            None if Providers::is_key(key) => Self::Provider,
            None => Self::No,
        }
    }
}

/// A type that can be parsed from a trimmed property value.
pub(super) trait PropertyValue: Sized {
    fn parse(text: &str) -> Result<Self, String>;
}

/// Parses an integer like Java's `Integer.parseInt`.
fn int(text: &str) -> Result<i32, String> {
    text.parse().map_err(|_| format!("{text:?} is not a whole number from {} to {}", i32::MIN, i32::MAX))
}

impl PropertyValue for u32 {
    fn parse(text: &str) -> Result<Self, String> {
        int(text)?.try_into().map_err(|_| format!("{text} is negative"))
    }
}

impl PropertyValue for Option<u32> {
    fn parse(text: &str) -> Result<Self, String> {
        u32::parse(text).map(Some)
    }
}

impl PropertyValue for i32 {
    fn parse(text: &str) -> Result<Self, String> {
        int(text)
    }
}

/// Also accepts librdkafka's short forms: `t`, `f`, `1` and `0`.
impl PropertyValue for bool {
    fn parse(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "true" | "t" | "1" => Ok(true),
            "false" | "f" | "0" => Ok(false),
            _ => Err(format!("{text:?} is neither true nor false")),
        }
    }
}

impl PropertyValue for Option<bool> {
    fn parse(text: &str) -> Result<Self, String> {
        bool::parse(text).map(Some)
    }
}

impl PropertyValue for String {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(text.to_owned())
    }
}

/// An empty value is `None`.
impl PropertyValue for Option<String> {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(Some(text.to_owned()).filter(|text| !text.is_empty()))
    }
}

impl PropertyValue for BootstrapServers {
    fn parse(text: &str) -> Result<Self, String> {
        text.parse().map_err(|why: ServerError| why.to_string())
    }
}

/// In milliseconds.
impl PropertyValue for Duration {
    fn parse(text: &str) -> Result<Self, String> {
        u32::parse(text).map(|millis| Self::from_millis(millis.into()))
    }
}

/// In milliseconds; a negative value is `None`.
impl PropertyValue for Option<Duration> {
    fn parse(text: &str) -> Result<Self, String> {
        let millis = u64::try_from(int(text)?).ok();
        Ok(millis.map(Duration::from_millis))
    }
}

impl PropertyValue for ConnectString {
    fn parse(text: &str) -> Result<Self, String> {
        text.parse().map_err(|why| format!("{:?}: {why}", without_credentials(text)))
    }
}

impl PropertyValue for OffsetReset {
    fn parse(text: &str) -> Result<Self, String> {
        text.parse()
    }
}

/// The value of a default that the table gives as text.
pub(super) fn parse_default<T: PropertyValue>(text: &str) -> T {
    T::parse(text).unwrap_or_else(|why| unreachable!("a default in the table is not valid: {why}"))
}

/// Converts a setter's argument to the property's type.
pub(super) fn convert_argument<T, V: TryInto<T, Error: Display>>(value: V) -> Result<T, String> {
    value.try_into().map_err(|why| why.to_string())
}
