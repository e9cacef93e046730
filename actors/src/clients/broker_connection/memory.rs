//! What a member needs from in-memory brokers. The testkit implements it.

use std::any::Any;
use std::io;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::io::DuplexStream;

use crate::data::registry::TopicRegistry;

/// A Kafka cluster in memory. Clones refer to the same cluster.
#[derive(Clone)]
pub struct MemoryBrokers(pub(crate) Arc<dyn MemoryCluster>);

pub(crate) trait MemoryCluster: Any + Send + Sync + RefUnwindSafe {
    /// Connects `client` to a broker.
    fn dial<'a>(
        self: Arc<Self>,
        host: &'a str,
        port: u16,
        client: &'a str,
    ) -> BoxFuture<'a, io::Result<DuplexStream>>;

    /// Registers a member, so that tests can wait for its positions.
    fn introduce(self: Arc<Self>, group: &str, registry: &Arc<TopicRegistry>);
}
