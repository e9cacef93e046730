//! A TCP or TLS connection to a broker, with one request in flight at a time, except through `pipelining`.
//!
//! API versions are negotiated per connection, so reconnecting detects an upgraded broker. `versions` also
//! recognises Kafka 0.8 and 0.9, which lack ApiVersions. Requests use only versions that the broker supports.
//!
//! Every socket operation times out after `socket.timeout.ms`. After any error, requests and responses may be out of
//! step, and the connection must be dropped. Retrying is the caller's job.
//!
//! From Kafka 2.0, a broker that throttles a client responds at once and then mutes the connection. The next request
//! therefore waits for the reported throttle time, at most one minute. Older brokers delay the response itself.

mod cluster;
mod error;
mod fetch;
#[cfg(feature = "testkit")]
pub(crate) mod memory;
mod options;
mod pipelining;
mod produce;
mod record_buffers;
#[cfg(feature = "sasl")]
mod sasl;
mod security;
#[cfg(feature = "share")]
mod share_fetch;
mod transport;
mod versions;

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::FutureExt;
use kafka_troupe_proto::config::ServerAddress;
use kafka_troupe_proto::kafka::api_versions::ApiVersions;
use kafka_troupe_proto::kafka::frame::{self, ApiKey, Request, Response};
use kafka_troupe_proto::kafka::metadata::MetadataRequest;
use tokio::io::AsyncReadExt;
use tokio::time::Instant;

pub(crate) use cluster::ExpectedCluster;
pub use error::{ConnectionError, ConnectionProblem};
pub use fetch::FetchAnswer;
pub(crate) use fetch::FetchReader;
pub use options::ConnectOptions;
pub(crate) use pipelining::SentRequest;
use transport::Socket;
pub use transport::Transport;
use versions::Dialling;

use crate::base::tasks::Erase as _;
use crate::data::throttling::throttle_time;

/// The largest response that is read, in bytes; a fetch response may be larger by the size that was requested. The
/// reply of a port that speaks TLS or HTTP looks like a larger response.
pub const MAX_RESPONSE_BYTES: usize = 128 << 20;

/// The initial capacity of a new response buffer. The buffer grows as data arrives, because the announced size may be
/// wrong.
const FIRST_RESERVE: usize = 64 << 10;

/// Brokers that support this Fetch version respond first and then mute a throttled connection (KIP-219, Kafka 2.0).
const MUTES_FROM_FETCH: i16 = 8;

/// How far the last request on a connection has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exchange {
    /// The response was read, so the connection can carry another request.
    Complete,
    /// The response is outstanding, or the request was cancelled.
    Pending,
    Failed,
}

/// An open connection to a broker whose supported API versions are known.
#[derive(Debug)]
pub struct BrokerConnection {
    address: String,
    options: ConnectOptions,
    stream: Socket,
    versions: ApiVersions,
    next_correlation_id: i32,
    pub(crate) exchange: Exchange,
    /// The cluster id that the broker has reported.
    cluster_id: Option<Arc<str>>,
    /// The end of the throttle time, before which the broker reads no request.
    muted_until: Option<Instant>,
    /// Whether any byte has arrived since the last request was sent.
    has_received: bool,
    /// This connection has added its address to those that have served requests.
    has_served: bool,
    /// The buffer of the last request, kept for reuse.
    request: BytesMut,
    #[cfg(feature = "sasl")]
    session: Option<Box<sasl::Session>>,
}

impl BrokerConnection {
    /// Connects to `host:port`, negotiates API versions, and logs in if SASL is configured.
    ///
    /// # Errors
    /// Fails if the connection is refused or times out, or if the server is not a broker of the expected Kafka cluster.
    pub async fn connect(host: &str, port: u16, options: ConnectOptions) -> Result<Self, ConnectionError> {
        options.check_settings().map_err(|why| {
            ConnectionError::new(
                &ServerAddress::new(host, port).to_string(),
                ConnectionProblem::Security(why),
            )
        })?;
        let dialling = Dialling { host, port, options };
        let mut connection = match () {
            #[cfg(feature = "sasl")]
            () if dialling.options.sasl.is_some() => dialling.connect_with_sasl().erased().await?,
            () => dialling.connect().erased().await?,
        };
        connection.verify_cluster().erased().await?;
        connection.exchange = Exchange::Complete;
        Ok(connection)
    }

