//! A TCP or TLS connection to a broker, with one request in flight at a time, except through `pipelining`.
//!
//! API versions are negotiated per connection, so reconnecting detects an upgraded broker. `versions` also
//! recognises Kafka 0.8 and 0.9, which lack ApiVersions. Requests use only versions that the broker supports.
//!
//! Every socket operation times out after `socket.timeout.ms`. After any error, requests and responses may be
//! out of step, and the connection must be dropped. Retrying is the caller's job.
//!
//! From Kafka 2.0, a broker that throttles a client responds at once and then mutes the connection. The next
//! request therefore waits for the reported throttle time, at most one minute. Older brokers delay the
//! response itself.
//!
//! | File | Job |
//! |---|---|
//! | `mod.rs` | Connects, writes a request and reads its response |
//! | `options`, `error` | The settings of a connection, and its failures |
//! | `transport`, `memory` | The byte stream: TCP, TLS, or a pipe to in-memory brokers |
//! | `versions` | Negotiates API versions |
//! | `security`, `sasl` | Apply the security settings, and log in |
//! | `cluster` | Refuses a broker of another cluster |
//! | `fetch`, `record_buffers` | Read a Fetch response in parts, into recycled buffers |
//! | `share_fetch` | Reads a ShareFetch response |
//! | `pipelining`, `produce` | Send requests while earlier ones are unanswered |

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
pub(crate) use error::{ConnectionError, ConnectionProblem};
pub(crate) use fetch::{FetchAnswer, FetchReader};
pub use options::ConnectOptions;
pub(crate) use pipelining::SentRequest;
use transport::Socket;
pub use transport::Transport;
use versions::Dialling;

use crate::base::tasks::Erase as _;
use crate::data::throttling::throttle_time;

/// The largest response that is read, in bytes; a fetch response may be larger by the size that was
/// requested. The reply of a port that speaks TLS or HTTP looks like a larger response.
pub(crate) const MAX_RESPONSE_BYTES: usize = 128 << 20;

/// The initial capacity of a new response buffer. The buffer grows as data arrives, because the announced
/// size may be wrong.
const FIRST_RESERVE: usize = 64 << 10;

/// The size of a correlation id. The size prefix of a response counts it.
const CORRELATION_ID_BYTES: usize = 4;

/// The size of a response's *head*: its size prefix and its correlation id.
const HEAD_BYTES: usize = frame::SIZE_PREFIX + CORRELATION_ID_BYTES;

/// Brokers that support this Fetch version respond first and then mute a throttled connection (KIP-219, Kafka
/// 2.0).
const MUTES_FROM_FETCH: i16 = 8;

/// How far the last request on a connection has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exchange {
    /// The response was read, so the connection can carry another request.
    Complete,
    /// The response is outstanding, or the request was cancelled.
    Pending,
    /// The request has failed, so the connection must be dropped.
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
    /// Whether this connection has added its address to `served_by` in its options.
    has_served: bool,
    /// The buffer of the last request, kept for reuse.
    request: BytesMut,
    /// `None` without SASL, if the login never expires, and while it is renewed.
    #[cfg(feature = "sasl")]
    session: Option<Box<sasl::Session>>,
}

