//! TLS, SASL and ZooKeeper credentials: the typed settings, and the properties that produce them.
//!
//! A setting that cannot be honoured is an error, so a connection is never less secure than configured.

mod jaas;
mod keys;
mod oauth;
mod read;
mod registry;
mod sasl;
mod secret;
mod tls;
mod zookeeper;

pub use keys::security_properties;
pub(super) use keys::{alias_of, is_known, is_unneeded, names};
pub use oauth::{OAuthConfig, OAuthToken, TokenCallback, TokenEndpoint, TokenSource};
pub(super) use read::{SecurityBuilder, ZooKeeperUse};
pub(super) use registry::names as registry_names;
pub use registry::{RegistryConfig, RegistryLogin, registry_properties};
pub use sasl::{KerberosConfig, SaslConfig};
pub use secret::{Credentials, Secret};
pub use tls::{Store, StoreSource, TlsConfig, TlsVersion};
pub use zookeeper::{ZooKeeperSasl, ZooKeeperSecurity};

use self::read::Layers;
use super::providers::Providers;
use super::{
    BootstrapServers, ConfigError, ConfigErrors, ConsumerConfigBuilder, ServerError, java_properties,
};
use crate::zk::broker::SecurityProtocol;

/// The security settings for brokers and ZooKeeper. The default is plain TCP without authentication.
///
/// ```
/// # extern crate kafka_troupe_proto as kafka_troupe;
/// use kafka_troupe::config::{SaslConfig, SecurityConfig, Store, TlsConfig};
///
/// let security = SecurityConfig::default()
///     .tls(TlsConfig::default().truststore(Store::file("ca.pem")))
///     .sasl(SaslConfig::scram_sha_512("billing", "a password"));
/// assert_eq!(security.protocol().to_string(), "SASL_SSL");
/// ```
///
/// # Properties that are ignored or refused
///
/// These are ignored, with a warning: `ssl.*` or `sasl.*` that `security.protocol` does not turn on, a
/// password without its store, and the settings for `kinit`, token refresh or token validation.
///
/// These are refused, without printing a secret:
///
/// - Unsupported features of TLS, OAuth assertions, and turning off verification.
/// - Two names of one property with different values, and a private key whose lines lack the closing `\`.
/// - A spelling such as `KAFKA_SECURITY_PROTOCOL` or `consumer.security.protocol`, if it asks for security
///   that is not on.
/// - A prefix such as `SASL_SSL://` in `bootstrap.servers`, if `security.protocol` provides less security. A
///   custom listener name needs a protocol other than `PLAINTEXT`.
/// - A reference to an unknown provider, where Java would send the reference itself.
/// - Any Java class except Strimzi's login handler and Kafka's own classes, which may be shaded.
///   `OAuthConfig::callback` replaces a custom token handler.
///
/// # The check at the start
///
/// Before a member joins, it loads the stores and tries the brokers. If one refuses the settings and none
/// accepts them, the start returns `StartError::Security` within 5 s.
///
/// A port that closes the connection during the TLS handshake may be a plaintext listener, or its broker may
/// be down or have a P-521 key. To recognize a plaintext listener, the check asks for the port's API versions
/// in plain text. That request contains nothing from the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SecurityConfig {
    /// The TLS settings for brokers, if TLS is on.
    pub tls: Option<TlsConfig>,
    /// The SASL settings for brokers, if SASL is on.
    pub sasl: Option<SaslConfig>,
    /// The settings for ZooKeeper.
    pub zookeeper: ZooKeeperSecurity,
}

impl SecurityConfig {
    /// Reads the security settings in the text of a Java `.properties` file, and ignores all other
    /// properties.
    pub fn from_properties(text: &str) -> Result<Self, ConfigErrors> {
        let pairs = java_properties::parse(text).map_err(|syntax| ConfigErrors(vec![syntax]))?;
        Self::from_pairs(pairs)
    }

    /// Reads the security settings among key-value pairs, and ignores all other properties.
    pub fn from_pairs<K: AsRef<str>, V: AsRef<str>>(
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigErrors> {
        let mut builder = SecurityBuilder::default();
        let mut providers = Providers::default();
        for (key, value) in pairs {
            builder.set(key.as_ref(), value.as_ref());
            providers.set(key.as_ref(), value.as_ref());
        }

        let (config, _unused) = builder.build(&providers, ZooKeeperUse::Possible).map_err(ConfigErrors)?;
        Ok(config)
    }

    /// Connects to brokers over TLS.
    pub fn tls(self, tls: TlsConfig) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// Authenticates to brokers with SASL.
    pub fn sasl(self, sasl: impl Into<SaslConfig>) -> Self {
        Self { sasl: Some(sasl.into()), ..self }
    }

    /// Sets the security settings for ZooKeeper.
    pub fn zookeeper_security(self, zookeeper: ZooKeeperSecurity) -> Self {
        Self { zookeeper, ..self }
    }

    /// Returns the protocol for brokers, as in `security.protocol`.
    pub fn protocol(&self) -> SecurityProtocol {
        match (&self.sasl, &self.tls) {
            (None, None) => SecurityProtocol::Plaintext,
            (None, Some(_)) => SecurityProtocol::Ssl,
            (Some(_), None) => SecurityProtocol::SaslPlaintext,
            (Some(_), Some(_)) => SecurityProtocol::SaslSsl,
        }
    }

    /// Parses a list of brokers whose entries may have a listener prefix, such as `SASL_SSL://`.
    ///
    /// # Errors
    /// An address is invalid, or its prefix may stand for more security than these settings provide.
    pub fn bootstrap_servers(&self, text: &str) -> Result<BootstrapServers, ServerError> {
        let is_provided = |listener: &str| match Layers::of_protocol(listener) {
            Some(layers) => layers.are_provided_by(self),
            // A name such as `INTERNAL` does not tell its protocol, so any secure one counts.
            None => self.protocol() != SecurityProtocol::Plaintext,
        };

        // A prefix is removed if these settings provide its security. Any other is left to the parser.
        let entries = text.split(',').map(|entry| match entry.trim().split_once("://") {
            Some((listener, address)) if is_provided(listener) => address,
            _ => entry,
        });
        entries.collect::<Vec<_>>().join(",").parse()
    }

    /// Checks the values that typed methods accept unchecked. Building a configuration and connecting both
    /// call this.
    pub fn check(&self) -> Result<(), ConfigError> {
        match &self.sasl {
            Some(SaslConfig::Plain(user) | SaslConfig::ScramSha256(user) | SaslConfig::ScramSha512(user)) => {
                user.check()?;
            }
            Some(SaslConfig::OAuthBearer(oauth)) => oauth.check()?,
            Some(SaslConfig::Gssapi(_)) | None => {}
        }

        self.zookeeper.check()
    }
}

impl ConsumerConfigBuilder {
    /// Connects to brokers over TLS, whatever `security.protocol` says. Replaces the `ssl.*` properties.
    pub fn tls(mut self, tls: TlsConfig) -> Self {
        self.security.typed.tls = Some(tls);
        self
    }

    /// Authenticates to brokers with SASL, whatever `security.protocol` says. Replaces the `sasl.*`
    /// properties.
    pub fn sasl(mut self, sasl: impl Into<SaslConfig>) -> Self {
        self.security.typed.sasl = Some(sasl.into());
        self
    }

    /// Sets security settings for ZooKeeper. Properties still apply to the parts that `zookeeper` leaves off.
    pub fn zookeeper_security(mut self, zookeeper: ZooKeeperSecurity) -> Self {
        self.security.typed.zookeeper = zookeeper;
        self
    }
}

#[cfg(test)]
mod tests;
