//! [`ZooKeeperAdmin`]: connecting, and listing groups, members, brokers and partitions.

mod cluster;
mod deleting;
mod moving;
mod offsets;
mod retrying;
pub(crate) mod seeds;
mod viewing;

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::config::ZooKeeperSecurity;
use kafka_troupe_proto::group::bridge::MARKER;
use kafka_troupe_proto::zk::broker::{BrokerRegistration, SecurityProtocol};
use kafka_troupe_proto::zk::connect_string::ConnectString;
use kafka_troupe_proto::zk::paths::{self, GroupPaths};
use kafka_troupe_proto::zk::topic;

use super::AdminError;
use crate::base::tasks::with_runtime;
use crate::clients::brokers::BrokerAddress;
use crate::clients::zookeeper::port::{ConnectSpec, ZkConnector};
use crate::clients::zookeeper::{SessionConfig, ZkError, ZooKeeperAsync};
use crate::data::lease::SessionEpoch;
use crate::services::admin::group::nodes::Nodes;
pub use cluster::ClusterChange;
pub use moving::GroupMove;
pub use offsets::OffsetNode;
use retrying::RetryingClient;

/// A client that manages ZooKeeper-coordinated groups without joining them. It holds no ephemeral node.
///
/// Requests are retried after a connection loss until the timeout. Call [`close`](Self::close) when you are
/// done; a dropped client leaves an empty session behind until it expires.
///
/// Concurrent calls are pipelined over one connection, with up to 32 requests in flight.
pub struct ZooKeeperAdmin {
    client: RetryingClient,
}

impl ZooKeeperAdmin {
    /// Connects to the ensemble. `timeout` limits the wait for the connection and for each response
    /// (`zookeeper.connection.timeout.ms`; the old tools waited 30 s).
    ///
    /// # Errors
    /// No server accepts the session in time, or the chroot does not exist (it is never created).
    pub async fn connect(servers: ConnectString, timeout: Duration) -> Result<Self, AdminError> {
        Self::over(&ZooKeeperAsync, servers, timeout).await
    }

    /// Connects like [`connect`](Self::connect), with credentials or TLS.
    ///
    /// # Errors
    /// As [`connect`](Self::connect), or the ensemble rejects the credentials.
    pub async fn connect_with(
        servers: ConnectString,
        timeout: Duration,
        security: &ZooKeeperSecurity,
    ) -> Result<Self, AdminError> {
        let config = SessionConfig { security: security.clone(), ..SessionConfig::new(servers) };
        Self::open(&ZooKeeperAsync, config, timeout).await
    }

    /// Connects through a custom connector, such as the in-memory ZooKeeper of the `testkit` feature.
    ///
    /// # Errors
    /// As [`connect`](Self::connect).
    #[doc(hidden)]
    pub async fn over(
        connector: &dyn ZkConnector,
        servers: ConnectString,
        timeout: Duration,
    ) -> Result<Self, AdminError> {
        Self::open(connector, SessionConfig::new(servers), timeout).await
    }

    async fn open(
        connector: &dyn ZkConnector,
        mut config: SessionConfig,
        timeout: Duration,
    ) -> Result<Self, AdminError> {
        config.connection_timeout = timeout;
        config.operation_timeout = timeout;

        let spec = ConnectSpec::new(SessionEpoch(1), &config);
        let connecting = with_runtime(async { connector.connect(spec, Arc::new(|_| {})).await });
        let client = connecting.await.map_err(ZkError::from)?;
        Ok(Self { client: RetryingClient::new(client, timeout) })
    }

    /// Lists the groups under `/consumers`, sorted. The list is empty if that node does not exist.
    ///
    /// # Errors
    /// ZooKeeper does not respond.
    pub async fn groups(&self) -> Result<Vec<String>, AdminError> {
        let mut groups = self.nodes_without_group().children(paths::CONSUMERS).await?;
        groups.shared_sort();
        Ok(groups)
    }

    /// Whether the group has a node.
    ///
    /// # Errors
    /// ZooKeeper does not respond, or the name is invalid.
    pub async fn group_exists(&self, group: &str) -> Result<bool, AdminError> {
        let paths = group_paths(group)?;
        Ok(self.client.stat(paths.root()).await?.is_some())
    }

