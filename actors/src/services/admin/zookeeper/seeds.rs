//! Gives a client without a group its first brokers: `bootstrap.servers`, or else those that are registered
//! in ZooKeeper.

use std::sync::Arc;

use kafka_troupe_proto::config::ConsumerConfig;

use super::ZooKeeperAdmin;
use crate::clients::brokers::{BrokerAddress, Cluster, SeedFinder};
use crate::clients::zookeeper::SessionConfig;
use crate::clients::zookeeper::port::ZkConnector;
use crate::services::admin::AdminError;

/// The shared state of the broker clients of a member or a producer with this configuration.
pub(crate) fn cluster_of(config: &ConsumerConfig, connector: Arc<dyn ZkConnector>) -> Arc<Cluster> {
    if !config.finds_brokers_in_zookeeper() {
        return Cluster::with_seeds(BrokerAddress::seeds(config.bootstrap_servers.addresses()));
    }

    let config = Arc::new(config.clone());
    Cluster::with_finder(SeedFinder::new(move || {
        let config = Arc::clone(&config);
        let connector = Arc::clone(&connector);
        Box::pin(async move {
            let brokers = registered_brokers(&config, &*connector).await;
            brokers.map_err(|error| error.to_string())
        })
    }))
}

/// Reads the brokers at `zookeeper.connect`, in a session that ends at once.
pub(crate) async fn registered_brokers(
    config: &ConsumerConfig,
    connector: &dyn ZkConnector,
) -> Result<Vec<BrokerAddress>, AdminError> {
    let security = config.security.zookeeper.clone();
    let session = SessionConfig { security, ..SessionConfig::new(config.zookeeper_connect.clone()) };
    let zookeeper = ZooKeeperAdmin::open(connector, session, config.zookeeper_connection_timeout).await?;

    let registered = zookeeper.brokers(config.security.protocol()).await;
    zookeeper.close().await;

    let (brokers, warnings) = registered?;
    for why in &warnings {
        tracing::warn!(why, "broker cannot be used");
    }
    Ok(brokers)
}
