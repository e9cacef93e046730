//! One server's tree of nodes and the operations on it.
//!
//! The checks are those of ZooKeeper's `PrepRequestProcessor`, and the changes those of its `DataTree`. There
//! are no ACLs, quotas or sequential nodes.

use std::collections::BTreeMap;

use crate::base::clock;
use crate::clients::zookeeper::port::{MultiAction, MultiOp, NodeChange, NodeMode, Stat};
use crate::clients::zookeeper::{ZkCall, ZkError};

/// The ephemeral owner of a persistent node.
pub(super) const NO_OWNER: i64 = 0;

/// As an expected version, this matches every version of a node (`PrepRequestProcessor.checkAndIncVersion`).
const ANY_VERSION: i32 = -1;

/// A snapshot of a ZooKeeper node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Znode {
    /// The node's data.
    pub data: Vec<u8>,
    /// The node's version, timestamps and ephemeral owner.
    pub stat: Stat,
    /// The transaction that last created or deleted a child, which ZooKeeper calls `pzxid`.
    pub(super) children_zxid: i64,
}

/// All nodes by their full path. The root exists implicitly.
#[derive(Clone, Default)]
pub(super) struct Tree {
    nodes: BTreeMap<String, Znode>,
    /// The id of the last transaction.
    zxid: i64,
}

/// Nodes that a transaction changed, in order.
pub(super) type Changes = Vec<(String, NodeChange)>;

/// What a successful multi has done.
#[derive(Default)]
pub(super) struct AppliedMulti {
    pub(super) changes: Changes,
    /// The new stat of each node whose data was set.
    pub(super) stats: Vec<Stat>,
}

impl Znode {
    /// Whether a conditional write applies. A client sends `None` as [`ANY_VERSION`].
    fn has_version(&self, expected: Option<i32>) -> bool {
        expected.is_none_or(|expected| expected == ANY_VERSION || expected == self.stat.version)
    }
}

impl Tree {
    pub(super) fn get(&self, full: &str) -> Option<&Znode> {
        self.nodes.get(full)
    }

    pub(super) fn exists(&self, full: &str) -> bool {
        full == "/" || self.nodes.contains_key(full)
    }

    pub(super) fn stat(&self, full: &str) -> Option<Stat> {
        match self.nodes.get(full) {
            Some(node) => Some(node.stat),
            None if full == "/" => Some(Stat::default()),
            None => None,
        }
    }

    /// The sorted names of a node's children.
    pub(super) fn children(&self, full: &str) -> Vec<String> {
        let prefix = if full == "/" { "/".to_owned() } else { format!("{full}/") };
        let below = self.nodes.range(prefix.clone()..).take_while(|(path, _)| path.starts_with(&prefix));
        let names = below.filter_map(|(path, _)| path.strip_prefix(&prefix));
        names.filter(|name| !name.is_empty() && !name.contains('/')).map(str::to_owned).collect()
    }

    fn next_zxid(&mut self) -> i64 {
        self.zxid += 1;
        self.zxid
    }

    /// Creates a node under an existing, persistent parent (`PrepRequestProcessor.pRequest2TxnCreate`).
    pub(super) fn create(
        &mut self,
        full: &str,
        data: Vec<u8>,
        owner: i64,
        call: ZkCall,
    ) -> Result<Changes, ZkError> {
        if self.exists(full) {
            return Err(ZkError::NodeExists(call));
        }
        if !self.exists(parent(full)) {
            return Err(ZkError::NoNode(call));
        }
        if self.get(parent(full)).is_some_and(|node| node.stat.ephemeral_owner != NO_OWNER) {
            return Err(ZkError::Protocol { call, what: "refused: NoChildrenForEphemerals".to_owned() });
        }

        let zxid = self.next_zxid();
        let time = clock::millis(clock::now());
        let stat = Stat { ctime: time, mtime: time, ..Stat::new(zxid, zxid, 0, owner) };
        self.nodes.insert(full.to_owned(), Znode { data, stat, children_zxid: zxid });

        Ok(self.update_parent(full, NodeChange::Created, zxid))
    }

    pub(super) fn set_data(
        &mut self,
        full: &str,
        data: Vec<u8>,
        version: Option<i32>,
        call: ZkCall,
    ) -> Result<(Stat, Changes), ZkError> {
        let zxid = self.next_zxid();
        let time = clock::millis(clock::now());

        let Some(node) = self.nodes.get_mut(full) else { return Err(ZkError::NoNode(call)) };
        if !node.has_version(version) {
            return Err(ZkError::BadVersion(call));
        }

        node.data = data;
        node.stat.mzxid = zxid;
        node.stat.version += 1;
        node.stat.mtime = time;

        Ok((node.stat, vec![(full.to_owned(), NodeChange::Data)]))
    }

    /// Deletes a node. A wrong version is reported before any children (`PrepRequestProcessor.pRequest2Txn`).
    pub(super) fn delete(
        &mut self,
        full: &str,
        version: Option<i32>,
        call: ZkCall,
    ) -> Result<Changes, ZkError> {
        let Some(node) = self.nodes.get(full) else { return Err(ZkError::NoNode(call)) };
        if !node.has_version(version) {
            return Err(ZkError::BadVersion(call));
        }
        if !self.children(full).is_empty() {
            return Err(ZkError::NotEmpty(call));
        }

        Ok(self.remove(full))
    }

