//! Finds the group coordinator.

use std::sync::Arc;

use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::find_coordinator::FindCoordinatorRequest;
use kafka_troupe_proto::kafka::frame::Request;

use super::BrokerAddress;
use crate::clients::broker_connection::{
    BrokerConnection, ConnectOptions, ConnectionError, ConnectionProblem,
};

/// Asks `broker` for the group coordinator. Also returns the connection, for reuse if `broker` is the coordinator.
///
/// # Errors
/// Fails on a connection error, or with [`ConnectionProblem::Refused`] if the broker returns an error code.
pub(crate) async fn find_coordinator(
    broker: &BrokerAddress,
    group: &Arc<str>,
    options: ConnectOptions,
) -> Result<(BrokerConnection, BrokerAddress), ConnectionError> {
    let mut connection = BrokerConnection::connect(&broker.host, broker.port, options).await?;
    let found = connection.call(&FindCoordinatorRequest { group: Arc::clone(group) }).await?;
    let refused = |error: ErrorCode| {
        let problem = ConnectionProblem::Refused { api: FindCoordinatorRequest::API, error };
        ConnectionError::new(connection.address(), problem)
    };
    found.error.ok().map_err(refused)?;
    let port = u16::try_from(found.port).map_err(|_| refused(ErrorCode::CoordinatorNotAvailable))?;
    Ok((connection, BrokerAddress { id: found.id, host: found.host.to_string(), port }))
}

/// Returns the remedy to append to a permanent error, or an empty string.
pub(crate) fn hint(error: ErrorCode) -> &'static str {
    match error {
        // Kafka accepts a commit without generation and member id only while the group has no members there
        ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId | ErrorCode::RebalanceInProgress => {
            "; consumers of Kafka's own group protocol (such as the Java consumer) are active under this group.id: stop them, or use another group.id"
        }
        _ => "",
    }
}
