//! One session: its connection, what its server has seen, and its watches.
//!
//! Two tasks stand for the connection: [`serve`] takes the requests to the server, and [`deliver`] takes the
//! responses and watch events to the client. Each keeps the order of its messages, whatever their latencies.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::zk::connect_string::ConnectString;
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::super::pause_until;
use super::tree::Tree;
use super::{Ensemble, MemoryZooKeeper};
use crate::clients::zookeeper::port::{ConnectSpec, EventSink, NodeChange, ZkEvent};

/// The state of the connection between a client and its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Link {
    Up,
    Down,
    /// There is no client any more.
    Gone,
}

/// A server answers a read from its own tree, and forwards a write to the leader
/// (`CommitProcessor.needCommit`).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
}

pub(super) struct Session {
    /// The name of the connector that has opened the session.
    pub(super) name: String,
    pub(super) events: EventSink,
    pub(super) servers: ConnectString,
    pub(super) timeout: Duration,
    pub(super) link: Link,
    /// The number of the current connection. Messages of earlier connections are dropped.
    pub(super) connection: u64,
    /// How often the session regained contact with the leader. A change cancels a pending expiry.
    pub(super) contacts_regained: u64,
    /// The ensemble has ended the session, but the client does not know yet.
    pub(super) expired: bool,
    /// The client has closed the session.
    pub(super) closed: bool,
    /// The next operation takes effect, but its response is lost.
    pub(super) loses_reply: bool,
    /// The server's stale tree while it lags behind the leader.
    pub(super) stale_tree: Option<Tree>,
    /// The server cannot reach the leader.
    pub(super) cut_off: bool,
    /// The watched paths, with the chroot. A data watch may also wait for a node to be created.
    pub(super) data_watches: BTreeSet<String>,
    pub(super) child_watches: BTreeSet<String>,
    pub(super) requests: UnboundedSender<Request>,
    answers: UnboundedSender<Answer>,
    /// Wakes a request that waits for contact with the leader.
    contact_restored: Arc<Notify>,
    /// The tasks of the connection, and those that the client has spawned.
    tasks: Vec<AbortHandle>,
}

/// A request in transit. The server calls `run`, and the client calls the delivery that it returns.
pub(super) struct Request {
    pub(super) arrives: Instant,
    pub(super) connection: u64,
    pub(super) access: Access,
    pub(super) run: Box<dyn FnOnce(&mut Ensemble) -> Delivery + Send>,
}

/// Hands a response or a watch event to the client.
pub(super) type Delivery = Box<dyn FnOnce() + Send>;

/// A response or watch event in transit.
struct Answer {
    arrives: Instant,
    connection: u64,
    deliver: Delivery,
}

impl Session {
    /// Opens a session and spawns the tasks of its connection on the current runtime.
    pub(super) fn open(
        ensemble: &MemoryZooKeeper,
        id: i64,
        name: &str,
        spec: ConnectSpec,
        events: EventSink,
    ) -> Self {
        let (requests, request_receiver) = unbounded_channel();
        let (answers, answer_receiver) = unbounded_channel();
        let server = tokio::spawn(serve(ensemble.clone(), id, request_receiver));
        let client = tokio::spawn(deliver(ensemble.clone(), id, answer_receiver));

        Self {
            name: name.to_owned(),
            events,
            servers: spec.servers,
            timeout: spec.session_timeout,
            link: Link::Up,
            connection: 0,
            contacts_regained: 0,
            expired: false,
            closed: false,
            loses_reply: false,
            stale_tree: None,
            cut_off: false,
            data_watches: BTreeSet::new(),
            child_watches: BTreeSet::new(),
            requests,
            answers,
            contact_restored: Arc::default(),
            tasks: vec![server.abort_handle(), client.abort_handle()],
        }
    }

    /// Drops the connection. Requests that were already sent may still run.
    pub(super) fn disconnect(&mut self) {
        self.link = Link::Down;
        self.leave_server();
    }

    /// Opens a new connection to an up-to-date server.
    pub(super) fn connect(&mut self) {
        self.link = Link::Up;
        self.connection += 1;
        self.leave_server();
        self.restore_contact();
    }

