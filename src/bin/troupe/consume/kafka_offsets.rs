//! A group's offsets in Kafka (`offsets.storage=kafka`). Kafka's console consumer checked and deleted only
//! those in ZooKeeper, so the ones in Kafka stayed in effect.

use std::time::Duration;

use kafka_troupe::ConsumerConfig;
use kafka_troupe::admin::{AdminError, KafkaAdmin, ZooKeeperAdmin};
use kafka_troupe_actors::broker_connection::ConnectOptions;
use kafka_troupe_proto::config::OffsetsStorage;
use kafka_troupe_proto::escaping::shell_word;

use crate::exit::Failure;

/// How long to wait for the group coordinator.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(30);

/// The connection to the brokers that store the offsets of the group in `config`.
pub struct KafkaOffsets<'a> {
    brokers: KafkaAdmin,
    config: &'a ConsumerConfig,
}

impl<'a> KafkaOffsets<'a> {
    /// Returns `None` unless the group stores its offsets in Kafka.
    pub async fn of(
        config: &'a ConsumerConfig,
        zookeeper: &ZooKeeperAdmin,
    ) -> Result<Option<Self>, AdminError> {
        if config.offsets_storage != OffsetsStorage::Kafka {
            return Ok(None);
        }
        if !config.bootstrap_servers.is_empty() {
            return Self::at_bootstrap_servers(config).await.map(Some);
        }

        let (brokers, _) = zookeeper.brokers(config.security.protocol()).await?;
        let brokers = KafkaAdmin::from_brokers(brokers, options(config)).verified().await?;
        Ok(Some(Self { brokers: brokers.with_timeout(COORDINATOR_TIMEOUT), config }))
    }

    /// Connects through `bootstrap.servers`.
    pub async fn at_bootstrap_servers(config: &'a ConsumerConfig) -> Result<Self, AdminError> {
        let servers = config.bootstrap_servers.addresses().to_vec();
        let brokers = KafkaAdmin::connect(servers, options(config)).await?;
        Ok(Self { brokers: brokers.with_timeout(COORDINATOR_TIMEOUT), config })
    }

    /// Whether the group has offsets.
    pub async fn any(&self) -> Result<bool, AdminError> {
        let committed = self.brokers.committed(&self.config.group_id, None).await?;
        Ok(!committed.is_empty())
    }

    /// Deletes the group from Kafka. Fails with [`AdminError::Unsupported`] on brokers before 1.1.
    pub async fn delete(&self) -> Result<(), AdminError> {
        if !self.any().await? {
            return Ok(());
        }

        match self.brokers.delete_group(&self.config.group_id).await {
            Err(AdminError::NoSuchGroup { .. }) => Ok(()),
            deleted => deleted,
        }
    }

    /// Deletes the group for `--delete-consumer-offsets`.
    pub async fn delete_on_request(&self) -> Result<(), Failure> {
        match self.delete().await {
            Err(error @ AdminError::Unsupported { .. }) => Err(advice(self.config, &error)),
            deleted => Ok(deleted?),
        }
    }
}

fn options(config: &ConsumerConfig) -> ConnectOptions {
    let mut options = ConnectOptions::from(config);
    options.socket_timeout = config.offsets_channel_socket_timeout;
    options
}

/// Adds a workaround to the error of brokers that cannot delete groups.
fn advice(config: &ConsumerConfig, error: &AdminError) -> Failure {
    let servers = match config.zookeeper() {
        Some(zookeeper) => format!("--zookeeper {}", shell_word(&zookeeper.to_string())),
        None => format!("--bootstrap-server {}", shell_word(&config.bootstrap_servers.to_string())),
    };
    let group = format!("{servers} --group {}", shell_word(&config.group_id));

    Failure::work(format!(
        "{error}. Nothing was deleted, because the group's offsets in Kafka would still apply. To start \
         over, run troupe groups reset {group} --all-topics --to-earliest --execute; then consume without \
         --delete-consumer-offsets and --from-beginning"
    ))
}
