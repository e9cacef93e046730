//! SASL mechanisms and their credentials. `broker_connection` carries the messages.
//!
//! Every step of a mechanism runs on the blocking pool, because SCRAM derives keys and Kerberos waits for the
//! KDC.
//!
//! | File | Job |
//! |---|---|
//! | `mod.rs` | Begins a login, explains a rejection, and backs off after it |
//! | `mechanisms` | The messages of PLAIN, SCRAM and OAUTHBEARER |
//! | `kerberos` | The messages of GSSAPI, and its tickets |
//! | `tokens` | Obtains and caches OAuth tokens, also for the schema registry |
//! | `token_endpoint` | Requests a token over HTTP |

#[cfg(feature = "kerberos")]
mod kerberos;
mod mechanisms;
mod token_endpoint;
mod tokens;

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::config::{Credentials, SaslConfig, Secret};
use tokio::time::Instant;

use crate::base::retry::backoff;
use crate::base::sync::lock;
use mechanisms::{Login, ScramKeys};
pub(crate) use token_endpoint::NO_TOKEN;
pub(crate) use tokens::Tokens;

/// The bounds of the pause after a failed login or token request. Directories lock accounts that fail too
/// often.
const MIN_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// The most characters of a broker's reason that an error repeats.
const MAX_REASON_CHARS: usize = 500;

/// Why a login failed. The text names the cause and the setting, and contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LoginError {
    /// The settings or the credentials are at fault.
    #[error("{0}")]
    Rejected(String),
    /// The source of the credentials has failed, and may recover.
    #[error("{0}")]
    Unavailable(String),
}

/// What the client does next.
pub(crate) enum Step {
    /// Sends a message, to which the broker replies.
    Send(Vec<u8>),
    /// Sends a last message, to which the mechanism defines no reply.
    #[cfg_attr(not(feature = "kerberos"), expect(dead_code, reason = "only GSSAPI ends like this"))]
    SendLast(Vec<u8>),
    /// Stops, because the broker has replied with this reason for a rejection.
    Rejected(String),
    Done,
}

trait Mechanism: Send {
    /// Processes the broker's reply, which is `None` in the first step. May block.
    fn step(&mut self, reply: Option<&[u8]>) -> Result<Step, LoginError>;
}

/// One login in progress.
pub(crate) struct Exchange {
    mechanism: Box<dyn Mechanism>,
    /// The password or token in use.
    secret: Option<Secret>,
}

impl Exchange {
    /// Processes the broker's reply on the blocking pool, and hands the exchange back with the next step.
    pub(crate) async fn step(mut self, reply: Option<Bytes>) -> Result<(Self, Step), LoginError> {
        blocking(move || {
            let step = self.mechanism.step(reply.as_deref())?;
            Ok((self, step))
        })
        .await
    }
}

/// Where the credentials come from.
enum Source {
    Password(Credentials, Arc<ScramKeys>),
    Tokens(Arc<Tokens>),
    #[cfg(feature = "kerberos")]
    Tickets(Arc<kerberos::Tickets>),
}

/// A broker's last rejection of a login. No login is tried there until a backoff has passed since `at`.
struct Rejection {
    why: String,
    at: Instant,
    /// The rejections in a row, including this one.
    count: u32,
}

impl Rejection {
    fn is_backing_off(&self) -> bool {
        self.at.elapsed() < backoff(MIN_BACKOFF, self.count, MAX_BACKOFF)
    }
}

/// The SASL state that all connections of a member or tool share.
pub(crate) struct SaslClient {
    pub(crate) mechanism: &'static str,
    /// This is unwind safe, because its caches are replaced as a whole and a panic cannot leave them
    /// inconsistent.
    source: AssertUnwindSafe<Source>,
    /// The last rejection by each broker address, until a login there succeeds.
    rejections: Mutex<OrderedMap<String, Rejection>>,
}

