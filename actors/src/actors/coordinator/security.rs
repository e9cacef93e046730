//! Checks the security settings before the member first registers, so that a member that cannot read does not
//! take partitions from the others. Once the member has started, a refused connection is reported and
//! retried.

use kafka_troupe_proto::zk::broker::BrokerError;

use super::{CoordinatorParts, TopicSource};
use crate::actors::zk_session::NO_WATCH;
use crate::clients::broker_connection::ExpectedCluster;
use crate::clients::brokers::check_security;

/// Runs the check, or repeats its outcome. `has_metadata` means that a bootstrap server has already
/// responded.
pub(super) async fn check(
    parts: &CoordinatorParts,
    source: &TopicSource,
    has_metadata: bool,
) -> Result<(), String> {
    if let Some(outcome) = parts.security_check.get() {
        return outcome.clone();
    }

    let mut options = parts.client.options.clone();
    // The connections of this check accept any cluster id.
    options.cluster = ExpectedCluster::default();

    let outcome = match source {
        TopicSource::Metadata { .. } if has_metadata => Ok(()),
        TopicSource::Metadata { .. } => check_security(&parts.client.cluster.seeds(), &options).await,
        // A member without security settings waits for a usable broker, and reports that it has none.
        TopicSource::ZooKeeper { .. } if options.is_plain() => Ok(()),
        TopicSource::ZooKeeper { znodes, protocol } => match znodes.brokers(*protocol, NO_WATCH).await {
            Ok(brokers) if brokers.usable.is_empty() => check_listeners(&brokers.unusable),
            Ok(brokers) => check_security(&brokers.usable, &options).await,
            // ZooKeeper's errors are reported when the member registers or reads the group.
            Err(_) => Ok(()),
        },
    };

    parts.security_check.get_or_init(|| outcome).clone()
}

/// Fails if any of these brokers is unusable because it has no listener for `security.protocol`.
fn check_listeners(unusable: &[BrokerError]) -> Result<(), String> {
    match unusable.iter().find(|error| matches!(error, BrokerError::NoEndpoint { .. })) {
        Some(error) => Err(format!("no broker matches security.protocol: {error}")),
        None => Ok(()),
    }
}
