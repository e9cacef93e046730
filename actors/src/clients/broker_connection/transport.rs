//! The byte stream to a broker: a TCP socket, TLS over one, or an in-memory pipe with the `testkit` feature.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;

#[cfg(feature = "testkit")]
use super::memory::MemoryBrokers;
use crate::clients::routes::Routes;
#[cfg(feature = "tls-pem")]
use {
    crate::clients::tls::TlsClient,
    futures_util::FutureExt,
    std::panic::AssertUnwindSafe,
    tokio::io::{AsyncReadExt, BufReader},
    tokio_rustls::client::TlsStream,
};

/// rustls reads at most 4 KiB at a time, which would cost a system call each without a buffer below it.
#[cfg(feature = "tls-pem")]
const TLS_READ_BUFFER: usize = 128 << 10;

/// How brokers are reached.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub enum Transport {
    /// TCP, with TLS if the security settings ask for it.
    #[default]
    Tcp,
    /// In-memory brokers in this process, for tests.
    #[cfg(feature = "testkit")]
    Memory {
        /// The brokers to connect to.
        brokers: MemoryBrokers,
        /// The client's name, by which a test can cut its connections.
        client: String,
    },
}

impl Transport {
    /// Dials `host:port`.
    pub(super) async fn dial(&self, host: &str, port: u16, routes: &Routes) -> io::Result<Socket> {
        match self {
            Self::Tcp => routes.connect(host, port).await.map(Socket::Tcp),
            #[cfg(feature = "testkit")]
            Self::Memory { brokers, client } => {
                brokers.0.clone().dial(host, port, client).await.map(Socket::Memory)
            }
        }
    }
}

/// The byte stream of an open connection.
#[derive(Debug)]
pub(super) enum Socket {
    Tcp(TcpStream),
    /// `AssertUnwindSafe` keeps TLS from changing the auto traits of the public `BrokerConnection`.
    #[cfg(feature = "tls-pem")]
    Tls(Box<AssertUnwindSafe<TlsStream<BufReader<TcpStream>>>>),
    #[cfg(feature = "testkit")]
    Memory(tokio::io::DuplexStream),
}

impl Socket {
    /// Closes the socket with a reset, which discards unsent data.
    pub(super) fn abort(self) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => stream.set_zero_linger(),
            #[cfg(feature = "tls-pem")]
            Self::Tls(stream) => stream.get_ref().0.get_ref().set_zero_linger(),
            #[cfg(feature = "testkit")]
            Self::Memory(_) => Ok(()),
        }
    }

    #[cfg(feature = "tls-pem")]
    pub(super) async fn encrypt(tls: &TlsClient, host: &str, stream: TcpStream) -> io::Result<Self> {
        let stream = tls.connect(host, BufReader::with_capacity(TLS_READ_BUFFER, stream)).await?;
        Ok(Self::Tls(Box::new(AssertUnwindSafe(stream))))
    }

    /// Writes and flushes a request.
    pub(super) async fn send(&mut self, request: &[u8]) -> io::Result<()> {
        let sent = async {
            self.write_all(request).await?;
            self.flush().await
        };

        match (sent.await, self) {
            // The broker may have sent an alert that says why it closed the connection.
            #[cfg(feature = "tls-pem")]
            (Err(error), Self::Tls(stream)) => {
                let read = stream.0.read_u8().now_or_never();
                Err(read.and_then(Result::err).unwrap_or(error))
            }
            (sent, _) => sent,
        }
    }
}

/// Evaluates `$poll` with `$stream` bound to the pinned stream of whichever variant `$socket` is.
macro_rules! with_stream {
    ($socket:ident, $stream:ident => $poll:expr) => {
        match $socket.get_mut() {
            Socket::Tcp(stream) => {
                let $stream = Pin::new(stream);
                $poll
            }
            #[cfg(feature = "tls-pem")]
            Socket::Tls(stream) => {
                let $stream = Pin::new(&mut stream.0);
                $poll
            }
            #[cfg(feature = "testkit")]
            Socket::Memory(stream) => {
                let $stream = Pin::new(stream);
                $poll
            }
        }
    };
}

impl AsyncRead for Socket {
    #[inline]
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        with_stream!(self, stream => stream.poll_read(cx, buffer))
    }
}

impl AsyncWrite for Socket {
    #[inline]
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        with_stream!(self, stream => stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        with_stream!(self, stream => stream.poll_write_vectored(cx, parts))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        with_stream!(self, stream => stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        with_stream!(self, stream => stream.poll_shutdown(cx))
    }
}
