//! Puts the cluster behind [`MemoryBrokers`], the handle that members know.

use std::any::Any;
use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::io::DuplexStream;

use super::Shared;
use crate::clients::broker_connection::memory::{MemoryBrokers, MemoryCluster};
use crate::data::registry::TopicRegistry;

impl Default for MemoryBrokers {
    fn default() -> Self {
        Self(Arc::new(Shared::default()))
    }
}

impl MemoryBrokers {
    pub(super) fn shared(&self) -> &Shared {
        (&*self.0 as &dyn Any).downcast_ref().expect("`Shared` is the only `MemoryCluster`")
    }
}

impl MemoryCluster for Shared {
    fn dial<'a>(
        self: Arc<Self>,
        host: &'a str,
        port: u16,
        client: &'a str,
    ) -> BoxFuture<'a, io::Result<DuplexStream>> {
        Box::pin(async move { MemoryBrokers(self).dial(host, port, client).await })
    }

    fn introduce(self: Arc<Self>, group: &str, registry: &Arc<TopicRegistry>) {
        MemoryBrokers(self).introduce(group, registry);
    }
}
