//! Lets concurrent reads of a node's stat share a request.
//!
//! Each starting partition reads its offset, and then the stat of its topic. A caller never gets the reply to
//! a request that was sent before it asked: that reply could miss a recreation of the topic which preceded
//! the read of its offset. Callers that arrive while a request is in flight therefore share the next one.

use std::sync::{Arc, Mutex};

use kafka_troupe_proto::collections::OrderedMap;
use tokio::sync::oneshot;

use super::NO_WATCH;
use crate::base::sync::lock;
use crate::clients::zookeeper::port::{Stat, ZkClient};
use crate::clients::zookeeper::{ZkCall, ZkError};

type Caller = oneshot::Sender<Result<Option<Stat>, ZkError>>;

/// The reads of stats in one session.
#[derive(Clone)]
pub(super) struct SharedStats {
    client: Arc<dyn ZkClient>,
    /// The callers that wait for the next request, by path. A path is present while a task reads it.
    waiting: Arc<Mutex<OrderedMap<String, Vec<Caller>>>>,
}

impl SharedStats {
    pub(super) fn new(client: Arc<dyn ZkClient>) -> Self {
        Self { client, waiting: Arc::default() }
    }

    /// Reads a node's stat without a watch. Returns `None` if the node is missing.
    pub(super) async fn read(&self, path: &str) -> Result<Option<Stat>, ZkError> {
        let (caller, stat) = oneshot::channel();

        let is_being_read = {
            let mut waiting = lock(&self.waiting);
            let is_being_read = waiting.contains_key(path);
            waiting.entry(path.to_owned()).or_default().push(caller);
            is_being_read
        };
        if !is_being_read {
            self.client.spawn(Box::pin(self.clone().serve(path.to_owned())));
        }

        // The reading task is dropped only when the client, and thus the session, ends.
        stat.await.unwrap_or_else(|_| Err(ZkError::SessionExpired(ZkCall::new("stat", path))))
    }

    async fn serve(self, path: String) {
        while let Some(callers) = self.next_callers(&path) {
            let stat = self.client.exists(&path, NO_WATCH).await;
            for caller in callers {
                let _ = caller.send(stat.clone());
            }
        }
    }

    /// Takes the callers that wait for `path`. If there are none, the reading task must end.
    fn next_callers(&self, path: &str) -> Option<Vec<Caller>> {
        let mut waiting = lock(&self.waiting);

        let callers = std::mem::take(waiting.get_mut(path)?);
        if callers.is_empty() {
            waiting.remove(path);
            return None;
        }
        Some(callers)
    }
}
