//! The connection flags that all commands share.

use std::path::PathBuf;
use std::sync::Once;
use std::time::Duration;

use kafka_troupe::ConsumerConfig;
use kafka_troupe::actors::broker_connection::ConnectOptions;
use kafka_troupe::admin::{KafkaAdmin, ZooKeeperAdmin};
use kafka_troupe::proto::config::{self, BootstrapServers, Parsed, ServerAddress};
use kafka_troupe::proto::zk::broker::SecurityProtocol;
use kafka_troupe::proto::zk::connect_string::ConnectString;

use crate::exit::Failure;
use crate::input_file;

pub const CHROOT_HINT: &str = "If Kafka uses a chroot, add it: --zookeeper host:port/chroot. If Kafka runs without \
                               ZooKeeper, add --bootstrap-server.";

/// The consumer properties that matter to a command that does not consume.
const CONNECTION_KEYS: [&str; 5] = [
    "bootstrap.servers",
    "client.id",
    "socket.timeout.ms",
    "zookeeper.connection.timeout.ms",
    "zookeeper.session.timeout.ms",
];

#[derive(Clone, Debug, Default, clap::Args)]
pub struct Servers {
    /// The ZooKeeper connect string: host:port,host:port/chroot
    #[arg(long, alias = "zkconnect", alias = "zookeeper.connect", value_name = "HOSTS/CHROOT")]
    pub zookeeper: Option<String>,
    /// The Kafka brokers: host:port,host:port (default: those registered in ZooKeeper)
    #[arg(long, alias = "broker-list", value_name = "HOSTS")]
    pub bootstrap_server: Option<String>,
    /// A properties file with connection settings: client.id, socket.timeout.ms, zookeeper.connection.timeout.ms
    #[arg(long, value_name = "FILE")]
    pub command_config: Option<PathBuf>,
}

/// Connection settings from `--command-config` or the consumer's properties.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `client.id`. Default: `troupe`.
    pub client_id: String,
    /// `socket.timeout.ms`. Default: 10 s.
    pub socket_timeout: Duration,
    /// `zookeeper.connection.timeout.ms`, or else the session timeout. Default: 6 s.
    pub zookeeper_timeout: Duration,
}

impl Servers {
    /// Requires `--zookeeper` or `--bootstrap-server`.
    pub fn require_one(&self) -> Result<(), Failure> {
        match (&self.zookeeper, &self.bootstrap_server) {
            (None, None) => {
                Err(Failure::usage("--zookeeper HOSTS/CHROOT or --bootstrap-server HOSTS is required"))
            }
            _ => Ok(()),
        }
    }

    /// Connects to `--zookeeper`, and warns if the chroot seems to be missing.
    pub async fn zookeeper(&self) -> Result<ZooKeeperAdmin, Failure> {
        self.zookeeper_with(&self.settings()?).await
    }

    async fn zookeeper_with(&self, settings: &Settings) -> Result<ZooKeeperAdmin, Failure> {
        static WARNED: Once = Once::new();
        let zookeeper = ZooKeeperAdmin::connect(self.connect_string()?, settings.zookeeper_timeout).await?;
        if self.bootstrap_server.is_none() && zookeeper.knows_brokers().await == Ok(false) {
            WARNED.call_once(|| {
                say!("warning: no brokers are registered at this ZooKeeper path. {CHROOT_HINT}");
            });
        }
        Ok(zookeeper)
    }

    /// Connects to `--bootstrap-server`, or else to the brokers registered in ZooKeeper.
    pub async fn kafka(&self) -> Result<KafkaAdmin, Failure> {
        self.kafka_with(&self.settings()?).await
    }

    /// Like [`kafka`](Self::kafka), with `settings` instead of `--command-config`.
    pub async fn kafka_with(&self, settings: &Settings) -> Result<KafkaAdmin, Failure> {
        if let Some(servers) = self.bootstrap()? {
            return Ok(KafkaAdmin::connect(servers, settings.connect_options()).await?);
        }
        self.require_one()?;
        let zookeeper = self.zookeeper_with(settings).await?;
        let kafka = brokers_of(&zookeeper, settings).await;
        zookeeper.close().await;
        kafka
    }

    /// Like [`kafka`](Self::kafka), using an open ZooKeeper session.
    pub async fn kafka_beside(&self, zookeeper: &ZooKeeperAdmin) -> Result<KafkaAdmin, Failure> {
        let settings = self.settings()?;
        match self.bootstrap()? {
            Some(servers) => Ok(KafkaAdmin::connect(servers, settings.connect_options()).await?),
            None => brokers_of(zookeeper, &settings).await,
        }
    }

