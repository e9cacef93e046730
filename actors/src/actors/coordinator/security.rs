//! Checks the security settings before the member first registers, so that a member that cannot read does not take
//! partitions from the others. Once the member has started, a refused connection is reported and retried.

use kafka_troupe_proto::zk::broker::BrokerError;

use super::{CoordinatorParts, Source};
use crate::clients::broker_connection::ExpectedCluster;
use crate::clients::brokers::check_security;

/// Runs the check, or repeats its outcome. `has_metadata` means that a bootstrap server has already responded.
pub(super) async fn check(
    parts: &CoordinatorParts,
    source: &Source,
    has_metadata: bool,
) -> Result<(), String> {
    if let Some(outcome) = parts.security_check.get() {
        return outcome.clone();
    }
    let mut connect = parts.client.options.clone();
    connect.cluster = ExpectedCluster::default();
    let outcome = match source {
        Source::Metadata(..) if has_metadata => Ok(()),
        Source::Metadata(..) => check_security(&parts.client.cluster.seeds(), &connect).await,
        // a member without security settings waits for a usable broker, and reports that it has none
        Source::ZooKeeper(..) if connect.is_plain() => Ok(()),
        Source::ZooKeeper(znodes, protocol) => match znodes.brokers(*protocol, false).await {
            Ok((usable, unusable)) if usable.is_empty() => check_listeners(&unusable),
            Ok((usable, _)) => check_security(&usable, &connect).await,
            // ZooKeeper's errors are reported when the member registers or reads the group
            _ => Ok(()),
        },
    };
    parts.security_check.get_or_init(|| outcome).clone()
}

fn check_listeners(unusable: &[BrokerError]) -> Result<(), String> {
    let missing = unusable.iter().find(|error| matches!(error, BrokerError::NoEndpoint { .. }));
    missing.map_or(Ok(()), |error| Err(format!("no broker matches security.protocol: {error}")))
}
