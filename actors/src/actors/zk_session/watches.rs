//! Tracks the requested watches. The client library loses them on reconnect, so each node is reread and watched again,
//! and any difference is reported as if the watch had fired (INV-8).
//!
//! Only `Unwatch` removes a watch. An operation that removed its own on completion could cancel a newer read's watch.
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::StreamExt as _;
use futures_util::stream;

use super::News;
use super::holder::{ClientHolder, Live};
use super::operations;
use crate::base::sync::lock;
use crate::clients::zookeeper::ZkError;
use crate::clients::zookeeper::port::{NodeChange, Stat};

/// The limit on concurrent rereads, which leaves slots for other operations.
const REREADS: usize = 16;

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
pub(super) enum Seen {
    Missing,
    Children(Vec<String>),
    /// The transactions that created and last changed the node.
    Data {
        czxid: i64,
        mzxid: i64,
    },
}

impl Seen {
    pub(super) fn children(read: &Result<Vec<String>, ZkError>) -> Result<Self, ZkError> {
        read.as_ref().map(|names| Self::Children(names.clone())).or_else(Self::missing)
    }

    pub(super) fn of(stat: &Stat) -> Self {
        Self::Data { czxid: stat.czxid, mzxid: stat.mzxid }
    }

    pub(super) fn data(read: &Result<(Vec<u8>, Stat), ZkError>) -> Result<Self, ZkError> {
        read.as_ref().map(|(_, stat)| Self::of(stat)).or_else(Self::missing)
    }

    /// `NoNode` is the only error that shows a node's state.
    fn missing(error: &ZkError) -> Result<Self, ZkError> {
        if matches!(error, ZkError::NoNode(_)) { Ok(Self::Missing) } else { Err(error.clone()) }
    }
}

/// The requested watches, each with the last state seen, or `None` before the first reply.
#[derive(Debug, Default)]
pub(super) struct Watches(Mutex<BTreeMap<WatchKey, Option<Seen>>>);

impl Watches {
    fn map(&self) -> MutexGuard<'_, BTreeMap<WatchKey, Option<Seen>>> {
        lock(&self.0)
    }

    pub(super) fn want(&self, key: WatchKey) {
        self.map().entry(key).or_default();
    }

    pub(super) fn unwatch(&self, path: &str) {
        let mut map = self.map();
        for kind in [WatchKind::Children, WatchKind::Data] {
            map.remove(&WatchKey::new(path, kind));
        }
    }

    /// Makes the next reread report every watch as changed.
    pub(super) fn forget_seen(&self) {
        self.map().values_mut().for_each(|seen| *seen = None);
    }

    /// Records a read and returns whether it differs from the previous one. Ignores nodes that are not watched.
    pub(super) fn saw(&self, key: &WatchKey, seen: Seen) -> bool {
        match self.map().get_mut(key) {
            Some(last) => last.replace(seen.clone()) != Some(seen),
            None => false,
        }
    }

    /// Returns the watches that `change` of `path` triggers.
    pub(super) fn concerned(&self, path: &str, change: NodeChange) -> Vec<WatchKey> {
        let concerns = |kind| match change {
            NodeChange::Created | NodeChange::Deleted => true,
            NodeChange::Data => kind == WatchKind::Data,
            NodeChange::Children => kind == WatchKind::Children,
        };
        let map = self.map();
        [WatchKind::Children, WatchKind::Data]
            .into_iter()
            .filter(|kind| concerns(*kind))
            .map(|kind| WatchKey::new(path, kind))
            .filter(|key| map.contains_key(key))
            .collect()
    }

    fn keys(&self) -> Vec<WatchKey> {
        self.map().keys().cloned().collect()
    }
}

/// Rereads all watched nodes, restores their watches and reports changes.
pub(super) async fn reread(live: Arc<Live>, holder: Arc<ClientHolder>) {
    loop {
        match operations::still_registered(&live).await {
            // retry: `still_registered` has already backed off, and nothing else would set this watch
            Err(ZkError::Refused(_)) => {}
            Ok(false) => break holder.notify(live.session, News::RegistrationMissing),
            _ => break,
        }
    }
    stream::iter(holder.watches.keys())
        .for_each_concurrent(REREADS, |key| reread_one(&live, &holder, key))
        .await;
}

async fn reread_one(live: &Live, holder: &ClientHolder, key: WatchKey) {
    let seen = match key.kind {
        WatchKind::Children => Seen::children(&operations::read_children(live, &key.path, true).await),
        WatchKind::Data => Seen::data(&operations::read_data(live, &key.path, true).await),
    };
    let changed = match seen {
        Ok(seen) => holder.watches.saw(&key, seen),
        // the next connection or session rereads the node
        Err(ZkError::ConnectionLoss(_) | ZkError::SessionExpired(_)) => false,
        // the watch is not set, so report a change to make the subscriber read the node again
        Err(_) => true,
    };
    if changed {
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
        let names = |names: &[&str]| Seen::Children(names.iter().map(ToString::to_string).collect());
        assert!(!watches.saw(&key, Seen::Missing), "not wanted");
        watches.want(key.clone());
        assert!(watches.saw(&key, Seen::Missing), "never read before");
        assert!(!watches.saw(&key, Seen::Missing));
        assert!(watches.saw(&key, names(&["x"])));
        watches.want(key.clone());
        assert!(!watches.saw(&key, names(&["x"])), "wanting again forgets nothing");
        watches.unwatch("/a");
        assert!(!watches.saw(&key, names(&[])));
    }

    #[test]
    fn an_event_triggers_only_requested_watches() {
        let watches = Watches::default();
        let (children, data) =
            (WatchKey::new("/a", WatchKind::Children), WatchKey::new("/a", WatchKind::Data));
        watches.want(children.clone());
        assert_eq!(watches.concerned("/a", NodeChange::Data), []);
        assert_eq!(watches.concerned("/a", NodeChange::Created), std::slice::from_ref(&children));
        watches.want(data.clone());
        assert_eq!(watches.concerned("/a", NodeChange::Deleted), [children.clone(), data.clone()]);
        assert_eq!(watches.concerned("/a", NodeChange::Children), [children]);
        assert_eq!(watches.concerned("/a", NodeChange::Data), [data]);
        assert_eq!(watches.concerned("/b", NodeChange::Deleted), []);
    }
}
