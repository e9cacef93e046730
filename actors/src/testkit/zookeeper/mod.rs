//! An in-memory ZooKeeper behind the traits that Troupe requires of a ZooKeeper client.
//!
//! Each session has an ordered connection to one server: requests are served in sequence, and a watch fires
//! before any response that shows the change. A test can drop the connection, make the server
//! [`lag`](MemoryZooKeeper::lag) behind the leader, or [`cut_off`](MemoryZooKeeper::cut_off) the server from
//! the leader. A session expires when the leader has not heard from it for its timeout, and the client learns
//! this when it reconnects.
//!
//! A comment that names a class, such as `DataTree`, refers to the place of that rule in Apache ZooKeeper. A
//! path that is called `full` includes the client's chroot.

mod client;
mod session;
mod tree;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use tokio::time::Instant;

pub use client::MemoryConnector;
use session::{Link, Session};
pub use tree::Znode;
use tree::{Changes, NO_OWNER, Tree};

use super::Pace;
use crate::clients::zookeeper::ZkCall;
use crate::clients::zookeeper::port::{NodeChange, ZkEvent};
use crate::data::decisions::{Committed, report_commit};

/// An in-memory ZooKeeper ensemble. Clones share the same state.
#[derive(Clone, Default)]
pub struct MemoryZooKeeper(Arc<Mutex<Ensemble>>);

type Observer = Arc<dyn Fn(&str, Option<&Znode>) + Send + Sync>;

#[derive(Default)]
struct Ensemble {
    /// The leader's nodes.
    tree: Tree,
    /// An expired session stays until its client has learned of the expiry or is gone.
    sessions: BTreeMap<i64, Session>,
    last_id: i64,
    pace: Option<Pace>,
    observer: Option<Observer>,
}

impl MemoryZooKeeper {
    fn state(&self) -> MutexGuard<'_, Ensemble> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a connector whose sessions [`sessions_of`](Self::sessions_of) finds under `name`.
    #[doc(hidden)]
    pub fn connector(&self, name: &str) -> MemoryConnector {
        MemoryConnector::new(self.clone(), name)
    }

    /// Sets the latency of each request and each response.
    pub fn set_pace(&self, pace: Pace) {
        self.state().pace = Some(pace);
    }

    /// Calls `observer` with the path and new state of each changed node, in order, replacing any earlier
    /// observer. The observer runs under a lock and must not call this ensemble.
    #[doc(hidden)]
    pub fn observe(&self, observer: impl Fn(&str, Option<&Znode>) + Send + Sync + 'static) {
        self.state().observer = Some(Arc::new(observer));
    }

    /// Returns the ids of the live sessions, oldest first.
    pub fn sessions(&self) -> Vec<i64> {
        self.living(|_| true)
    }

    /// Returns the ids of the live sessions of the member whose `consumer.id` is `name`, oldest first.
    pub fn sessions_of(&self, name: &str) -> Vec<i64> {
        self.living(|session| session.name == name)
    }

    /// The ids of the sessions that have not expired and that `which` selects.
    fn living(&self, which: impl Fn(&Session) -> bool) -> Vec<i64> {
        let state = self.state();
        let living = state.sessions.iter().filter(|(_, session)| !session.expired && which(session));
        living.map(|(id, _)| *id).collect()
    }

    /// Returns a node as the leader sees it.
    #[doc(hidden)]
    pub fn node(&self, path: &str) -> Option<Znode> {
        self.state().tree.get(path).cloned()
    }

    /// Returns the sorted names of a node's children as the leader sees them.
    #[doc(hidden)]
    pub fn children(&self, path: &str) -> Vec<String> {
        self.state().tree.children(path)
    }

    /// Sets a node's data. Missing nodes on the path are created as persistent nodes. Does nothing below an
    /// ephemeral node, which cannot have children.
    #[doc(hidden)]
    pub fn put(&self, path: &str, data: &[u8]) {
        let mut state = self.state();
        let call = || ZkCall::new("put", path);

        // Each ancestor is created. For one that exists, the creation fails and changes nothing.
        for (slash, _) in path.match_indices('/').skip(1) {
            let created = state.tree.create(&path[..slash], Vec::new(), NO_OWNER, call());
            state.changed(created.unwrap_or_default());
        }

        if let Ok(changes) = state.tree.create(path, data.to_vec(), NO_OWNER, call()) {
            state.changed(changes);
        } else if let Ok((_, changes)) = state.tree.set_data(path, data.to_vec(), None, call()) {
            state.changed(changes);
        }
    }

