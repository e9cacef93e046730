//! Implements [`ZkConnector`] and [`ZkClient`] for the in-memory ensemble.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;

use super::super::pause_until;
use super::session::{Access, Delivery, Link, Request, Session};
use super::tree::{Tree, owner_of};
use super::{Ensemble, MemoryZooKeeper};
use crate::clients::zookeeper::port::{
    ConnectFuture, ConnectSpec, EventSink, MultiOp, MultiOutcome, NodeMode, Stat, ZkClient, ZkConnector,
    ZkEvent, ZkFuture, ZkTask,
};
use crate::clients::zookeeper::{ZkCall, ZkError};

/// Opens named sessions on a [`MemoryZooKeeper`].
#[derive(Clone)]
pub struct MemoryConnector {
    ensemble: MemoryZooKeeper,
    name: String,
}

impl MemoryConnector {
    pub(super) fn new(ensemble: MemoryZooKeeper, name: &str) -> Self {
        Self { ensemble, name: name.to_owned() }
    }
}

#[doc(hidden)]
impl ZkConnector for MemoryZooKeeper {
    fn connect(&self, spec: ConnectSpec, events: EventSink) -> ConnectFuture {
        self.connector("").connect(spec, events)
    }
}

impl ZkConnector for MemoryConnector {
    fn connect(&self, spec: ConnectSpec, events: EventSink) -> ConnectFuture {
        let Self { ensemble, name } = self.clone();

        Box::pin(async move {
            let arrival = ensemble.state().arrival();
            pause_until(arrival).await;

            let client = open(&ensemble, &name, spec, events.clone())?;
            events(ZkEvent::Connected);
            Ok(Arc::new(client) as Arc<dyn ZkClient>)
        })
    }
}

/// Opens a session with the requested timeout. A real server would clamp it to its own limits.
fn open(
    ensemble: &MemoryZooKeeper,
    name: &str,
    spec: ConnectSpec,
    events: EventSink,
) -> Result<MemoryClient, ZkError> {
    let mut state = ensemble.state();
    let chroot = spec.servers.absolute("/");
    if !state.tree.exists(&chroot) {
        return Err(ZkError::NoChroot { connect: spec.servers.to_string(), chroot });
    }

    state.last_id += 1;
    let id = state.last_id;
    let ConnectSpec { session_timeout, operation_timeout, .. } = spec;
    state.sessions.insert(id, Session::open(ensemble, id, name, spec, events));

    Ok(MemoryClient { ensemble: ensemble.clone(), id, session_timeout, operation_timeout })
}

struct MemoryClient {
    ensemble: MemoryZooKeeper,
    id: i64,
    session_timeout: Duration,
    operation_timeout: Duration,
}

impl MemoryClient {
    /// Sends one operation and waits for its response. `work` receives the path including the chroot.
    fn ask<T: Send + 'static>(
        &self,
        call: ZkCall,
        access: Access,
        work: impl FnOnce(&mut Ensemble, &str) -> Result<T, ZkError> + Send + 'static,
    ) -> ZkFuture<T> {
        let ensemble = self.ensemble.clone();
        let id = self.id;
        let after = self.operation_timeout;

        Box::pin(async move {
            let response = send(&ensemble.state(), id, &call, access, work)?;

            let Ok(received) = timeout(after, response).await else {
                return Err(ZkError::Timeout { call, after });
            };

            match received {
                Ok(result) => result,
                // The request or its response was lost.
                Err(_dropped) => match ensemble.with(id, |session| session.link) {
                    Some(Link::Up | Link::Down) => Err(ZkError::ConnectionLoss(call)),
                    Some(Link::Gone) | None => Err(ZkError::SessionExpired(call)),
                },
            }
        })
    }

    /// Applies `work` at the leader.
    fn write<T: Send + 'static>(
        &self,
        operation: &'static str,
        path: &str,
        work: impl FnOnce(&mut Ensemble, &str, ZkCall) -> Result<T, ZkError> + Send + 'static,
    ) -> ZkFuture<T> {
        let call = ZkCall::new(operation, path);
        self.ask(call.clone(), Access::Write, move |state, full| work(state, full, call))
    }

    /// Reads from the session's server, and calls `watch` to set a watch if the read succeeds.
    ///
    /// Only `exists` succeeds for a missing node, so only it can watch for a creation (`DataTree.statNode`).
    fn read<T: Send + 'static>(
        &self,
        operation: &'static str,
        path: &str,
        watch: impl FnOnce(&mut Session, &str) + Send + 'static,
        work: impl FnOnce(&Tree, &str, ZkCall) -> Result<T, ZkError> + Send + 'static,
    ) -> ZkFuture<T> {
        let id = self.id;
        let call = ZkCall::new(operation, path);

        self.ask(call.clone(), Access::Read, move |state, full| {
            let Some(session) = state.sessions.get_mut(&id) else {
                return Err(ZkError::SessionExpired(call));
            };
            let tree = session.stale_tree.as_ref().unwrap_or(&state.tree);

            let read = work(tree, full, call)?;
            watch(session, full);
            Ok(read)
        })
    }
}

