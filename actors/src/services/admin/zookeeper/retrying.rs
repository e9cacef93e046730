//! A ZooKeeper client that retries after a connection loss.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::{Either, select};
use kafka_troupe_proto::zk::paths;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep};

use crate::base::tasks::with_runtime;
use crate::clients::zookeeper::port::{NodeMode, Stat, ZkClient, ZkFuture};
use crate::clients::zookeeper::{ZkCall, ZkError};
use crate::services::admin::group::nodes::ReadNodes;

/// The pause before a retry.
const BACKOFF: Duration = Duration::from_millis(100);

/// Requests in flight at once: as many as the ZooKeeper client sends without queueing.
pub(super) const WINDOW: usize = 32;

/// Retries reads and repeatable writes whose response was lost, until `patience` has passed since the first
/// attempt.
#[derive(Clone)]
pub(super) struct RetryingClient {
    client: Arc<dyn ZkClient>,
    patience: Duration,
    /// Notified when a request has exhausted its retries.
    gave_up: Arc<Notify>,
    /// Requests queue here rather than in the client, where the wait would count towards their timeout.
    window: Arc<Semaphore>,
}

impl RetryingClient {
    pub(super) fn new(client: Arc<dyn ZkClient>, patience: Duration) -> Self {
        Self { client, patience, gave_up: Arc::default(), window: Arc::new(Semaphore::new(WINDOW)) }
    }

    /// Waits for a place in the window, and sends a request until its outcome is known or the patience ends.
    async fn retry<T, F>(&self, request: impl Fn(&dyn ZkClient) -> F) -> Result<T, ZkError>
    where
        F: Future<Output = Result<T, ZkError>>,
    {
        let _permit = self.window.acquire().await;
        with_runtime(self.until_answered(request)).await
    }

    async fn until_answered<T, F>(&self, request: impl Fn(&dyn ZkClient) -> F) -> Result<T, ZkError>
    where
        F: Future<Output = Result<T, ZkError>>,
    {
        let deadline = Instant::now() + self.patience;
        loop {
            let result = request(&*self.client).await;
            if !result.as_ref().is_err_and(ZkError::is_in_doubt) {
                return result;
            }

            if Instant::now() >= deadline {
                self.gave_up.notify_waiters();
                return result;
            }
            sleep(BACKOFF).await;
        }
    }

    /// Runs `work`, a series of reads below `path`. Aborts as soon as one request exhausts its retries,
    /// because each remaining one would wait just as long.
    pub(super) async fn abort_if_unreachable<T>(
        &self,
        path: &str,
        work: impl Future<Output = T>,
    ) -> Result<T, ZkError> {
        let gave_up = self.gave_up.notified();
        match select(pin!(work), pin!(gave_up)).await {
            Either::Left((done, _)) => Ok(done),
            Either::Right(_) => Err(ZkError::ConnectionLoss(ZkCall::new("read the nodes below", path))),
        }
    }

    pub(super) async fn stat(&self, path: &str) -> Result<Option<Stat>, ZkError> {
        self.retry(|client| client.exists(path, false)).await
    }

    /// Creates a persistent node and its parents. Fails if the node exists, even if an attempt whose response
    /// was lost created it.
    pub(super) async fn create(&self, path: &str, data: &[u8]) -> Result<(), ZkError> {
        match self.create_node(path, data).await {
            Err(ZkError::NoNode(_)) => {}
            created => return created,
        }

        // The server checks the ACL first, so a parent whose creation is denied may exist. The denial becomes
        // the error only if the next node then lacks its parent.
        let mut denial = None;
        for parent in paths::parents(path) {
            match self.create_node(parent, &[]).await {
                Ok(()) | Err(ZkError::NodeExists(_)) => denial = None,
                Err(error @ ZkError::NoAuth(_)) => denial = Some(error),
                Err(ZkError::NoNode(_)) => break,
                Err(error) => return Err(error),
            }
        }

        match self.create_node(path, data).await {
            Err(no_parent @ ZkError::NoNode(_)) => Err(denial.unwrap_or(no_parent)),
            created => created,
        }
    }

    /// Creates a persistent node whose parent must exist.
    async fn create_node(&self, path: &str, data: &[u8]) -> Result<(), ZkError> {
        self.retry(|client| client.create(path, data.to_vec(), NodeMode::Persistent)).await
    }

    /// Creates a persistent node and its parents, or sets the node's data if it exists.
    pub(super) async fn create_or_set(&self, path: &str, data: &[u8]) -> Result<(), ZkError> {
        match self.create(path, data).await {
            Err(ZkError::NodeExists(_)) => self.set(path, data, None).await.map(drop),
            created => created,
        }
    }

    /// Sets a node's data. A version conflict on a retry may be caused by the first attempt, so it is
    /// reported as `ConnectionLoss`: the outcome is unknown.
    pub(super) async fn set(&self, path: &str, data: &[u8], version: Option<i32>) -> Result<Stat, ZkError> {
        let attempts = AtomicUsize::new(0);
        let set = self.retry(|client| {
            attempts.fetch_add(1, Ordering::Relaxed);
            client.set_data(path, data.to_vec(), version)
        });

        match set.await {
            Err(ZkError::BadVersion(call)) if attempts.load(Ordering::Relaxed) > 1 => {
                Err(ZkError::ConnectionLoss(call))
            }
            set => set,
        }
    }

    /// Deletes a node at `version`. A missing node counts as success.
    pub(super) async fn delete(&self, path: &str, version: Option<i32>) -> Result<(), ZkError> {
        match self.retry(|client| client.delete(path, version)).await {
            Err(ZkError::NoNode(_)) => Ok(()),
            deleted => deleted,
        }
    }

    pub(super) async fn close(self) {
        // The session owns no nodes, and expires if the request is lost.
        let _ = self.client.close().await;
        self.client.end();
    }
}

impl ReadNodes for RetryingClient {
    fn window(&self) -> usize {
        WINDOW
    }

    fn children(&self, path: &str) -> ZkFuture<Vec<String>> {
        let this = self.clone();
        let path = path.to_owned();
        Box::pin(async move { this.retry(|client| client.children(&path, false)).await })
    }

    fn data(&self, path: &str) -> ZkFuture<(Vec<u8>, Stat)> {
        let this = self.clone();
        let path = path.to_owned();
        Box::pin(async move { this.retry(|client| client.data(&path, false)).await })
    }
}
