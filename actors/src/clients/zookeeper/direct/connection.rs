//! Confines an instance of the library to one connection, by running its background task ourselves.
use std::collections::HashSet;
use std::future::poll_fn;
use std::sync::Mutex;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use spawns_core::{Spawn, Task};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use zookeeper_client::{
    Client, Connector, Error, EventType, OneshotWatcher, SessionState, StateWatcher, WatchedEvent,
};

use crate::base::sync::lock;
use crate::clients::zookeeper::client_thread::Shared;
use crate::clients::zookeeper::port::NodeChange;

/// Identifies a watch. A server keeps one of each kind per node and connection, however many reads have set
/// it.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Watched {
    Node(String),
    Children(String),
}

/// Sends requests over a [`Connection`].
#[derive(Clone)]
pub(super) struct Handle {
    pub(super) client: Client,
    added: UnboundedSender<(Watched, OneshotWatcher)>,
}

impl Handle {
    /// Reports the watcher's event, unless the connection ends first.
    pub(super) fn watch(&self, watched: Watched, watcher: OneshotWatcher) {
        let _ = self.added.send((watched, watcher));
    }
}

/// The library's task and its watchers. Dropping this closes the socket, but not the session.
pub(super) struct Connection {
    task: BoxFuture<'static, ()>,
    state: StateWatcher,
    /// The watchers that requests have received since the last poll.
    added: UnboundedReceiver<(Watched, OneshotWatcher)>,
    /// The watches that have a watcher in `watchers`. A further watcher for one of them is dropped.
    watched: HashSet<Watched>,
    watchers: FuturesUnordered<BoxFuture<'static, (Watched, WatchedEvent)>>,
}

/// Receives the task that the library spawns once it has connected.
#[derive(Default)]
struct Spawned(Mutex<Option<Task>>);

impl Spawn for Spawned {
    fn spawn(&self, task: Task) {
        *lock(&self.0) = Some(task);
    }
}

impl Connection {
    /// Makes one attempt to connect to `endpoint`.
    pub(super) async fn open(connector: Connector, endpoint: &str) -> Result<(Handle, Self), Error> {
        let spawned = Spawned::default();
        let mut connecting = connector.with_fail_eagerly().connect(endpoint).boxed();
        let connecting = poll_fn(|cx| {
            let _scope = spawns_core::enter(&spawned);
            connecting.poll_unpin(cx)
        });
        let client = connecting.await?;

        let task = lock(&spawned.0).take().ok_or(Error::ConnectionLoss)?;
        let task = Box::into_pin(task.future);
        let (sender, added) = unbounded_channel();
        let state = client.state_watcher();
        let connection =
            Self { task, state, added, watched: HashSet::new(), watchers: FuturesUnordered::new() };
        Ok((Handle { client, added: sender }, connection))
    }

    /// Runs the library until the connection ends.
    ///
    /// The library would then reconnect, and so renegotiate the session timeout without reporting it. That
    /// never happens, because it must first wait for a new socket, and its task is not polled again.
    pub(super) async fn run(&mut self, shared: &Shared) -> SessionState {
        poll_fn(|cx| {
            let is_finished = self.task.poll_unpin(cx).is_ready();
            match self.state.peek_state() {
                SessionState::SyncConnected if is_finished => Poll::Ready(SessionState::Disconnected),
                SessionState::SyncConnected => {
                    // The tasks that wait for replies have not run yet. An event is therefore reported before
                    // any reply that the server sent after it.
                    for event in &self.fired(cx) {
                        report(shared, event);
                    }
                    Poll::Pending
                }
                state => Poll::Ready(state),
            }
        })
        .await
    }

    /// Takes the events of all watchers that have fired, and adopts the new watchers.
    fn fired(&mut self, cx: &mut Context<'_>) -> Vec<WatchedEvent> {
        let mut events = Vec::new();
        loop {
            while let Poll::Ready(Some((watched, event))) = self.watchers.poll_next_unpin(cx) {
                self.watched.remove(&watched);
                events.push(event);
            }

            let Poll::Ready(Some((watched, watcher))) = self.added.poll_recv(cx) else { break };
            let mut changed = watcher.changed().boxed();
            if let Poll::Ready(event) = changed.poll_unpin(cx) {
                events.push(event);
            } else if self.watched.insert(watched.clone()) {
                self.watchers.push(changed.map(|event| (watched, event)).boxed());
            }
        }

        // One event of the server can reach several watchers.
        events.dedup();
        events
    }
}

fn report(shared: &Shared, event: &WatchedEvent) {
    let change = match event.event_type {
        EventType::NodeCreated => NodeChange::Created,
        EventType::NodeDeleted => NodeChange::Deleted,
        EventType::NodeDataChanged => NodeChange::Data,
        EventType::NodeChildrenChanged => NodeChange::Children,
        EventType::Session => return,
    };
    shared.fired(&event.path, change);
}
