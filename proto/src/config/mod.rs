//! Configuration: every property of the old consumer, the Java consumer's group properties, and Troupe's own
//! under `troupe.`.
//!
//! One table (`table.rs`) declares each property's key, type, default, unit, validation and description. It
//! generates [`ConsumerConfig`], its builder, the property parsers and the list that [`properties`] returns.
//! [`SecurityConfig`] holds the settings for TLS, SASL and ZooKeeper authentication.
//!
//! A property's value may contain `${env:NAME}`, `${file:path:key}` or `${directory:path:file}`. Building the
//! configuration reads those variables and files, unless `config.providers` is set and omits the provider.
//!
//! ```
//! # extern crate kafka_troupe_proto as kafka_troupe;
//! use std::time::Duration;
//! use kafka_troupe::config::ConsumerConfig;
//!
//! let config = ConsumerConfig::builder()
//!     .zookeeper_connect("zk1:2181,zk2:2181/kafka")
//!     .group_id("orders")
//!     .auto_commit_interval(Duration::from_secs(5))
//!     .build()?;
//! assert_eq!(config.client_id, "orders");
//! # Ok::<(), kafka_troupe_proto::config::ConfigErrors>(())
//! ```

mod assignor;
mod checks;
mod choices;
mod coordination;
mod declare;
mod env;
mod errors;
mod file_check;
mod finish;
mod iso_duration;
#[doc(hidden)]
pub mod java_properties;
mod lists;
mod misspellings;
mod nearest;
mod offset_reset;
mod old_consumer;
mod producer;
mod property;
mod providers;
mod security;
mod sources;
mod strays;
mod table;
mod unneeded;

pub use crate::servers::{BootstrapServers, ServerAddress, ServerError};
pub use crate::zk::broker::SecurityProtocol;
pub use assignor::Assignor;
pub use choices::{
    AssignmentStrategy, Coordination, GroupProtocol, InternalTopicsPeers, IsolationLevel, OffsetsStorage,
    RoundRobinPeers,
};
pub use errors::{ConfigError, ConfigErrors, PropertyNotice};
#[doc(hidden)]
pub use file_check::{CheckedProperty, Treatment, check_file};
#[doc(hidden)]
pub use iso_duration::parse as parse_duration;
pub use lists::{GroupIds, TopicPartitioners};
#[doc(hidden)]
pub use nearest::nearest;
pub use offset_reset::OffsetReset;
#[doc(hidden)]
pub use producer::keys::producer_properties;
pub use producer::{ProducerConfig, ProducerConfigBuilder};
#[doc(hidden)]
pub use property::{Effect, Property, properties};
#[doc(hidden)]
pub use security::security_properties;
pub use security::{
    Credentials, KerberosConfig, OAuthConfig, OAuthToken, SaslConfig, Secret, SecurityConfig, Store,
    StoreSource, TlsConfig, TlsVersion, TokenCallback, TokenEndpoint, TokenSource, ZooKeeperSasl,
    ZooKeeperSecurity,
};
#[doc(hidden)]
pub use security::{RegistryConfig, RegistryLogin, registry_properties};
pub use sources::Properties;
pub use table::{ConsumerConfig, ConsumerConfigBuilder};

use crate::secrets;
use crate::zk::topic_filter::{INTERNAL_BEFORE_0_11, INTERNAL_TOPICS};
use property::{Known, PropertyValue};

const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";

/// A configuration parsed from properties, with its warnings.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Parsed {
    /// The valid configuration.
    pub config: ConsumerConfig,
    /// Warnings to log: properties that have no effect, then those given under a Java consumer's name.
    pub report: Vec<PropertyNotice>,
}

