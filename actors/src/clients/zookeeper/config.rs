//! ZooKeeper connection settings.
use std::time::Duration;

use kafka_troupe_proto::config::ZooKeeperSecurity;
use kafka_troupe_proto::zk::connect_string::ConnectString;

use super::error::ZkError;
use super::negotiation::MIN_SESSION_TIMEOUT;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(6);

/// The addresses and timeouts for connecting to a ZooKeeper ensemble.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct SessionConfig {
    /// Servers and chroot (`zookeeper.connect`).
    pub(crate) servers: ConnectString,
    /// The requested session timeout (`zookeeper.session.timeout.ms`, 6 s), which the ensemble bounds by its
    /// tick time. A longer timeout tolerates longer pauses, but delays the takeover of a dead member's
    /// partitions.
    pub session_timeout: Duration,
    /// The time limit for establishing a session (`zookeeper.connection.timeout.ms`, 6 s).
    pub connection_timeout: Duration,
    /// The time limit for one operation (6 s). A request that needs several operations gets three times as
    /// long.
    pub operation_timeout: Duration,
    /// Credentials, ACLs and TLS.
    pub security: ZooKeeperSecurity,
}

impl SessionConfig {
    /// Creates settings for `servers` with the old consumer's defaults.
    pub fn new(servers: ConnectString) -> Self {
        Self {
            servers,
            session_timeout: DEFAULT_TIMEOUT,
            connection_timeout: DEFAULT_TIMEOUT,
            operation_timeout: DEFAULT_TIMEOUT,
            security: ZooKeeperSecurity::default(),
        }
    }

    /// Fails if the session timeout is too short for the client.
    pub(crate) fn check(&self) -> Result<(), ZkError> {
        if self.session_timeout < MIN_SESSION_TIMEOUT {
            let asked = self.session_timeout;
            return Err(ZkError::Config(format!(
                "zookeeper.session.timeout.ms: {asked:?} is too short; use at least {MIN_SESSION_TIMEOUT:?}"
            )));
        }
        Ok(())
    }
}
