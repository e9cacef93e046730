//! The connection flags that all commands share.

use std::path::PathBuf;
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use kafka_troupe::ConsumerConfig;
use kafka_troupe::admin::{KafkaAdmin, ZooKeeperAdmin};
use kafka_troupe_actors::ReadOptions;
use kafka_troupe_actors::broker_connection::ConnectOptions;
use kafka_troupe_proto::config::{self, Parsed, SecurityConfig, ServerAddress};
use kafka_troupe_proto::escaping::shell_word;
use kafka_troupe_proto::zk::connect_string::ConnectString;

use crate::exit::Failure;
use crate::input_file;
use crate::output::joined;

/// The advice for a ZooKeeper path at which no brokers are registered.
pub const CHROOT_HINT: &str = "If Kafka uses a chroot, add it: --zookeeper host:port/chroot. If Kafka runs \
                               without ZooKeeper, add --bootstrap-server.";

/// The consumer properties that matter to a command that does not consume.
const CONNECTION_KEYS: [&str; 8] = [
    "check.crcs",
    "troupe.decompressed.batch.max.bytes",
    "bootstrap.servers",
    "client.id",
    "socket.timeout.ms",
    "refresh.leader.backoff.ms",
    "zookeeper.connection.timeout.ms",
    "zookeeper.session.timeout.ms",
];

/// How many warnings about properties are printed.
pub const MAX_WARNINGS: usize = 20;

/// A shorter `request.timeout.ms` is not taken for the socket timeout.
const MIN_REQUEST_TIMEOUT_MS: i32 = 100;

#[derive(Clone, Debug, Default, clap::Args)]
pub struct Servers {
    /// The ZooKeeper connect string: host:port,host:port/chroot
    #[arg(long, alias = "zkconnect", alias = "zookeeper.connect", value_name = "HOSTS/CHROOT")]
    pub zookeeper: Option<String>,
    /// The Kafka brokers: host:port,host:port (default: those registered in ZooKeeper)
    #[arg(long, alias = "broker-list", value_name = "HOSTS")]
    pub bootstrap_server: Option<String>,
    /// A properties file with connection settings, such as a Java client.properties: TLS, SASL, ZooKeeper
    /// credentials, client.id, request.timeout.ms or socket.timeout.ms, zookeeper.connection.timeout.ms
    #[arg(long, value_name = "FILE")]
    pub command_config: Option<PathBuf>,
    /// The file is read only once. A pipe would be empty the second time, which would turn TLS and SASL off.
    #[arg(skip)]
    settings: Arc<OnceLock<Settings>>,
}

/// Connection settings from `--command-config` or the consumer's properties.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Shared by all broker connections. By default, `client.id` is `troupe` and `socket.timeout.ms` is 10 s.
    connect: ConnectOptions,
    security: SecurityConfig,
    /// Each command chooses its own isolation level.
    read: ReadOptions,
    /// `zookeeper.connection.timeout.ms`, or else the session timeout. Default: 6 s.
    zookeeper_timeout: Duration,
}

impl Servers {
    /// Takes the connection settings from `config` instead of `--command-config`.
    pub fn configured(&self, config: &ConsumerConfig) -> Self {
        Self { settings: Arc::new(Settings::from(config).into()), ..self.clone() }
    }

    /// These flags as they were given, for a command that is meant to be pasted.
    pub fn flags(&self) -> String {
        let file = self.command_config.as_ref().map(|file| file.display().to_string());
        let values = [
            ("zookeeper", &self.zookeeper),
            ("bootstrap-server", &self.bootstrap_server),
            ("command-config", &file),
        ];

        let given = values.into_iter().filter_map(|(flag, value)| Some((flag, value.as_ref()?)));
        joined(given.map(|(flag, value)| format!("--{flag} {}", shell_word(value))), " ")
    }

    /// Requires `--zookeeper` or `--bootstrap-server`.
    pub fn require_one(&self) -> Result<(), Failure> {
        if self.zookeeper.is_none() && self.bootstrap_server.is_none() {
            return Err(Failure::usage("--zookeeper HOSTS/CHROOT or --bootstrap-server HOSTS is required"));
        }
        Ok(())
    }

    /// Connects to `--zookeeper`, and warns if the chroot seems to be missing.
    pub async fn zookeeper(&self) -> Result<ZooKeeperAdmin, Failure> {
        static WARNED: Once = Once::new();

        let Settings { zookeeper_timeout, security, .. } = self.settings()?;
        let servers = self.connect_string()?;
        let zookeeper =
            ZooKeeperAdmin::connect_with(servers, *zookeeper_timeout, &security.zookeeper).await?;

        if self.bootstrap_server.is_none() && zookeeper.knows_brokers().await == Ok(false) {
            WARNED.call_once(|| {
                say!("warning: no brokers are registered at this ZooKeeper path. {CHROOT_HINT}");
            });
        }
        Ok(zookeeper)
    }

