//! Lets the readers of a group use the member's session.

use super::{ReadChildren, ReadData, ZkSession};
use crate::base::supervise::Slot;
use crate::clients::zookeeper::port::{Stat, ZkFuture};
use crate::clients::zookeeper::{ZkCall, ZkError};
use crate::services::admin::group::nodes::ReadNodes;

impl ReadNodes for Slot<ZkSession> {
    fn children(&self, path: &str) -> ZkFuture<Vec<String>> {
        let reply = self.send(ReadChildren { path: path.to_owned(), watch: false });
        let error = session_gone("read children of", path);
        Box::pin(async move { reply.await.unwrap_or(Err(error)) })
    }

    fn data(&self, path: &str) -> ZkFuture<(Vec<u8>, Stat)> {
        let reply = self.send(ReadData { path: path.to_owned(), watch: false });
        let error = session_gone("read", path);
        Box::pin(async move { reply.await.unwrap_or(Err(error)) })
    }
}

/// The error for a request that failed because the session actor is being restarted, or has ended.
fn session_gone(operation: &'static str, path: &str) -> ZkError {
    ZkError::ConnectionLoss(ZkCall::new(operation, path))
}