    /// Whether the broker has neither closed an idle connection nor sent anything on it.
    pub(crate) fn is_open(&mut self) -> bool {
        self.stream.read_u8().now_or_never().is_none()
    }

    /// Prepares an idle connection for a sender with these `options`, so that nothing precedes its next request.
    pub(crate) async fn reuse(&mut self, options: &ConnectOptions) -> Result<(), ConnectionError> {
        self.options.clone_from(options);
        #[cfg(feature = "sasl")]
        self.renew_session().await.map_err(|problem| self.error(problem))?;
        self.verify_cluster().erased().await
    }

    /// Opens a connection without negotiating versions.
    async fn dial(host: &str, port: u16, options: ConnectOptions) -> Result<Self, ConnectionError> {
        let address = ServerAddress::new(host, port).to_string();
        let dialling = options.open(host, port).erased();
        let dialled = within(options.socket_timeout, "to connect", dialling).await;
        Ok(Self {
            stream: dialled.map_err(|problem| {
                let problem = options.explain(problem);
                ConnectionError { hint: hint(&problem, &options), ..ConnectionError::new(&address, problem) }
            })?,
            address,
            options,
            versions: ApiVersions::default(),
            next_correlation_id: 0,
            exchange: Exchange::Complete,
            cluster_id: None,
            muted_until: None,
            has_received: false,
            has_served: false,
            request: BytesMut::new(),
            #[cfg(feature = "sasl")]
            session: None,
        })
    }

    /// Returns the broker's address as `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Resets the connection. After an ordinary close, the kernel keeps retransmitting an abandoned request, which the
    /// broker could execute minutes later.
    pub(crate) fn abort(self) {
        // on failure the connection is closed in the ordinary way
        let _ = self.stream.abort();
    }

    /// Returns the highest version of request `R` that both the broker and this client support.
    ///
    /// # Errors
    /// [`ConnectionProblem::NoCommonVersion`]: the broker is too old or too new.
    pub fn version_of<R: Request>(&self) -> Result<i16, ConnectionError> {
        let ours = R::VERSIONS;
        self.versions.choose_for::<R>().ok_or_else(|| {
            let theirs = self.versions.range(R::API);
            self.error(ConnectionProblem::NoCommonVersion { request: R::NAME, ours, theirs })
        })
    }

    /// Sends a request in the highest common version and waits for its response.
    ///
    /// # Errors
    /// Fails on an I/O error, a timeout, an unsupported request or an invalid response. Drop the connection then.
    pub async fn call<R: Request>(&mut self, request: &R) -> Result<R::Response, ConnectionError> {
        let version = self.version_of::<R>()?;
        self.exchange = Exchange::Pending;
        let answered = self.exchange(request, version).await;
        self.ended(answered)
    }

    /// Records the outcome of a request.
    fn ended<T>(&mut self, outcome: Result<T, ConnectionProblem>) -> Result<T, ConnectionError> {
        self.exchange = if outcome.is_ok() { Exchange::Complete } else { Exchange::Failed };
        outcome.map_err(|problem| self.error(problem))
    }

