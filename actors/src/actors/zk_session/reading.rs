//! Lets the readers of a group use the member's session.

use super::{ReadChildren, ReadData, ZkSession};
use crate::base::supervise::Slot;
use crate::clients::zookeeper::port::{Stat, ZkFuture};
use crate::clients::zookeeper::{ZkCall, ZkError};
use crate::services::admin::group::nodes::ReadNodes;

impl ReadNodes for Slot<ZkSession> {
    fn children(&self, path: &str) -> ZkFuture<Vec<String>> {
        let asked = self.send(ReadChildren { path: path.to_owned(), watch: false });
        let gone = gone("read children of", path);
        Box::pin(async move { asked.await.unwrap_or(Err(gone)) })
    }

    fn data(&self, path: &str) -> ZkFuture<(Vec<u8>, Stat)> {
        let asked = self.send(ReadData { path: path.to_owned(), watch: false });
        let gone = gone("read", path);
        Box::pin(async move { asked.await.unwrap_or(Err(gone)) })
    }
}

/// The session actor is being restarted, or has ended.
fn gone(operation: &'static str, path: &str) -> ZkError {
    ZkError::ConnectionLoss(ZkCall::new(operation, path))
}