impl BrokerConnection {
    /// Connects to `host:port`, negotiates API versions, and logs in if SASL is configured.
    ///
    /// # Errors
    /// Fails if the connection is refused or times out, or if the server is not a broker of the expected
    /// Kafka cluster.
    pub async fn connect(host: &str, port: u16, options: ConnectOptions) -> Result<Self, ConnectionError> {
        if let Err(why) = options.check_settings() {
            let address = ServerAddress::new(host, port).to_string();
            return Err(ConnectionError::new(&address, ConnectionProblem::Security(why)));
        }

        let dialling = Dialling { host, port, options };
        // This is a `match` instead of an `if`, so that a feature can remove its first branch.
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

    /// Hands an idle connection to a user with these `options`. A login or a check of the cluster that is due
    /// happens now, so that the user's next request is sent without one before it.
    pub(crate) async fn reuse(&mut self, options: &ConnectOptions) -> Result<(), ConnectionError> {
        self.options.clone_from(options);
        #[cfg(feature = "sasl")]
        self.renew_session().await.map_err(|problem| self.error(problem))?;
        self.verify_cluster().erased().await
    }

    /// Opens a connection without negotiating versions.
    async fn dial(host: &str, port: u16, options: ConnectOptions) -> Result<Self, ConnectionError> {
        let address = ServerAddress::new(host, port).to_string();
        let opening = options.open(host, port).erased();
        let opened = within(options.socket_timeout, "to connect", opening).await;
        let stream = opened.map_err(|problem| {
            let problem = options.explain(problem);
            ConnectionError { hint: hint(&problem, &options), ..ConnectionError::new(&address, problem) }
        })?;

        Ok(Self {
            stream,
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
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Resets the connection. After an ordinary close, the kernel keeps retransmitting an abandoned request,
    /// which the broker could execute minutes later.
    pub(crate) fn abort(self) {
        // If the reset fails, the connection is closed in the ordinary way.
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
    /// Fails on an I/O error, a timeout, an unsupported request or an invalid response. Drop the connection
    /// then.
    pub async fn call<R: Request>(&mut self, request: &R) -> Result<R::Response, ConnectionError> {
        let version = self.version_of::<R>()?;

        self.exchange = Exchange::Pending;
        let answered = self.round_trip(request, version).await;
        self.record_outcome(answered)
    }

    /// Marks the exchange as complete or failed, and turns a problem into an error with the broker's address.
    fn record_outcome<T>(&mut self, outcome: Result<T, ConnectionProblem>) -> Result<T, ConnectionError> {
        self.exchange = if outcome.is_ok() { Exchange::Complete } else { Exchange::Failed };
        outcome.map_err(|problem| self.error(problem))
    }

    /// Like [`Self::call`] for a request that the broker holds back, such as JoinGroup: waits `timeout`
    /// instead of `socket.timeout.ms` for the response to begin.
    pub(crate) async fn call_with_timeout<R: Request>(
        &mut self,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, ConnectionError> {
        let version = self.version_of::<R>()?;

        self.exchange = Exchange::Pending;
        let answered = async {
            let id = self.send(request, version).await?;

            let usual_timeout = std::mem::replace(&mut self.options.socket_timeout, timeout);
            let head = self.read_head(id, MAX_RESPONSE_BYTES).erased().await;
            self.options.socket_timeout = usual_timeout;

            if let Err(ConnectionProblem::TimedOut { .. }) = head {
                // The text of `TimedOut` would not name the request.
                let text = format!("waited {timeout:?} for the response to {}", R::NAME);
                return Err(std::io::Error::new(std::io::ErrorKind::TimedOut, text).into());
            }
            self.read_response(version, head?).await
        };
        let answered = answered.await;
        self.record_outcome(answered)
    }

    /// Sends a request in `version` and reads its response, without recording the outcome.
    async fn round_trip<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ConnectionProblem> {
        let id = self.send(request, version).await?;
        let size = self.read_head(id, MAX_RESPONSE_BYTES).erased().await?;
        self.read_response(version, size).await
    }

    /// Reads and decodes a body of `size` bytes, whose head has been read.
    async fn read_response<R: Response>(
        &mut self,
        version: i16,
        size: usize,
    ) -> Result<R, ConnectionProblem> {
        let body = self.read_body(size).erased().await?;
        let response = R::decode(version, body)?;

        self.throttled(response.throttle_ms());
        Ok(response)
    }

    /// Returns the remaining throttle time, during which the broker reads no request from this connection.
    pub(crate) fn deaf_for(&self) -> Duration {
        self.muted_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()))
    }

    async fn read_body(&mut self, size: usize) -> Result<Bytes, ConnectionProblem> {
        let mut body = BytesMut::with_capacity(size.min(FIRST_RESERVE));
        self.fill(&mut body, size).await?;
        Ok(body.freeze())
    }

    /// Records the throttle time of a response.
    fn throttled(&mut self, throttle_ms: i32) {
        let time = throttle_time(throttle_ms);
        let broker_mutes =
            self.versions.range(ApiKey::Fetch).is_some_and(|range| range.max >= MUTES_FROM_FETCH);

        self.muted_until = if broker_mutes && !time.is_zero() { Some(Instant::now() + time) } else { None };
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
        let id = self.take_correlation_id();
        self.has_received = false;

        let buffer = std::mem::take(&mut self.request);
        let mut encoded = frame::encode_request_into(buffer, request, version, id, &self.options.client_id)?;
        within(self.options.socket_timeout, "to send a request", self.stream.send(&encoded)).erased().await?;

        // `Debug` must not show the request, which may hold a password.
        encoded.clear();
        self.request = encoded;
        Ok(id)
    }

    fn take_correlation_id(&mut self) -> i32 {
        let id = self.next_correlation_id;
        self.next_correlation_id = id.wrapping_add(1);
        id
    }

    /// Reads the head of the response to the request `correlation_id`, and returns the size of the body.
    /// Fails if the response belongs to another request, or exceeds `limit` bytes.
    async fn read_head(&mut self, correlation_id: i32, limit: usize) -> Result<usize, ConnectionProblem> {
        self.complete_head(&mut Self::head_buffer(), correlation_id, limit).await
    }

    /// Like [`Self::read_head`], where `buffer` may hold the start of the response. Removes the head from it.
    async fn complete_head(
        &mut self,
        buffer: &mut BytesMut,
        correlation_id: i32,
        limit: usize,
    ) -> Result<usize, ConnectionProblem> {
        self.fill_head(buffer, limit).await?;
        let head = ResponseHead::split_from(buffer);
        head.check_correlation(correlation_id)?;

        if !self.has_served {
            self.has_served = true;
            self.options.served_by().insert(self.address.clone());
        }
        Ok(head.body_size)
    }

    fn head_buffer() -> BytesMut {
        BytesMut::with_capacity(HEAD_BYTES)
    }

    /// Reads the size and the correlation id. Cancel safe: another call with the same `head` resumes the
    /// read.
    async fn fill_head(&mut self, head: &mut BytesMut, limit: usize) -> Result<(), ConnectionProblem> {
        self.fill(head, frame::SIZE_PREFIX).await?;
        // The size is checked first, because a reply in another protocol may end here.
        frame::response_size(size_prefix(head), limit)?;
        self.fill(head, HEAD_BYTES).await
    }

    /// Reads until the buffer holds `size` bytes. The buffer grows as data arrives, so a false size allocates
    /// at most twice the bytes received.
    async fn fill(&mut self, buffer: &mut BytesMut, size: usize) -> Result<(), ConnectionProblem> {
        while buffer.len() < size {
            if buffer.len() == buffer.capacity() {
                // `reserve` would round the last step up, and the caller keeps the whole allocation.
                let growth = buffer.len().max(FIRST_RESERVE);
                let mut larger = BytesMut::with_capacity(size.min(buffer.len() + growth));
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
        let received = within(self.options.socket_timeout, "for a response", read).await?;
        if received == 0 {
            return Err(ConnectionProblem::Closed);
        }

        self.has_received = true;
        Ok(())
    }

    /// Adds the address and a hint to a problem. Also expires the detection of an old broker at this address.
    fn error(&self, problem: ConnectionProblem) -> ConnectionError {
        self.options.old_brokers.expire(&self.address);

        let problem = self.options.explain(problem);
        let unanswered = !self.has_received && problem.is_hang_up();
        let hint = match problem {
            ConnectionProblem::Closed if !self.options.served_by().contains(&self.address) => {
                "; it has served no request yet, so it may be stopping, not support the request, or require \
                 TLS or SASL"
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

/// The fields before the body of a response.
struct ResponseHead {
    correlation_id: i32,
    body_size: usize,
}

impl ResponseHead {
    /// Removes the head from `buffer`, which [`BrokerConnection::fill_head`] must have filled and checked.
    fn split_from(buffer: &mut BytesMut) -> Self {
        let size = buffer.get_u32() as usize;
        let correlation_id = buffer.get_i32();
        Self { correlation_id, body_size: size - CORRELATION_ID_BYTES }
    }

    /// Fails unless this is the response to the request with the correlation id `asked`.
    fn check_correlation(&self, asked: i32) -> Result<(), ConnectionProblem> {
        let answered = self.correlation_id;
        if answered == asked { Ok(()) } else { Err(ConnectionProblem::CorrelationId { asked, answered }) }
    }
}

/// Runs `io` for at most `limit`. `what` completes the message of a timeout, as in "waited 30s to connect".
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
