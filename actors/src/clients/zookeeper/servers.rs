//! Finds a server of the ensemble that grants sessions.
//!
//! Names are resolved again for every search, because servers can return with new addresses. All names are
//! resolved concurrently; one that fails or hangs keeps its last addresses and does not hold up the others.
use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::config::ServerAddress;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, timeout, timeout_at};

use super::probe;
use super::transport::Transport;

/// Longest wait for one server's answer.
pub(super) const LONGEST_PROBE: Duration = Duration::from_secs(2);
/// After one name has resolved, or one server has accepted a connection, how much longer to wait for the
/// others.
const GRACE: Duration = Duration::from_millis(200);
/// Least time between two resolutions, so that an outage does not flood DNS.
const RESOLVE_PAUSE: Duration = Duration::from_millis(500);

type Resolved = io::Result<Vec<SocketAddr>>;
pub(super) type Resolver = Box<dyn Fn(ServerAddress) -> BoxFuture<'static, Resolved> + Send>;

/// A server that has just granted a throw-away session.
#[derive(Clone, Copy)]
pub(super) struct Probed {
    pub(super) address: SocketAddr,
    /// The session timeout that the server has granted.
    pub(super) granted: Duration,
}

/// One entry of `zookeeper.connect`.
struct Name {
    host: ServerAddress,
    /// The result of the last successful resolution.
    addresses: Vec<SocketAddr>,
    is_resolving: bool,
}

/// The servers of `zookeeper.connect`.
pub(super) struct Servers {
    names: Vec<Name>,
    resolver: Resolver,
    /// Resolutions in progress, with the index of their name.
    resolving: FuturesUnordered<BoxFuture<'static, (usize, Resolved)>>,
    resolved_at: Instant,
    /// All addresses, the next to try first.
    queue: VecDeque<SocketAddr>,
    pub(super) transport: Transport,
}

impl Servers {
    pub(super) fn new(hosts: &[ServerAddress]) -> Self {
        async fn resolve(name: ServerAddress) -> Resolved {
            Ok(lookup_host((name.host, name.port)).await?.collect())
        }
        Self::with_resolver(hosts, Box::new(|name| resolve(name).boxed()))
    }

    pub(super) fn with_resolver(hosts: &[ServerAddress], resolver: Resolver) -> Self {
        let name = |host| Name { host, addresses: Vec::new(), is_resolving: false };
        Self {
            names: hosts.iter().cloned().map(name).collect(),
            resolver,
            resolving: FuturesUnordered::new(),
            resolved_at: Instant::now(),
            queue: VecDeque::new(),
            transport: Transport::Plain,
        }
    }

    /// The number of known addresses.
    pub(super) fn count(&self) -> usize {
        self.queue.len()
    }

    /// Whether there is more than one address, or a name that has not resolved yet and may add another.
    pub(super) fn are_several(&self) -> bool {
        self.count() > 1 || self.names.iter().any(|name| name.addresses.is_empty())
    }

    /// Resolves all names, waiting up to `patience` for the first. Returns a message for each name that
    /// failed.
    pub(super) async fn resolve(&mut self, patience: Duration) -> Vec<String> {
        self.begin_lookups();

        let mut until = Instant::now() + patience;
        let mut failures = Vec::new();
        while let Ok(Some((index, resolved))) = timeout_at(until, self.resolving.next()).await {
            let name = &mut self.names[index];
            name.is_resolving = false;
            match resolved {
                Ok(addresses) => {
                    name.addresses = addresses;
                    until = until.min(Instant::now() + GRACE);
                }
                Err(error) => failures.push(format!("{}: {error}", name.host)),
            }
        }

        for name in self.names.iter().filter(|name| name.is_resolving) {
            failures.push(format!("{}: DNS lookup timed out", name.host));
        }

        self.rebuild_queue();
        self.resolved_at = Instant::now();
        failures
    }

    /// Starts a lookup of each name that has none in progress.
    fn begin_lookups(&mut self) {
        for (index, name) in self.names.iter_mut().enumerate() {
            if !name.is_resolving {
                name.is_resolving = true;
                let lookup = (self.resolver)(name.host.clone());
                self.resolving.push(lookup.map(move |resolved| (index, resolved)).boxed());
            }
        }
    }

    /// Queues the current addresses of all names. New ones come first, in random order, so that members
    /// spread over the servers. The others keep their order.
    fn rebuild_queue(&mut self) {
        let mut addresses: Vec<_> = self.names.iter().flat_map(|name| &name.addresses).copied().collect();

        let random = RandomState::new();
        addresses.shared_sort_by_key(|address| {
            let old_position = self.queue.iter().position(|known| known == address);
            (old_position, random.hash_one(address))
        });
        addresses.dedup();

        self.queue = addresses.into();
    }

    /// Puts the servers first that accept a connection now, because probing one that is switched off takes
    /// time.
    pub(super) async fn prefer_reachable(&mut self, patience: Duration) {
        if self.count() < 2 {
            return;
        }

        let dial = async |address| TcpStream::connect(address).await.map(|_| address);
        let mut dials: FuturesUnordered<_> = self.queue.iter().copied().map(dial).collect();
        let mut until = Instant::now() + patience;
        let mut reachable = Vec::new();
        while let Ok(Some(dialled)) = timeout_at(until, dials.next()).await {
            if let Ok(address) = dialled {
                reachable.push(address);
                until = until.min(Instant::now() + GRACE);
            }
        }

        let rank = |address: &SocketAddr| {
            reachable.iter().position(|reached| reached == address).unwrap_or(usize::MAX)
        };
        self.queue.make_contiguous().shared_sort_by_key(rank);
    }

    /// Probes each server in turn for up to `patience`, until one grants a session. `wanted` is the session
    /// timeout to ask for. If all fail, the error describes the last server's failure.
    pub(super) async fn find(&mut self, wanted: Duration, patience: Duration) -> Result<Probed, String> {
        if self.resolved_at.elapsed() >= RESOLVE_PAUSE {
            self.resolve(GRACE).await;
        }

        let mut last_failure = String::new();
        for _ in 0..self.count() {
            let address = self.queue[0];
            self.queue.rotate_left(1);

            let host = self.host(address);
            match timeout(patience, self.transport.probe(&host, address, wanted)).await {
                Ok(Ok(granted)) => return Ok(Probed { address, granted }),
                Ok(Err(error)) => last_failure = format!("{address}: {}", probe::describe(&error)),
                Err(_elapsed) => last_failure = format!("{address}: timed out"),
            }
        }
        Err(last_failure)
    }

    /// Returns the host of `zookeeper.connect` that resolved to `address`.
    pub(super) fn host(&self, address: SocketAddr) -> String {
        let name = self.names.iter().find(|name| name.addresses.contains(&address));
        name.map_or_else(|| address.ip().to_string(), |name| name.host.host.clone())
    }

    /// Returns why the settings are wrong, if they fit none of the reachable servers. Returns `None` if they
    /// may fit one, or if no server is reachable.
    pub(super) async fn mismatch(&mut self, wanted: Duration) -> Option<String> {
        let transport = &self.transport;
        let mut checks = FuturesUnordered::new();
        for &address in &self.queue {
            let host = self.host(address);
            checks.push(async move { (address, transport.mismatch(&host, address, wanted).await) });
        }

        let mut reason = None;
        while let Some((address, checked)) = checks.next().await {
            match checked {
                Ok(Some(why)) => reason = Some(format!("{address}: {why}")),
                // The settings may fit this server.
                Ok(None) => return None,
                // An unreachable server is no evidence.
                Err(_) => {}
            }
        }
        reason
    }
}
