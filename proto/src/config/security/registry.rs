//! The settings of a schema registry, under the property names of Confluent's clients.

use std::sync::LazyLock;
use std::time::Duration;

use super::{OAuthConfig, Secret, TlsConfig, keys};
use crate::config::{Effect, Property};

pub(super) const PREFIX: &str = "schema.registry.";
pub(super) const URL_PROPERTY: &str = "schema.registry.url";

/// Where a schema registry is, and how to connect to it.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryConfig {
    /// The servers' URLs, without credentials or a final slash.
    pub urls: Vec<String>,
    pub tls: TlsConfig,
    pub login: Option<RegistryLogin>,
    /// The URL of an HTTP proxy, or `env`.
    pub proxy: Option<Secret>,
    /// Further headers of each request.
    pub headers: Vec<(&'static str, String)>,
    pub connect_timeout: Duration,
    pub read_timeout: Duration,
    /// The most schemas in a cache.
    pub capacity: usize,
    /// Whether the registry is asked to normalize the schemas of encoders.
    pub normalizes: bool,
}

/// The credentials for a schema registry.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegistryLogin {
    /// `user:password`.
    Basic(Secret),
    /// `user:password` with percent escapes, as in a URL.
    EscapedBasic(Secret),
    Token(Secret),
    /// The source of tokens, and the property that names its endpoint.
    OAuth(OAuthConfig, &'static str),
}

/// Lists properties for the documentation, each as `"key", "unit", default "text"; "Description."`. They need
/// no setter, because `SecurityBuilder` keeps their text.
macro_rules! applied {
    ($($key:literal, $unit:literal, default $default:literal; $about:literal)+) => {
        &[$(Property {
            key: $key, unit: $unit, default: $default, about: $about,
            effect: Effect::Full,
            set: |_, _| Ok(()),
        }),+]
    };
}

const APPLIED: &[Property] = applied! {
    "schema.registry.url", "list of URLs", default "none";
        "The registry's servers. A request goes to the next one too if a server fails or is silent for a \
         second."
    "basic.auth.credentials.source", "URL, USER_INFO or SASL_INHERIT", default "whichever is set";
        "Where the user and password come from: the first URL that has them, `basic.auth.user.info`, or the \
         brokers' PLAIN or SCRAM login."
    "basic.auth.user.info", "user:password", default "none";
        "The credentials for basic authentication, such as an API key and its secret."
    "bearer.auth.credentials.source", "STATIC_TOKEN, OAUTHBEARER or SASL_OAUTHBEARER_INHERIT",
    default "whichever is set";
        "Where bearer tokens come from: `bearer.auth.token`, the token endpoint below, or the brokers' \
         OAUTHBEARER login."
    "bearer.auth.token", "secret", default "none"; "A fixed bearer token."
    "bearer.auth.issuer.endpoint.url", "URL", default "none";
        "The endpoint for the client credentials grant. `schema.registry.ssl.*`, the proxy and the timeouts \
         apply to it too."
    "bearer.auth.client.id", "name", default "none"; "The OAuth client id."
    "bearer.auth.client.secret", "secret", default "none"; "The OAuth client secret."
    "bearer.auth.scope", "text", default "none"; "The scope to request."
    "bearer.auth.logical.cluster", "name", default "none";
        "The header `target-sr-cluster`, for Confluent Cloud."
    "bearer.auth.identity.pool.id", "name", default "none";
        "The header `Confluent-Identity-Pool-Id`, for Confluent Cloud."
    "proxy", "URL or env", default "none";
        "The HTTP proxy for the registry, as `http://user:password@host:port` with optional credentials. \
         `env` applies `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`."
    "proxy.host", "host", default "none"; "The host of an HTTP proxy without credentials, instead of `proxy`."
    "proxy.port", "port", default "none"; "The port of `proxy.host`."
    "http.connect.timeout.ms", "milliseconds", default "10000"; "The connect timeout for the registry."
    "http.read.timeout.ms", "milliseconds", default "10000"; "The time limit of a request to the registry."
    "max.schemas.per.subject", "count", default "1000";
        "The most schemas that a `Registry` caches, over all subjects. A schema counts once for each topic \
         that uses it."
    "normalize.schemas", "true or false", default "false";
        "Whether `look_up` and `register` let the registry normalize a schema that the subject does not have \
         as it is. Set it if the subject's other writers do."
};

/// The properties of the schema registry except `schema.registry.ssl.*`, in the order of the documentation.
#[doc(hidden)]
pub fn registry_properties() -> impl Iterator<Item = &'static Property> {
    APPLIED.iter()
}

/// The name of every property of the registry.
///
/// A key for TLS needs the prefix `schema.registry.`, as the URL does. The others are listed first without
/// the prefix, and then with it.
pub(in crate::config) fn names<'a>() -> impl Iterator<Item = &'a str> {
    static PREFIXED: LazyLock<Vec<String>> = LazyLock::new(|| {
        let tls = keys::names().filter(|key| key.starts_with("ssl."));
        let others = APPLIED.iter().map(|property| property.key).filter(|key| *key != URL_PROPERTY);
        others.chain(tls).map(|key| format!("{PREFIX}{key}")).collect()
    });

    let declared = APPLIED.iter().map(|property| property.key);
    declared.chain(PREFIXED.iter().map(String::as_str)).map(|key| -> &'a str { key })
}
