//! A ZooKeeper client that retries after a connection loss.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::{Either, select};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep};

use crate::base::tasks::with_runtime;
use crate::clients::zookeeper::port::{NodeMode, Stat, ZkClient, ZkFuture};
use crate::clients::zookeeper::{ZkCall, ZkError};
use crate::services::admin::group::nodes::ReadNodes;

/// The pause before a retry.
const RETRY: Duration = Duration::from_millis(100);

/// Requests in flight at once: as many as the ZooKeeper client sends without queueing.
pub(super) const WINDOW: usize = 32;

/// Retries reads and repeatable writes whose response was lost, until `patience` has passed since the first attempt.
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

    async fn again<T, F>(&self, ask: impl Fn(&dyn ZkClient) -> F) -> Result<T, ZkError>
    where
        F: Future<Output = Result<T, ZkError>>,
    {
        let _permit = self.window.acquire().await;
        with_runtime(self.until_answered(ask)).await
    }

    async fn until_answered<T, F>(&self, ask: impl Fn(&dyn ZkClient) -> F) -> Result<T, ZkError>
    where
        F: Future<Output = Result<T, ZkError>>,
    {
        let until = Instant::now() + self.patience;
        loop {
            match ask(&*self.client).await {
                Err(error) if error.is_in_doubt() && Instant::now() < until => sleep(RETRY).await,
                answer => {
                    if answer.as_ref().is_err_and(ZkError::is_in_doubt) {
                        self.gave_up.notify_waiters();
                    }
                    return answer;
                }
            }
        }
    }

    /// Runs `work`, a series of reads below `path`. Aborts as soon as one request exhausts its retries, because each
    /// remaining one would wait just as long.
    pub(super) async fn unless_silent<T>(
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
        self.again(|client| client.exists(path, false)).await
    }

    /// Creates a persistent node and its parents. Fails if the node exists, even if an attempt whose response was lost
    /// created it.
    pub(super) async fn create(&self, path: &str, data: &[u8]) -> Result<(), ZkError> {
        let make = |path: &str, data: &[u8]| {
            let (path, data) = (path.to_owned(), data.to_vec());
            self.again(move |client| client.create(&path, data.clone(), NodeMode::Persistent))
        };
        match make(path, data).await {
            Err(ZkError::NoNode(_)) => {}
            made => return made,
        }
        let mut denied = None;
        for parent in kafka_troupe_proto::zk::paths::parents(path) {
            denied = match make(parent, &[]).await {
                Ok(()) | Err(ZkError::NodeExists(_)) => None,
                // the server checks the ACL first, so the parent may exist
                Err(error @ ZkError::NoAuth(_)) => Some(error),
                Err(ZkError::NoNode(_)) => break,
                Err(error) => return Err(error),
            };
        }
        match (make(path, data).await, denied) {
            (Err(ZkError::NoNode(_)), Some(denied)) => Err(denied),
            (made, _) => made,
        }
    }

    /// Creates a persistent node and its parents, or sets the node's data if it exists.
    pub(super) async fn create_or_set(&self, path: &str, data: &[u8]) -> Result<(), ZkError> {
        match self.create(path, data).await {
            Err(ZkError::NodeExists(_)) => self.set(path, data, None).await.map(drop),
            created => created,
        }
    }

    /// Sets a node's data. A version conflict on a retry may be caused by the first attempt, so it is reported as
    /// `ConnectionLoss`: the outcome is unknown.
    pub(super) async fn set(&self, path: &str, data: &[u8], version: Option<i32>) -> Result<Stat, ZkError> {
        let attempts = AtomicUsize::new(0);
        let set = self.again(|client| {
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
        match self.again(|client| client.delete(path, version)).await {
            Err(ZkError::NoNode(_)) => Ok(()),
            answer => answer,
        }
    }

    pub(super) async fn close(self) {
        // the session owns no nodes, and expires if the request is lost
        let _ = self.client.close().await;
        self.client.end();
    }
}

impl ReadNodes for RetryingClient {
    fn window(&self) -> usize {
        WINDOW
    }

    fn children(&self, path: &str) -> ZkFuture<Vec<String>> {
        let (this, path) = (self.clone(), path.to_owned());
        Box::pin(async move { this.again(|client| client.children(&path, false)).await })
    }

    fn data(&self, path: &str) -> ZkFuture<(Vec<u8>, Stat)> {
        let (this, path) = (self.clone(), path.to_owned());
        Box::pin(async move { this.again(|client| client.data(&path, false)).await })
    }
}
