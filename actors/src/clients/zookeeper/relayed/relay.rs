//! A loopback proxy between the client library and the servers. The library knows only the proxy's address.
//!
//! The library connects without a timeout, and detects an unresponsive server only after 4/3 of the session
//! timeout, when the session is already lost. The relay bounds each connect, can move the session to another
//! server ([`Relay::leave`]), and sees the server disconnect after closing a session ([`Relay::drained`]). It
//! reports each handshake to the negotiation of the session timeout, and validates each reply.
//!
//! Any local process can connect to the relay's port, so the relay never authenticates and never adds TLS. It
//! forwards one connection at a time, each over a new server connection, on which the library must log in
//! itself. Once the library has a session, a connection has no effect unless it presents that session's id
//! and password.
use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader, copy, sink};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::frames::{self, Request};
use super::multi;
use crate::base::sync::lock;
use crate::base::tasks;
use crate::clients::zookeeper::client_thread::Shared;
use crate::clients::zookeeper::negotiation::check_granted;
use crate::clients::zookeeper::probe;
use crate::clients::zookeeper::servers::{LONGEST_PROBE, Probed, Servers};

/// The limit on connections that have not sent their connect request yet. A further one displaces the oldest.
pub(super) const MAX_UNIDENTIFIED: usize = 8;
/// The longest that a connection of the library may wait for a server and still be forwarded.
///
/// The library abandons a connection that has no session after 2 s. Closing a late connection lets the
/// library open a new one, which has time for its handshake, and keeps an abandoned connect request from
/// reaching a server.
const STALE: Duration = Duration::from_millis(500);
/// The minimum interval between connections, because a server without a quorum closes each one immediately.
const PAUSE: Duration = Duration::from_millis(100);
/// How long to wait for the peer to close its side of a connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Forwards each connection of the library to the next available server.
pub(super) struct Relay {
    pub(super) address: SocketAddr,
    shared: Arc<Shared>,
    /// Locked for the duration of a search.
    search: Mutex<Search>,
    /// Whether there was more than one server at the last search.
    has_several: AtomicBool,
    /// The session key (id and password) in the latest connect reply.
    latest_key: std::sync::Mutex<Vec<u8>>,
    /// The key of the library's session, once it has one. Only connections with this key are admitted then.
    reserved_key: OnceLock<Vec<u8>>,
    /// Incremented to drop the current server connection.
    disconnects: watch::Sender<u64>,
    /// The number of admitted, open connections.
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
    /// The server has ended the connection, or the relay has dropped the server.
    Server,
}

