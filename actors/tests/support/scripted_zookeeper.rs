//! A connector to the in-memory ZooKeeper that runs a test's actions between two of our operations.
//!
//! Only operations on the offset and owner nodes of `t-0` are numbered, from 1 since the last `begin`.

use std::sync::MutexGuard;

use kafka_troupe_actors::zk_session::port::{ConnectFuture, EventSink, Stat, ZkFuture, ZkTask};

use super::*;

const TOPIC: &str = "/brokers/topics/t";

type Act = Box<dyn FnOnce() + Send>;

#[derive(Clone, Default)]
pub struct ScriptedZooKeeper {
    pub ensemble: MemoryZooKeeper,
    script: Arc<Mutex<Script>>,
}

#[derive(Default)]
struct Script {
    steps: Vec<String>,
    before: BTreeMap<usize, Act>,
    before_first: BTreeMap<&'static str, Act>,
    after: BTreeMap<usize, Act>,
    before_topic: Option<ZkTask>,
}

impl ScriptedZooKeeper {
    pub fn over(ensemble: &MemoryZooKeeper) -> Self {
        Self { ensemble: ensemble.clone(), script: Arc::default() }
    }

    fn script(&self) -> MutexGuard<'_, Script> {
        self.script.lock().unwrap()
    }

    /// Restarts the numbering and clears all actions.
    pub fn begin(&self) {
        *self.script() = Script::default();
    }

    /// The operations so far, such as `set offset`.
    pub fn steps(&self) -> Vec<String> {
        self.script().steps.clone()
    }

    /// Runs `act` before operation number `step` reaches the ensemble.
    pub fn before(&self, step: usize, act: impl FnOnce() + Send + 'static) {
        self.script().before.insert(step, Box::new(act));
    }

    /// Runs `act` before the first operation with this name, such as `create owner`.
    pub fn before_first(&self, operation: &'static str, act: impl FnOnce() + Send + 'static) {
        self.script().before_first.insert(operation, Box::new(act));
    }

    /// Runs `act` after operation number `step` is applied, but before its reply arrives.
    pub fn after(&self, step: usize, act: impl FnOnce() + Send + 'static) {
        self.script().after.insert(step, Box::new(act));
    }

    /// Awaits `act` before the next read of the topic node's stat.
    pub fn before_topic(&self, act: impl Future<Output = ()> + Send + 'static) {
        self.script().before_topic = Some(Box::pin(act));
    }

    fn run<T: Send + 'static>(
        &self,
        operation: &str,
        path: &str,
        run: impl FnOnce() -> ZkFuture<T>,
    ) -> ZkFuture<T> {
        let node = ["offset", "owner"].into_iter().find(|node| path.ends_with(&format!("/{node}s/t/0")));
        let Some(node) = node else { return run() };
        let (step, before) = {
            let mut script = self.script();
            let name = format!("{operation} {node}");
            let first = script.before_first.remove(name.as_str());
            script.steps.push(name);
            let step = script.steps.len();
            (step, script.before.remove(&step).or(first))
        };
        // the script is not locked while others act, nor while the ensemble works
        before.into_iter().for_each(|act| act());
        let (answer, script) = (run(), self.clone());
        Box::pin(async move {
            let answer = answer.await;
            let after = script.script().after.remove(&step);
            after.into_iter().for_each(|act| act());
            answer
        })
    }
}

impl ZkConnector for ScriptedZooKeeper {
    fn connect(&self, spec: ConnectSpec, events: EventSink) -> ConnectFuture {
        let (script, connecting) = (self.clone(), self.ensemble.connect(spec, events));
        Box::pin(async move {
            let client = connecting.await?;
            Ok(Arc::new(ScriptedClient { client, script }) as Arc<dyn ZkClient>)
        })
    }
}

struct ScriptedClient {
    client: Arc<dyn ZkClient>,
    script: ScriptedZooKeeper,
}

impl ZkClient for ScriptedClient {
    fn children(&self, path: &str, watch: bool) -> ZkFuture<Vec<String>> {
        self.client.children(path, watch)
    }

    fn data(&self, path: &str, watch: bool) -> ZkFuture<(Vec<u8>, Stat)> {
        self.script.run("read", path, || self.client.data(path, watch))
    }

    fn exists(&self, path: &str, watch: bool) -> ZkFuture<Option<Stat>> {
        let before = if path == TOPIC { self.script.script().before_topic.take() } else { None };
        let Some(before) = before else { return self.client.exists(path, watch) };
        let client = self.client.clone();
        Box::pin(async move {
            before.await;
            client.exists(TOPIC, watch).await
        })
    }

    fn create(&self, path: &str, data: Vec<u8>, mode: NodeMode) -> ZkFuture<()> {
        self.script.run("create", path, || self.client.create(path, data, mode))
    }

    fn set_data(&self, path: &str, data: Vec<u8>, version: Option<i32>) -> ZkFuture<Stat> {
        self.script.run("set", path, || self.client.set_data(path, data, version))
    }

    fn beat(&self, path: &str) -> ZkFuture<Stat> {
        self.client.beat(path)
    }

    fn delete(&self, path: &str, version: Option<i32>) -> ZkFuture<()> {
        self.script.run("delete", path, || self.client.delete(path, version))
    }

    fn close(&self) -> ZkFuture<()> {
        self.client.close()
    }

    fn end(&self) {
        self.client.end();
    }

    fn spawn(&self, task: ZkTask) {
        self.client.spawn(task);
    }

    fn session_timeout(&self) -> Duration {
        self.client.session_timeout()
    }

    fn in_flight(&self) -> usize {
        self.client.in_flight()
    }
}
