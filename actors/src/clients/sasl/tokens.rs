//! Obtains and caches OAuth tokens.
//!
//! A login that finds the token past 80% of its lifetime replaces it. Sessions are renewed later than that,
//! so a re-authentication uses the next token. While the source fails, the old token is used until it
//! expires.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::FutureExt;
use kafka_troupe_proto::config::{OAuthConfig, Secret, TokenCallback, TokenSource};
use kafka_troupe_proto::input::{self, GARBLED};
use serde_json::{Map, Value};
use tokio::time::{Instant, timeout};

use super::LoginError::{self, Rejected, Unavailable};
use super::token_endpoint::{Endpoint, MAX_BYTES, TIMEOUT, URL};
use super::{MAX_BACKOFF, MIN_BACKOFF, blocking};
use crate::base::retry::backoff;
use crate::base::sync::lock;
use crate::base::tasks;

/// The assumed lifetime of a token that states none.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);
/// The bounds of the time for which a token is cached.
const MIN_LIFETIME: Duration = Duration::from_secs(1);
const MAX_LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// How long a login waits for the next token while the old one is still valid.
const REFRESH_WAIT: Duration = Duration::from_millis(500);

enum Source {
    Callback(TokenCallback),
    Endpoint(Box<Endpoint>),
    File(PathBuf),
    /// Unsigned tokens that the client makes itself.
    Unsecured {
        claims: Map<String, Value>,
        lifetime: Duration,
    },
}

struct Cache {
    /// The last token. Once it has expired, the error of a failed request replaces it.
    token: Result<Secret, LoginError>,
    expires_at: Instant,
    /// From this time, a login requests another token.
    refresh_at: Instant,
    /// The requests that have failed in a row.
    failures: u32,
}

/// A source of OAuth tokens, with its current token.
pub(crate) struct Tokens {
    pub(super) extensions: BTreeMap<String, String>,
    source: Source,
    cache: Mutex<Cache>,
    /// Held by the one request in flight.
    refreshing: Arc<tokio::sync::Mutex<()>>,
}

impl Tokens {
    /// `setting` is the property that names an endpoint.
    pub(crate) fn new(config: &OAuthConfig, setting: &'static str) -> Result<Self, String> {
        let source = match &config.source {
            TokenSource::Callback(callback) => Source::Callback(callback.clone()),
            TokenSource::Endpoint(endpoint) => Source::Endpoint(Box::new(Endpoint::new(endpoint, setting)?)),
            TokenSource::File(path) => Source::File(path.clone()),
            TokenSource::Unsecured { claims, lifetime, .. } => {
                let claims =
                    serde_json::from_str(claims).map_err(|_| "sasl.jaas.config: the claims are invalid")?;
                Source::Unsecured { claims, lifetime: *lifetime }
            }
            _ => return Err("sasl.mechanism=OAUTHBEARER: the token source is not supported".to_owned()),
        };

        // The first request replaces this error, so a login sees it only if that request never ends.
        let token = Err(Unavailable("the request for an OAuth token was interrupted".into()));
        let now = Instant::now();
        let cache = Mutex::new(Cache { token, expires_at: now, refresh_at: now, failures: 0 });
        Ok(Self { extensions: config.extensions.clone(), source, cache, refreshing: Arc::default() })
    }

