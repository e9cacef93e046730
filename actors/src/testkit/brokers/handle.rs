//! Connects [`MemoryBrokers`] to the cluster's state.
//!
//! That type is declared with the broker clients, which do not know the testkit. It holds a
//! `dyn MemoryCluster`, which this module implements.

use std::any::Any;
use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::io::DuplexStream;

use super::Shared;
use crate::clients::broker_connection::memory::{MemoryBrokers, MemoryCluster};
use crate::data::registry::TopicRegistry;

/// The cluster, and the name of the process that connects through this handle.
#[derive(Default)]
struct Handle {
    shared: Arc<Shared>,
    process: Option<Arc<str>>,
}

impl Default for MemoryBrokers {
    fn default() -> Self {
        Self(Arc::new(Handle::default()))
    }
}

impl MemoryBrokers {
    /// Returns a handle to the same cluster whose connections and group members belong to `process`. This
    /// distinguishes members that share a client id.
    #[doc(hidden)]
    pub fn for_process(&self, process: &str) -> Self {
        Self(Arc::new(Handle { shared: Arc::clone(self.shared()), process: Some(process.into()) }))
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        let cluster: &dyn Any = &*self.0;
        let handle = cluster.downcast_ref::<Handle>().expect("`Handle` is the only `MemoryCluster`");
        &handle.shared
    }
}

impl MemoryCluster for Handle {
    fn dial<'a>(
        self: Arc<Self>,
        host: &'a str,
        port: u16,
        client: &'a str,
    ) -> BoxFuture<'a, io::Result<DuplexStream>> {
        let process = self.process.clone().unwrap_or_else(|| client.into());
        Box::pin(async move { MemoryBrokers(self).dial(host, port, client, process).await })
    }

    fn introduce(self: Arc<Self>, group: &str, registry: &Arc<TopicRegistry>) {
        let process = self.process.clone();
        MemoryBrokers(self).introduce(group, process, registry);
    }
}
