//! Settings of SASL/OAUTHBEARER.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::{Secret, TlsConfig};
use crate::config::ConfigError;
use crate::secrets::sets_a_secret;

pub(super) const ENDPOINT_PROPERTY: &str = "sasl.oauthbearer.token.endpoint.url";

/// The settings of `OAUTHBEARER`.
///
/// A member's connections share one token. The first login after 80% of its lifetime, or after a broker has
/// rejected it, obtains the next one. The lifetime comes from `expires_in` or the `exp` claim, and is
/// otherwise 60 s.
///
/// While the source fails, the old token is used until it expires. An unreachable endpoint or a failing
/// callback is retried, and does not stop the start.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OAuthConfig {
    /// Where tokens come from.
    pub source: TokenSource,
    /// The SASL extensions that are sent with each token (KIP-342).
    pub extensions: BTreeMap<String, String>,
}

impl OAuthConfig {
    /// Obtains tokens from `callback`, which is called again before a token expires. The callback must not
    /// block, and must return within 10 s.
    pub fn callback<F>(callback: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<OAuthToken, Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        let callback = TokenCallback(AssertUnwindSafe(Arc::new(move || Box::pin(callback()))));
        Self { source: TokenSource::Callback(callback), extensions: BTreeMap::new() }
    }

    /// Obtains tokens from an endpoint, with the client credentials grant.
    pub fn endpoint(endpoint: TokenEndpoint) -> Self {
        Self { source: TokenSource::Endpoint(Box::new(endpoint)), extensions: BTreeMap::new() }
    }

    /// Adds a SASL extension, such as `logicalCluster`.
    pub fn extension(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.extensions.insert(name.into(), value.into());
        self
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        if !self.extensions.iter().all(|(name, value)| is_valid_extension(name, value)) {
            let why =
                "an extension needs a name of letters, other than `auth`, and a value of printable ASCII";
            return Err(ConfigError::invalid("sasl.oauthbearer.extensions", why));
        }

        if let TokenSource::Endpoint(endpoint) = &self.source
            && !is_http_without_credentials(&endpoint.url)
        {
            return Err(ConfigError::invalid(
                ENDPOINT_PROPERTY,
                "expected an https: or http: URL without credentials",
            ));
        }

        Ok(())
    }
}

/// Whether a SASL extension has the syntax of RFC 7628, section 3.1. The name `auth` is reserved for the
/// token itself. As in Kafka, the value must not be empty.
fn is_valid_extension(name: &str, value: &str) -> bool {
    let is_valid_name = !matches!(name, "" | "auth") && name.chars().all(|c| c.is_ascii_alphabetic());
    let is_printable_or_space = value.chars().all(|c| matches!(c, ' '..='~' | '\t' | '\r' | '\n'));

    is_valid_name && !value.is_empty() && is_printable_or_space
}

/// Whether a URL is `http:` or `https:`, has a host, and has no credentials: neither `user:password@` before
/// the host, nor a parameter such as `?client_secret=...`.
fn is_http_without_credentials(url: &str) -> bool {
    let url = url.to_ascii_lowercase();
    let Some(rest) = url.strip_prefix("https://").or(url.strip_prefix("http://")) else { return false };
    let host = rest.split_once('/').map_or(rest, |(host, _)| host);

    !host.is_empty() && !host.contains('@') && !sets_a_secret(&url)
}

/// Where OAuth tokens come from.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenSource {
    /// A function of the application.
    Callback(TokenCallback),
    /// An HTTP or HTTPS token endpoint.
    Endpoint(Box<TokenEndpoint>),
    /// A file that contains a token, named by a `file:` URL in `sasl.oauthbearer.token.endpoint.url`.
    File(PathBuf),
    /// Unsigned tokens for development, as Kafka's default login handler creates them.
    #[non_exhaustive]
    Unsecured {
        /// The claims as a JSON object, without `iat` and `exp`. Contains at least the principal.
        claims: String,
        /// The lifetime of each token.
        lifetime: Duration,
    },
}