impl ConsumerConfig {
    /// The topics excluded from whitelist and blacklist subscriptions, according to `exclude.internal.topics`
    /// and `troupe.internal.topics.peers`.
    pub fn kept_out_topics(&self) -> &'static [&'static str] {
        match (self.exclude_internal_topics, self.internal_topics_peers) {
            (false, _) => &[],
            (true, InternalTopicsPeers::Before0_11) => INTERNAL_BEFORE_0_11,
            (true, InternalTopicsPeers::From0_11) => INTERNAL_TOPICS,
        }
    }

    /// The warnings that [`ConsumerConfigBuilder::build`] could not return. A member logs them when it
    /// starts.
    #[doc(hidden)]
    pub fn unreported(&self) -> &[PropertyNotice] {
        &self.unreported.0
    }

    /// The settings of the schema registry. Their errors fail no configuration, because only some programs
    /// use a registry.
    #[doc(hidden)]
    pub fn registry(&self) -> Result<&RegistryConfig, &ConfigError> {
        self.registry.as_ref()
    }

    /// Starts a configuration. It needs `group_id`, and `bootstrap_servers` or `zookeeper_connect`.
    pub fn builder() -> ConsumerConfigBuilder {
        ConsumerConfigBuilder::default()
    }

    /// Reads the text of a Java `.properties` file for the old or the Java consumer. All problems are
    /// reported at once.
    pub fn from_properties(text: &str) -> Result<Parsed, ConfigErrors> {
        Self::builder().properties(text).build_with_report()
    }

    /// Reads the bytes of a Java `.properties` file of up to 1 MiB, in UTF-8, or in UTF-16 with a byte order
    /// mark.
    pub fn from_properties_bytes(bytes: &[u8]) -> Result<Parsed, ConfigErrors> {
        let text =
            java_properties::decode(bytes).map_err(|error| ConfigErrors(vec![ConfigError::File(error)]))?;
        Self::from_properties(&text)
    }

    /// Reads key-value pairs. If a key repeats, its last value applies.
    pub fn from_pairs<K: AsRef<str>, V: AsRef<str>>(
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Parsed, ConfigErrors> {
        Self::builder().properties(pairs).build_with_report()
    }
}

impl ConsumerConfigBuilder {
    /// Makes all unknown, obsolete and ignored properties errors instead of warnings. A misspelled one is an
    /// error in any case.
    ///
    /// A setting causes neither if it asks for what Troupe does anyway, like `acks=all`, or cannot change a
    /// result, a limit or security, like `statistics.interval.ms`.
    pub fn strict(mut self) -> Self {
        self.strict = true;
        self
    }

    /// Sets one property from text, with white space around its value removed. An unknown key causes a
    /// warning, or an error if it is a misspelling. References such as `${env:NAME}` are resolved by
    /// [`build`](Self::build).
    pub fn property(mut self, key: &str, value: &str) -> Self {
        // A line of a wrapped password also parses as a key, and messages must not show it.
        let shown_key = self.previous.shown(key, value);
        let known = Known::of(key);
        if matches!(known, Known::No) {
            self.notices.push(PropertyNotice::NotValid { key: shown_key.to_owned() });
        }

        // `infer_coordination` looks for keys of ZooKeeper in `given`, and must also find a hidden one.
        let is_hidden_zookeeper_key = shown_key != key && coordination::is_for_zookeeper(key);
        let given_key = if is_hidden_zookeeper_key { "zookeeper.[hidden]" } else { shown_key };
        self.given.insert(given_key.to_owned(), Some(value.into()));

        // A reference depends on the providers, and a listener prefix such as `SSL://` on the security
        // protocol. Both may be set later, so such a value is deferred.
        let has_reference = value.contains("${");
        let has_listener_prefix = key == BOOTSTRAP_SERVERS && value.contains("://");
        if has_reference {
            self.variables.with_references.push(value.into());
        }

        // Security properties are kept as text, and resolve their own references.
        let is_parsed_at_once = matches!(known, Known::Property(_) | Known::JavaAutoCommit);
        if is_parsed_at_once && (has_reference || has_listener_prefix) {
            self.deferred.insert(key.to_owned(), value.into());
        } else {
            self.deferred.remove(key);
            self.set(key, value, |why| explained(value, why));
        }

        self
    }