    /// Like [`Self::call`] for a request that the broker holds back, such as JoinGroup: waits `timeout` instead of
    /// `socket.timeout.ms` for the response to begin.
    pub(crate) async fn call_with_timeout<R: Request>(
        &mut self,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, ConnectionError> {
        let version = self.version_of::<R>()?;
        self.exchange = Exchange::Pending;
        let answered = async {
            let id = self.send(request, version).await?;
            let usual = std::mem::replace(&mut self.options.socket_timeout, timeout);
            let head = self.read_head(id, MAX_RESPONSE_BYTES).erased().await;
            self.options.socket_timeout = usual;
            if let Err(ConnectionProblem::TimedOut { .. }) = head {
                // the text of `TimedOut` would not name the request
                let text = format!("waited {timeout:?} for the response to {}", R::NAME);
                return Err(std::io::Error::new(std::io::ErrorKind::TimedOut, text).into());
            }
            self.read_response(version, head?).await
        };
        let answered = answered.await;
        self.ended(answered)
    }

    async fn exchange<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ConnectionProblem> {
        let id = self.send(request, version).await?;
        let size = self.read_head(id, MAX_RESPONSE_BYTES).erased().await?;
        self.read_response(version, size).await
    }

    async fn read_response<R: Response>(
        &mut self,
        version: i16,
        size: usize,
    ) -> Result<R, ConnectionProblem> {
        let response = R::decode(version, self.read_body(size).erased().await?)?;
        self.throttled(response.throttle_ms());
        Ok(response)
    }

    /// Returns the remaining throttle time, during which the broker reads no request from this connection.
    pub fn deaf_for(&self) -> Duration {
        self.muted_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()))
    }

    async fn read_body(&mut self, size: usize) -> Result<Bytes, ConnectionProblem> {
        let mut body = BytesMut::with_capacity(size.min(FIRST_RESERVE));
        self.fill(&mut body, size).await?;
        Ok(body.freeze())
    }

    /// Records the throttle time of a response.
    fn throttled(&mut self, ms: i32) {
        let time = throttle_time(ms);
        let mutes = self.versions.range(ApiKey::Fetch).is_some_and(|range| range.max >= MUTES_FROM_FETCH);
        self.muted_until = (mutes && !time.is_zero()).then(|| Instant::now() + time);
    }

    /// Waits for the throttle time, and renews the login if that is due. No request may be in flight.
    async fn prepare_request(&mut self) -> Result<(), ConnectionProblem> {
        if let Some(until) = self.muted_until.take() {
            tokio::time::sleep_until(until).await;
        }
        #[cfg(feature = "sasl")]
        self.renew_session().await?;
        Ok(())
    }

    /// Sends a request and returns its correlation id.
    async fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<i32, ConnectionProblem> {
        self.prepare_request().erased().await?;
        self.write_request(request, version).await
    }

    /// Like [`Self::send`], without waiting for a throttle or renewing the login.
    async fn write_request<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<i32, ConnectionProblem> {
        let id = self.next_correlation_id;
        self.next_correlation_id = id.wrapping_add(1);
        self.has_received = false;
        let out = std::mem::take(&mut self.request);
        let mut out = frame::encode_request_into(out, request, version, id, &self.options.client_id)?;
        within(self.options.socket_timeout, "to send a request", self.stream.send(&out)).erased().await?;
        // `Debug` must not show the request, which may hold a password
        out.clear();
        self.request = out;
        Ok(id)
    }

    /// Reads a response header, checks that its correlation id is `asked`, and returns the size of the body.
    async fn read_head(&mut self, asked: i32, limit: usize) -> Result<usize, ConnectionProblem> {
        self.complete_head(&mut Self::head_buffer(), asked, limit).await
    }

    /// Like [`Self::read_head`], where `read` may hold the start of the response. Removes the header from `read`.
    async fn complete_head(
        &mut self,
        read: &mut BytesMut,
        asked: i32,
        limit: usize,
    ) -> Result<usize, ConnectionProblem> {
        self.fill_head(read, limit).await?;
        let (answered, size) = split_head(read);
        check_correlation(asked, answered)?;
        if !std::mem::replace(&mut self.has_served, true) {
            self.options.served_by().insert(self.address.clone());
        }
        Ok(size)
    }

    fn head_buffer() -> BytesMut {
        BytesMut::with_capacity(frame::SIZE_PREFIX + 4)
    }

    /// Reads the size and the correlation id. Cancel safe: another call with the same `head` resumes the read.
    async fn fill_head(&mut self, head: &mut BytesMut, limit: usize) -> Result<(), ConnectionProblem> {
        self.fill(head, frame::SIZE_PREFIX).await?;
        // check the size first: a reply in another protocol may end here
        frame::response_size(size_prefix(head), limit)?;
        self.fill(head, frame::SIZE_PREFIX + 4).await
    }

    /// Reads until the buffer holds `size` bytes. The buffer grows as data arrives, so a false size allocates at most
    /// twice the bytes received.
    async fn fill(&mut self, buffer: &mut BytesMut, size: usize) -> Result<(), ConnectionProblem> {
        while buffer.len() < size {
            if buffer.len() == buffer.capacity() {
                // `reserve` would round the last step up, and the caller keeps the whole allocation
                let mut larger =
                    BytesMut::with_capacity(size.min(buffer.len() + buffer.len().max(FIRST_RESERVE)));
                larger.extend_from_slice(buffer);
                *buffer = larger;
            }
            let room = buffer.capacity().min(size) - buffer.len();
            self.read_some(buffer, room).await?;
        }
        Ok(())
    }

    /// Reads up to `most` bytes into the buffer's spare capacity, without zeroing it first.
    async fn read_some(&mut self, buffer: &mut BytesMut, most: usize) -> Result<(), ConnectionProblem> {
        let mut room = buffer.limit(most);
        let read = self.stream.read_buf(&mut room);
        match within(self.options.socket_timeout, "for a response", read).await? {
            0 => Err(ConnectionProblem::Closed),
            _ => {
                self.has_received = true;
                Ok(())
            }
        }
    }

    fn error(&self, problem: ConnectionProblem) -> ConnectionError {
        self.options.old_brokers.expire(&self.address);
        let problem = self.options.explain(problem);
        let unanswered = !self.has_received && problem.is_hang_up();
        let hint = match problem {
            ConnectionProblem::Closed if !self.options.served_by().contains(&self.address) => {
                "; it has served no request yet, so it may be stopping, not support the request, or require TLS or SASL"
            }
            _ => hint(&problem, &self.options),
        };
        ConnectionError { unanswered, hint, ..ConnectionError::new(&self.address, problem) }
    }
}