    /// Forgets the server's stale tree, and the watches, which belong to a connection
    /// (`ZKDatabase.removeCnxn`). Unlike the Java client, this one does not set them again on the next
    /// connection.
    fn leave_server(&mut self) {
        self.stale_tree = None;
        self.data_watches.clear();
        self.child_watches.clear();
    }

    /// Restores contact with the leader, which cancels a pending expiry (`SessionTrackerImpl.touchSession`).
    pub(super) fn restore_contact(&mut self) {
        self.cut_off = false;
        self.contacts_regained += 1;
        self.contact_restored.notify_one();
    }

    /// Whether the leader hears from the client, so that no expiry is pending.
    pub(super) fn is_heard(&self) -> bool {
        self.link == Link::Up && !self.cut_off
    }

    /// Whether the session's server would apply a request now.
    ///
    /// An expired session is not served, except for reads on a cut-off server, which is unaware of the
    /// expiry.
    fn can_apply(&self, access: Access) -> bool {
        if self.cut_off { access == Access::Read } else { !self.expired }
    }

    /// Whether the session's server would respond now. It responds to a write only when it has caught up with
    /// the leader, so that the client can read what it wrote (`CommitProcessor`).
    fn can_respond(&self, access: Access) -> bool {
        access == Access::Read || self.stale_tree.is_none()
    }

    /// Notifies the client if it watches this change. A watch fires only once (`WatchManager.triggerWatch`).
    ///
    /// A deletion uses up both kinds of watches on the node, with one event (`DataTree.deleteNode`).
    pub(super) fn fire(&mut self, full: &str, change: NodeChange, arrives: Instant) {
        let mut is_watched = false;
        if change != NodeChange::Children {
            is_watched |= self.data_watches.remove(full);
        }
        if matches!(change, NodeChange::Children | NodeChange::Deleted) {
            is_watched |= self.child_watches.remove(full);
        }

        if is_watched && let Some(path) = self.servers.relative(full) {
            let events = self.events.clone();
            let event = ZkEvent::Fired { path: path.to_owned(), change };
            self.send(self.connection, arrives, Box::new(move || events(event)));
        }
    }

    fn send(&self, connection: u64, arrives: Instant, deliver: Delivery) {
        // This fails only if the client is gone.
        let _ = self.answers.send(Answer { arrives, connection, deliver });
    }

    /// Makes a task end with the session.
    pub(super) fn keep(&mut self, task: AbortHandle) {
        self.tasks.retain(|task| !task.is_finished());
        self.tasks.push(task);
    }

    pub(super) fn end_tasks(&mut self) {
        for task in self.tasks.drain(..) {
            task.abort();
        }
    }
}

/// Serves the requests of a session, in order.
async fn serve(ensemble: MemoryZooKeeper, id: i64, mut requests: UnboundedReceiver<Request>) {
    while let Some(Request { arrives, connection, access, run }) = requests.recv().await {
        pause_until(arrives).await;

        if !wait_until(&ensemble, id, connection, |session| session.can_apply(access)).await {
            continue;
        }
        let deliver = run(&mut ensemble.state());

        if !wait_until(&ensemble, id, connection, |session| session.can_respond(access)).await {
            continue;
        }
        let state = ensemble.state();
        let arrives = state.arrival();
        if let Some(session) = state.sessions.get(&id) {
            session.send(connection, arrives, deliver);
        }
    }
}

/// Waits until `is_ready` holds. Returns false if the connection was replaced or the session is gone.
async fn wait_until(
    ensemble: &MemoryZooKeeper,
    id: i64,
    connection: u64,
    is_ready: impl Fn(&Session) -> bool,
) -> bool {
    loop {
        let contact_restored = match ensemble.state().sessions.get(&id) {
            None => return false,
            Some(session) if session.connection != connection => return false,
            Some(session) if is_ready(session) => return true,
            Some(session) => Arc::clone(&session.contact_restored),
        };
        contact_restored.notified().await;
    }
}

/// Delivers a session's responses and watch events, in order.
async fn deliver(ensemble: MemoryZooKeeper, id: i64, mut answers: UnboundedReceiver<Answer>) {
    while let Some(Answer { arrives, connection, deliver }) = answers.recv().await {
        pause_until(arrives).await;

        let is_connected =
            |session: &mut Session| session.link == Link::Up && session.connection == connection;
        if ensemble.with(id, is_connected) == Some(true) {
            deliver();
        }
    }
}