/// Puts a request on the session's connection.
fn send<T: Send + 'static>(
    state: &Ensemble,
    id: i64,
    call: &ZkCall,
    access: Access,
    work: impl FnOnce(&mut Ensemble, &str) -> Result<T, ZkError> + Send + 'static,
) -> Result<oneshot::Receiver<Result<T, ZkError>>, ZkError> {
    let session = match state.sessions.get(&id) {
        Some(session) if session.link != Link::Gone && !session.closed => session,
        _ => return Err(ZkError::SessionExpired(call.clone())),
    };
    if session.link == Link::Down {
        return Err(ZkError::ConnectionLoss(call.clone()));
    }

    let (reply, response) = oneshot::channel();
    let full = session.servers.absolute(&call.path);
    let run = move |state: &mut Ensemble| -> Delivery {
        let loses_reply = match state.sessions.get_mut(&id) {
            Some(session) => std::mem::take(&mut session.loses_reply),
            None => false,
        };
        let result = work(state, &full);

        if loses_reply {
            return Box::new(move || drop(reply));
        }
        Box::new(move || drop(reply.send(result)))
    };

    let request =
        Request { arrives: state.arrival(), connection: session.connection, access, run: Box::new(run) };
    // If the session has ended, this drops the reply channel, which the caller notices.
    let _ = session.requests.send(request);
    Ok(response)
}

impl ZkClient for MemoryClient {
    fn children(&self, path: &str, watch: bool) -> ZkFuture<Vec<String>> {
        self.read("get children of", path, watch_children(watch), |tree, full, call| {
            if tree.exists(full) { Ok(tree.children(full)) } else { Err(ZkError::NoNode(call)) }
        })
    }

    fn data(&self, path: &str, watch: bool) -> ZkFuture<(Vec<u8>, Stat)> {
        self.read("get data of", path, watch_data(watch), |tree, full, call| {
            let node = tree.get(full).ok_or(ZkError::NoNode(call))?;
            Ok((node.data.clone(), node.stat))
        })
    }

    fn exists(&self, path: &str, watch: bool) -> ZkFuture<Option<Stat>> {
        self.read("stat", path, watch_data(watch), |tree, full, _| Ok(tree.stat(full)))
    }

    fn create(&self, path: &str, data: Vec<u8>, mode: NodeMode) -> ZkFuture<()> {
        let owner = owner_of(mode, self.id);
        self.write("create", path, move |state, full, call| {
            let changes = state.tree.create(full, data, owner, call)?;
            state.changed(changes);
            Ok(())
        })
    }

    fn set_data(&self, path: &str, data: Vec<u8>, version: Option<i32>) -> ZkFuture<Stat> {
        self.write("set data of", path, move |state, full, call| {
            let (stat, changes) = state.tree.set_data(full, data, version, call)?;
            state.changed(changes);
            Ok(stat)
        })
    }

    fn beat(&self, path: &str) -> ZkFuture<Stat> {
        // A heartbeat is a write with an impossible version, so it always fails.
        self.write("beat on", path, |state, full, call| {
            if state.tree.exists(full) { Err(ZkError::BadVersion(call)) } else { Err(ZkError::NoNode(call)) }
        })
    }

    fn delete(&self, path: &str, version: Option<i32>) -> ZkFuture<()> {
        self.write("delete", path, move |state, full, call| {
            let changes = state.tree.delete(full, version, call)?;
            state.changed(changes);
            Ok(())
        })
    }

    fn multi(&self, mut operations: Vec<MultiOp>) -> ZkFuture<MultiOutcome> {
        let id = self.id;
        let call = ZkCall::multi(&operations);
        self.ensemble.with(id, |session| {
            for operation in &mut operations {
                operation.path = session.servers.absolute(&operation.path);
            }
        });

        self.ask(call, Access::Write, move |state, _| match state.tree.multi(operations, id) {
            Ok(applied) => {
                state.changed(applied.changes);
                Ok(MultiOutcome::Applied(applied.stats))
            }
            Err(ZkError::NodeExists(_)) => Ok(MultiOutcome::NodeExists),
            Err(_) => Ok(MultiOutcome::NotApplied),
        })
    }

    fn close(&self) -> ZkFuture<()> {
        let id = self.id;
        self.write("close session", "/", move |state, _, _| {
            if let Some(session) = state.sessions.get_mut(&id) {
                session.closed = true;
            }
            state.end(id);
            Ok(())
        })
    }

    fn end(&self) {
        // The ephemeral nodes stay, as they do on a server until the session expires.
        self.ensemble.abandon(self.id);
    }

    fn spawn(&self, task: ZkTask) {
        let task = tokio::spawn(task).abort_handle();
        let kept = self.ensemble.with(self.id, |session| session.keep(task.clone()));
        if kept.is_none() {
            task.abort();
        }
    }

    fn session_timeout(&self) -> Duration {
        self.session_timeout
    }

    fn in_flight(&self) -> usize {
        0
    }
}

impl Drop for MemoryClient {
    fn drop(&mut self) {
        self.end();
    }
}

/// Returns a function that sets a child watch, or does nothing unless `watch` is set.
fn watch_children(watch: bool) -> impl FnOnce(&mut Session, &str) + Send + 'static {
    move |session, full| {
        if watch {
            session.child_watches.insert(full.to_owned());
        }
    }
}

/// Returns a function that sets a data watch, or does nothing unless `watch` is set.
fn watch_data(watch: bool) -> impl FnOnce(&mut Session, &str) + Send + 'static {
    move |session, full| {
        if watch {
            session.data_watches.insert(full.to_owned());
        }
    }
}