/// The setting or the mistake behind a problem, if one is known.
fn hint(problem: &ConnectionProblem, options: &ConnectOptions) -> &'static str {
    match problem {
        ConnectionProblem::TimedOut { limit, .. } if *limit == options.configured_timeout => {
            " (socket.timeout.ms)"
        }
        ConnectionProblem::NoCommonVersion { request: MetadataRequest::NAME, theirs: None, .. } => {
            "; this may be the port of a KRaft controller, so use a broker's listener"
        }
        _ => "",
    }
}

fn size_prefix(head: &[u8]) -> [u8; frame::SIZE_PREFIX] {
    head.first_chunk().copied().unwrap_or_default()
}

/// Correlation id and size of the body, from a head that `fill_head` has checked.
fn split_head(head: &mut BytesMut) -> (i32, usize) {
    let size = head.get_u32() as usize;
    (head.get_i32(), size - 4)
}

fn check_correlation(asked: i32, answered: i32) -> Result<(), ConnectionProblem> {
    if answered == asked { Ok(()) } else { Err(ConnectionProblem::CorrelationId { asked, answered }) }
}

async fn within<T>(
    limit: Duration,
    what: &'static str,
    io: impl Future<Output = std::io::Result<T>>,
) -> Result<T, ConnectionProblem> {
    match tokio::time::timeout(limit, io).await {
        Ok(done) => Ok(done?),
        Err(_) => Err(ConnectionProblem::TimedOut { what, limit }),
    }
}

#[cfg(test)]
mod tests;
