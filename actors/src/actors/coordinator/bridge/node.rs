//! The ephemeral node that identifies a member as a bridge and holds its acknowledgement.

use std::time::Duration;

use kafka_troupe_proto::group::SessionNumber;
use tokio::time::sleep;

use crate::actors::coordinator::zookeeper::Znodes;
use crate::clients::zookeeper::{ZkCall, ZkError};

/// Creates the node unless it exists, and returns its data and version. The registration must come first, because it
/// waits for the end of an earlier session with the same `consumer.id`.
pub(super) async fn create(
    znodes: &Znodes,
    path: &str,
    id: SessionNumber,
) -> Result<(Vec<u8>, i32), ZkError> {
    let mut read = znodes.data(path, false).await;
    if let Err(ZkError::NoNode(_)) = read {
        znodes.create_ephemeral(path, "").await?;
        read = znodes.data(path, false).await;
    }
    let (data, stat) = read?;
    match stat.ephemeral_owner {
        holder if holder == id.0 => Ok((data, stat.version)),
        holder => Err(ZkError::Held { call: ZkCall::new("create", path), holder }),
    }
}

/// Writes an acknowledgement, retrying until it is stored.
pub(super) async fn write(znodes: Znodes, path: String, id: SessionNumber, data: String, backoff: Duration) {
    let attempt = async || match create(&znodes, &path, id).await? {
        (stored, _) if stored == data.as_bytes() => Ok(()),
        (_, version) => znodes.set(&path, data.clone(), version).await,
    };
    while let Err(error) = attempt().await {
        tracing::warn!(%error, "failed to update this bridge's acknowledgement; retrying");
        sleep(backoff).await;
    }
}