    /// Lists the ids of the group's registered members, sorted. A [moved](Self::is_moved) group can have
    /// others.
    ///
    /// # Errors
    /// ZooKeeper does not respond, or the name is invalid.
    pub async fn members(&self, group: &str) -> Result<Vec<String>, AdminError> {
        let paths = group_paths(group)?;

        let mut members = self.group_nodes(group).children(&paths.ids()).await?;
        members.retain(|id| id != MARKER);
        members.shared_sort();
        Ok(members)
    }

    /// Whether any broker has ever registered in this ZooKeeper, even if none is running now.
    ///
    /// # Errors
    /// ZooKeeper does not respond.
    pub async fn knows_brokers(&self) -> Result<bool, AdminError> {
        Ok(self.client.stat(paths::BROKER_IDS).await?.is_some())
    }

    /// Lists the registered brokers that have a listener for `protocol`, sorted by id, and a warning for each
    /// other one.
    ///
    /// # Errors
    /// ZooKeeper does not respond; [`AdminError::NoListener`] if no broker is usable.
    pub async fn brokers(
        &self,
        protocol: SecurityProtocol,
    ) -> Result<(Vec<BrokerAddress>, Vec<String>), AdminError> {
        let nodes = self.nodes_without_group();
        let names = nodes.children(paths::BROKER_IDS).await?;
        let mut ids: Vec<i32> = names.iter().filter_map(|name| name.parse().ok()).collect();
        ids.shared_sort();
        let registrations = nodes.each(ids, async |id| (id, nodes.data(&paths::broker(id)).await)).await;

        let mut brokers = Vec::new();
        let mut warnings = Vec::new();
        for (id, registration) in registrations {
            // The broker may have deregistered since the listing.
            let Some((data, _)) = registration? else { continue };
            match listener_address(id, &data, protocol) {
                Ok(address) => brokers.push(address),
                Err(why) => warnings.push(why),
            }
        }

        if brokers.is_empty() {
            let why = if warnings.is_empty() {
                "none is registered in /brokers/ids; start a broker, or name the bootstrap servers of a \
                 KRaft cluster"
                    .to_owned()
            } else {
                format!("{}; check security.protocol", warnings.join("; "))
            };
            return Err(AdminError::NoListener { protocol: protocol.to_string(), why });
        }
        Ok((brokers, warnings))
    }

    /// Lists a topic's partition numbers in ascending order, or returns `None` if the topic does not exist.
    ///
    /// # Errors
    /// ZooKeeper does not respond, or the topic's node cannot be read.
    pub async fn partitions(&self, topic: &str) -> Result<Option<Vec<i32>>, AdminError> {
        check_name("topic", topic)?;
        let path = paths::topic(topic);
        let Some((data, _)) = self.nodes_without_group().data(&path).await? else { return Ok(None) };

        let numbers = topic::partition_ids(topic, &data);
        numbers.map(Some).map_err(|error| AdminError::Unreadable { why: error.to_string() })
    }

    /// Ends the session.
    pub async fn close(self) {
        with_runtime(self.client.close()).await;
    }

    /// A reader of nodes, with the paths of `group`.
    fn group_nodes(&self, group: &str) -> Nodes {
        Nodes::new(group, Arc::new(self.client.clone()))
    }

    /// Like [`Self::group_nodes`], for a caller that passes whole paths. The reader's own `paths` are
    /// meaningless.
    fn nodes_without_group(&self) -> Nodes {
        self.group_nodes("")
    }
}

/// The paths of a group, if its name is valid.
pub(crate) fn group_paths(group: &str) -> Result<GroupPaths, AdminError> {
    check_name("group", group)?;
    Ok(GroupPaths::new(group))
}

/// Finds the listener for `protocol` in the data of a broker's registration.
fn listener_address(id: i32, data: &[u8], protocol: SecurityProtocol) -> Result<BrokerAddress, String> {
    let broker = BrokerRegistration::parse(id, data).map_err(|error| error.to_string())?;
    let (host, port) = broker.address(protocol).map_err(|error| error.to_string())?;
    Ok(BrokerAddress { id, host: host.to_owned(), port })
}

/// Rejects only names that are not a single path segment, because other clients allow almost any group name.
fn check_name(what: &'static str, name: &str) -> Result<(), AdminError> {
    let is_reserved = matches!(name, "" | "." | "..");
    if is_reserved || name.contains(|character: char| character == '/' || character.is_control()) {
        return Err(AdminError::Name { what, name: name.to_owned() });
    }
    Ok(())
}