    /// Parses a value, or passes it to the part of the builder that reads it later. `explain` turns the
    /// parser's reason for refusing the value into the error's text.
    fn set(&mut self, key: &str, value: &str, explain: impl Fn(String) -> String) {
        match Known::of(key) {
            Known::Property(property) => {
                let outcome = (property.set)(self, value.trim());
                self.record(key, outcome.map_err(explain));

                if let Some(notice) = property.notice()
                    && !self.notices.contains(&notice)
                {
                    self.notices.push(notice);
                }
            }
            Known::Renamed(key, successor) => self.notices.push(PropertyNotice::Renamed { key, successor }),
            Known::Retired { key, about } => self.notices.push(PropertyNotice::NotActedOn { key, about }),
            Known::External => {}
            Known::JavaAutoCommit => self.java_auto_commit = Some(bool::parse(value.trim()).map_err(explain)),
            // An unknown key may be a misspelled `security.protocol`.
            Known::Security | Known::No => self.security.set(key, value),
            Known::Provider => self.providers.set(key, value),
        }
    }

    /// Records whether a key's value is valid, replacing any earlier error for that key.
    fn record(&mut self, key: &str, outcome: Result<(), String>) {
        self.problems.retain(|problem| problem.property() != Some(key));
        if let Err(reason) = outcome {
            self.problems.push(ConfigError::invalid(key, reason));
        }
    }

    /// Sets every property in the text of a Java `.properties` file, in a map, or in any other pairs of
    /// strings. Each pair is set as by [`property`](Self::property), so it needs none of a file's escapes.
    ///
    /// ```
    /// # extern crate kafka_troupe_proto as kafka_troupe;
    /// use std::collections::HashMap;
    /// use kafka_troupe::config::ConsumerConfig;
    ///
    /// let settings = HashMap::from([("bootstrap.servers", "kafka:9092"), ("group.id", "billing")]);
    /// let config = ConsumerConfig::builder().properties(&settings).properties("client.id=one").build()?;
    /// # Ok::<(), kafka_troupe_proto::config::ConfigErrors>(())
    /// ```
    pub fn properties<Item>(self, properties: impl Properties<Item>) -> Self {
        properties.set_in(self)
    }

    fn properties_of_text(mut self, text: &str) -> Self {
        self.notices.extend(java_properties::lost_backslashes(text));
        if let Err(syntax) = java_properties::parse(text) {
            self.problems.push(syntax);
            return self;
        }

        let possible_secrets = strays::after_unfinished_comments(text);
        for (line, pair) in java_properties::lines(text) {
            if possible_secrets.contains(&line) {
                self.previous = strays::Previous::UnfinishedSecret;
            }
            if let Ok((key, value)) = pair {
                self = self.property(&key, &value);
            }
        }

        self
    }

    /// Checks everything, and reports all problems at once. A member logs the warnings when it starts.
    pub fn build(self) -> Result<ConsumerConfig, ConfigErrors> {
        let Parsed { config, report } = self.build_with_report()?;
        Ok(ConsumerConfig { unreported: errors::Unreported(report), ..config })
    }

    /// Builds the configuration like [`build`](Self::build), but returns the warnings, which the caller must
    /// report.
    pub fn build_with_report(self) -> Result<Parsed, ConfigErrors> {
        let (parsed, problems) = self.finish();
        if problems.is_empty() { Ok(parsed) } else { Err(ConfigErrors(problems)) }
    }
}

/// Like [`explained`], for the text `given` that resolved to `value`. If `given` had a reference, `why` is
/// replaced: it could quote the provider's value, which may be a secret.
fn explained_reference(given: &str, value: &str, why: String) -> String {
    let had_reference = value != given.trim();
    let why = if had_reference { format!("{given:?} resolves to an invalid value") } else { why };

    explained(given, why)
}

/// Why a value is invalid, with a hint where it uses the syntax of another format, and without secrets.
fn explained(value: &str, why: String) -> String {
    let hint = if value.trim_start().starts_with(['"', '\'']) {
        " (remove the quotes: they are part of the value)"
    } else if value.contains(" #") {
        " (a comment needs a line of its own)"
    } else {
        ""
    };

    secrets::unless_secret(value, why + hint)
}

#[cfg(test)]
mod input_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod unneeded_tests;
