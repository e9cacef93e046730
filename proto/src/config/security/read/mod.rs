//! Turns properties into a [`SecurityConfig`].
//!
//! Only the properties that the chosen protocol and mechanism need are resolved and validated. The rest are
//! reported as ignored. Errors quote no value, because a stray line continuation can append a password to any
//! of them.

mod login;
mod oauth;
mod registry;
mod tls;
mod zookeeper;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::keys::{self, PROTOCOL, Restricted, ZOOKEEPER_SASL, ZOOKEEPER_TLS};
use super::{Secret, SecurityConfig};
use crate::config::property::PropertyValue;
use crate::config::providers::Providers;
use crate::config::{ConfigError, PropertyNotice, nearest};

/// The outcome of reading a setting.
type Read<T> = Result<T, ConfigError>;

/// Whether a client may connect to ZooKeeper.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::config) enum ZooKeeperUse {
    Possible,
    /// An unusable ZooKeeper section in the JAAS file is no error, since it may be meant for another client.
    RuledOut,
}

/// The security settings as they were given.
#[derive(Clone, Debug, Default)]
pub(in crate::config) struct SecurityBuilder {
    /// The settings from typed methods, which take precedence over properties.
    pub(super) typed: SecurityConfig,
    /// The properties for brokers and ZooKeeper, with their references still unresolved.
    values: BTreeMap<&'static str, Secret>,
    /// The properties of the schema registry.
    registry: BTreeMap<&'static str, Secret>,
    /// The keys that only resemble a property that turns on TLS or SASL, such as `SECURITY_PROTOCOL`. Each
    /// has that property (its "switch") and the given value. They set nothing, and are kept so that `build`
    /// can fail instead of connecting with less security than the user meant.
    lookalikes: BTreeMap<String, (&'static str, Secret)>,
}

impl SecurityBuilder {
    /// Records a property if it concerns security.
    pub fn set(&mut self, key: &str, value: &str) {
        let value = value.trim();

        if let Some(key) = keys::names().find(|name| *name == key) {
            self.values.insert(key, value.into());
        } else if let Some(key) = super::registry_names().find(|name| *name == key) {
            self.registry.insert(key, value.into());
        } else if let Some(switch) = keys::switch(key).or_else(|| misspelled_switch(key, value)) {
            self.lookalikes.insert(key.to_owned(), (switch, value.into()));
        }
    }

    /// Whether a typed method has set security for ZooKeeper.
    pub fn has_typed_zookeeper(&self) -> bool {
        self.typed.zookeeper != Default::default()
    }

    /// Removes the settings for ZooKeeper.
    pub fn without_zookeeper(mut self) -> Self {
        self.typed.zookeeper = Default::default();
        self.values.retain(|key, _| !key.starts_with("zookeeper."));
        self.lookalikes.retain(|_, (switch, _)| *switch == PROTOCOL);
        self
    }

    /// Returns the settings, and a notice for each property that has no effect.
    pub fn build(
        &self,
        providers: &Providers,
        zookeeper: ZooKeeperUse,
    ) -> Result<(SecurityConfig, Vec<PropertyNotice>), Vec<ConfigError>> {
        let mut reader = Reader::new(&self.values, providers);
        let layers = reader.protocol().map_err(|error| vec![error])?;

        let mut config = self.typed.clone();
        let mut errors = Vec::new();
        if layers.tls && config.tls.is_none() {
            match reader.tls("ssl.") {
                Ok(tls) => config.tls = Some(tls),
                Err(error) => errors.push(error),
            }
        }
        if layers.sasl && config.sasl.is_none() {
            match reader.sasl() {
                Ok(sasl) => config.sasl = Some(sasl),
                Err(error) => errors.push(error),
            }
        }
        if let Err(error) = reader.zookeeper(&mut config.zookeeper) {
            let is_in_jaas_file = error.property() == Some(keys::JAAS_FILE);
            if zookeeper == ZooKeeperUse::Possible || !is_in_jaas_file {
                errors.push(error);
            }
        }

        // These checks need complete settings.
        if errors.is_empty() {
            errors.extend(config.check().err());
            errors.extend(self.unmet_lookalikes(&config));
            errors.extend(self.forgotten_protocol(&config));
        }
        if !errors.is_empty() {
            // The JAAS file is read for brokers and for ZooKeeper, and may fail twice in the same way.
            errors.dedup();
            return Err(errors);
        }

        let unused = self.values.keys().filter(|key| !reader.used.contains(*key));
        let notices =
            unused.map(|key| PropertyNotice::NotActedOn { key, about: why_unused(key, &config) }).collect();

        Ok((config, notices))
    }