    /// Creates an ephemeral node owned by `session`, which need not be a live session. Does nothing if the
    /// node exists or its parent is missing or ephemeral.
    #[doc(hidden)]
    pub fn put_ephemeral(&self, path: &str, data: &[u8], session: i64) {
        let mut state = self.state();
        let created = state.tree.create(path, data.to_vec(), session, ZkCall::new("put", path));
        state.changed(created.unwrap_or_default());
    }

    /// Deletes a node, whoever owns it. Does nothing if the node is missing or has children.
    #[doc(hidden)]
    pub fn remove(&self, path: &str) {
        let mut state = self.state();
        let deleted = state.tree.delete(path, None, ZkCall::new("remove", path));
        state.changed(deleted.unwrap_or_default());
    }

    /// Drops a session's connection: its watches and pending responses are lost, and operations fail. The
    /// session expires after its timeout unless you [`reconnect`](Self::reconnect) it.
    pub fn suspend(&self, id: i64) {
        let mut state = self.state();
        let Some(session) = state.session_with_link(id, Link::Up) else { return };
        session.disconnect();
        let events = session.events.clone();
        drop(state);

        events(ZkEvent::Suspended);
        self.expire_unless_heard(id);
    }

    /// Reconnects a session to an up-to-date server. If the session has expired, its client is notified.
    pub fn reconnect(&self, id: i64) {
        let mut state = self.state();
        let Some(session) = state.session_with_link(id, Link::Down) else { return };
        let events = session.events.clone();

        // A client learns of an expiry when the server refuses to resume its session
        // (`ZooKeeperServer.revalidateSession`).
        let event = if session.expired {
            state.forget(id);
            ZkEvent::Expired
        } else {
            session.connect();
            ZkEvent::Connected
        };
        drop(state);

        events(event);
    }

    /// Expires a session and notifies its client immediately.
    pub fn expire(&self, id: i64) {
        let Some(events) = self.with(id, |session| session.events.clone()) else { return };
        events(ZkEvent::Expired);

        let mut state = self.state();
        state.forget(id);
        state.end(id);
    }

    /// Drops the response to a session's next operation, which still takes effect.
    pub fn lose_reply(&self, id: i64) {
        self.with(id, |session| session.loses_reply = true);
    }

    /// Makes a session's server lag behind the leader: reads return stale data, and responses to writes wait
    /// for [`catch_up`](Self::catch_up).
    pub fn lag(&self, id: i64) {
        let mut state = self.state();
        let tree = state.tree.clone();
        if let Some(session) = state.session_with_link(id, Link::Up) {
            session.stale_tree.get_or_insert(tree);
        }
    }

    /// Cuts a session's server off from the leader: reads return stale data, writes hang, and the session
    /// expires after its timeout.
    pub fn cut_off(&self, id: i64) {
        self.lag(id);

        let mut state = self.state();
        let Some(session) = state.session_with_link(id, Link::Up) else { return };
        let was_heard = session.is_heard();
        session.cut_off = true;
        drop(state);

        if was_heard {
            self.expire_unless_heard(id);
        }
    }

    /// Ends [`lag`](Self::lag) or [`cut_off`](Self::cut_off). Watches fire for the missed changes; if the
    /// session has expired, its client is notified instead.
    pub fn catch_up(&self, id: i64) {
        let mut state = self.state();
        let Some(session) = state.session_with_link(id, Link::Up) else { return };
        if !session.expired {
            return state.catch_up(id);
        }

        let events = session.events.clone();
        state.forget(id);
        drop(state);

        events(ZkEvent::Expired);
    }

    /// Simulates a crash of the clients called `name`: their tasks stop, and their sessions expire after the
    /// timeout.
    #[doc(hidden)]
    pub fn vanish(&self, name: &str) {
        for id in self.sessions_of(name) {
            self.abandon(id);
        }
    }

    /// Simulates a crash of one session's client. The session expires after its timeout.
    #[doc(hidden)]
    pub fn abandon(&self, id: i64) {
        let mut state = self.state();
        let Some(session) = state.sessions.get_mut(&id) else { return };

        let was_heard = session.is_heard();
        session.link = Link::Gone;
        session.end_tasks();
        if session.expired {
            return state.forget(id);
        }
        drop(state);

        // A session that the leader did not hear already has a pending expiry.
        if was_heard {
            self.expire_unless_heard(id);
        }
    }

