//! Implements [`Library`] with `zookeeper-async` 5.0.0, and works around the library's hazards:
//!
//! | the library | workaround |
//! |---|---|
//! | keeps reconnecting after it is dropped | each client has its own thread and runtime, which end with it |
//! | opens a new session after expiry and may run old requests in it | the state listener ends the runtime before a new connection can be established |
//! | has no timeout for connects, requests or name resolution | we apply timeouts and resolve names, and [`Relay`] connects |
//! | detects an unresponsive server only after 4/3 of the session timeout | the heartbeat switches servers after 1/3, through [`Relay`] |
//! | reports a session closed before the server has read the request | [`Relay`] waits for the server to disconnect |
//! | can block its own ping with 64 queued requests | at most 32 operations and 8 heartbeats are submitted, counting those that timed out |
//! | pairs replies with the wrong requests after reading stale bytes | such bytes remain after a failed write, which [`Relay`] prevents; a reply that does not fit its request, even a heartbeat's, ends the client with `ZkEvent::Broken` |
//! | logs the session password | its thread has no tracing subscriber; see also `ZOOKEEPER_LOG_FILTER` |
//! | reconnects to a server without a quorum thousands of times a second | [`Relay`] pauses between connections |
//! | does not report the negotiated session timeout | [`Relay`] reads each connect reply |
//! | tries hosts in order | we shuffle them |
//! | strips the chroot from event paths by length | we apply the chroot ourselves |
//! | allocates whatever a length in a reply claims, and panics on invalid UTF-8 | [`Relay`] validates each reply first |
//! | does not repeat `addauth` after a reconnect | we do, and requests wait for the reply |
//! | has no multi | we encode it, and pass it through the library as a create that [`Relay`] unwraps; see [`multi`] |
//!
//! `relay` is the proxy, `frames` validates what passes through it, and `multi` encodes and decodes a multi.

mod frames;
mod multi;
mod relay;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::JoinSet;
use zookeeper_async::{
    Acl, CreateMode, KeeperState, WatchedEvent, WatchedEventType, ZkError as LibraryError, ZkResult, ZkState,
    ZooKeeper,
};

use super::client::{Library, Writers};
use super::client_thread::Shared;
use super::port::{MultiOp, MultiOutcome, NodeChange, NodeMode, Stat};
use super::servers::{Probed, Servers};
use crate::base::sync::lock;
use relay::Relay;

/// Pause between two attempts of the library to reconnect; at 0 it would spin.
const RECONNECT_PAUSE: Duration = Duration::from_millis(200);

/// A session of `zookeeper-async`, which reaches the servers through a [`Relay`].
pub(super) struct Relayed {
    shared: Arc<Shared>,
    library: ZooKeeper,
    relay: Arc<Relay>,
    /// The task that authenticates the current connection.
    login: Mutex<JoinSet<()>>,
}

impl Relayed {
    /// Starts the relay and the library on the current runtime. The first connection goes to `first`.
    pub(super) async fn start(
        shared: Arc<Shared>,
        servers: Servers,
        first: Probed,
    ) -> Result<Arc<Self>, String> {
        let relay = Relay::listen(shared.clone(), servers, first).await;
        let relay = relay.map_err(|error| format!("cannot listen on the loopback interface: {error}"))?;

        let address = relay.address.to_string();
        let timeout = shared.spec.session_timeout;
        let watcher = shared.clone();
        let on_watch = move |event: WatchedEvent| watch_fired(&watcher, &event);
        let library = ZooKeeper::connect_with_retry_time(&address, timeout, on_watch, RECONNECT_PAUSE).await;
        let library = library.map_err(|error| format!("{address}: {error}"))?;

        let this = Arc::new(Self { shared, library, relay, login: Mutex::default() });
        // Nothing has been awaited since the library's tasks were spawned, so no state is missed.
        let listener = Arc::downgrade(&this);
        this.library.add_listener(move |state| {
            if let Some(this) = listener.upgrade() {
                this.state_changed(state);
            }
        });
        Ok(this)
    }

