//! Logs in with SASL, and renews the session before it expires (KIP-368).
//!
//! A broker checks a session only when a request arrives, and accepts a new handshake even after the expiry. Renewing
//! just before a request therefore also serves idle connections and long polls, without a timer.
//!
//! A broker closes a connection that logs in again as another principal. Valid credentials can cause that: on Amazon MSK,
//! the principal of an assumed role has the name of its session. A new connection then takes the place of the old one.
//! The request has not been sent yet, so its sender notices nothing.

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

/// The largest SASL message that is read from a broker before Kafka 1.0.
const MAX_RAW_BYTES: usize = 512 << 10;

/// How a broker explains that a re-authentication has another principal. Its error code is that of wrong credentials.
const PRINCIPAL_CHANGED: &str = "Cannot change principals during re-authentication";

/// A session that the broker will expire.
#[derive(Debug)]
pub(super) struct Session {
    client: Arc<SaslClient>,
    server: ServerAddress,
    began: Instant,
    renew_at: Instant,
}

impl Session {
    pub(super) fn is_due(&self) -> bool {
        self.renew_at <= Instant::now()
    }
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

/// The broker's message and the session's lifetime in milliseconds, or its reason for rejecting the login.
type Reply = Result<(Bytes, i64), String>;

impl Dialling<'_> {
    /// Connects and logs in, unless the broker has just rejected a login.
    pub(super) async fn connect_with_sasl(self) -> Result<BrokerConnection, ConnectionError> {
        let (Some(Ok(client)), Transport::Tcp) = (self.options.sasl.clone(), &self.options.transport) else {
            return self.connect().await;
        };
        let server = ServerAddress::new(self.host, self.port);
        let address = server.to_string();
        client.check_backoff(&address).map_err(|error| ConnectionError::new(&address, error.into()))?;
        let mut connection = self.connect().await?;
        let is_renewal = false;
        let login = connection.log_in(client, server, is_renewal).await;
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

        let is_renewal = true;
        match self.log_in(session.client, session.server.clone(), is_renewal).await? {
            LoginOutcome::Accepted => Ok(()),
            LoginOutcome::PrincipalChanged => self.reconnect(&session.server).await,
        }
    }

    /// Replaces this connection with a new one. No request may be in flight.
    // boxed for the same reason as `log_in`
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

    /// Opens another connection to the broker, if this one is about to log in again and its principal could change.
    ///
    /// This is for state that the broker drops when it closes a connection, and that must therefore move before the
    /// login. Returns `None` too if the attempt fails. The next request then logs in again in place, and reports any
    /// lasting problem.
    #[cfg(feature = "share")]
    pub(crate) async fn open_successor(&mut self) -> Option<Self> {
        /// Keeps a renewal from becoming due between this check and the next request.
        const MARGIN: Duration = Duration::from_millis(50);

        let session = self.session.as_ref().filter(|session| session.client.can_change_principal())?;
        let next_request_at = Instant::now() + self.deaf_for();
        if next_request_at + MARGIN < session.renew_at {
            return None;
        }

        // A new connection must not evade a quota, nor log in before the next token is due.
        let server = session.server.clone();
        sleep_until(next_request_at.max(session.renew_at).max(session.began + MIN_INTERVAL)).await;

        let connected = Self::connect(&server.host, server.port, self.options.clone()).erased().await;
        connected.inspect_err(|error| tracing::debug!(%error, "cannot open a second connection")).ok()
    }