impl Relay {
    /// Listens until the current runtime ends. The first connection goes to `first`.
    pub(super) async fn listen(
        shared: Arc<Shared>,
        servers: Servers,
        first: Probed,
    ) -> io::Result<Arc<Self>> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let relay = Arc::new(Self {
            address: listener.local_addr()?,
            shared,
            has_several: AtomicBool::new(servers.are_several()),
            search: Mutex::new(Search { servers, found: Some(first) }),
            latest_key: std::sync::Mutex::default(),
            reserved_key: OnceLock::new(),
            disconnects: watch::Sender::new(0),
            open: watch::Sender::new(0),
        });
        tasks::spawn(relay.clone().accept(listener));
        Ok(relay)
    }

    /// Reserves the relay for the session that the library has just received.
    pub(super) fn reserve(&self) {
        self.reserved_key.get_or_init(|| lock(&self.latest_key).clone());
    }

    /// Whether a connect request may be forwarded: any before the reservation, and then only the session's
    /// own.
    fn admits(&self, connect: &[u8]) -> bool {
        self.reserved_key.get().is_none_or(|session| frames::resumes(connect, session))
    }

    /// Drops the current connection if there is another address, or if `even_if_only_server` is set.
    pub(super) fn leave(&self, even_if_only_server: bool) {
        if self.has_several.load(Ordering::Relaxed) || even_if_only_server {
            self.disconnect();
        }
    }

    /// Drops the current connection, even if the next one goes to the same server.
    pub(super) fn disconnect(&self) {
        self.disconnects.send_modify(|times| *times += 1);
    }

    /// Waits until no connection is open.
    pub(super) async fn drained(&self) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.open.subscribe().wait_for(|open| *open == 0).await;
    }

    async fn accept(self: Arc<Self>, listener: TcpListener) {
        let mut unidentified = VecDeque::<JoinHandle<()>>::new();
        loop {
            match listener.accept().await {
                Ok((peer, _)) => unidentified.push_back(tasks::spawn(self.clone().identify(peer))),
                // For example, the process is out of file descriptors.
                Err(_) => sleep(PAUSE).await,
            }

            // The library must get to send its request before further connections can displace it.
            yield_now().await;

            unidentified.retain(|task| !task.is_finished());
            let excess = unidentified.len().saturating_sub(MAX_UNIDENTIFIED);
            for oldest in unidentified.drain(..excess) {
                oldest.abort();
            }
        }
    }

    /// Reads the connect request of a new connection, and forwards the connection if it is admitted.
    async fn identify(self: Arc<Self>, mut peer: TcpStream) {
        let begun = Instant::now();
        if let Ok(connect) = frames::read(&mut peer, frames::MAX_CONNECT).await
            && self.admits(&connect)
        {
            self.open.send_modify(|open| *open += 1);
            tasks::spawn(self.forward(peer, connect, begun));
        }
    }

    /// Serves an admitted connection, which the library opened at `begun`, and then closes it.
    async fn forward(self: Arc<Self>, mut library: TcpStream, connect: Vec<u8>, begun: Instant) {
        // The relay may have been reserved during the search.
        if let Some((server, probed)) = self.dial(begun).await
            && self.admits(&connect)
        {
            self.exchange_frames(&mut library, server, probed, &connect).await;
        }
        sleep_until(begun + PAUSE).await;

        // Reading to the end before closing avoids a TCP reset, which would make a write of the library fail.
        // After a failed write, the library would parse its unread bytes as the next server's reply.
        let _ = library.shutdown().await;
        let _ = timeout(CLOSE_TIMEOUT, copy(&mut library, &mut sink())).await;
        self.open.send_modify(|open| *open -= 1);
    }

    /// Passes requests and replies until either side ends the connection, or the session leaves the server.
    async fn exchange_frames(
        &self,
        library: &mut TcpStream,
        mut server: TcpStream,
        probed: Probed,
        connect: &[u8],
    ) {
        self.shared.negotiation.begin(probed.granted);

        // The previous connection ends first. This one subscribes only afterwards, because earlier calls of
        // `leave` referred to the previous server.
        self.disconnect();
        let mut disconnects = self.disconnects.subscribe();

        let _ = library.set_nodelay(true);
        let (from_library, to_library) = library.split();
        let (mut from_server, mut to_server) = server.split();
        let (sent, unanswered) = mpsc::unbounded_channel();
        let end = tokio::select! {
            biased;
            _ = disconnects.changed() => End::Server,
            end = self.requests(connect, from_library, &mut to_server, sent) => end.unwrap_or(End::Library),
            Err(error) = self.replies(&mut from_server, to_library, unanswered) => {
                if error.kind() == io::ErrorKind::InvalidData {
                    self.shared.fail(format!("{}: {error}", probed.address));
                }
                End::Server
            }
        };

        if matches!(end, End::Library) {
            // The server must get to read the library's last requests, such as the close of the session.
            let _ = to_server.shutdown().await;
            let _ = timeout(CLOSE_TIMEOUT, copy(&mut from_server, &mut sink())).await;
        }
    }

    /// Forwards the connect request and all later ones, and passes the header of each to `sent`.
    async fn requests(
        &self,
        connect: &[u8],
        library: impl AsyncRead + Unpin,
        mut server: impl AsyncWrite + Unpin,
        sent: mpsc::UnboundedSender<Request>,
    ) -> io::Result<End> {
        let mut library = BufReader::new(library);
        let mut must_log_in = self.shared.spec.security.digest.is_some();
        server.write_all(connect).await?;

        loop {
            let frame = frames::read(&mut library, frames::MAX_FRAME).await?;
            let frame = multi::unwrap_request(&frame).unwrap_or(frame);
            let request = Request::of(&frame).ok_or(io::ErrorKind::InvalidData)?;

            // A request that was in the library's queue when the last connection broke would run anonymously.
            if must_log_in && request.needs_identity() {
                return Ok(End::Server);
            }
            must_log_in = false;

            let _ = sent.send(request);
            server.write_all(&frame).await?;
        }
    }

    /// Forwards replies until an error occurs. `InvalidData` means that the client cannot continue.
    async fn replies(
        &self,
        server: impl AsyncRead + Unpin,
        mut library: impl AsyncWrite + Unpin,
        mut unanswered: mpsc::UnboundedReceiver<Request>,
    ) -> io::Result<()> {
        let mut server = BufReader::new(server);

        // `io::Error::other` hides the kind `InvalidData`, which would end the client. After an invalid
        // handshake, the session can still move to another server.
        let (mut frame, session) = probe::connect_reply(&mut server).await.map_err(io::Error::other)?;
        if let Some(granted) = probe::timeout_of(&session) {
            self.shared.negotiation.granted(granted);
        }
        *lock(&self.latest_key) = frames::session_key(&session);

        loop {
            library.write_all(&frame).await?;
            frame = frames::read(&mut server, frames::MAX_FRAME).await?;

            let mut answers_multi = false;
            frames::check_reply(&frame, || {
                let request = unanswered.try_recv().ok()?;
                answers_multi = request.operation == frames::MULTI;
                Some(request)
            })?;
            if answers_multi {
                frame = multi::wrap_reply(&frame);
            }
        }
    }

    /// Connects to the next server that grants sessions, for a connection that the library opened at `begun`.
    async fn dial(&self, begun: Instant) -> Option<(TcpStream, Probed)> {
        let is_fresh = || begun.elapsed() < STALE;
        let mut search = self.search.lock().await;
        if search.found.is_none() && is_fresh() {
            let found = search.servers.find(self.shared.negotiation.timeout(), LONGEST_PROBE).await;
            search.found = found.ok().filter(|server| check_granted(server.granted).is_ok());
            self.has_several.store(search.servers.are_several(), Ordering::Relaxed);
        }

        // A server that was found too late stays for the library's next connection.
        let probed = search.found.take_if(|_| is_fresh())?;
        let server = probe::dial(probed.address).await.ok()?;
        Some((server, probed))
    }
}
