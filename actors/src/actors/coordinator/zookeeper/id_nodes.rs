//! Reads the nodes under `ids`.
//!
//! Every member needs every registration at each rebalance, which would cost 10,000 reads in a group of 100.
//! So a member of a large group keeps what it has read. A name does not identify a registration (rule 11),
//! and the member uses a kept node only if ZooKeeper shows that it has been neither replaced nor changed:
//!
//! - The parent counts how many children were created and deleted. If that count has grown by one and the
//!   listing has one new name, no node was replaced. A member that returns under its old name makes it grow
//!   by two, without a new name.
//! - One multi checks the versions of all kept nodes, because a change of data is not counted by the parent.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use kafka_troupe_proto::collections::{CollectTree, OrderedMap};

use super::Znodes;
use crate::actors::zk_session::{NO_WATCH, NodeVersion, WATCH};
use crate::base::sync::lock;
use crate::base::tasks;
use crate::clients::zookeeper::ZkError;
use crate::clients::zookeeper::port::Stat;
use crate::data::lease::SessionEpoch;

/// The smallest group whose nodes are kept. In a smaller one, the proof would cost about as much as reading
/// them.
const MIN_NODES_TO_KEEP: usize = 8;

/// A node under `ids`, which is either a registration or the marker.
#[derive(Clone)]
pub(super) struct IdNode {
    pub(super) data: Vec<u8>,
    pub(super) stat: Stat,
}

/// The nodes under `ids` by name.
pub(super) type IdNodes = OrderedMap<String, IdNode>;

/// One read of `ids`.
struct Listing {
    session: SessionEpoch,
    /// The stat of `ids` at a time when it had exactly these `names`, or at an earlier time.
    parent: Stat,
    names: BTreeSet<String>,
    /// Lacks the nodes that were deleted before they were read.
    nodes: IdNodes,
}

impl Listing {
    /// Whether the names that have come and gone account for all children that were created and deleted
    /// since. `parent` must have been read after `names`.
    fn has_no_replaced_node(&self, names: &BTreeSet<String>, parent: &Stat) -> bool {
        let changes = parent.cversion.wrapping_sub(self.parent.cversion);
        let changed_names = self.names.symmetric_difference(names).count();

        parent.czxid == self.parent.czxid && usize::try_from(changes) == Ok(changed_names)
    }
}

/// Reads `ids` for each rebalance. Clones share the last read.
#[derive(Clone, Default)]
pub(super) struct IdReader {
    last: Arc<Mutex<Option<Listing>>>,
}

impl IdReader {
    /// Watches `ids`, and returns its nodes. `session` is the one in which this member has registered.
    pub(super) async fn read(&self, znodes: &Znodes, session: SessionEpoch) -> Result<IdNodes, ZkError> {
        let mut names = list(znodes, WATCH).await?;
        if names.len() < MIN_NODES_TO_KEEP {
            return read_missing(znodes, &names, IdNodes::new()).await;
        }

        let parent = znodes.stat(&znodes.paths.ids()).await?.unwrap_or_default();
        let kept = match self.unchanged_nodes(znodes, session, &names, &parent).await? {
            Some(kept) => kept,
            None => {
                // The next read compares both with its own, so the names must not be older than the parent's
                // count.
                names = list(znodes, WATCH).await?;
                IdNodes::new()
            }
        };

        let nodes = read_missing(znodes, &names, kept).await?;
        *lock(&self.last) = Some(Listing { session, parent, names, nodes: nodes.clone() });
        Ok(nodes)
    }

    /// Returns the nodes of the last read that are still among `names`, or `None` if any of them may have
    /// changed.
    async fn unchanged_nodes(
        &self,
        znodes: &Znodes,
        session: SessionEpoch,
        names: &BTreeSet<String>,
        parent: &Stat,
    ) -> Result<Option<IdNodes>, ZkError> {
        let mut kept = match &*lock(&self.last) {
            Some(last) if last.session == session && last.has_no_replaced_node(names, parent) => {
                last.nodes.clone()
            }
            _ => return Ok(None),
        };
        kept.retain(|name, _| names.contains(name));

        let versions = kept
            .iter()
            .map(|(name, node)| NodeVersion { path: znodes.paths.id(name), version: node.stat.version })
            .collect();
        let is_unchanged = znodes.have_versions(versions).await?;

        Ok(is_unchanged.then_some(kept))
    }
}

/// Returns the nodes under `ids`, without a watch and without keeping them.
pub(super) async fn read_once(znodes: &Znodes) -> Result<IdNodes, ZkError> {
    let names = list(znodes, NO_WATCH).await?;
    read_missing(znodes, &names, IdNodes::new()).await
}

async fn list(znodes: &Znodes, watch: bool) -> Result<BTreeSet<String>, ZkError> {
    let names = znodes.children(&znodes.paths.ids(), watch).await?;
    Ok(names.into_iter().collect_tree())
}

/// Adds those of `names` that `nodes` lacks. Skips nodes that were deleted after the listing; the watch
/// reports them.
async fn read_missing(
    znodes: &Znodes,
    names: &BTreeSet<String>,
    mut nodes: IdNodes,
) -> Result<IdNodes, ZkError> {
    let missing: Vec<_> = names.iter().filter(|name| !nodes.contains_key(*name)).collect();
    let paths: Vec<_> = missing.iter().map(|name| znodes.paths.id(name)).collect();
    let reads = tasks::join_all(paths.iter().map(|path| znodes.data(path, NO_WATCH))).await;

    for (name, read) in missing.into_iter().zip(reads) {
        match read {
            Ok((data, stat)) => {
                nodes.insert(name.clone(), IdNode { data, stat });
            }
            Err(ZkError::NoNode(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(nodes)
}