    /// Parses `--zookeeper`, which is required.
    pub fn connect_string(&self) -> Result<ConnectString, Failure> {
        let given = self.zookeeper.as_deref();
        let given = given.ok_or_else(|| Failure::usage("--zookeeper HOSTS/CHROOT is required"))?;
        given.parse().map_err(|why| Failure::usage(format!("--zookeeper: {why}")))
    }

    /// The brokers of `--bootstrap-server`, if it is given.
    pub fn bootstrap(&self) -> Result<Option<Vec<ServerAddress>>, Failure> {
        let Some(given) = self.bootstrap_server.as_deref() else { return Ok(None) };
        let servers: BootstrapServers =
            given.parse().map_err(|why| Failure::usage(format!("--bootstrap-server: {why}")))?;
        match servers.addresses() {
            [] => Err(Failure::usage("--bootstrap-server is empty: expected host:port,host:port")),
            servers => Ok(Some(servers.to_vec())),
        }
    }

    /// Reads `--command-config`, and fills in the defaults.
    pub fn settings(&self) -> Result<Settings, Failure> {
        let Some(file) = &self.command_config else {
            return Ok(Settings::from(&consumer_config(&[])?.config));
        };
        let properties =
            input_file::properties(file).map_err(|why| Failure::usage(format!("--command-config {why}")))?;
        // the file may belong to a Java consumer, whose other settings Troupe need not support
        let parsed = consumer_config(&properties).or_else(|_| connection_config(&properties));
        let unusable = |why: Failure| Failure::usage(format!("--command-config {}: {why}", file.display()));
        Ok(Settings::from(&parsed.map_err(unusable)?.config))
    }
}

async fn brokers_of(zookeeper: &ZooKeeperAdmin, settings: &Settings) -> Result<KafkaAdmin, Failure> {
    let (brokers, warnings) = zookeeper.brokers(SecurityProtocol::Plaintext).await?;
    warnings.iter().for_each(|warning| say!("skipped: {warning}"));
    Ok(KafkaAdmin::from_brokers(brokers, settings.connect_options()))
}

impl Settings {
    pub fn connect_options(&self) -> ConnectOptions {
        ConnectOptions::new(self.client_id.as_str(), self.socket_timeout)
    }
}

impl From<&ConsumerConfig> for Settings {
    fn from(config: &ConsumerConfig) -> Self {
        Self {
            client_id: config.client_id.clone(),
            socket_timeout: config.socket_timeout,
            zookeeper_timeout: config.zookeeper_connection_timeout,
        }
    }
}

/// Parses properties for a command that joins no group, so `zookeeper.connect` and `group.id` are optional.
pub fn consumer_config(properties: &[(String, String)]) -> Result<Parsed, Failure> {
    let defaults = ConsumerConfig::builder()
        .zookeeper_connect("localhost")
        .group_id("troupe")
        .property("client.id", "troupe")
        .property("socket.timeout.ms", "10000");
    let builder = properties.iter().fold(defaults, |builder, (key, value)| builder.property(key, value));
    builder.build_with_report().map_err(Failure::usage)
}

/// Like [`consumer_config`], but ignores the consumer properties outside [`CONNECTION_KEYS`]. Other keys are kept,
/// because they may ask for TLS or SASL.
fn connection_config(properties: &[(String, String)]) -> Result<Parsed, Failure> {
    let mut kept = properties.to_vec();
    kept.retain(|(key, _)| {
        CONNECTION_KEYS.contains(&key.as_str()) || config::properties().all(|known| known.key != key)
    });
    consumer_config(&kept)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::Servers;

    #[test]
    fn a_missing_file_is_reported_with_flag_and_path() {
        let servers = Servers { command_config: Some("/no/such".into()), ..Servers::default() };
        let why = servers.settings().unwrap_err().to_string();
        assert!(why.starts_with("--command-config /no/such: "), "{why}");
    }

    #[test]
    fn a_request_for_tls_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let servers = Servers { command_config: Some(file.path().to_owned()), ..Servers::default() };
        fs::write(file.path(), "security.protocol=plaintext\nclient.id=t\n").unwrap();
        assert_eq!(servers.settings().unwrap().client_id, "t");
        fs::write(file.path(), "security.protocol=SASL_SSL\n").unwrap();
        let why = servers.settings().unwrap_err().to_string();
        assert!(why.contains("`security.protocol`: \"SASL_SSL\" is not supported"), "{why}");
    }
}
