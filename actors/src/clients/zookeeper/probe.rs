//! Opens a throw-away session to learn which timeout a server grants, which the client library does not
//! report. For example, a server with a 500 ms tick grants 10 s when asked for 30 s.
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use kafka_troupe_proto::zk::connect_request::{ConnectRequest, ConnectResponse, close_session};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy, sink};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The TCP connect timeout. It is short because other servers may be available.
const DIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest wait for a server to close the connection of a throw-away session.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);

/// Opens a TCP connection to a server.
pub(super) async fn dial(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = timeout(DIAL_TIMEOUT, TcpStream::connect(address)).await??;
    let _ = socket.set_nodelay(true);
    Ok(socket)
}

/// Returns the session timeout that a server grants when asked for `wanted`. The caller must apply a timeout
/// and retry: a server that is starting or has no quorum accepts connections and closes them.
pub(super) async fn granted_timeout(
    mut socket: impl AsyncRead + AsyncWrite + Unpin,
    wanted: Duration,
) -> io::Result<Duration> {
    let wanted_ms = i32::try_from(wanted.as_millis()).unwrap_or(i32::MAX);
    socket.write_all(&ConnectRequest::new_session(wanted_ms).encode()).await?;
    socket.flush().await?;
    let (_, session) = connect_reply(&mut socket).await?;

    socket.write_all(&close_session(1)).await?;
    // An open probe counts towards maxClientCnxns, and could displace the real connection.
    let _ = timeout(CLOSE_TIMEOUT, copy(&mut socket, &mut sink())).await;

    timeout_of(&session).ok_or_else(|| io::Error::other("the server granted no session"))
}

/// Reads a server's first frame. Returns its bytes and its content.
pub(super) async fn connect_reply(
    server: &mut (impl AsyncRead + Unpin),
) -> io::Result<(Vec<u8>, ConnectResponse)> {
    let mut prefix = [0; 4];
    server.read_exact(&mut prefix).await?;

    let mut reply = vec![0; ConnectResponse::frame_len(prefix).map_err(not_zookeeper)?];
    server.read_exact(&mut reply).await?;

    let frame = [&prefix[..], &reply].concat();
    let session = ConnectResponse::decode(&reply).map_err(not_zookeeper)?;
    Ok((frame, session))
}

/// Returns the granted timeout, which an expired session does not have.
pub(super) fn timeout_of(session: &ConnectResponse) -> Option<Duration> {
    u64::try_from(session.timeout_ms).ok().filter(|millis| *millis > 0).map(Duration::from_millis)
}

/// Describes the failure of a probe.
pub(super) fn describe(error: &io::Error) -> String {
    let closed = "the server closed the connection: it is starting, has no quorum, has reached its limit of \
                  connections from this host (maxClientCnxns, 60 by default), or is not a ZooKeeper server";
    if is_closed(error) { closed.to_owned() } else { error.to_string() }
}

/// Whether the error means that the server has closed the connection.
pub(super) fn is_closed(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe)
}

/// Whether a port answers in TLS or, without `tls`, in plain text. ZooKeeper closes a connection of the wrong
/// kind without a reply, just as it does without a quorum, but in any state it answers an empty ClientHello
/// with an alert, and the command `srvr` with text. Neither message contains a secret.
pub(super) async fn speaks(address: SocketAddr, tls: bool) -> io::Result<bool> {
    const EMPTY_CLIENT_HELLO: &[u8] = &[0x16, 3, 3, 0, 4, 1, 0, 0, 0];
    const ALERT: u8 = 0x15;

    let mut socket = dial(address).await?;
    socket.write_all(if tls { EMPTY_CLIENT_HELLO } else { b"srvr\n" }).await?;

    match socket.read_u8().await {
        Ok(first) => Ok((first == ALERT) == tls),
        Err(error) if is_closed(&error) => Ok(false),
        Err(error) => Err(error),
    }
}

fn not_zookeeper(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