    /// Calls `access` with a session, under the lock. Returns `None` if there is no such session.
    fn with<T>(&self, id: i64, access: impl FnOnce(&mut Session) -> T) -> Option<T> {
        self.state().sessions.get_mut(&id).map(access)
    }

    /// Expires the session after its timeout, unless the leader hears from it first.
    ///
    /// There are no pings, so the timeout counts from now. ZooKeeper counts from the last message, and rounds
    /// up to a tick (`SessionTrackerImpl`).
    fn expire_unless_heard(&self, id: i64) {
        let found = self.with(id, |session| (session.timeout, session.contacts_regained));
        let Some((timeout, contacts_before)) = found else { return };

        // Without a runtime, the test is over.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };

        let ensemble = self.clone();
        runtime.spawn(async move {
            tokio::time::sleep(timeout).await;

            let mut state = ensemble.state();
            if state.sessions.get(&id).is_some_and(|session| session.contacts_regained == contacts_before) {
                state.end(id);
            }
        });
    }
}

impl fmt::Debug for MemoryZooKeeper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryZooKeeper").field("sessions", &self.sessions()).finish_non_exhaustive()
    }
}

impl Ensemble {
    fn session_with_link(&mut self, id: i64, link: Link) -> Option<&mut Session> {
        self.sessions.get_mut(&id).filter(|session| session.link == link)
    }

    /// When a message that is sent now arrives. Each call draws a new latency from the test's pace.
    fn arrival(&self) -> Instant {
        let delay = self.pace.as_ref().map_or(Duration::ZERO, |pace| pace());
        Instant::now() + delay
    }

    /// Notifies watches and the observer of changes to the leader's tree.
    fn changed(&mut self, changes: Changes) {
        for (path, change) in changes {
            if change != NodeChange::Children {
                if let Some(observer) = &self.observer {
                    observer(&path, self.tree.get(&path));
                }
                report_commit(|| Vec::from_iter(self.commit_at(&path)));
            }
            self.fire(&path, change);
        }
    }

    /// The commit that a node stands for, if it is `/consumers/<group>/offsets/<topic>/<partition>`.
    fn commit_at(&self, path: &str) -> Option<Committed> {
        let ["", "consumers", group, "offsets", topic, partition] = Vec::from_iter(path.split('/'))[..]
        else {
            return None;
        };

        let partition = TopicPartition::new(topic, partition.parse().ok()?);
        let node = self.tree.get(path)?;
        let offset = str::from_utf8(&node.data).ok()?.parse().ok()?;
        Some(Committed { group: group.into(), partition, offsets: 0..offset })
    }

    /// Fires the watches on a node. A server that lags does so only when it catches up.
    fn fire(&mut self, full: &str, change: NodeChange) {
        let arrives = self.arrival();
        for session in self.sessions.values_mut().filter(|session| session.stale_tree.is_none()) {
            session.fire(full, change, arrives);
        }
    }

    /// Brings a session's server up to date, and fires the watches on what it has missed.
    ///
    /// This compares two trees, whereas a real server applies each missed transaction. So the events of data
    /// watches come before those of child watches, each in the order of their paths, and a node that was
    /// created and deleted again has none.
    fn catch_up(&mut self, id: i64) {
        let arrives = self.arrival();
        let Some(session) = self.sessions.get_mut(&id) else { return };

        if let Some(stale_tree) = session.stale_tree.take() {
            for path in session.data_watches.clone() {
                if let Some(change) = stale_tree.data_change(&self.tree, &path) {
                    session.fire(&path, change, arrives);
                }
            }
            for path in session.child_watches.clone() {
                if let Some(change) = stale_tree.children_change(&self.tree, &path) {
                    session.fire(&path, change, arrives);
                }
            }
        }

        session.restore_contact();
    }

    /// Ends a session and deletes its ephemeral nodes, without notifying the client.
    fn end(&mut self, id: i64) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.expired = true;
            if session.link == Link::Gone {
                self.forget(id);
            }
        }

        let changes = self.tree.end_session(id);
        self.changed(changes);
    }

    /// Drops a session that no client will use again.
    fn forget(&mut self, id: i64) {
        if let Some(mut session) = self.sessions.remove(&id) {
            session.end_tasks();
        }
    }
}