/// An OAuth token endpoint and the client's credentials for it.
///
/// Requests to the endpoint follow no redirect, and read at most 512 KiB.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TokenEndpoint {
    /// The `https:` or `http:` URL.
    pub url: String,
    /// The OAuth client id.
    pub client_id: String,
    /// The OAuth client secret.
    pub client_secret: Secret,
    /// The scope to request, if any.
    pub scope: Option<String>,
    /// The audience to request, if any (the option `oauth.audience` of Strimzi's login handler).
    pub audience: Option<String>,
    /// Whether id and secret are URL-encoded in the `Authorization` header
    /// (`sasl.oauthbearer.header.urlencode`).
    pub urlencode: bool,
    /// The TLS settings for the endpoint, which are separate from those for brokers.
    pub tls: TlsConfig,
    /// `sasl.login.connect.timeout.ms`, if set.
    pub connect_timeout: Option<Duration>,
    /// `sasl.login.read.timeout.ms`, if set.
    pub read_timeout: Option<Duration>,
    /// The URL of an HTTP proxy, or `env` (`troupe.sasl.oauthbearer.proxy`).
    pub proxy: Option<Secret>,
}

impl TokenEndpoint {
    /// Names an endpoint whose certificate the system trusts.
    pub fn new(
        url: impl Into<String>,
        client_id: impl Into<String>,
        client_secret: impl Into<Secret>,
    ) -> Self {
        Self {
            url: url.into(),
            client_id: client_id.into(),
            client_secret: client_secret.into(),
            scope: None,
            audience: None,
            urlencode: false,
            tls: TlsConfig::default(),
            connect_timeout: None,
            read_timeout: None,
            proxy: None,
        }
    }

    /// Sets the scope to request.
    pub fn scope(self, scope: impl Into<String>) -> Self {
        Self { scope: Some(scope.into()), ..self }
    }

    /// Sets the TLS settings for the endpoint.
    pub fn tls(self, tls: TlsConfig) -> Self {
        Self { tls, ..self }
    }

    /// Sends requests through the proxy at `http://[user:password@]host:port`. With `env`, the variables
    /// `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY` choose the proxy.
    ///
    /// Write special characters of the credentials as percent escapes. Requests to an `https:` endpoint stay
    /// encrypted, but the proxy's password does not. SOCKS and TLS to the proxy are not supported, and
    /// connections to brokers never use it.
    pub fn proxy(self, url: impl Into<Secret>) -> Self {
        Self { proxy: Some(url.into()), ..self }
    }
}

/// A bearer token and its expiry time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OAuthToken {
    /// The token as it is sent to brokers.
    pub value: Secret,
    /// When the token expires.
    pub expires_at: SystemTime,
}

impl OAuthToken {
    /// Creates a token that is valid until `expires_at`.
    pub fn new(value: impl Into<Secret>, expires_at: SystemTime) -> Self {
        Self { value: value.into(), expires_at }
    }
}

type TokenFuture = Pin<Box<dyn Future<Output = Result<OAuthToken, Box<dyn Error + Send + Sync>>> + Send>>;

/// The function given to [`OAuthConfig::callback`]. A callback equals only its own clones.
// `AssertUnwindSafe` keeps `ConsumerConfig` unwind safe without a bound on the application's closure.
pub struct TokenCallback(AssertUnwindSafe<Arc<dyn Fn() -> TokenFuture + Send + Sync>>);

impl TokenCallback {
    /// Asks the application for a token.
    pub fn call(&self) -> TokenFuture {
        (self.0.0)()
    }
}

impl Clone for TokenCallback {
    fn clone(&self) -> Self {
        Self(AssertUnwindSafe(Arc::clone(&self.0)))
    }
}

impl PartialEq for TokenCallback {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for TokenCallback {}

impl fmt::Debug for TokenCallback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenCallback").finish_non_exhaustive()
    }
}
