//! Accepts connections, and serves the requests of each in order.
//!
//! Like Kafka's `SocketServer`, which mutes a connection while it has a request in progress, a broker handles
//! the next request only after it has responded to the previous one.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream};

use super::super::pause_until;
use super::{Connection, Fate, MemoryBrokers, PORT, host_of};

/// The buffer size of a connection, per direction.
const WINDOW: usize = 64 << 10;

/// The pause after each piece of a response that is sent slowly.
const PIECE_INTERVAL_MS: usize = 100;

impl MemoryBrokers {
    /// Connects to the running broker with this address, and spawns the task that serves the connection.
    pub(super) async fn dial(
        &self,
        host: &str,
        port: u16,
        client: &str,
        process: Arc<str>,
    ) -> io::Result<DuplexStream> {
        let arrival = self.state().arrival();
        pause_until(arrival).await;

        // Tests use such a name for a host that drops all packets, so the attempt never ends.
        if host.starts_with("silent-") {
            std::future::pending::<()>().await;
        }

        let mut state = self.state();
        state.dials += 1;
        let has_address = |id: &i32| (host == host_of(*id) || host == state.host(*id)) && port == PORT;
        let Some(broker) = state.up().find(has_address) else {
            return Err(io::ErrorKind::ConnectionRefused.into());
        };

        let (client_end, broker_end) = tokio::io::duplex(WINDOW);
        let serving = serve(self.clone(), broker, state.dials, Arc::clone(&process), broker_end);
        let task = tokio::spawn(serving).abort_handle();

        state.connections.retain(|connection| !connection.task.is_finished());
        state.connections.push(Connection { broker, client: client.to_owned(), process, task });
        Ok(super::link::with_round_trip(client_end, state.producing.round_trip))
    }
}

/// A shared flag that is set when the client disconnects or the connection is cut. Each connection has its
/// own, so the flag also identifies the connection.
#[derive(Clone, Default)]
pub(super) struct HungUp(Arc<AtomicBool>);

impl HungUp {
    fn set(&self) {
        self.0.store(true, SeqCst);
    }

    pub(super) fn is_set(&self) -> bool {
        self.0.load(SeqCst)
    }

    /// Whether both flags belong to one connection.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// Sets the flag when the connection's task ends.
struct HangUpOnDrop(HungUp);

impl Drop for HangUpOnDrop {
    fn drop(&mut self) {
        self.0.set();
    }
}

/// Ends a connection's share sessions when its task ends. As on a real broker, a fetch that is waiting when
/// the client disconnects first runs to its end.
struct ReleaseOnDrop<'a> {
    brokers: &'a MemoryBrokers,
    connection: &'a HungUp,
}

impl Drop for ReleaseOnDrop<'_> {
    fn drop(&mut self) {
        self.brokers.disconnect_shares(self.connection);
    }
}

/// Responds until the client disconnects or sends an unsupported request.
async fn serve(
    brokers: MemoryBrokers,
    broker: i32,
    connection_id: u64,
    process: Arc<str>,
    stream: DuplexStream,
) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let guard = HangUpOnDrop(HungUp::default());
    let hung_up = &guard.0;
    let _sessions = ReleaseOnDrop { brokers: &brokers, connection: hung_up };

    loop {
        let request = read_request(&mut stream).await?;
        let fate = match brokers.fate(broker, connection_id, &process, request.clone()) {
            Fate::Close => return Ok(()),
            Fate::Ignore => continue,
            Fate::Raw(bytes) => return stream.write_all(bytes).await,
            fate => fate,
        };

        // A request runs to its end even if the client disconnects meanwhile, which only sets `hung_up`.
        let mut answer = pin!(brokers.answer(broker, request, &process, hung_up, fate));
        let response = tokio::select! {
            biased;
            response = &mut answer => response,
            unread = stream.fill_buf() => {
                if unread?.is_empty() {
                    hung_up.set();
                }
                answer.await
            }
        };
        if fate == Fate::LoseResponse {
            return Ok(());
        }
        let Some(response) = response? else { continue };

        if let Fate::RespondLate(delay) = fate {
            tokio::time::sleep(delay).await;
        }
        let arrival = brokers.state().arrival();
        pause_until(arrival).await;
        write_response(&mut stream, &response, fate).await?;

        match fate {
            // A broker responds at once, and then mutes the connection for the throttle time (KIP-219).
            Fate::Throttle(time) => tokio::time::sleep(time).await,
            Fate::RespondAndClose => return Ok(()),
            _ => {}
        }
    }
}

/// Reads a request, and returns it without its length prefix.
async fn read_request(stream: &mut BufReader<DuplexStream>) -> io::Result<Bytes> {
    let size = stream.read_u32().await?;

    let mut request = BytesMut::zeroed(size as usize);
    stream.read_exact(&mut request).await?;
    Ok(request.freeze())
}

/// Writes a response with its length prefix, padded or slowly if `fate` says so.
async fn write_response(stream: &mut BufReader<DuplexStream>, response: &[u8], fate: Fate) -> io::Result<()> {
    let padding = if let Fate::Pad(bytes) = fate { bytes } else { 0 };
    let size = u32::try_from(response.len() + padding).map_err(io::Error::other)?;

    let mut frame = BytesMut::new();
    frame.put_u32(size);
    frame.put_slice(response);
    frame.put_bytes(0, padding);

    let Fate::RespondSlowly(bytes_per_ms) = fate else { return stream.write_all(&frame).await };
    for piece in frame.chunks(bytes_per_ms.max(1) * PIECE_INTERVAL_MS) {
        stream.write_all(piece).await?;
        tokio::time::sleep(Duration::from_millis(PIECE_INTERVAL_MS as u64)).await;
    }
    Ok(())
}
