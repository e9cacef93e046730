//! A builder that has only the settings of a producer, and whose `build` returns a producer's configuration.

use std::fmt::Display;
use std::time::Duration;

use super::ProducerConfig;
use crate::ConnectString;
use crate::config::{
    BootstrapServers, ConfigErrors, ConsumerConfigBuilder, Properties, SaslConfig, TlsConfig,
    ZooKeeperSecurity,
};

/// Builds a [`ProducerConfig`]. It needs only [`bootstrap_servers`](Self::bootstrap_servers) or
/// [`zookeeper_connect`](Self::zookeeper_connect).
///
/// To reuse the settings of a member, call [`ConsumerConfigBuilder::build_producer`] instead.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct ProducerConfigBuilder(ConsumerConfigBuilder);

impl ProducerConfigBuilder {
    /// Starts with the defaults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets `bootstrap.servers`: the brokers to ask for metadata, as `host:port,host:port`.
    pub fn bootstrap_servers(self, servers: impl TryInto<BootstrapServers, Error: Display>) -> Self {
        Self(self.0.bootstrap_servers(servers))
    }

    /// Sets `zookeeper.connect`: the ensemble in which the producer looks up the brokers if it has no
    /// bootstrap servers.
    pub fn zookeeper_connect(self, ensemble: impl TryInto<ConnectString, Error: Display>) -> Self {
        Self(self.0.zookeeper_connect(ensemble))
    }

    /// Sets `client.id`: the producer's name in the brokers' logs, metrics and quotas. The default is
    /// `troupe-producer`.
    pub fn client_id(self, client_id: impl Into<String>) -> Self {
        Self(self.0.client_id(client_id.into()))
    }

    /// Sets how long records gather before they are sent, like `linger.ms`. The default is 5 ms.
    pub fn linger(self, linger: Duration) -> Self {
        Self(self.0.output_linger(linger))
    }

    /// Connects to brokers with TLS.
    pub fn tls(self, tls: TlsConfig) -> Self {
        Self(self.0.tls(tls))
    }

    /// Authenticates to brokers with SASL.
    pub fn sasl(self, sasl: impl Into<SaslConfig>) -> Self {
        Self(self.0.sasl(sasl))
    }

    /// Sets TLS and authentication for ZooKeeper.
    pub fn zookeeper_security(self, security: ZooKeeperSecurity) -> Self {
        Self(self.0.zookeeper_security(security))
    }

    /// Sets a property by its name in Java's producer, librdkafka or Troupe, such as `compression.type`.
    ///
    /// `delivery.timeout.ms`, `max.block.ms` and sizes under Java's or librdkafka's names are lowered to at
    /// most 2147483647.
    pub fn property(self, key: &str, value: &str) -> Self {
        Self(self.0.property(key, value))
    }

    /// Sets every property in the text of a Java `.properties` file, in a map, or in any other pairs of
    /// strings. Those of a group are skipped, so a member and a producer can share their settings.
    pub fn properties<Item>(self, properties: impl Properties<Item>) -> Self {
        Self(self.0.properties(properties))
    }

    /// Sets properties from the environment, as [`ConsumerConfigBuilder::env`] does. With the prefix `KAFKA`,
    /// the variable `KAFKA_BOOTSTRAP_SERVERS` sets `bootstrap.servers`.
    pub fn env(self, prefix: &str) -> Self {
        Self(self.0.env(prefix))
    }

    /// Makes unknown, obsolete and ignored properties errors instead of warnings.
    pub fn strict(self) -> Self {
        Self(self.0.strict())
    }

    /// Checks the settings. The producer logs their warnings when it starts.
    ///
    /// # Errors
    /// Lists every missing or invalid property.
    pub fn build(self) -> Result<ProducerConfig, ConfigErrors> {
        self.0.build_producer()
    }
}

impl TryFrom<ProducerConfigBuilder> for ProducerConfig {
    type Error = ConfigErrors;

    fn try_from(builder: ProducerConfigBuilder) -> Result<Self, ConfigErrors> {
        builder.build()
    }
}
