//! The group's nodes, read without watches, a few at a time.

use std::future::Future;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream;
use kafka_troupe_proto::zk::paths::GroupPaths;

use crate::clients::zookeeper::ZkError;
use crate::clients::zookeeper::port::{Stat, ZkFuture};

/// Reads in flight at once: a quarter of the session's limit, which leaves room for claims and releases.
const DEFAULT_WINDOW: usize = 8;

/// Read access to ZooKeeper, through a member's session or a separate client.
pub(crate) trait ReadNodes: Send + Sync {
    fn children(&self, path: &str) -> ZkFuture<Vec<String>>;
    fn data(&self, path: &str) -> ZkFuture<(Vec<u8>, Stat)>;
    /// How many requests may be in flight at once.
    fn window(&self) -> usize {
        DEFAULT_WINDOW
    }
}

/// Reads nodes, treating a missing node as an empty result.
#[derive(Clone)]
pub(crate) struct Nodes {
    pub(crate) paths: GroupPaths,
    client: Arc<dyn ReadNodes>,
}

impl Nodes {
    pub(crate) fn new(group: &str, client: Arc<dyn ReadNodes>) -> Self {
        Self { paths: GroupPaths::new(group), client }
    }

    pub(crate) async fn children(&self, path: &str) -> Result<Vec<String>, ZkError> {
        match self.client.children(path).await {
            Err(ZkError::NoNode(_)) => Ok(Vec::new()),
            read => read,
        }
    }

    pub(crate) async fn data(&self, path: &str) -> Result<Option<(Vec<u8>, Stat)>, ZkError> {
        match self.client.data(path).await {
            Ok(read) => Ok(Some(read)),
            Err(ZkError::NoNode(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Runs `read` for each key, pipelined. The results are in the order of the keys.
    pub(crate) async fn each<K, T, F: Future<Output = T>>(
        &self,
        keys: impl IntoIterator<Item = K>,
        read: impl Fn(K) -> F,
    ) -> Vec<T> {
        stream::iter(keys.into_iter().map(read)).buffered(self.client.window()).collect().await
    }
}
