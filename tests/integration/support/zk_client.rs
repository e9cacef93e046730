//! Writes the znodes that operators, tools and foreign members would write.

use troupe_cluster::PATIENCE;
use zookeeper_async::{Acl, CreateMode, ZkError, ZooKeeper};

use super::*;

/// A session that is closed when dropped. Relative paths start at the group's node.
pub struct ZkClient {
    client: ZooKeeper,
    group: String,
}

impl ZkClient {
    pub fn of(group: &Group<'_>) -> Self {
        let client = ZooKeeper::connect(&group.home.zookeeper_connect(), PATIENCE, |_| {}).wait().unwrap();
        Self { client, group: group.name.clone() }
    }

    /// Writes a persistent node and its parents.
    pub fn put(&self, path: &str, data: &str) {
        self.write(path, data, CreateMode::Persistent);
    }

    pub fn put_ephemeral(&self, path: &str, data: &str) {
        self.write(path, data, CreateMode::Ephemeral);
    }

    /// Sets the configuration of an entity such as `topics/orders` to one entry, and notifies the brokers.
    pub fn configure(&self, entity: &str, key: &str, value: &str) {
        self.put(&format!("/config/{entity}"), &format!(r#"{{"version":1,"config":{{"{key}":"{value}"}}}}"#));
        let notice = format!(r#"{{"version":2,"entity_path":"{entity}"}}"#);
        self.write("/config/changes/config_change_", &notice, CreateMode::PersistentSequential);
    }

    pub fn get(&self, path: &str) -> String {
        String::from_utf8(self.client.get_data(&self.absolute(path), false).wait().expect(path).0).unwrap()
    }

    pub fn delete(&self, path: &str) {
        self.client.delete(&self.absolute(path), None).wait().expect(path);
    }

    fn write(&self, path: &str, data: &str, mode: CreateMode) {
        let create = |path: &str, data: &str, mode| {
            self.client.create(path, data.into(), Acl::open_unsafe().clone(), mode).wait()
        };
        let path = self.absolute(path);
        for (end, _) in path.match_indices('/').skip(1) {
            // a parent may exist; any other failure also fails the write below
            let _ = create(&path[..end], "", CreateMode::Persistent);
        }
        match create(&path, data, mode) {
            Err(ZkError::NodeExists) => {
                _ = self.client.set_data(&path, data.into(), None).wait().expect(&path);
            }
            created => _ = created.expect(&path),
        }
    }

    fn absolute(&self, path: &str) -> String {
        if path.starts_with('/') { path.to_owned() } else { format!("/consumers/{}/{path}", self.group) }
    }
}

impl Drop for ZkClient {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.client.close().wait().unwrap();
        }
    }
}
