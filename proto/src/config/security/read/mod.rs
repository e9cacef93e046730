//! Turns properties into a [`SecurityConfig`].
//!
//! Only the properties that the chosen protocol and mechanism need are resolved and validated. The rest are reported
//! as ignored. Errors quote no value, because a stray line continuation can append a password to any of them.

mod login;
mod oauth;
mod registry;
mod tls;
mod zookeeper;

use std::collections::{BTreeMap, BTreeSet};

use super::keys::{self, ALIASES, PROTOCOL, Restricted, ZOOKEEPER_SASL, ZOOKEEPER_TLS};
use super::{Secret, SecurityConfig};
use crate::config::property::PropertyValue;
use crate::config::providers::Providers;
use crate::config::{ConfigError, PropertyNotice, nearest};

type Read<T> = Result<T, ConfigError>;

/// The security settings as they were given.
#[derive(Clone, Debug, Default)]
pub(in crate::config) struct SecurityBuilder {
    pub(super) typed: SecurityConfig,
    values: BTreeMap<&'static str, Secret>,
    /// The properties of the schema registry.
    registry: BTreeMap<&'static str, Secret>,
    /// For each key that only resembles a switch for TLS or SASL: that switch, and the value.
    lookalikes: BTreeMap<String, (&'static str, Secret)>,
}

impl SecurityBuilder {
    /// Records a property if it concerns security.
    pub fn set(&mut self, key: &str, value: &str) {
        let value = value.trim();
        let misspelled = || match layers(value) {
            Some(_) => nearest(key, [PROTOCOL].into_iter()),
            None => nearest(key, [ZOOKEEPER_TLS].into_iter()).filter(|_| value.eq_ignore_ascii_case("true")),
        };
        if let Some(key) = keys::names().find(|name| *name == key) {
            self.values.insert(key, value.into());
        } else if let Some(key) = super::registry_names().find(|name| *name == key) {
            self.registry.insert(key, value.into());
        } else if let Some(switch) = keys::switch(key).or_else(misspelled) {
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

    /// Returns the settings, and a notice for each property that has no effect. Unless the client
    /// `may_use_zookeeper`, an unusable ZooKeeper section of the JAAS file is no error.
    pub fn build(
        &self,
        providers: &Providers,
        may_use_zookeeper: bool,
    ) -> Result<(SecurityConfig, Vec<PropertyNotice>), Vec<ConfigError>> {
        let mut reader = Reader { values: &self.values, providers, used: BTreeSet::new() };
        let mut config = self.typed.clone();
        let (tls, sasl) = reader.protocol().map_err(|error| vec![error])?;
        let mut errors = Vec::new();
        if tls && config.tls.is_none() {
            errors.extend(reader.tls("ssl.").map(|tls| config.tls = Some(tls)).err());
        }
        if sasl && config.sasl.is_none() {
            errors.extend(reader.sasl().map(|sasl| config.sasl = Some(sasl)).err());
        }
        let is_relevant =
            |error: &ConfigError| may_use_zookeeper || error.property() != Some(keys::JAAS_FILE);
        errors.extend(reader.zookeeper(&mut config.zookeeper).err().filter(is_relevant));
        if errors.is_empty() {
            errors.extend(config.check().err().into_iter().chain(self.unmet_lookalikes(&config)));
        }
        errors.dedup();
        let unused = self.values.keys().filter(|key| !reader.used.contains(*key));
        let notices =
            unused.map(|key| PropertyNotice::NotActedOn { key, about: why_unused(key, &config) }).collect();
        if errors.is_empty() { Ok((config, notices)) } else { Err(errors) }
    }

    /// Refuses a key such as `KAFKA_SECURITY_PROTOCOL` if it asks for security that is not on.
    fn unmet_lookalikes(&self, config: &SecurityConfig) -> impl Iterator<Item = ConfigError> {
        let unmet = self.lookalikes.iter().filter(|(_, (switch, value))| match *switch {
            PROTOCOL => {
                let (tls, sasl) = layers(value.expose()).unwrap_or((true, true));
                (tls && config.tls.is_none()) || (sasl && config.sasl.is_none())
            }
            _ if value.expose().eq_ignore_ascii_case("false") => false,
            ZOOKEEPER_SASL => config.zookeeper.sasl.is_none(),
            _ => config.zookeeper.tls.is_none(),
        });
        unmet.map(|(key, (switch, _))| {
            ConfigError::invalid(key, format!("this spelling does not turn on TLS or SASL; write {switch}"))
        })
    }
}

/// Whether a security protocol has TLS, and whether it has SASL.
pub(super) fn layers(protocol: &str) -> Option<(bool, bool)> {
    match protocol.to_ascii_uppercase().as_str() {
        "PLAINTEXT" => Some((false, false)),
        "SSL" => Some((true, false)),
        "SASL_PLAINTEXT" => Some((false, true)),
        "SASL_SSL" => Some((true, true)),
        _ => None,
    }
}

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
            return Err(self
                .invalid("the secret is an unresolved placeholder; write ${env:NAME} or ${file:path:key}"));
        }
        Ok(self.text.into())
    }
}

impl Reader<'_> {
    /// Returns a property under either of its names, even if it is empty.
    fn given(&mut self, key: &str) -> Read<Option<Value>> {
        let alias = ALIASES.iter().find(|(of, _)| *of == key).map(|(_, alias)| *alias);
        let mut found: Option<Value> = None;
        for (&key, text) in alias.into_iter().chain([key]).filter_map(|name| self.values.get_key_value(name))
        {
            self.used.insert(key);
            let text =
                self.providers.resolve_all(text.expose()).map_err(|why| ConfigError::invalid(key, why))?;
            if let Some(other) = found.filter(|other| other.text != text) {
                return Err(other.invalid(format!("conflicts with {key}; set only one of them")));
            }
            found = Some(Value { key, text });
        }
        Ok(found)
    }

    /// Returns a property unless it is empty.
    fn get(&mut self, key: &str) -> Read<Option<Value>> {
        Ok(self.given(key)?.filter(|value| !value.text.is_empty()))
    }

    fn text(&mut self, key: &str) -> Read<Option<String>> {
        Ok(self.get(key)?.map(|value| value.text))
    }

    fn flag(&mut self, key: &str) -> Read<Option<bool>> {
        self.given(key)?.map(|value| value.parse("true or false")).transpose()
    }

    fn protocol(&mut self) -> Read<(bool, bool)> {
        let Some(value) = self.given(PROTOCOL)? else { return Ok((false, false)) };
        layers(&value.text).ok_or_else(|| {
            value.invalid("expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL, without quotes")
        })
    }

    fn refuse(&mut self, restricted: &[Restricted]) -> Read<()> {
        for (keys, accepted, why) in restricted {
            for key in keys.split_whitespace() {
                let Some(value) = self.get(key)? else { continue };
                let matches = |accepted: &str| match accepted.starts_with('.') {
                    true => {
                        ["org.apache.kafka.", "io.strimzi."].iter().any(|it| value.text.contains(it))
                            && value.text.ends_with(accepted)
                    }
                    false => value.text.eq_ignore_ascii_case(accepted),
                };
                if !accepted.split_whitespace().any(matches) {
                    return Err(value.invalid(format!("not supported, so remove it: {why}")));
                }
            }
        }
        Ok(())
    }
}