    /// Applies all operations for `session`. If one fails, undoes the earlier ones and returns its error
    /// (`PrepRequestProcessor.rollbackPendingChanges`).
    pub(super) fn multi(&mut self, operations: Vec<MultiOp>, session: i64) -> Result<AppliedMulti, ZkError> {
        // An operation can change only its node and that node's parent.
        let mut before = BTreeMap::new();
        for operation in &operations {
            for path in [&operation.path, parent(&operation.path)] {
                before.insert(path.to_owned(), self.nodes.get(path).cloned());
            }
        }

        let applied = self.apply_each(operations, session);
        if applied.is_err() {
            for (path, node) in before {
                match node {
                    Some(node) => self.nodes.insert(path, node),
                    None => self.nodes.remove(&path),
                };
            }
        }
        applied
    }

    fn apply_each(&mut self, operations: Vec<MultiOp>, session: i64) -> Result<AppliedMulti, ZkError> {
        let mut applied = AppliedMulti::default();
        let last_zxid = self.zxid;

        for MultiOp { path, action } in operations {
            let call = ZkCall::new("multi on", &path);
            // All operations of a multi have the same transaction id.
            self.zxid = last_zxid;

            match action {
                MultiAction::Create { data, mode } => {
                    let owner = owner_of(mode, session);
                    applied.changes.extend(self.create(&path, data, owner, call)?);
                }
                MultiAction::SetData { data, version } => {
                    let (stat, changes) = self.set_data(&path, data, Some(version), call)?;
                    applied.stats.push(stat);
                    applied.changes.extend(changes);
                }
                MultiAction::Delete { version } => applied.changes.extend(self.delete(&path, version, call)?),
                MultiAction::Check { version } => match self.stat(&path) {
                    Some(stat) if version == ANY_VERSION || version == stat.version => {}
                    Some(_) => return Err(ZkError::BadVersion(call)),
                    None => return Err(ZkError::NoNode(call)),
                },
            }
        }

        self.zxid = last_zxid + 1;
        Ok(applied)
    }

    fn remove(&mut self, full: &str) -> Changes {
        self.nodes.remove(full);
        let zxid = self.next_zxid();
        self.update_parent(full, NodeChange::Deleted, zxid)
    }

    /// Removes the ephemeral nodes of a session (`DataTree.killSession`). Each removal has its own
    /// transaction id here, whereas ZooKeeper uses one for all.
    pub(super) fn end_session(&mut self, id: i64) -> Changes {
        let owned = self.nodes.iter().filter(|(_, node)| node.stat.ephemeral_owner == id);
        let paths: Vec<_> = owned.map(|(path, _)| path.clone()).collect();

        let mut changes = Changes::new();
        for path in paths {
            changes.extend(self.remove(&path));
        }
        changes
    }

    /// Counts the creation or deletion of a node in its parent's stat. Returns the node's change and then the
    /// parent's, which is the order in which their watches fire (`DataTree.createNode`,
    /// `DataTree.deleteNode`).
    fn update_parent(&mut self, full: &str, change: NodeChange, zxid: i64) -> Changes {
        let parent = parent(full).to_owned();
        if let Some(node) = self.nodes.get_mut(&parent) {
            node.children_zxid = zxid;
            node.stat.cversion = node.stat.cversion.wrapping_add(1);
            node.stat.num_children += if change == NodeChange::Created { 1 } else { -1 };
        }
        vec![(full.to_owned(), change), (parent, NodeChange::Children)]
    }

    /// The event that a data watch on `full`, set on this tree, has fired by the time of `later`.
    ///
    /// This compares transaction ids, like `DataTree.setWatches`. A node with another `czxid` was deleted and
    /// created again, and a watch reports only the first event.
    pub(super) fn data_change(&self, later: &Self, full: &str) -> Option<NodeChange> {
        match (self.nodes.get(full), later.nodes.get(full)) {
            (None, None) => None,
            (None, Some(_)) => Some(NodeChange::Created),
            (Some(old), Some(new)) if old.stat.czxid == new.stat.czxid => {
                (old.stat.mzxid != new.stat.mzxid).then_some(NodeChange::Data)
            }
            (Some(_), _) => Some(NodeChange::Deleted),
        }
    }

    /// The event that a child watch on `full`, set on this tree, has fired by the time of `later`.
    pub(super) fn children_change(&self, later: &Self, full: &str) -> Option<NodeChange> {
        match (self.nodes.get(full), later.nodes.get(full)) {
            (Some(old), Some(new)) if old.stat.czxid == new.stat.czxid => {
                (old.children_zxid != new.children_zxid).then_some(NodeChange::Children)
            }
            (Some(_), _) => Some(NodeChange::Deleted),
            (None, _) => None,
        }
    }
}

/// The ephemeral owner of a node that `session` creates.
pub(super) fn owner_of(mode: NodeMode, session: i64) -> i64 {
    if mode == NodeMode::Ephemeral { session } else { NO_OWNER }
}

fn parent(full: &str) -> &str {
    match full.rsplit_once('/') {
        Some((parent, _)) if !parent.is_empty() => parent,
        _ => "/",
    }
}