    /// Refuses a store or a credential that goes unused only because `security.protocol` is not set. Whoever
    /// has set it expects encryption or a login.
    fn forgotten_protocol(&self, config: &SecurityConfig) -> Option<ConfigError> {
        if self.values.contains_key(PROTOCOL) {
            return None;
        }

        let is_unused = |key: &str| {
            (config.tls.is_none() && keys::is_tls_store(key))
                || (config.sasl.is_none() && keys::is_sasl_credential(key))
        };
        let (key, _) =
            self.values.iter().find(|(key, value)| is_unused(key) && !value.expose().is_empty())?;

        let why = "it has no effect without security.protocol; set that to SSL, SASL_SSL or SASL_PLAINTEXT, \
                   or to PLAINTEXT for connections without encryption and login";
        Some(ConfigError::invalid(key, why))
    }

    /// Refuses a key such as `KAFKA_SECURITY_PROTOCOL` if it asks for security that is not on.
    fn unmet_lookalikes(&self, config: &SecurityConfig) -> Vec<ConfigError> {
        let mut errors = Vec::new();

        for (key, (switch, value)) in &self.lookalikes {
            if !is_switch_met(switch, value.expose(), config) {
                let why = format!("this spelling does not turn on TLS or SASL; write {switch}");
                errors.push(ConfigError::invalid(key, why));
            }
        }

        errors
    }
}

/// The switch of which `key` may be a misspelling, if `value` is a security protocol or `true`.
fn misspelled_switch(key: &str, value: &str) -> Option<&'static str> {
    let switch = if Layers::of_protocol(value).is_some() {
        PROTOCOL
    } else if value.eq_ignore_ascii_case("true") {
        ZOOKEEPER_TLS
    } else {
        return None;
    };

    nearest(key, [switch].into_iter())
}

/// Whether `config` has all the security that `switch=value` asks for. An invalid value asks for the most.
fn is_switch_met(switch: &str, value: &str, config: &SecurityConfig) -> bool {
    match switch {
        PROTOCOL => Layers::of_protocol(value).unwrap_or(Layers::SASL_SSL).are_provided_by(config),
        _ if value.eq_ignore_ascii_case("false") => true,
        ZOOKEEPER_SASL => config.zookeeper.sasl.is_some(),
        // The remaining switches are the two names of the one for TLS to ZooKeeper.
        _ => config.zookeeper.tls.is_some(),
    }
}

/// What a security protocol adds to TCP.
#[derive(Clone, Copy)]
pub(super) struct Layers {
    tls: bool,
    sasl: bool,
}

impl Layers {
    const PLAINTEXT: Self = Self { tls: false, sasl: false };
    const SASL_SSL: Self = Self { tls: true, sasl: true };

    /// The layers of the protocol with this name, in any letter case.
    pub fn of_protocol(name: &str) -> Option<Self> {
        match name.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => Some(Self::PLAINTEXT),
            "SSL" => Some(Self { tls: true, sasl: false }),
            "SASL_PLAINTEXT" => Some(Self { tls: false, sasl: true }),
            "SASL_SSL" => Some(Self::SASL_SSL),
            _ => None,
        }
    }

    /// Whether connections to brokers have at least these layers.
    pub fn are_provided_by(self, config: &SecurityConfig) -> bool {
        (!self.tls || config.tls.is_some()) && (!self.sasl || config.sasl.is_some())
    }
}

/// Why a security property that was never read has no effect.
fn why_unused(key: &str, config: &SecurityConfig) -> &'static str {
    if let Some(why) = keys::harmless(key) {
        why
    } else if key.starts_with("ssl.") && config.tls.is_none() {
        "security.protocol is neither SSL nor SASL_SSL, so connections are unencrypted"
    } else if key.starts_with("sasl.") && config.sasl.is_none() {
        "security.protocol is neither SASL_SSL nor SASL_PLAINTEXT, so connections do not use SASL"
    } else if key.starts_with("zookeeper.ssl.") && config.zookeeper.tls.is_none() {
        "zookeeper.ssl.client.enable is not true, so connections to ZooKeeper are unencrypted"
    } else {
        "the other security settings replace it or do not need it"
    }
}

/// Looks up properties, and remembers which were used.
///
/// Each part (TLS, SASL, ZooKeeper, the registry) stops at its first error, so the order of its steps decides
/// which error a user sees. `SecurityBuilder::build` warns about each property that its reader has not used.
struct Reader<'a> {
    values: &'a BTreeMap<&'static str, Secret>,
    providers: &'a Providers,
    used: BTreeSet<&'static str>,
}

