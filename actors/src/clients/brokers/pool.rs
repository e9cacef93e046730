//! The connections for all requests except a member's fetches. One request at a time borrows each.

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::runtime::{self, Handle};
use tokio::time::Instant;

use super::{BrokerAddress, Cluster};
use crate::base::sync::lock;
use crate::clients::broker_connection::{BrokerConnection, ConnectionError, Exchange};

/// The most idle connections to one broker: enough for a heartbeat, a commit and two lookups at the same
/// moment.
const PER_BROKER: usize = 4;
/// A connection that was idle for longer is not used again. Load balancers may drop one silently after four
/// minutes.
const MAX_IDLE: Duration = Duration::from_secs(180);

/// The idle connections, oldest first. They are used in turn, so that the broker closes none as idle.
#[derive(Debug, Default)]
pub(super) struct Pool(Mutex<VecDeque<Idle>>);

#[derive(Debug)]
struct Idle {
    broker: BrokerAddress,
    connection: Box<BrokerConnection>,
    /// A socket makes progress only while the runtime that opened it runs, so no other runtime may borrow it.
    runtime: runtime::Id,
    since: Instant,
}

impl Idle {
    /// Whether a task on `runtime` can use this connection for a request to `broker`.
    fn serves(&self, broker: &BrokerAddress, runtime: runtime::Id) -> bool {
        self.runtime == runtime && self.broker.is_at(broker)
    }
}

impl Pool {
    /// Takes an idle connection that the broker has not closed.
    pub(super) fn take(&self, broker: &BrokerAddress) -> Option<Box<BrokerConnection>> {
        let mut pool = lock(&self.0);
        let runtime = Handle::current().id();
        pool.retain(|idle| idle.since.elapsed() < MAX_IDLE);

        loop {
            let index = pool.iter().position(|idle| idle.serves(broker, runtime))?;
            let mut idle = pool.remove(index)?;
            if idle.connection.is_open() {
                return Some(idle.connection);
            }
        }
    }

    /// Whether any runtime has an idle connection to `broker`.
    pub(super) fn has(&self, broker: &BrokerAddress) -> bool {
        lock(&self.0).iter().any(|idle| idle.broker.is_at(broker))
    }

    /// Closes the idle connections to `broker`.
    pub(super) fn close(&self, broker: &BrokerAddress) {
        lock(&self.0).retain(|idle| !idle.broker.is_at(broker));
    }

    fn put(&self, returned: Idle) {
        let mut pool = lock(&self.0);
        let alike = pool.iter().filter(|idle| idle.serves(&returned.broker, returned.runtime)).count();
        if alike < PER_BROKER {
            pool.push_back(returned);
        }
    }
}

impl Cluster {
    pub(crate) fn close_idle_connections(&self) {
        lock(&self.pool.0).clear();
    }
}

/// A borrowed connection. Dropping it returns it to the pool, unless a request on it has failed or is
/// unanswered.
pub(crate) struct Connection {
    pub(crate) broker: BrokerAddress,
    /// `None` only while this value is being dropped.
    open: Option<Box<BrokerConnection>>,
    pub(super) cluster: Arc<Cluster>,
    runtime: runtime::Id,
    /// Whether the connection came from the pool.
    pub(super) is_reused: bool,
}

impl Connection {
    /// Wraps a connection that has just been opened.
    pub(super) fn opened(
        cluster: &Arc<Cluster>,
        broker: &BrokerAddress,
        open: Box<BrokerConnection>,
    ) -> Self {
        let cluster = Arc::clone(cluster);
        let runtime = Handle::current().id();
        Self { broker: broker.clone(), open: Some(open), cluster, runtime, is_reused: false }
    }

    /// Wraps a connection that was taken from the pool.
    pub(super) fn reused(
        cluster: &Arc<Cluster>,
        broker: &BrokerAddress,
        open: Box<BrokerConnection>,
    ) -> Self {
        let mut connection = Self::opened(cluster, broker, open);
        connection.is_reused = true;
        connection
    }

    /// Whether `error` may only mean that the broker closed this connection as idle, so that a new one is
    /// worth trying at once. The caller must retry like this only once, because a lookup in between may put
    /// another connection in the pool, which would count as reused again.
    pub(crate) fn was_stale(&self, error: &ConnectionError) -> bool {
        self.is_reused && error.problem.is_hang_up()
    }

    /// Resets a connection that has failed, and closes the idle ones to its broker.
    pub(crate) fn abort_all(self) {
        self.cluster.pool.close(&self.broker);
        self.abort();
    }

    /// Resets the connection, so that the kernel does not deliver an abandoned request later.
    pub(crate) fn abort(mut self) {
        if let Some(open) = self.open.take() {
            open.abort();
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let Some(connection) = self.open.take() else { return };
        let broker = self.broker.clone();

        match connection.exchange {
            Exchange::Complete => {
                let idle = Idle { broker, connection, runtime: self.runtime, since: Instant::now() };
                self.cluster.pool.put(idle);
            }
            // The other connections have probably failed too, and each would cost a timeout.
            Exchange::Failed => self.cluster.pool.close(&broker),
            Exchange::Pending => {}
        }
    }
}

impl Deref for Connection {
    type Target = BrokerConnection;

    fn deref(&self) -> &BrokerConnection {
        self.open.as_ref().expect("only dropping takes the connection")
    }
}

impl DerefMut for Connection {
    fn deref_mut(&mut self) -> &mut BrokerConnection {
        self.open.as_mut().expect("only dropping takes the connection")
    }
}