    fn state_changed(self: &Arc<Self>, state: ZkState) {
        // This aborts the login on the previous connection, which must not release requests on the next one.
        *lock(&self.login) = JoinSet::new();

        #[expect(deprecated, reason = "the library says NotConnected for an expired session")]
        match state {
            ZkState::Connected => {
                self.relay.reserve();
                self.log_in();
            }
            ZkState::NotConnected | ZkState::AuthFailed => self.shared.expired(),
            ZkState::Connecting | ZkState::ConnectedReadOnly | ZkState::Associating => {
                self.shared.set_connected(false);
            }
            ZkState::Closed => {}
        }
    }

    /// Reports the new connection as ready, after `addauth` has succeeded if the digest scheme is configured.
    fn log_in(self: &Arc<Self>) {
        let Some(digest) = self.shared.spec.digest() else { return self.shared.set_connected(true) };

        let this = self.clone();
        lock(&self.login).spawn(async move {
            match this.library.add_auth("digest", digest).await {
                Ok(()) => this.shared.set_connected(true),
                Err(_) => this.relay.disconnect(),
            }
        });
    }
}

fn watch_fired(shared: &Shared, event: &WatchedEvent) {
    let change = match event.event_type {
        WatchedEventType::NodeCreated => NodeChange::Created,
        WatchedEventType::NodeDeleted => NodeChange::Deleted,
        WatchedEventType::NodeDataChanged => NodeChange::Data,
        WatchedEventType::NodeChildrenChanged => NodeChange::Children,
        _ if event.keeper_state == KeeperState::Expired => return shared.expired(),
        _ => return,
    };
    shared.fired(event.path.as_deref().unwrap_or_default(), change);
}

impl Library for Relayed {
    async fn children(&self, path: &str, watch: bool) -> ZkResult<Vec<String>> {
        self.library.get_children(path, watch).await
    }

    async fn data(&self, path: &str, watch: bool) -> ZkResult<(Vec<u8>, Stat)> {
        let (data, stat) = self.library.get_data(path, watch).await?;
        if usize::try_from(stat.data_length) != Ok(data.len()) {
            // This is the reply to another request.
            return Err(LibraryError::MarshallingError);
        }
        Ok((data, Stat::from(&stat)))
    }

    async fn exists(&self, path: &str, watch: bool) -> ZkResult<Option<Stat>> {
        let stat = self.library.exists(path, watch).await?;
        Ok(stat.as_ref().map(Stat::from))
    }

    async fn create(&self, path: &str, data: Vec<u8>, mode: NodeMode, writers: Writers) -> ZkResult<()> {
        let mode = match mode {
            NodeMode::Persistent => CreateMode::Persistent,
            NodeMode::Ephemeral => CreateMode::Ephemeral,
        };
        let acl = match writers {
            Writers::Anyone => Acl::open_unsafe().clone(),
            Writers::Creator => [&Acl::creator_all()[..], Acl::read_unsafe()].concat(),
        };

        let created = self.library.create(path, data, acl, mode).await?;
        if created == path { Ok(()) } else { Err(LibraryError::MarshallingError) }
    }

    async fn set_data(&self, path: &str, data: Vec<u8>, version: Option<i32>) -> ZkResult<Stat> {
        let stat = self.library.set_data(path, data, version).await?;
        Ok(Stat::from(&stat))
    }

    async fn delete(&self, path: &str, version: Option<i32>) -> ZkResult<()> {
        self.library.delete(path, version).await
    }

    async fn multi(&self, operations: Vec<MultiOp>, writers: Writers) -> ZkResult<MultiOutcome> {
        let body = multi::encode(&operations, writers);
        let unused_acl = Vec::new();
        let reply =
            self.library.create(multi::WRAPPER_PATH, body, unused_acl, CreateMode::Persistent).await?;

        multi::decode(&operations, &reply).ok_or(LibraryError::MarshallingError)
    }

    async fn close(&self) -> ZkResult<()> {
        self.library.close().await?;
        self.relay.drained().await;
        Ok(())
    }

    fn leave_server(&self, even_if_only_server: bool) {
        self.relay.leave(even_if_only_server);
    }
}

impl From<&zookeeper_async::Stat> for Stat {
    fn from(stat: &zookeeper_async::Stat) -> Self {
        Self {
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            version: stat.version,
            ephemeral_owner: stat.ephemeral_owner,
            ctime: stat.ctime,
            mtime: stat.mtime,
            num_children: stat.num_children,
            cversion: stat.cversion,
        }
    }
}
