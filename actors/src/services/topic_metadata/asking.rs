//! One poll: requests the metadata of all topics until a broker gives a usable response.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_troupe_proto::config::ServerAddress;
use kafka_troupe_proto::kafka::metadata::MetadataRequest;

use super::snapshot::Picture;
use crate::clients::broker_connection::{BrokerConnection, ConnectOptions};
use crate::clients::brokers::denied_topics;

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
    watched: BTreeSet<Arc<str>>,
) -> Result<Answered, String> {
    let mut refusals = Vec::new();
    for address in addresses {
        // the broker may have closed the idle connection, so reconnect before moving on
        if let Some(connection) = kept.take()
            && let Ok((picture, connection)) = call(connection, known.as_deref(), &watched).await
        {
            return Ok(Answered { picture, address, connection });
        }
        match dial(&address, &options, known.as_deref(), &watched).await {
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
    watched: &BTreeSet<Arc<str>>,
) -> Result<(Picture, BrokerConnection), String> {
    let connection = BrokerConnection::connect(host, *port, options.clone()).await;
    call(connection.map_err(|error| error.to_string())?, known, watched).await
}

async fn call(
    mut connection: BrokerConnection,
    known: Option<&Picture>,
    watched: &BTreeSet<Arc<str>>,
) -> Result<(Picture, BrokerConnection), String> {
    let response = connection.call(&MetadataRequest { topics: None }).await;
    // this connection may have been opened before the group's cluster was known
    let response = response.and_then(|response| connection.check_cluster(&response).map(|()| response));
    let picture = Picture::next(known, response.map_err(|error| error.to_string())?);
    let mut picture = picture.map_err(|why| format!("broker at {}: {why}", connection.address()))?;
    let missing = watched.iter().filter(|name| !picture.topics.contains_key(*name)).cloned().collect();
    picture.denied = denied_topics(&mut connection, missing).await.map_err(|error| error.to_string())?;
    Ok((picture, connection))
}
