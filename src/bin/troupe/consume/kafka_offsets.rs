//! A group's offsets in Kafka (`offsets.storage=kafka`). Kafka's console consumer checked and deleted only those in
//! ZooKeeper, so the ones in Kafka stayed in effect.

use std::time::Duration;

use kafka_troupe::ConsumerConfig;
use kafka_troupe::actors::broker_connection::ConnectOptions;
use kafka_troupe::admin::{AdminError, KafkaAdmin, ZooKeeperAdmin};
use kafka_troupe::proto::config::OffsetsStorage;

use crate::exit::Failure;

/// How long to wait for the group coordinator.
const PATIENCE: Duration = Duration::from_secs(30);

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
        let mut options = ConnectOptions::from(config);
        options.socket_timeout = config.offsets_channel_socket_timeout;
        let brokers = match config.bootstrap_servers.addresses() {
            [] => {
                KafkaAdmin::from_brokers(zookeeper.brokers(config.security.protocol()).await?.0, options)
                    .verified()
                    .await?
            }
            servers => KafkaAdmin::connect(servers.to_vec(), options).await?,
        };
        Ok(Some(Self { brokers: brokers.with_timeout(PATIENCE), config }))
    }

    /// Whether the group has offsets.
    pub async fn any(&self) -> Result<bool, AdminError> {
        Ok(!self.brokers.committed(&self.config.group_id, None).await?.is_empty())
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
}

/// Adds a workaround to the error of brokers that cannot delete groups.
pub fn advice(config: &ConsumerConfig, error: &AdminError) -> Failure {
    let ConsumerConfig { group_id: group, zookeeper_connect, .. } = config;
    Failure::work(format!(
        "{error}. Nothing was deleted, because the group's offsets in Kafka would still apply. To start over, run \
         troupe groups reset --zookeeper {zookeeper_connect} --group {group} --all-topics --to-earliest --execute; then \
         consume without --delete-consumer-offsets and --from-beginning"
    ))
}
