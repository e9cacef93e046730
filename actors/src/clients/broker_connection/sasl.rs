//! Logs in with SASL, and renews the session before it expires (KIP-368).
//!
//! A broker checks a session only when a request arrives, and accepts a new handshake even after the expiry.
//! Renewing just before a request therefore also serves idle connections and long polls, without a timer.
//!
//! A broker closes a connection that logs in again as another principal. Valid credentials can cause that: on
//! Amazon MSK, the principal of an assumed role has the name of its session. A new connection then takes the
//! place of the old one. The request has not been sent yet, so its sender notices nothing.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use kafka_troupe_proto::config::ServerAddress;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::frame::{ApiKey, SIZE_PREFIX};
use kafka_troupe_proto::kafka::sasl::{SaslAuthenticateRequest, SaslHandshakeRequest};
use tokio::time::{Instant, sleep_until};

use super::{BrokerConnection, ConnectionError, ConnectionProblem, Dialling, Transport, within};
use crate::base::tasks::Erase as _;
use crate::clients::sasl::{LoginError, SaslClient, Step};

/// Brokers refuse to re-authenticate a connection more often than this.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The part of a session's lifetime after which it is renewed.
const RENEW_AT_PERCENT: u32 = 85;

/// The largest SASL message that is read from a broker before Kafka 1.0.
const MAX_RAW_BYTES: usize = 512 << 10;

/// How a broker explains that a re-authentication has another principal. Its error code is that of wrong
/// credentials.
const PRINCIPAL_CHANGED: &str = "Cannot change principals during re-authentication";

/// A session that the broker will expire.
#[derive(Debug)]
pub(super) struct Session {
    client: Arc<SaslClient>,
    server: ServerAddress,
    /// When the last message of the login was sent. The lifetime is counted from then.
    began: Instant,
    renew_at: Instant,
}

impl Session {
    pub(super) fn is_due(&self) -> bool {
        self.renew_at <= Instant::now()
    }
}

/// Why a connection logs in.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LoginKind {
    First,
    Renewal,
}

/// The end of a login whose credentials the broker has not rejected.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LoginOutcome {
    Accepted,
    /// The connection belongs to another principal, so the broker closes it.
    PrincipalChanged,
}

impl From<LoginError> for ConnectionProblem {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::Rejected(why) => Self::Security(why),
            LoginError::Unavailable(why) => std::io::Error::other(why).into(),
        }
    }
}

/// The broker's reply to one message of a login.
enum Reply {
    Accepted {
        message: Bytes,
        /// The lifetime of the session. It is not positive if the session does not expire.
        lifetime_ms: i64,
    },
    Rejected {
        reason: String,
    },
}

impl Dialling<'_> {
    /// Connects and logs in. While the backoff after a rejected login lasts, repeats that error without
    /// connecting.
    pub(super) async fn connect_with_sasl(self) -> Result<BrokerConnection, ConnectionError> {
        // In-memory brokers need no login.
        let client = match (&self.options.sasl, &self.options.transport) {
            (Some(Ok(client)), Transport::Tcp) => Arc::clone(client),
            _ => return self.connect().await,
        };

        let server = ServerAddress::new(self.host, self.port);
        let address = server.to_string();
        client.check_backoff(&address).map_err(|error| ConnectionError::new(&address, error.into()))?;

        let mut connection = self.connect().await?;
        let login = connection.log_in(client, server, LoginKind::First).await;
        login.map_err(|problem| connection.error(problem))?;
        Ok(connection)
    }
}

impl BrokerConnection {
    /// Logs in again if the session is about to expire, or has expired.
    pub(super) async fn renew_session(&mut self) -> Result<(), ConnectionProblem> {
        let Some(session) = self.session.take_if(|session| session.is_due()) else {
            return Ok(());
        };
        sleep_until(session.began + MIN_INTERVAL).await;

        match self.log_in(session.client, session.server.clone(), LoginKind::Renewal).await? {
            LoginOutcome::Accepted => Ok(()),
            LoginOutcome::PrincipalChanged => self.reconnect(&session.server).await,
        }
    }