    // boxed, because it sends requests and is called before one is sent
    fn log_in(
        &mut self,
        client: Arc<SaslClient>,
        server: ServerAddress,
        is_renewal: bool,
    ) -> BoxFuture<'_, Result<LoginOutcome, ConnectionProblem>> {
        Box::pin(async move {
            let result = self.exchange_messages(&client, server, is_renewal).await;
            match &result {
                Ok(LoginOutcome::Accepted) => client.accepted(&self.address),
                Err(ConnectionProblem::Security(why)) => client.back_off(&self.address, why),
                Ok(LoginOutcome::PrincipalChanged) | Err(_) => {}
            }
            result
        })
    }

    async fn exchange_messages(
        &mut self,
        client: &Arc<SaslClient>,
        server: ServerAddress,
        is_renewal: bool,
    ) -> Result<LoginOutcome, ConnectionProblem> {
        let version = self.handshake(client.mechanism).await?;
        let (mut exchange, mut reply) = (client.begin(&server.host).await?, None);
        let (mut began, mut lifetime_ms) = (Instant::now(), 0);
        loop {
            let step;
            (exchange, step) = exchange.step(reply).await?;
            let (message, is_last) = match step {
                Step::Send(message) => (message, false),
                Step::SendLast(message) => (message, true),
                Step::Rejected(reason) => return Err(client.rejected(&exchange, &reason).into()),
                Step::Done => break,
            };
            began = Instant::now();
            let replied = match version {
                Some(version) => self.send_wrapped(message, version).await?,
                None => self.send_raw(&message, is_last).await?,
            };
            let (message, lifetime) = match replied {
                Ok(accepted) => accepted,
                // The token is valid and stays in use. Replacing it would change the other connections' principal again.
                Err(reason) if is_renewal && reason.contains(PRINCIPAL_CHANGED) => {
                    return Ok(LoginOutcome::PrincipalChanged);
                }
                Err(reason) => return Err(client.rejected(&exchange, &reason).into()),
            };
            (reply, lifetime_ms) = (Some(message), lifetime);
            if is_last {
                break;
            }
        }
        tracing::debug!(address = self.address, mechanism = client.mechanism, lifetime_ms, "authenticated");
        let lifetime = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        let renew_at = lifetime.and_then(|lifetime| began.checked_add(lifetime * 85 / 100));
        self.session = renew_at
            .map(|renew_at| Box::new(Session { client: Arc::clone(client), server, began, renew_at }));
        Ok(LoginOutcome::Accepted)
    }

    /// Selects the mechanism. Returns the version of SaslAuthenticate, or `None` if the broker expects raw messages.
    async fn handshake(&mut self, mechanism: &str) -> Result<Option<i16>, ConnectionProblem> {
        let Some(version) = self.versions.choose_for::<SaslHandshakeRequest>() else {
            let why = "security.protocol asks for SASL, which needs brokers of Kafka 0.10 or later";
            return Err(ConnectionProblem::Security(why.to_owned()));
        };
        let wrapped = self.versions.choose_for::<SaslAuthenticateRequest>().filter(|_| version >= 1);
        let request = SaslHandshakeRequest { mechanism: mechanism.into() };
        let response = self.exchange(&request, wrapped.map_or(0, |_| version)).await?;
        Err(match response.error {
            ErrorCode::None => return Ok(wrapped),
            ErrorCode::UnsupportedSaslMechanism => ConnectionProblem::Security(format!(
                "the listener has not enabled {mechanism}; set sasl.mechanism to one of {}",
                response.mechanisms.join(", ")
            )),
            ErrorCode::IllegalSaslState => ConnectionProblem::Security(format!(
                "the port does not use SASL, but security.protocol is {}; correct the port or security.protocol",
                self.options.security.protocol()
            )),
            error => ConnectionProblem::Refused { api: ApiKey::SaslHandshake, error },
        })
    }

    async fn send_wrapped(&mut self, message: Vec<u8>, version: i16) -> Result<Reply, ConnectionProblem> {
        let response =
            self.exchange(&SaslAuthenticateRequest { auth_bytes: message.into() }, version).await?;
        match response.error {
            ErrorCode::None => Ok(Ok((response.auth_bytes, response.session_lifetime_ms))),
            ErrorCode::SaslAuthenticationFailed => {
                Ok(Err(response.error_message.as_deref().unwrap_or("invalid credentials").to_owned()))
            }
            error => Err(ConnectionProblem::Refused { api: ApiKey::SaslAuthenticate, error }),
        }
    }

    /// Before Kafka 1.0, a message has only a size prefix, and a broker rejects a login by closing the connection.
    async fn send_raw(&mut self, message: &[u8], is_last: bool) -> Result<Reply, ConnectionProblem> {
        let framed = [&(message.len() as u32).to_be_bytes(), message].concat();
        within(self.options.socket_timeout, "to send a request", self.stream.send(&framed)).await?;
        if is_last {
            return Ok(Ok((Bytes::new(), 0)));
        }
        let mut prefix = BytesMut::with_capacity(SIZE_PREFIX);
        match self.fill(&mut prefix, SIZE_PREFIX).await.map(|()| prefix.get_u32() as usize) {
            Ok(size @ ..=MAX_RAW_BYTES) => Ok(Ok((self.read_body(size).await?, 0))),
            Ok(size) => Ok(Err(format!("the broker announced a SASL message of {size} bytes"))),
            Err(problem) if problem.is_hang_up() => {
                Ok(Err("the broker closed the connection, as Kafka before 1.0 does for invalid credentials"
                    .to_owned()))
            }
            Err(problem) => Err(problem),
        }
    }
}