    /// Runs `work` in a session with `--zookeeper`, and closes the session whatever the result.
    pub async fn with_zookeeper<T>(
        &self,
        work: impl AsyncFnOnce(&ZooKeeperAdmin) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let zookeeper = self.zookeeper().await?;
        let result = work(&zookeeper).await;
        zookeeper.close().await;
        result
    }

    /// Connects to `--bootstrap-server`, or else to the brokers registered in ZooKeeper.
    pub async fn kafka(&self) -> Result<KafkaAdmin, Failure> {
        let settings = self.settings()?;
        if let Some(servers) = self.bootstrap()? {
            return settings.connect_to(servers).await;
        }

        self.require_one()?;
        self.with_zookeeper(async |zookeeper| self.kafka_beside(zookeeper).await).await
    }

    /// Like [`kafka`](Self::kafka), using an open ZooKeeper session.
    pub async fn kafka_beside(&self, zookeeper: &ZooKeeperAdmin) -> Result<KafkaAdmin, Failure> {
        self.kafka_with_warnings(zookeeper, |warning| say!("skipped: {warning}")).await
    }

    /// Like [`kafka_beside`](Self::kafka_beside), but passes the warning about each unusable broker to
    /// `warn`.
    pub async fn kafka_with_warnings(
        &self,
        zookeeper: &ZooKeeperAdmin,
        warn: impl FnMut(String),
    ) -> Result<KafkaAdmin, Failure> {
        let settings = self.settings()?;
        if let Some(servers) = self.bootstrap()? {
            return settings.connect_to(servers).await;
        }

        let (brokers, warnings) = zookeeper.brokers(settings.security.protocol()).await?;
        warnings.into_iter().for_each(warn);

        let admin = KafkaAdmin::from_brokers(brokers, settings.connect.clone()).verified().await?;
        Ok(admin.with_read_options(settings.read))
    }

    /// Parses `--zookeeper`, which is required.
    pub fn connect_string(&self) -> Result<ConnectString, Failure> {
        let Some(given) = &self.zookeeper else {
            let hint = if self.bootstrap_server.is_some() {
                ": this command is for groups in ZooKeeper; troupe groups describe shows the brokers' \
                 consumer groups and share groups"
            } else {
                ""
            };
            return Err(Failure::usage(format!("--zookeeper HOSTS/CHROOT is required{hint}")));
        };

        given.parse().map_err(|why| Failure::usage(format!("--zookeeper: {why}")))
    }

    /// The brokers of `--bootstrap-server`, if it is given.
    pub fn bootstrap(&self) -> Result<Option<Vec<ServerAddress>>, Failure> {
        let Some(given) = self.bootstrap_server.as_deref() else { return Ok(None) };

        let parsed = self.settings()?.security.bootstrap_servers(given);
        let servers = parsed.map_err(|why| Failure::usage(format!("--bootstrap-server: {why}")))?;

        match servers.addresses() {
            [] => Err(Failure::usage("--bootstrap-server is empty: expected host:port,host:port")),
            servers => Ok(Some(servers.to_vec())),
        }
    }

    /// Reads `--command-config`, and fills in the defaults.
    pub fn settings(&self) -> Result<&Settings, Failure> {
        if let Some(settings) = self.settings.get() {
            return Ok(settings);
        }

        let settings = self.read_settings()?;
        Ok(self.settings.get_or_init(|| settings))
    }

    fn read_settings(&self) -> Result<Settings, Failure> {
        let Some(file) = &self.command_config else {
            let defaults = consumer_config(&[], ZooKeeperUse::Used)?;
            return Ok(Settings::from(&defaults.config));
        };

        let mut properties =
            input_file::properties(file).map_err(|why| Failure::usage(format!("--command-config {why}")))?;
        apply_request_timeout(&mut properties);

        // The file may belong to a Java consumer, whose other settings Troupe need not support.
        let zookeeper = if self.zookeeper.is_some() { ZooKeeperUse::Used } else { ZooKeeperUse::Unused };
        let parsed =
            consumer_config(&properties, zookeeper).or_else(|_| connection_config(&properties, zookeeper));
        let unusable = |why: Failure| Failure::usage(format!("--command-config {}: {why}", file.display()));
        let Parsed { config, report, .. } = parsed.map_err(unusable)?;

        let about_security = report.iter().filter(|notice| is_security_key(notice.key()));
        for notice in about_security.take(MAX_WARNINGS) {
            say!("{notice}");
        }

        Ok(Settings::from(&config))
    }
}

impl Settings {
    /// Connects to Kafka through these bootstrap servers.
    async fn connect_to(&self, servers: Vec<ServerAddress>) -> Result<KafkaAdmin, Failure> {
        let admin = KafkaAdmin::connect(servers, self.connect.clone()).await?;
        Ok(admin.with_read_options(self.read))
    }
}