    /// The setting that names the source, for errors.
    pub(super) fn setting(&self) -> &'static str {
        match &self.source {
            Source::Callback(_) => "OAuthConfig::callback",
            Source::Endpoint(endpoint) => endpoint.setting,
            Source::File(_) => URL,
            Source::Unsecured { .. } => "sasl.jaas.config",
        }
    }

    /// Returns the current token, after replacing it if that is due.
    pub(crate) async fn get(self: &Arc<Self>) -> Result<Secret, LoginError> {
        let is_valid = Instant::now() < lock(&self.cache).expires_at;
        if is_valid {
            // After a timeout the request goes on, and this login uses the old token.
            let _ = timeout(REFRESH_WAIT, self.refresh_if_due()).await;
        } else {
            self.refresh_if_due().await;
        }

        lock(&self.cache).token.clone()
    }

    /// Makes the next login request a token, unless requests are backing off.
    pub(crate) fn refresh_soon(&self) {
        let mut cache = lock(&self.cache);
        if cache.failures == 0 {
            cache.refresh_at = Instant::now();
        }
    }

    async fn refresh_if_due(self: &Arc<Self>) {
        let refreshing = Arc::clone(&self.refreshing).lock_owned().await;
        if Instant::now() < lock(&self.cache).refresh_at {
            return;
        }

        let this = Arc::clone(self);
        // The request has its own task, so that a slow source completes even if every login times out first.
        let task = tasks::spawn(async move {
            let result = this.request().await;
            this.store(result);
            drop(refreshing);
        });
        // This fails only if the runtime is shutting down.
        let _ = task.await;
    }

    fn store(&self, result: Result<(Secret, Duration), LoginError>) {
        let mut cache = lock(&self.cache);
        let now = Instant::now();

        match result {
            Ok((token, lifetime)) => {
                tracing::debug!(?lifetime, "obtained an OAuth token");
                let expires_at = now + lifetime;
                let refresh_at = now + lifetime * 4 / 5;
                *cache = Cache { token: Ok(token), expires_at, refresh_at, failures: 0 };
            }
            Err(error) => {
                if now >= cache.expires_at {
                    cache.token = Err(error);
                } else if cache.failures == 0 {
                    tracing::warn!(
                        %error,
                        "cannot refresh the OAuth token; using the current one until it expires"
                    );
                }

                cache.failures = cache.failures.saturating_add(1);
                cache.refresh_at = now + backoff(MIN_BACKOFF, cache.failures, MAX_BACKOFF);
            }
        }
    }

    /// Returns a new token and its lifetime. Only the broker judges whether it has expired, because clocks
    /// may differ.
    async fn request(&self) -> Result<(Secret, Duration), LoginError> {
        let (token, stated_lifetime) = match &self.source {
            Source::Callback(callback) => call(callback).await?,
            Source::Endpoint(endpoint) => endpoint.request().await?,
            Source::File(path) => {
                let path = path.clone();
                let token = blocking(move || read_file(&path)).await?;
                (token, None)
            }
            Source::Unsecured { claims, lifetime } => (unsecured(claims.clone(), *lifetime), None),
        };

        // A control character would end the token's field in the SASL message.
        if token.expose().is_empty() || !token.expose().bytes().all(|byte| byte.is_ascii_graphic()) {
            let why = "the token is empty, or contains a space or a character that is not printable ASCII";
            return Err(Rejected(format!("{}: {why}", self.setting())));
        }

        let shortest = stated_lifetime.into_iter().chain(jwt_lifetime(token.expose())).min();
        let lifetime = shortest.unwrap_or(DEFAULT_LIFETIME).clamp(MIN_LIFETIME, MAX_LIFETIME);
        Ok((token, lifetime))
    }
}

/// Returns a token from the application's callback, with its lifetime.
async fn call(callback: &TokenCallback) -> Result<(Secret, Option<Duration>), LoginError> {
    // The call is inside the block, so that a panic before it returns its future is caught too.
    let calling = AssertUnwindSafe(async { callback.call().await }).catch_unwind();

    let why = match timeout(TIMEOUT, calling).await {
        Err(_elapsed) => format!("returned no token within {TIMEOUT:?}"),
        Ok(Err(_panic)) => "panicked".to_owned(),
        Ok(Ok(returned)) => match returned {
            Ok(token) => return Ok((token.value, Some(time_until(token.expires_at)))),
            Err(error) => format!("failed: {error}"),
        },
    };
    Err(Unavailable(format!("the function given to OAuthConfig::callback {why}")))
}

fn read_file(path: &Path) -> Result<Secret, LoginError> {
    let rejected = |why: &str| Rejected(format!("{URL}: {} {why}", path.display()));

    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes)) {
        Ok(..=MAX_BYTES) => {}
        Ok(_) => return Err(rejected("is too large for a token")),
        Err(error) => return Err(Rejected(format!("{URL}: cannot read {}: {error}", path.display()))),
    }

    let text = input::decode(&bytes);
    if input::is_garbled(&text) { Err(rejected(GARBLED)) } else { Ok(text.trim().into()) }
}

/// Creates an unsigned JWT (RFC 7519, section 6).
fn unsecured(mut claims: Map<String, Value>, lifetime: Duration) -> Secret {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    claims.insert("iat".into(), now.as_secs().into());
    claims.insert("exp".into(), now.saturating_add(lifetime).as_secs_f64().into());

    let claims = URL_SAFE_NO_PAD.encode(Value::Object(claims).to_string());
    format!("{}.{claims}.", URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#)).into()
}

/// The time until the `exp` claim, if the token is a JWT that has one.
fn jwt_lifetime(token: &str) -> Option<Duration> {
    let payload = token.split('.').nth(1)?.trim_end_matches('=');
    let json = URL_SAFE_NO_PAD.decode(payload).ok()?;
    let claims: Value = serde_json::from_slice(&json).ok()?;

    let since_epoch = Duration::try_from_secs_f64(claims["exp"].as_f64()?).ok()?;
    UNIX_EPOCH.checked_add(since_epoch).map(time_until)
}

/// Tokens are issued in real time, so this does not follow the test clock.
fn time_until(time: SystemTime) -> Duration {
    time.duration_since(SystemTime::now()).unwrap_or_default()
}