    /// Replaces this connection with a new one. No request may be in flight.
    ///
    /// The future is boxed for the same reason as that of [`Self::log_in`].
    fn reconnect<'a>(
        &'a mut self,
        server: &'a ServerAddress,
    ) -> BoxFuture<'a, Result<(), ConnectionProblem>> {
        Box::pin(async move {
            tracing::debug!(address = self.address, "reconnecting, because the SASL principal has changed");
            let connected = Self::connect(&server.host, server.port, self.options.clone()).erased().await;
            let mut connection = connected.map_err(|error| error.problem)?;

            // The caller may have marked its request as pending already.
            connection.exchange = self.exchange;
            *self = connection;
            Ok(())
        })
    }

    /// Opens another connection to the broker, if this one is about to log in again and its principal could
    /// change.
    ///
    /// A login as another principal makes the broker close this connection, and drop the share session on it.
    /// The caller can move its share session to the new connection before that happens.
    ///
    /// Returns `None` if no new connection is needed, or if it cannot be opened. After such a failure, the
    /// next request logs in again on this connection, and reports any lasting problem.
    pub(crate) async fn open_successor(&mut self) -> Option<Self> {
        /// Keeps a renewal from becoming due between this check and the next request.
        const MARGIN: Duration = Duration::from_millis(50);

        let session = self.session.as_ref().filter(|session| session.client.can_change_principal())?;
        let next_request_at = Instant::now() + self.deaf_for();
        if next_request_at + MARGIN < session.renew_at {
            return None;
        }

        // The new connection waits as long as a renewal would. Otherwise it would evade the throttle time of
        // this one, or log in before the next token is due.
        let server = session.server.clone();
        sleep_until(next_request_at.max(session.renew_at).max(session.began + MIN_INTERVAL)).await;

        let connected = Self::connect(&server.host, server.port, self.options.clone()).erased().await;
        match connected {
            Ok(connection) => Some(connection),
            Err(error) => {
                tracing::debug!(%error, "cannot open a second connection");
                None
            }
        }
    }

    /// Logs in, and tells `client` whether the broker has accepted its credentials.
    ///
    /// The future is boxed because it is recursive: a login sends requests, and a request may renew the
    /// login.
    fn log_in(
        &mut self,
        client: Arc<SaslClient>,
        server: ServerAddress,
        kind: LoginKind,
    ) -> BoxFuture<'_, Result<LoginOutcome, ConnectionProblem>> {
        Box::pin(async move {
            let result = self.exchange_messages(&client, server, kind).await;

            match &result {
                Ok(LoginOutcome::Accepted) => client.accepted(&self.address),
                Err(ConnectionProblem::Security(why)) => client.back_off(&self.address, why),
                Ok(LoginOutcome::PrincipalChanged) | Err(_) => {}
            }
            result
        })
    }

    /// Passes messages between the mechanism and the broker until the login ends, and schedules its renewal.
    async fn exchange_messages(
        &mut self,
        client: &Arc<SaslClient>,
        server: ServerAddress,
        kind: LoginKind,
    ) -> Result<LoginOutcome, ConnectionProblem> {
        let authenticate_version = self.handshake(client.mechanism).await?;

        let mut exchange = client.begin(&server.host).await?;
        let mut challenge = None;
        let mut began = Instant::now();
        let mut lifetime_ms = 0;
        loop {
            let (advanced, step) = exchange.step(challenge).await?;
            exchange = advanced;
            let is_last = matches!(step, Step::SendLast(_));
            let message = match step {
                Step::Send(message) | Step::SendLast(message) => message,
                Step::Rejected(reason) => return Err(client.rejected(&exchange, &reason).into()),
                Step::Done => break,
            };

            began = Instant::now();
            let reply = match authenticate_version {
                Some(version) => self.send_wrapped(message, version).await?,
                None => self.send_raw(&message, is_last).await?,
            };

            match reply {
                Reply::Accepted { message, lifetime_ms: granted_ms } => {
                    challenge = Some(message);
                    lifetime_ms = granted_ms;
                }
                // The token is valid and stays in use. Replacing it would change the principal of the other
                // connections again.
                Reply::Rejected { reason }
                    if kind == LoginKind::Renewal && reason.contains(PRINCIPAL_CHANGED) =>
                {
                    return Ok(LoginOutcome::PrincipalChanged);
                }
                Reply::Rejected { reason } => return Err(client.rejected(&exchange, &reason).into()),
            }
            if is_last {
                break;
            }
        }

        tracing::debug!(address = self.address, mechanism = client.mechanism, lifetime_ms, "authenticated");
        self.session = renewal_time(began, lifetime_ms)
            .map(|renew_at| Box::new(Session { client: Arc::clone(client), server, began, renew_at }));
        Ok(LoginOutcome::Accepted)
    }

    /// Selects the mechanism. Returns the version of SaslAuthenticate, or `None` if the broker expects raw
    /// messages.
    async fn handshake(&mut self, mechanism: &str) -> Result<Option<i16>, ConnectionProblem> {
        let Some(version) = self.versions.choose_for::<SaslHandshakeRequest>() else {
            let why = "security.protocol asks for SASL, which needs brokers of Kafka 0.10 or later";
            return Err(ConnectionProblem::Security(why.to_owned()));
        };

        // Version 1 of the handshake announces SaslAuthenticate requests, and version 0 raw messages.
        let authenticate_version =
            self.versions.choose_for::<SaslAuthenticateRequest>().filter(|_| version >= 1);
        let version = if authenticate_version.is_some() { version } else { 0 };
        let request = SaslHandshakeRequest { mechanism: mechanism.into() };
        let response = self.round_trip(&request, version).await?;

        let problem = match response.error {
            ErrorCode::None => return Ok(authenticate_version),
            ErrorCode::UnsupportedSaslMechanism => ConnectionProblem::Security(format!(
                "the listener has not enabled {mechanism}; set sasl.mechanism to one of {}",
                response.mechanisms.join(", ")
            )),
            ErrorCode::IllegalSaslState => ConnectionProblem::Security(format!(
                "the port does not use SASL, but security.protocol is {}; correct the port or \
                 security.protocol",
                self.options.security.protocol()
            )),
            error => ConnectionProblem::Refused { api: ApiKey::SaslHandshake, error },
        };
        Err(problem)
    }

    /// Sends a message in a SaslAuthenticate request.
    async fn send_wrapped(&mut self, message: Vec<u8>, version: i16) -> Result<Reply, ConnectionProblem> {
        let response =
            self.round_trip(&SaslAuthenticateRequest { auth_bytes: message.into() }, version).await?;

        match response.error {
            ErrorCode::None => Ok(Reply::Accepted {
                message: response.auth_bytes,
                lifetime_ms: response.session_lifetime_ms,
            }),
            ErrorCode::SaslAuthenticationFailed => {
                let reason = response.error_message.as_deref().unwrap_or("invalid credentials");
                Ok(Reply::Rejected { reason: reason.to_owned() })
            }
            error => Err(ConnectionProblem::Refused { api: ApiKey::SaslAuthenticate, error }),
        }
    }

    /// Before Kafka 1.0, a message has only a size prefix, and a broker rejects a login by closing the
    /// connection.
    async fn send_raw(&mut self, message: &[u8], is_last: bool) -> Result<Reply, ConnectionProblem> {
        let framed = [&(message.len() as u32).to_be_bytes(), message].concat();
        within(self.options.socket_timeout, "to send a request", self.stream.send(&framed)).await?;
        if is_last {
            return Ok(Reply::Accepted { message: Bytes::new(), lifetime_ms: 0 });
        }

        let mut prefix = BytesMut::with_capacity(SIZE_PREFIX);
        match self.fill(&mut prefix, SIZE_PREFIX).await {
            Ok(()) => {}
            Err(problem) if problem.is_hang_up() => {
                let reason =
                    "the broker closed the connection, as Kafka before 1.0 does for invalid credentials";
                return Ok(Reply::Rejected { reason: reason.to_owned() });
            }
            Err(problem) => return Err(problem),
        }

        let size = prefix.get_u32() as usize;
        if size > MAX_RAW_BYTES {
            let reason = format!("the broker announced a SASL message of {size} bytes");
            return Ok(Reply::Rejected { reason });
        }
        Ok(Reply::Accepted { message: self.read_body(size).await?, lifetime_ms: 0 })
    }
}

/// When to renew a session, or `None` if it does not expire.
fn renewal_time(began: Instant, lifetime_ms: i64) -> Option<Instant> {
    let lifetime_ms = u64::try_from(lifetime_ms).ok().filter(|millis| *millis > 0)?;
    began.checked_add(Duration::from_millis(lifetime_ms) * RENEW_AT_PERCENT / 100)
}
