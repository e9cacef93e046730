//! The ephemeral node that identifies a member as a bridge and holds its acknowledgement.

use std::time::Duration;

use kafka_troupe_proto::group::SessionNumber;
use kafka_troupe_proto::group::bridge::{Marker, acknowledgement, bridge_path};
use kafka_troupe_proto::zk::ConsumerId;
use tokio::time::sleep;

use crate::actors::coordinator::Znodes;
use crate::clients::zookeeper::{ZkCall, ZkError};
use crate::data::lease::SessionEpoch;

/// This member's node under `bridges`, in one ZooKeeper session.
pub(in crate::actors::coordinator) struct BridgeNode {
    znodes: Znodes,
    path: String,
    epoch: SessionEpoch,
    session: SessionNumber,
}

impl BridgeNode {
    pub fn new(znodes: Znodes, id: &ConsumerId, epoch: SessionEpoch, session: SessionNumber) -> Self {
        Self { path: bridge_path(&znodes.paths, id.as_str()), znodes, epoch, session }
    }

    /// Creates the node unless it exists, and returns its data and version. The registration must come first, because
    /// it waits for the end of an earlier session with the same `consumer.id`.
    pub async fn create(&self) -> Result<(Vec<u8>, i32), ZkError> {
        let mut read = self.znodes.data(&self.path, false).await;
        if let Err(ZkError::NoNode(_)) = read {
            self.znodes.create_ephemeral(self.epoch, &self.path, "").await?;
            read = self.znodes.data(&self.path, false).await;
        }
        let (data, stat) = read?;
        match stat.ephemeral_owner {
            holder if holder == self.session.0 => Ok((data, stat.version)),
            holder => Err(ZkError::Held { call: ZkCall::new("create", &self.path), holder }),
        }
    }

    /// Writes the acknowledgement, retrying until it is stored.
    pub async fn acknowledge(self, marker: Option<Marker>, backoff: Duration) {
        while let Err(error) = self.write(acknowledgement(marker)).await {
            tracing::warn!(%error, "failed to update this bridge's acknowledgement; retrying");
            sleep(backoff).await;
        }
    }

    async fn write(&self, data: String) -> Result<(), ZkError> {
        match self.create().await? {
            (stored, _) if stored == data.as_bytes() => Ok(()),
            (_, version) => self.znodes.set(self.epoch, &self.path, data, version).await,
        }
    }
}
