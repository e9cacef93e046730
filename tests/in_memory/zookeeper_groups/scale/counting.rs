//! A ZooKeeper connector that records its requests, except heartbeats.

use std::sync::atomic::AtomicUsize;

use kafka_troupe_actors::testkit::MemoryZooKeeper;
use kafka_troupe_actors::zk_session::port::{
    ConnectFuture, ConnectSpec, EventSink, MultiAction, MultiOp, MultiOutcome, NodeMode, Stat, ZkClient,
    ZkConnector, ZkFuture, ZkTask,
};

use super::*;

/// Sends a multi. It receives the multi's line in the record, and the request, which is sent when it is awaited.
type MultiScript = Arc<dyn Fn(&str, ZkFuture<MultiOutcome>) -> ZkFuture<MultiOutcome> + Send + Sync>;

/// Records each request as its operation and path, and a multi as, for example, `multi create` and its first path.
pub struct Counting<T> {
    inner: T,
    requests: Recorder,
    script: MultiScript,
}

impl Counting<MemoryZooKeeper> {
    pub fn new(cluster: &TestCluster, requests: &Recorder) -> Self {
        Self {
            inner: cluster.zookeeper().clone(),
            requests: requests.clone(),
            script: Arc::new(|_, multi| multi),
        }
    }

    /// Lets `disturb` send one multi: the first whose line begins with `prefix`, after `skipped` such multis.
    pub fn disturbing(
        self,
        prefix: &'static str,
        skipped: usize,
        disturb: impl Fn(ZkFuture<MultiOutcome>) -> ZkFuture<MultiOutcome> + Send + Sync + 'static,
    ) -> Self {
        let seen = AtomicUsize::new(0);
        let script = move |line: &str, multi| {
            let is_chosen = line.starts_with(prefix) && seen.fetch_add(1, SeqCst) == skipped;
            if is_chosen { disturb(multi) } else { multi }
        };
        Self { script: Arc::new(script), ..self }
    }
}

impl ZkConnector for Counting<MemoryZooKeeper> {
    fn connect(&self, spec: ConnectSpec, events: EventSink) -> ConnectFuture {
        let client = self.inner.connect(spec, events);
        let (requests, script) = (self.requests.clone(), self.script.clone());
        Box::pin(async move {
            Ok(Arc::new(Counting { inner: client.await?, requests, script }) as Arc<dyn ZkClient>)
        })
    }
}

impl<T> Counting<T> {
    fn note(&self, operation: &str, path: &str) -> &T {
        self.requests.push(format!("{operation} {path}"));
        &self.inner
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

    fn multi(&self, operations: Vec<MultiOp>) -> ZkFuture<MultiOutcome> {
        let kind = match operations[0].action {
            MultiAction::Create { .. } => "create",
            MultiAction::SetData { .. } => "set",
            MultiAction::Delete { .. } => "delete",
            MultiAction::Check { .. } => "check",
        };
        let line = format!("multi {kind} {}", operations[0].path);

        self.requests.push(line.clone());
        (self.script)(&line, self.inner.multi(operations))
    }

    fn beat(&self, path: &str) -> ZkFuture<Stat> {
        self.inner.beat(path)
    }

    fn close(&self) -> ZkFuture<()> {
        self.inner.close()
    }

    fn end(&self) {
        self.inner.end();
    }

    fn spawn(&self, task: ZkTask) {
        self.inner.spawn(task);
    }

    fn session_timeout(&self) -> Duration {
        self.inner.session_timeout()
    }

    fn in_flight(&self) -> usize {
        self.inner.in_flight()
    }
}
