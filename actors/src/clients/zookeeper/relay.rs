//! A loopback proxy between the client library and the servers. The library knows only the proxy's address.
//!
//! The library connects without a timeout, and detects an unresponsive server only after 4/3 of the session timeout,
//! when the session is already lost. The relay bounds each connect, can move the session to another server
//! ([`Relay::leave`]), and sees the server disconnect after closing a session ([`Relay::drained`]). Any other local
//! process that connects to the relay reaches the servers as if it had connected directly.
//!
//! The relay also sees each handshake, and reports it to the [`Negotiation`] of the session timeout.
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::io::{AsyncWriteExt, copy, sink};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep_until, timeout};

use super::negotiation::{Negotiation, check_granted};
use super::probe;
use super::servers::{LONGEST_PROBE, Probed, Servers};

/// The library abandons a connection that has no session after 2 s. One that has waited this long for a server is closed
/// instead of forwarded, so that the next has time for its handshake and an abandoned request never reaches a server.
const STALE: Duration = Duration::from_millis(500);
/// The minimum interval between connections, because a server without a quorum closes each one immediately.
const PAUSE: Duration = Duration::from_millis(100);
/// How long to wait for the peer to close its side of a connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Forwards each connection of the library to the next available server.
pub(super) struct Relay {
    /// Locked for the duration of a search.
    search: Mutex<Search>,
    /// Whether there was more than one server at the last search.
    has_several: AtomicBool,
    pub(super) negotiation: Negotiation,
    /// Incremented to drop the current server connection.
    left: watch::Sender<u64>,
    /// The number of open connections.
    open: watch::Sender<usize>,
}

struct Search {
    servers: Servers,
    /// The server for the library's next connection.
    found: Option<Probed>,
}

/// The side that ended a connection.
enum End {
    Library,
    Server,
}

impl Relay {
    /// A relay whose first connection goes to `first`.
    pub(super) fn new(servers: Servers, first: Probed, negotiation: Negotiation) -> Arc<Self> {
        Arc::new(Self {
            has_several: AtomicBool::new(servers.are_several()),
            search: Mutex::new(Search { servers, found: Some(first) }),
            negotiation,
            left: watch::Sender::new(0),
            open: watch::Sender::new(0),
        })
    }

    /// Listens until the current runtime ends. Returns the address for the library.
    pub(super) async fn listen(self: Arc<Self>) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        tokio::spawn(self.accept(listener));
        Ok(address)
    }

    /// Drops the current connection if there is another address, or if `or_connect_again` is set.
    pub(super) fn leave(&self, or_connect_again: bool) {
        if self.has_several.load(Ordering::Relaxed) || or_connect_again {
            self.left.send_modify(|times| *times += 1);
        }
    }

    /// Waits until no connection is open.
    pub(super) async fn drained(&self) {
        // cannot fail: `self` holds the sender
        let _ = self.open.subscribe().wait_for(|open| *open == 0).await;
    }

    async fn accept(self: Arc<Self>, listener: TcpListener) {
        loop {
            let begun = Instant::now();
            match listener.accept().await {
                Ok((library, _)) => {
                    self.open.send_modify(|open| *open += 1);
                    tokio::spawn(self.clone().pass(library));
                }
                // for example, out of file descriptors
                Err(_) => sleep_until(begun + PAUSE).await,
            }
        }
    }

    async fn pass(self: Arc<Self>, mut library: TcpStream) {
        let begun = Instant::now();
        if let Some(mut server) = self.dial(begun).await {
            // subscribe only now: earlier `leave` calls referred to the previous server
            let mut left = self.left.subscribe();
            let _ = library.set_nodelay(true);
            let (mut from_library, mut to_library) = library.split();
            let (mut from_server, mut to_server) = server.split();
            let replies = async {
                let (reply, granted) = probe::connect_reply(&mut from_server).await?;
                if let Some(granted) = granted {
                    self.negotiation.granted(granted);
                }
                to_library.write_all(&reply).await?;
                copy(&mut from_server, &mut to_library).await
            };
            let end = tokio::select! {
                _ = copy(&mut from_library, &mut to_server) => End::Library,
                _ = replies => End::Server,
                _ = left.changed() => End::Server,
            };
            if matches!(end, End::Library) {
                // let the server read the library's last requests, such as the close of the session
                let _ = to_server.shutdown().await;
                let _ = timeout(CLOSE_TIMEOUT, copy(&mut from_server, &mut sink())).await;
            }
        }
        sleep_until(begun + PAUSE).await;
        // avoid a TCP reset: after a failed write, the library would parse unread bytes as the next server's reply
        let _ = library.shutdown().await;
        let _ = timeout(CLOSE_TIMEOUT, copy(&mut library, &mut sink())).await;
        self.open.send_modify(|open| *open -= 1);
    }

    /// Connects to the next server that grants sessions, for a connection that the library opened at `begun`.
    async fn dial(&self, begun: Instant) -> Option<TcpStream> {
        let is_fresh = || begun.elapsed() < STALE;
        let mut search = self.search.lock().await;
        if search.found.is_none() && is_fresh() {
            let found = search.servers.find(self.negotiation.timeout(), LONGEST_PROBE).await;
            search.found = found.ok().filter(|it| check_granted(it.granted).is_ok());
            self.has_several.store(search.servers.are_several(), Ordering::Relaxed);
        }
        let Probed { address, granted } = search.found.take_if(|_| is_fresh())?;
        let server = probe::dial(address).await.ok()?;
        self.negotiation.begin(granted);
        Some(server)
    }
}
