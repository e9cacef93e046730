//! Accepts connections, and serves the requests of each in order.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream};

use super::super::pause_until;
use super::{Connection, Fate, MemoryBrokers, PORT, host_of};

/// The buffer size of a connection, per direction.
const WINDOW: usize = 64 << 10;

impl MemoryBrokers {
    pub(super) async fn dial(
        &self,
        host: &str,
        port: u16,
        client: &str,
        process: Arc<str>,
    ) -> io::Result<DuplexStream> {
        let arrival = self.state().arrival();
        pause_until(arrival).await;
        if host.starts_with("silent-") {
            // such a host drops all packets
            std::future::pending::<()>().await;
        }
        let mut state = self.state();
        state.dials += 1;
        let broker = state.up().find(|id| (host == host_of(*id) || host == state.host(*id)) && port == PORT);
        let broker = broker.ok_or_else(|| io::Error::from(io::ErrorKind::ConnectionRefused))?;
        let (ours, theirs) = tokio::io::duplex(WINDOW);
        let serve = serve(self.clone(), broker, state.dials, Arc::clone(&process), theirs);
        let task = tokio::spawn(serve).abort_handle();
        state.connections.retain(|connection| !connection.task.is_finished());
        state.connections.push(Connection { broker, client: client.to_owned(), process, task });
        Ok(ours)
    }
}

/// A shared flag that is set when the client disconnects or the connection is cut.
#[derive(Clone, Default)]
pub(super) struct HungUp(Arc<AtomicBool>);

impl HungUp {
    pub(super) fn is(&self) -> bool {
        self.0.load(SeqCst)
    }

    /// Whether both flags belong to one connection.
    #[cfg(feature = "share")]
    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// Sets the flag when the connection's task ends.
struct HangUpOnDrop(HungUp);

impl Drop for HangUpOnDrop {
    fn drop(&mut self) {
        self.0.0.store(true, SeqCst);
    }
}

/// Ends a connection's share sessions when its task ends. As on a real broker, a fetch that is waiting when the client
/// disconnects first runs to its end.
#[cfg(feature = "share")]
struct ReleaseOnDrop<'a>(&'a MemoryBrokers, &'a HungUp);

#[cfg(feature = "share")]
impl Drop for ReleaseOnDrop<'_> {
    fn drop(&mut self) {
        self.0.disconnect_shares(self.1);
    }
}

/// Responds until the client disconnects or sends an unsupported request.
async fn serve(
    brokers: MemoryBrokers,
    broker: i32,
    id: u64,
    process: Arc<str>,
    stream: DuplexStream,
) -> io::Result<()> {
    let (mut stream, connection) = (BufReader::new(stream), HangUpOnDrop(HungUp::default()));
    #[cfg(feature = "share")]
    let _sessions = ReleaseOnDrop(&brokers, &connection.0);
    loop {
        let size = stream.read_u32().await?;
        let mut request = BytesMut::zeroed(size as usize);
        stream.read_exact(&mut request).await?;
        let request = request.freeze();
        let fate = match brokers.fate(broker, id, &process, request.clone()) {
            Fate::Close => return Ok(()),
            Fate::Ignore => continue,
            Fate::Raw(bytes) => return stream.write_all(bytes).await,
            fate => fate,
        };
        let mut answer = pin!(brokers.answer(broker, request, &process, &connection.0, fate));
        let body = tokio::select! {
            biased;
            body = &mut answer => body,
            next = stream.fill_buf() => {
                if next?.is_empty() {
                    connection.0.0.store(true, SeqCst);
                }
                answer.await
            }
        };
        if fate == Fate::LoseResponse {
            return Ok(());
        }
        let Some(body) = body? else { continue };
        if let Fate::RespondLate(delay) = fate {
            tokio::time::sleep(delay).await;
        }
        let arrival = brokers.state().arrival();
        pause_until(arrival).await;
        let mut answer = BytesMut::new();
        let spare = if let Fate::Pad(bytes) = fate { bytes } else { 0 };
        answer.put_u32(u32::try_from(body.len() + spare).map_err(io::Error::other)?);
        answer.put_slice(&body);
        answer.put_bytes(0, spare);
        if let Fate::RespondSlowly(rate) = fate {
            for piece in answer.split().chunks(rate.max(1) * 100) {
                stream.write_all(piece).await?;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
        stream.write_all(&answer).await?;
        if let Fate::Throttle(time) = fate {
            tokio::time::sleep(time).await;
        }
        if fate == Fate::RespondAndClose {
            return Ok(());
        }
    }
}
