//! A ZooKeeper connector that records its requests, except heartbeats.

use kafka_troupe::actors::testkit::MemoryZooKeeper;
use kafka_troupe::actors::zk_session::port::{
    ConnectSpec, EventSink, NodeMode, Stat, ZkClient, ZkConnector, ZkFuture, ZkTask,
};

use super::*;

/// Records each request as its operation and path.
pub struct Counting<T>(pub T, pub Recorder);

impl ZkConnector for Counting<MemoryZooKeeper> {
    fn connect(&self, spec: ConnectSpec, events: EventSink) -> ZkFuture<Arc<dyn ZkClient>> {
        let (client, requests) = (self.0.connect(spec, events), self.1.clone());
        Box::pin(async move { Ok(Arc::new(Counting(client.await?, requests)) as Arc<dyn ZkClient>) })
    }
}

impl<T> Counting<T> {
    fn note(&self, operation: &str, path: &str) -> &T {
        self.1.push(format!("{operation} {path}"));
        &self.0
    }
}

impl ZkClient for Counting<Arc<dyn ZkClient>> {
    fn children(&self, path: &str, watch: bool) -> ZkFuture<Vec<String>> {
        self.note("list", path).children(path, watch)
    }

    fn data(&self, path: &str, watch: bool) -> ZkFuture<(Vec<u8>, Stat)> {
        self.note("read", path).data(path, watch)
    }

    fn exists(&self, path: &str, watch: bool) -> ZkFuture<Option<Stat>> {
        self.note("stat", path).exists(path, watch)
    }

    fn create(&self, path: &str, data: Vec<u8>, mode: NodeMode) -> ZkFuture<()> {
        self.note("create", path).create(path, data, mode)
    }

    fn set_data(&self, path: &str, data: Vec<u8>, version: Option<i32>) -> ZkFuture<Stat> {
        self.note("set", path).set_data(path, data, version)
    }

    fn delete(&self, path: &str, version: Option<i32>) -> ZkFuture<()> {
        self.note("delete", path).delete(path, version)
    }

    fn beat(&self, path: &str) -> ZkFuture<Stat> {
        self.0.beat(path)
    }

    fn close(&self) -> ZkFuture<()> {
        self.0.close()
    }

    fn end(&self) {
        self.0.end();
    }

    fn spawn(&self, task: ZkTask) {
        self.0.spawn(task);
    }

    fn session_timeout(&self) -> Duration {
        self.0.session_timeout()
    }

    fn in_flight(&self) -> usize {
        self.0.in_flight()
    }
}