/// A resolved value, and the property in which it was given.
struct Value {
    key: &'static str,
    text: String,
}

impl Value {
    fn invalid(&self, why: impl Into<String>) -> ConfigError {
        ConfigError::invalid(self.key, why)
    }

    fn parse<T: PropertyValue>(&self, expected: &str) -> Read<T> {
        T::parse(&self.text).map_err(|_| self.invalid(format!("expected {expected}")))
    }

    /// Returns the text as a secret, unless it is a placeholder that a template should have replaced.
    fn secret(self) -> Read<Secret> {
        if self.text.starts_with("${") && self.text.ends_with('}') {
            let why = "the secret is an unresolved placeholder; write ${env:NAME} or ${file:path:key}";
            return Err(self.invalid(why));
        }

        Ok(self.text.into())
    }
}

impl<'a> Reader<'a> {
    fn new(values: &'a BTreeMap<&'static str, Secret>, providers: &'a Providers) -> Self {
        Self { values, providers, used: BTreeSet::new() }
    }

    /// Returns a property under either of its names, even if it is empty. If both are set, they must agree.
    fn get_even_if_empty(&mut self, key: &str) -> Read<Option<Value>> {
        let under_alias = match keys::alias_of(key) {
            Some(alias) => self.resolve(alias)?,
            None => None,
        };
        let under_key = self.resolve(key)?;

        match (under_alias, under_key) {
            (Some(alias), Some(value)) if alias.text != value.text => {
                Err(alias.invalid(format!("conflicts with {key}; set only one of them")))
            }
            (under_alias, under_key) => Ok(under_key.or(under_alias)),
        }
    }

    /// Returns the value under exactly this name with its references resolved, and marks it as used.
    fn resolve(&mut self, name: &str) -> Read<Option<Value>> {
        let Some((&key, given)) = self.values.get_key_value(name) else { return Ok(None) };
        self.used.insert(key);

        let text =
            self.providers.resolve_or_refuse(given.expose()).map_err(|why| ConfigError::invalid(key, why))?;
        Ok(Some(Value { key, text }))
    }

    /// Returns a property unless it is empty.
    fn get(&mut self, key: &str) -> Read<Option<Value>> {
        Ok(self.get_even_if_empty(key)?.filter(|value| !value.text.is_empty()))
    }

    /// Returns the text of a property unless it is empty.
    fn text(&mut self, key: &str) -> Read<Option<String>> {
        Ok(self.get(key)?.map(|value| value.text))
    }

    /// Returns a boolean property. An empty value is an error.
    fn flag(&mut self, key: &str) -> Read<Option<bool>> {
        self.get_even_if_empty(key)?.map(|value| value.parse("true or false")).transpose()
    }

    /// Returns a timeout in milliseconds, or `None` if it is absent or zero. In Java, zero means no timeout.
    fn millis(&mut self, key: &str) -> Read<Option<Duration>> {
        let Some(value) = self.get(key)? else { return Ok(None) };
        let time: Duration = value.parse("milliseconds")?;

        Ok((!time.is_zero()).then_some(time))
    }

    fn protocol(&mut self) -> Read<Layers> {
        let Some(value) = self.get_even_if_empty(PROTOCOL)? else { return Ok(Layers::PLAINTEXT) };
        Layers::of_protocol(&value.text).ok_or_else(|| {
            value.invalid("expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL, without quotes")
        })
    }

    /// Fails at the first of these properties that has a value other than its accepted ones.
    fn check_restricted(&mut self, restricted: &[Restricted]) -> Read<()> {
        for (keys, accepted_values, why) in restricted {
            for key in keys.split_whitespace() {
                let Some(value) = self.get(key)? else { continue };
                if !accepted_values.split_whitespace().any(|accepted| is_accepted(&value.text, accepted)) {
                    return Err(value.invalid(format!("not supported, so remove it: {why}")));
                }
            }
        }

        Ok(())
    }
}

/// Whether `text` matches one accepted value of a [`Restricted`] property.
fn is_accepted(text: &str, accepted: &str) -> bool {
    let is_class = accepted.starts_with('.');
    if !is_class {
        return text.eq_ignore_ascii_case(accepted);
    }

    let is_in_known_package = text.contains("org.apache.kafka.") || text.contains("io.strimzi.");
    is_in_known_package && text.ends_with(accepted)
}
