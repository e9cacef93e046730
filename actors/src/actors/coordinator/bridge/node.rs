//! The ephemeral node that identifies a member as a bridge and holds its acknowledgement: the marker, if any,
//! under which the member follows the brokers' grants.

use std::time::Duration;

use kafka_troupe_proto::group::SessionNumber;
use tokio::time::sleep;

use crate::actors::coordinator::zookeeper::Znodes;
use crate::actors::zk_session::NO_WATCH;
use crate::clients::zookeeper::{ZkCall, ZkError};

/// The contents of a bridge's node.
pub(super) struct BridgeNode {
    data: Vec<u8>,
    version: i32,
}

/// Creates the node unless it exists, and returns its contents. The member must register first, because the
/// registration waits for the end of an earlier session with the same `consumer.id`.
pub(super) async fn create(
    znodes: &Znodes,
    path: &str,
    session: SessionNumber,
) -> Result<BridgeNode, ZkError> {
    let mut read = znodes.data(path, NO_WATCH).await;
    if let Err(ZkError::NoNode(_)) = read {
        znodes.create_ephemeral(path, "").await?;
        read = znodes.data(path, NO_WATCH).await;
    }

    let (data, stat) = read?;
    if stat.ephemeral_owner != session.0 {
        return Err(ZkError::Held { call: ZkCall::new("create", path), holder: stat.ephemeral_owner });
    }
    Ok(BridgeNode { data, version: stat.version })
}

/// Writes an acknowledgement, retrying until it is stored.
pub(super) async fn write(
    znodes: Znodes,
    path: String,
    session: SessionNumber,
    data: String,
    backoff: Duration,
) {
    let attempt = async || {
        let node = create(&znodes, &path, session).await?;
        if node.data == data.as_bytes() {
            return Ok(());
        }
        znodes.set(&path, data.clone(), node.version).await
    };

    while let Err(error) = attempt().await {
        tracing::warn!(%error, "failed to update this bridge's acknowledgement; retrying");
        sleep(backoff).await;
    }
}