impl SaslClient {
    /// Fails if this build cannot honour `config`. Does no I/O.
    pub(crate) fn new(config: &SaslConfig) -> Result<Self, String> {
        let mechanism = config.mechanism();
        let source = match config {
            SaslConfig::Plain(user) | SaslConfig::ScramSha256(user) | SaslConfig::ScramSha512(user) => {
                Source::Password(user.clone(), Arc::default())
            }
            SaslConfig::OAuthBearer(oauth) => {
                Source::Tokens(Arc::new(Tokens::new(oauth, token_endpoint::URL)?))
            }
            #[cfg(feature = "kerberos")]
            SaslConfig::Gssapi(config) => Source::Tickets(Arc::new(kerberos::Tickets::new(config)?)),
            #[cfg(not(feature = "kerberos"))]
            SaslConfig::Gssapi(_) => {
                return Err(
                    "sasl.mechanism=GSSAPI (the default) needs the `kerberos` feature of kafka-troupe".into(),
                );
            }
            _ => return Err(format!("sasl.mechanism={mechanism} is not supported")),
        };

        Ok(Self { mechanism, source: AssertUnwindSafe(source), rejections: Mutex::default() })
    }

    /// Whether the next login can have another principal than the last. A user name is fixed, but each token
    /// names its own.
    pub(crate) fn can_change_principal(&self) -> bool {
        matches!(*self.source, Source::Tokens(_))
    }

    /// Obtains the credentials for a login at `host`.
    #[cfg_attr(not(feature = "kerberos"), expect(unused_variables, reason = "only GSSAPI needs the host"))]
    pub(crate) async fn begin(&self, host: &str) -> Result<Exchange, LoginError> {
        match &*self.source {
            Source::Password(credentials, keys) => {
                let login = Login::Password(credentials.clone(), Arc::clone(keys));
                Ok(Exchange {
                    mechanism: login.begin(self.mechanism)?,
                    secret: Some(credentials.password.clone()),
                })
            }
            Source::Tokens(tokens) => {
                let token = tokens.get().await?;
                let login = Login::Token(token.clone(), tokens.extensions.clone());
                Ok(Exchange { mechanism: login.begin(self.mechanism)?, secret: Some(token) })
            }
            #[cfg(feature = "kerberos")]
            Source::Tickets(tickets) => Ok(Exchange { mechanism: tickets.begin(host).await?, secret: None }),
        }
    }

    /// Returns the error for a login that the broker has rejected for `reason`. A rejected token is replaced.
    pub(crate) fn rejected(&self, exchange: &Exchange, reason: &str) -> LoginError {
        let quotes_secret = exchange.secret.as_ref().is_some_and(|secret| reason.contains(secret.expose()));
        let reason = if quotes_secret { "the broker rejected the credentials" } else { reason };
        let reason: String =
            reason.chars().filter(|character| !character.is_control()).take(MAX_REASON_CHARS).collect();

        let settings = match &*self.source {
            Source::Password(credentials, _) => {
                format!("the user name and the password in {}", credentials.setting)
            }
            Source::Tokens(tokens) => {
                tokens.refresh_soon();
                format!(
                    "the SASL extensions, and the issuer, audience and expiry of the token from {}",
                    tokens.setting()
                )
            }
            #[cfg(feature = "kerberos")]
            Source::Tickets(_) => {
                "sasl.kerberos.service.name, the client's principal and the clocks".to_owned()
            }
        };

        LoginError::Rejected(format!(
            "SASL {} authentication failed: {reason}; check {settings}",
            self.mechanism
        ))
    }

    /// Repeats the last rejection by `address` until its backoff has elapsed.
    pub(crate) fn check_backoff(&self, address: &str) -> Result<(), LoginError> {
        match lock(&self.rejections).get(address) {
            Some(last) if last.is_backing_off() => Err(LoginError::Rejected(last.why.clone())),
            _ => Ok(()),
        }
    }

    /// Notes that `address` has rejected a login, and lengthens its backoff.
    pub(crate) fn back_off(&self, address: &str, why: &str) {
        let mut rejections = lock(&self.rejections);
        let count = match rejections.get(address) {
            // Concurrent logins count as one.
            Some(last) if last.is_backing_off() => return,
            Some(last) => last.count.saturating_add(1),
            None => 1,
        };

        rejections.insert(address.to_owned(), Rejection { why: why.to_owned(), at: Instant::now(), count });
    }

    /// Notes that `address` has accepted a login, which resets its backoff.
    pub(crate) fn accepted(&self, address: &str) {
        lock(&self.rejections).remove(address);
    }
}

impl fmt::Debug for SaslClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SaslClient").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}

/// Runs `work` on the blocking pool.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, LoginError> + Send + 'static,
) -> Result<T, LoginError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| LoginError::Unavailable(format!("the SASL login was interrupted: {error}")))?
}

#[cfg(test)]
mod tests;
