//! Opens a throw-away session to learn which timeout a server grants, which the client library does not report. For
//! example, a server with a 500 ms tick grants 10 s when asked for 30 s.
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use kafka_troupe_proto::zk::connect_request::{ConnectRequest, ConnectResponse, close_session};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, copy, sink};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The TCP connect timeout. It is short because other servers may be available.
const DIAL: Duration = Duration::from_secs(1);
/// Longest wait for a server to close the connection of a throw-away session.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);

/// Opens a TCP connection to a server.
pub(super) async fn dial(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = timeout(DIAL, TcpStream::connect(address)).await??;
    let _ = socket.set_nodelay(true);
    Ok(socket)
}

/// Returns the session timeout that a server grants when asked for `wanted`. The caller must apply a timeout and retry:
/// a server that is starting or has no quorum accepts connections and closes them.
pub(super) async fn granted_timeout(address: SocketAddr, wanted: Duration) -> io::Result<Duration> {
    let mut socket = dial(address).await.map_err(hung_up)?;
    let wanted = i32::try_from(wanted.as_millis()).unwrap_or(i32::MAX);
    socket.write_all(&ConnectRequest::new_session(wanted).encode()).await.map_err(hung_up)?;
    let (_, granted) = connect_reply(&mut socket).await.map_err(hung_up)?;
    socket.write_all(&close_session(1)).await?;
    // an open probe counts towards maxClientCnxns, and could displace the real connection
    let _ = timeout(CLOSE_TIMEOUT, copy(&mut socket, &mut sink())).await;
    granted.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the server granted no session"))
}

/// Reads a server's first frame. Returns its bytes and the granted timeout, which an expired session does not have.
pub(super) async fn connect_reply(
    server: &mut (impl AsyncRead + Unpin),
) -> io::Result<(Vec<u8>, Option<Duration>)> {
    let mut prefix = [0; 4];
    server.read_exact(&mut prefix).await?;
    let mut reply = vec![0; ConnectResponse::frame_len(prefix).map_err(not_zookeeper)?];
    server.read_exact(&mut reply).await?;
    let millis = ConnectResponse::decode(&reply).map_err(not_zookeeper)?.timeout_ms;
    let granted = u64::try_from(millis).ok().filter(|millis| *millis > 0).map(Duration::from_millis);
    Ok(([&prefix[..], &reply].concat(), granted))
}

fn hung_up(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => {
            let what = "the server closed the connection: it is starting, has no quorum, has reached its limit of \
                        connections from this host (maxClientCnxns, 60 by default), or is not a ZooKeeper server";
            io::Error::new(error.kind(), what)
        }
        _ => error,
    }
}

fn not_zookeeper(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
