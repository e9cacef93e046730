//! Other clients that write the group's nodes.

use super::*;

/// Another member or a tool. Changes take effect at once and, by default, concern partition 0.
#[derive(Clone)]
pub struct Other {
    pub ensemble: MemoryZooKeeper,
    pub topic: &'static str,
}

impl Other {
    /// A session id that no client has.
    const SESSION: i64 = 1 << 40;

    /// Creates a ZooKeeper that has the parents of group `g`'s offset and owner nodes for `topic`.
    pub fn new(topic: &'static str) -> Self {
        let ensemble = MemoryZooKeeper::default();
        ensemble.put(&format!("/consumers/g/offsets/{topic}"), b"");
        ensemble.put(&format!("/consumers/g/owners/{topic}"), b"");
        Self { ensemble, topic }
    }

    pub fn path(&self, kind: &str, partition: i32) -> String {
        format!("/consumers/g/{kind}/{}/{partition}", self.topic)
    }

    /// Writes the offset node unconditionally, as Scala members do.
    pub fn commit(&self, offset: i64) {
        self.ensemble.put(&self.path("offsets", 0), offset.to_string().as_bytes());
    }

    pub fn delete_offset(&self) {
        self.ensemble.remove(&self.path("offsets", 0));
    }

    /// The value and version of the offset node.
    pub fn stored(&self) -> Option<(i64, i32)> {
        self.stored_for(0)
    }

    pub fn offset(&self) -> Option<i64> {
        self.stored().map(|(offset, _)| offset)
    }

    pub fn stored_for(&self, partition: i32) -> Option<(i64, i32)> {
        let node = self.ensemble.node(&self.path("offsets", partition))?;
        Some((String::from_utf8(node.data).unwrap().parse().unwrap(), node.stat.version))
    }

    /// Deletes the owner node.
    pub fn disown(&self) {
        assert!(self.ensemble.node(&self.path("owners", 0)).is_some(), "nobody owns it");
        self.ensemble.remove(&self.path("owners", 0));
    }

    pub fn own(&self, thread: &str) {
        assert!(self.ensemble.node(&self.path("owners", 0)).is_none(), "somebody owns it");
        self.ensemble.put_ephemeral(&self.path("owners", 0), thread.as_bytes(), Self::SESSION);
    }

    /// Writes another thread into the owner node.
    pub fn rethread(&self, thread: &str) {
        self.ensemble.put(&self.path("owners", 0), thread.as_bytes());
    }

    /// Replaces the owner and commits an offset.
    pub fn take_over(&self, thread: &str, commits: i64) {
        self.disown();
        self.own(thread);
        self.commit(commits);
    }
}
