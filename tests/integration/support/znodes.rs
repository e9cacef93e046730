//! Reads and writes znodes independently of the code under test.

use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use troupe_cluster::PATIENCE;
use zookeeper_async::{Acl, CreateMode, Permission, ZkError, ZkResult, ZooKeeper};

use super::*;

/// A ZooKeeper session in the cluster's chroot.
pub struct Znodes {
    runtime: Runtime,
    client: ZooKeeper,
}

impl Znodes {
    pub fn of(cluster: &Cluster) -> Self {
        Self::at(&cluster.zookeeper_connect())
    }

    pub fn at(connect: &str) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let client = runtime
            .block_on(async { timeout(PATIENCE, ZooKeeper::connect(connect, PATIENCE, |_| {})).await })
            .expect("a session in time")
            .unwrap();
        Self { runtime, client }
    }

    fn ask<T>(&self, asking: impl Future<Output = ZkResult<T>>) -> Option<T> {
        let answer = self.runtime.block_on(async { timeout(PATIENCE, asking).await });
        match answer.expect("an answer in time") {
            Ok(found) => Some(found),
            Err(ZkError::NoNode) => None,
            Err(error) => panic!("{error}"),
        }
    }

    /// Names of children, sorted; none where there is no node.
    pub fn children(&self, path: &str) -> Vec<String> {
        let mut names = self.ask(self.client.get_children(path, false)).unwrap_or_default();
        names.sort_unstable();
        names
    }

    pub fn exists(&self, path: &str) -> bool {
        self.ask(self.client.exists(path, false)).flatten().is_some()
    }

    pub fn data(&self, path: &str) -> Option<String> {
        let (data, _) = self.ask(self.client.get_data(path, false))?;
        Some(String::from_utf8(data).unwrap())
    }

    /// Creates a node and its parents, or overwrites its data.
    pub fn put(&self, path: &str, data: &str) {
        self.make(path, data, CreateMode::Persistent);
    }

    pub fn ephemeral(&self, path: &str, data: &str) {
        self.make(path, data, CreateMode::Ephemeral);
    }

    /// Sets the configuration of an entity such as `topics/orders` to one entry, and notifies the brokers.
    pub fn configure(&self, entity: &str, key: &str, value: &str) {
        self.put(&format!("/config/{entity}"), &format!(r#"{{"version":1,"config":{{"{key}":"{value}"}}}}"#));
        let notice = format!(r#"{{"version":2,"entity_path":"{entity}"}}"#);
        self.make("/config/changes/config_change_", &notice, CreateMode::PersistentSequential);
    }

    fn make(&self, path: &str, data: &str, mode: CreateMode) {
        if self.exists(path) {
            self.ask(self.client.set_data(path, data.into(), None)).unwrap();
            return;
        }
        let parent = path.rsplit_once('/').map(|(parent, _)| parent).filter(|parent| !parent.is_empty());
        if let Some(parent) = parent.filter(|parent| !self.exists(parent)) {
            self.put(parent, "");
        }
        let acl = Acl::open_unsafe().clone();
        self.ask(self.client.create(path, data.into(), acl, mode)).unwrap();
    }

    /// Makes a node that nobody may read.
    pub fn lock(&self, path: &str) {
        let acl = vec![Acl::new(Permission::NONE, "world", "anyone")];
        self.ask(self.client.create(path, Vec::new(), acl, CreateMode::Persistent)).unwrap();
    }

    pub fn delete(&self, path: &str) {
        self.ask(self.client.delete(path, None)).unwrap();
    }

    pub fn commit(&self, group: &str, topic: &str, partition: i32, offset: i64) {
        self.put(&format!("/consumers/{group}/offsets/{topic}/{partition}"), &offset.to_string());
    }

    fn data_below(&self, path: &str) -> BTreeMap<i32, String> {
        let names = self.children(path);
        let read = |name: &String| Some((name.parse().unwrap(), self.data(&format!("{path}/{name}"))?));
        names.iter().filter_map(read).collect()
    }

    /// The ids of the group's members.
    pub fn members(&self, group: &str) -> Vec<String> {
        self.children(&format!("/consumers/{group}/ids"))
    }

    /// The thread that owns each partition.
    pub fn owners(&self, group: &str, topic: &str) -> BTreeMap<i32, String> {
        self.data_below(&format!("/consumers/{group}/owners/{topic}"))
    }

    pub fn offsets(&self, group: &str, topic: &str) -> BTreeMap<i32, i64> {
        let text = self.data_below(&format!("/consumers/{group}/offsets/{topic}"));
        text.into_iter().map(|(partition, offset)| (partition, offset.parse().unwrap())).collect()
    }

    /// The sum of the committed offsets.
    pub fn committed(&self, group: &str, topic: &str) -> usize {
        self.offsets(group, topic).values().map(|offset| usize::try_from(*offset).unwrap()).sum()
    }

    /// Asserts that the group has no members or owners, and this sum of offsets.
    pub fn assert_left(&self, group: &str, topic: &str, committed: usize) {
        assert_eq!(self.members(group), [""; 0], "members of {group}");
        assert_eq!(self.owners(group, topic), BTreeMap::new(), "owners of {group}");
        assert_eq!(self.committed(group, topic), committed, "committed by {group}");
    }
}
