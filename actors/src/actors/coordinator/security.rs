//! Checks the security settings before the member first registers, so that a member that cannot read does not take
//! partitions from the others. Once the member has started, a refused connection is reported and retried.

use std::sync::{Arc, OnceLock};

use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::zk::broker::BrokerError;

use super::CoordinatorParts;
use super::topics::{Source, registered_brokers};
use crate::clients::broker_connection::{ConnectOptions, ExpectedCluster};
use crate::clients::brokers::{BrokerAddress, check_security};

pub(super) struct SecurityCheck {
    config: Arc<ConsumerConfig>,
    connect: ConnectOptions,
    outcome: Arc<OnceLock<Result<(), String>>>,
}

impl SecurityCheck {
    pub(super) fn new(parts: &CoordinatorParts) -> Self {
        let mut connect = parts.connect.clone();
        connect.cluster = ExpectedCluster::default();
        Self { config: Arc::clone(&parts.config), connect, outcome: Arc::clone(&parts.security_check) }
    }

    /// Runs the check, or repeats its outcome. `has_metadata` means that a bootstrap server has already responded.
    pub(super) async fn run(&self, source: &Source, has_metadata: bool) -> Result<(), String> {
        if let Some(outcome) = self.outcome.get() {
            return outcome.clone();
        }
        let outcome = match source {
            Source::Metadata(..) if has_metadata => Ok(()),
            Source::Metadata(..) => {
                check_security(
                    &BrokerAddress::seeds(self.config.bootstrap_servers.addresses()),
                    &self.connect,
                )
                .await
            }
            // a member without security settings waits for a usable broker, and reports that it has none
            Source::ZooKeeper(..) if self.connect.is_plain() => Ok(()),
            Source::ZooKeeper(znodes, protocol) => match registered_brokers(znodes, *protocol, false).await {
                Ok((usable, unusable)) if usable.is_empty() => check_listeners(&unusable),
                Ok((usable, _)) => check_security(&usable, &self.connect).await,
                // ZooKeeper's errors are reported when the member registers or reads the group
                _ => Ok(()),
            },
        };
        self.outcome.get_or_init(|| outcome).clone()
    }
}

fn check_listeners(unusable: &[BrokerError]) -> Result<(), String> {
    let missing = unusable.iter().find(|error| matches!(error, BrokerError::NoEndpoint { .. }));
    missing.map_or(Ok(()), |error| Err(format!("no broker matches security.protocol: {error}")))
}