impl From<&ConsumerConfig> for Settings {
    fn from(config: &ConsumerConfig) -> Self {
        Self {
            connect: config.into(),
            read: config.into(),
            security: config.security.clone(),
            zookeeper_timeout: config.zookeeper_connection_timeout,
        }
    }
}

/// Makes `request.timeout.ms`, the name that current clients use, the default of `socket.timeout.ms`.
fn apply_request_timeout(properties: &mut Vec<(String, String)>) {
    let is_usable = |value: &str| matches!(value.trim().parse::<i32>(), Ok(MIN_REQUEST_TIMEOUT_MS..));
    let timeout = properties.iter().rfind(|(key, value)| key == "request.timeout.ms" && is_usable(value));

    if let Some((_, value)) = timeout {
        // The first property has the lowest precedence.
        properties.insert(0, ("socket.timeout.ms".to_owned(), value.clone()));
    }
}

fn is_security_key(key: &str) -> bool {
    key.contains("ssl.") || key.contains("sasl.")
}

/// Whether a command connects to ZooKeeper. If it does not, ZooKeeper's SASL settings may be invalid.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ZooKeeperUse {
    Used,
    Unused,
}

/// Parses properties for a command that joins no group, so `zookeeper.connect` and `group.id` are optional.
pub fn consumer_config(properties: &[(String, String)], zookeeper: ZooKeeperUse) -> Result<Parsed, Failure> {
    let mut builder = ConsumerConfig::builder()
        .zookeeper_connect("localhost")
        .group_id("troupe")
        .property("client.id", "troupe")
        .property("socket.timeout.ms", "10000");
    for (key, value) in properties {
        builder = builder.property(key, value);
    }

    let mut parsed = builder.clone().build_with_report();
    if parsed.is_err() && zookeeper == ZooKeeperUse::Unused {
        // The cause may be the ZooKeeper section of a JAAS file.
        parsed = builder.property("zookeeper.sasl.client", "false").build_with_report();
    }

    parsed.map_err(Failure::usage)
}

/// Like [`consumer_config`], but ignores the consumer properties outside [`CONNECTION_KEYS`]. Other keys are
/// kept, because they may ask for TLS or SASL.
fn connection_config(properties: &[(String, String)], zookeeper: ZooKeeperUse) -> Result<Parsed, Failure> {
    let mut kept = properties.to_vec();
    kept.retain(|(key, _)| CONNECTION_KEYS.contains(&key.as_str()) || !is_consumer_property(key));

    consumer_config(&kept, zookeeper)
}

/// Whether the key is in the table of consumer properties, which does not list those of TLS and SASL.
pub fn is_consumer_property(key: &str) -> bool {
    config::properties().any(|known| known.key == key)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::Servers;

    #[test]
    fn the_request_timeout_of_a_java_clients_file_applies() {
        for (text, seconds) in [
            ("request.timeout.ms=60000", 60),
            ("socket.timeout.ms=2000\nrequest.timeout.ms=60000", 2),
            ("request.timeout.ms=soon", 10),
        ] {
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(&file, text).unwrap();
            let servers = Servers { command_config: Some(file.path().to_owned()), ..Servers::default() };
            assert_eq!(servers.settings().unwrap().connect.socket_timeout.as_secs(), seconds, "{text}");
        }
    }

    #[test]
    fn a_missing_file_is_reported_with_flag_and_path() {
        let servers = Servers { command_config: Some("/no/such".into()), ..Servers::default() };
        let why = servers.settings().unwrap_err().to_string();
        assert!(why.starts_with("--command-config /no/such: "), "{why}");
    }

    #[test]
    fn the_zookeeper_section_of_a_jaas_file_matters_only_with_zookeeper() {
        let [jaas, file] = [(); 2].map(|()| tempfile::NamedTempFile::new().unwrap());
        fs::write(&jaas, "Client { com.sun.security.auth.module.Krb5LoginModule required; };").unwrap();
        fs::write(&file, format!("java.security.auth.login.config={}", jaas.path().display())).unwrap();
        let servers = || Servers { command_config: Some(file.path().to_owned()), ..Servers::default() };
        assert!(servers().settings().is_ok());
        let why = Servers { zookeeper: Some("zk".into()), ..servers() }.settings().unwrap_err().to_string();
        assert!(why.contains("Kerberos is not supported for ZooKeeper"), "{why}");
    }

    #[test]
    fn the_file_is_read_once_and_decides_which_listener_prefix_is_valid() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let plain = || Servers { bootstrap_server: Some("SSL://b:1".into()), ..Servers::default() };
        assert!(plain().bootstrap().unwrap_err().to_string().contains("security.protocol"));
        let servers = Servers { command_config: Some(file.path().to_owned()), ..plain() };
        fs::write(file.path(), "security.protocol=ssl\nclient.id=t\n").unwrap();
        assert_eq!(servers.clone().settings().unwrap().connect.client_id, "t");
        fs::write(file.path(), "").unwrap();
        assert_eq!(servers.bootstrap().unwrap().unwrap()[0].to_string(), "b:1");
    }
}
