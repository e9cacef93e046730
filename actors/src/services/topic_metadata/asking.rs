//! One poll: requests the metadata of all topics until a broker gives a usable response.

use std::sync::Arc;

use kafka_troupe_proto::config::ServerAddress;
use kafka_troupe_proto::kafka::metadata::MetadataRequest;

use super::snapshot::Picture;
use crate::clients::broker_connection::{BrokerConnection, ConnectOptions};

/// A successful poll, with the connection for reuse.
pub(super) struct Answered {
    pub(super) picture: Picture,
    pub(super) address: ServerAddress,
    pub(super) connection: BrokerConnection,
}

/// Tries the addresses in order. `kept` is an open connection to the first one.
///
/// # Errors
/// If every broker fails or has no metadata yet, returns their errors.
pub(super) async fn ask(
    mut kept: Option<BrokerConnection>,
    addresses: Vec<ServerAddress>,
    options: ConnectOptions,
    known: Option<Arc<Picture>>,
) -> Result<Answered, String> {
    let mut refusals = Vec::new();
    for address in addresses {
        // the broker may have closed the idle connection, so reconnect before moving on
        if let Some(connection) = kept.take()
            && let Ok((picture, connection)) = call(connection, known.as_deref()).await
        {
            return Ok(Answered { picture, address, connection });
        }
        match dial(&address, &options, known.as_deref()).await {
            Ok((picture, connection)) => return Ok(Answered { picture, address, connection }),
            Err(why) => refusals.push(why),
        }
    }
    Err(refusals.join("; "))
}

async fn dial(
    ServerAddress { host, port, .. }: &ServerAddress,
    options: &ConnectOptions,
    known: Option<&Picture>,
) -> Result<(Picture, BrokerConnection), String> {
    let connection = BrokerConnection::connect(host, *port, options.clone()).await;
    call(connection.map_err(|error| error.to_string())?, known).await
}

async fn call(
    mut connection: BrokerConnection,
    known: Option<&Picture>,
) -> Result<(Picture, BrokerConnection), String> {
    let response = connection.call(&MetadataRequest { topics: None }).await;
    // this connection may have been opened before the group's cluster was known
    let response = response.and_then(|response| connection.check_cluster(&response).map(|()| response));
    let picture = Picture::next(known, response.map_err(|error| error.to_string())?);
    let picture = picture.map_err(|why| format!("broker at {}: {why}", connection.address()))?;
    Ok((picture, connection))
}
