//! Tracks the requested watches. The client library loses them on reconnect, so each node is reread and
//! watched again, and any difference is reported as if the watch had fired. No change of the group is missed
//! in between (INV-8).
//!
//! Only `Unwatch` and `RetainWatches` remove a watch. An operation that removed its own on completion could
//! cancel a newer read's watch.
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::StreamExt as _;
use futures_util::stream;

use super::holder::{ClientHolder, LiveSession};
use super::operations::{self, RegistrationCheck};
use super::{News, WATCH};
use crate::base::sync::lock;
use crate::clients::zookeeper::ZkError;
use crate::clients::zookeeper::port::{NodeChange, Stat};

/// The limit on concurrent rereads, which leaves slots for other operations.
const MAX_CONCURRENT_REREADS: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum WatchKind {
    Children,
    Data,
}

/// Identifies a watch.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WatchKey {
    pub(super) path: String,
    pub(super) kind: WatchKind,
}

impl WatchKey {
    pub(super) fn new(path: &str, kind: WatchKind) -> Self {
        Self { path: path.to_owned(), kind }
    }
}

/// A node's state at its last read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NodeState {
    Missing,
    Children(Vec<String>),
    /// The transactions that created and last changed the node.
    Data {
        czxid: i64,
        mzxid: i64,
    },
}

impl NodeState {
    pub(super) fn children(read: &Result<Vec<String>, ZkError>) -> Result<Self, ZkError> {
        match read {
            Ok(names) => Ok(Self::Children(names.clone())),
            Err(error) => Self::missing(error),
        }
    }

    pub(super) fn of(stat: &Stat) -> Self {
        Self::Data { czxid: stat.czxid, mzxid: stat.mzxid }
    }

    pub(super) fn data(read: &Result<(Vec<u8>, Stat), ZkError>) -> Result<Self, ZkError> {
        match read {
            Ok((_, stat)) => Ok(Self::of(stat)),
            Err(error) => Self::missing(error),
        }
    }

    /// `NoNode` is the only error that shows a node's state.
    fn missing(error: &ZkError) -> Result<Self, ZkError> {
        if matches!(error, ZkError::NoNode(_)) { Ok(Self::Missing) } else { Err(error.clone()) }
    }
}

/// The requested watches, each with the last state seen, or `None` before the first reply.
#[derive(Debug, Default)]
pub(super) struct Watches(Mutex<BTreeMap<WatchKey, Option<NodeState>>>);

impl Watches {
    fn map(&self) -> MutexGuard<'_, BTreeMap<WatchKey, Option<NodeState>>> {
        lock(&self.0)
    }

    /// Requests a watch. One that is already requested keeps its last state.
    pub(super) fn add(&self, key: WatchKey) {
        self.map().entry(key).or_default();
    }

    pub(super) fn unwatch(&self, path: &str) {
        let mut map = self.map();
        for kind in [WatchKind::Children, WatchKind::Data] {
            map.remove(&WatchKey::new(path, kind));
        }
    }

    /// Removes the watches below `parent`, except for the paths that `is_kept`.
    pub(super) fn retain_below(&self, parent: &str, is_kept: impl Fn(&str) -> bool) {
        let prefix = format!("{parent}/");
        self.map().retain(|key, _| !key.path.starts_with(&prefix) || is_kept(&key.path));
    }

    /// Makes the next reread report every watch as changed.
    pub(super) fn forget_states(&self) {
        for state in self.map().values_mut() {
            *state = None;
        }
    }

    /// Records a read and returns whether it differs from the previous one. Ignores nodes that are not
    /// watched.
    pub(super) fn record(&self, key: &WatchKey, state: NodeState) -> bool {
        let mut map = self.map();
        let Some(last) = map.get_mut(key) else { return false };

        let has_changed = last.as_ref() != Some(&state);
        *last = Some(state);
        has_changed
    }

    /// Returns the watches that `change` of `path` triggers.
    pub(super) fn triggered_by(&self, path: &str, change: NodeChange) -> Vec<WatchKey> {
        let is_triggered = |kind| match change {
            NodeChange::Created | NodeChange::Deleted => true,
            NodeChange::Data => kind == WatchKind::Data,
            NodeChange::Children => kind == WatchKind::Children,
        };

        let map = self.map();
        [WatchKind::Children, WatchKind::Data]
            .into_iter()
            .filter(|kind| is_triggered(*kind))
            .map(|kind| WatchKey::new(path, kind))
            .filter(|key| map.contains_key(key))
            .collect()
    }

    fn keys(&self) -> Vec<WatchKey> {
        self.map().keys().cloned().collect()
    }
}

/// Rereads all watched nodes, restores their watches and reports changes.
pub(super) async fn reread(live: Arc<LiveSession>, holder: Arc<ClientHolder>) {
    loop {
        match operations::check_registration(&live).await {
            // Retry, because nothing else would set this watch. `check_registration` has already backed off.
            Err(ZkError::Refused(_)) => {}
            Ok(RegistrationCheck::Lost) => {
                holder.notify(live.session, News::RegistrationMissing);
                break;
            }
            Ok(RegistrationCheck::Unchanged) | Err(_) => break,
        }
    }

    stream::iter(holder.watches.keys())
        .for_each_concurrent(MAX_CONCURRENT_REREADS, |key| reread_one(&live, &holder, key))
        .await;
}

async fn reread_one(live: &LiveSession, holder: &ClientHolder, key: WatchKey) {
    let state = match key.kind {
        WatchKind::Children => NodeState::children(&operations::read_children(live, &key.path, WATCH).await),
        WatchKind::Data => NodeState::data(&operations::read_data(live, &key.path, WATCH).await),
    };

    let has_changed = match state {
        Ok(state) => holder.watches.record(&key, state),
        // The next connection or session rereads the node.
        Err(ZkError::ConnectionLoss(_) | ZkError::SessionExpired(_)) => false,
        // The watch is not set. Reporting a change makes the subscriber read the node again, which sets it.
        Err(_) => true,
    };
    if has_changed {
        holder.notify(live.session, News::Changed(key));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_what_differs_from_the_last_read() {
        let watches = Watches::default();
        let key = WatchKey::new("/a", WatchKind::Children);
        let names = |names: &[&str]| NodeState::Children(names.iter().map(ToString::to_string).collect());
        assert!(!watches.record(&key, NodeState::Missing), "not wanted");
        watches.add(key.clone());
        assert!(watches.record(&key, NodeState::Missing), "never read before");
        assert!(!watches.record(&key, NodeState::Missing));
        assert!(watches.record(&key, names(&["x"])));
        watches.add(key.clone());
        assert!(!watches.record(&key, names(&["x"])), "wanting again forgets nothing");
        watches.unwatch("/a");
        assert!(!watches.record(&key, names(&[])));
    }

    #[test]
    fn an_event_triggers_only_requested_watches() {
        let watches = Watches::default();
        let (children, data) =
            (WatchKey::new("/a", WatchKind::Children), WatchKey::new("/a", WatchKind::Data));
        watches.add(children.clone());
        assert_eq!(watches.triggered_by("/a", NodeChange::Data), []);
        assert_eq!(watches.triggered_by("/a", NodeChange::Created), std::slice::from_ref(&children));
        watches.add(data.clone());
        assert_eq!(watches.triggered_by("/a", NodeChange::Deleted), [children.clone(), data.clone()]);
        assert_eq!(watches.triggered_by("/a", NodeChange::Children), [children]);
        assert_eq!(watches.triggered_by("/a", NodeChange::Data), [data]);
        assert_eq!(watches.triggered_by("/b", NodeChange::Deleted), []);
    }
}
