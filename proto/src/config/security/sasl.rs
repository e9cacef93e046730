//! SASL settings for brokers.

use std::path::PathBuf;

use super::{Credentials, OAuthConfig, Secret};

/// The SASL mechanism and credentials for brokers.
///
/// - SCRAM verifies the broker's signature, and accepts 4,096 to 1,000,000 iterations. As in Kafka, passwords
///   are not normalized.
/// - A rejected login is retried for each broker after 250 ms. That delay doubles up to 10 s.
/// - After 85% of the broker's session lifetime, a connection logs in again before its next request. A broker
///   refuses that for another principal, which a new token can name, and Troupe then reconnects at once,
///   without an error or a rebalance.
/// - The locks of a share group would end with such a connection. With OAUTHBEARER, a member therefore moves
///   them to a new connection instead of logging in again.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SaslConfig {
    /// `PLAIN`, which sends the password itself and therefore needs TLS to be safe.
    Plain(Credentials),
    /// `SCRAM-SHA-256`.
    ScramSha256(Credentials),
    /// `SCRAM-SHA-512`.
    ScramSha512(Credentials),
    /// `OAUTHBEARER`.
    OAuthBearer(OAuthConfig),
    /// `GSSAPI`, which needs the `kerberos` feature.
    Gssapi(KerberosConfig),
}

impl SaslConfig {
    /// Authenticates with `PLAIN`.
    pub fn plain(username: impl Into<String>, password: impl Into<Secret>) -> Self {
        Self::Plain(Credentials::new("SaslConfig::plain", username, password))
    }

    /// Authenticates with `SCRAM-SHA-256`.
    pub fn scram_sha_256(username: impl Into<String>, password: impl Into<Secret>) -> Self {
        let credentials = Credentials::new("SaslConfig::scram_sha_256", username, password);
        Self::ScramSha256(credentials)
    }

    /// Authenticates with `SCRAM-SHA-512`.
    pub fn scram_sha_512(username: impl Into<String>, password: impl Into<Secret>) -> Self {
        let credentials = Credentials::new("SaslConfig::scram_sha_512", username, password);
        Self::ScramSha512(credentials)
    }

    /// Returns the name of the mechanism, as in `sasl.mechanism`.
    pub fn mechanism(&self) -> &'static str {
        match self {
            Self::Plain(_) => "PLAIN",
            Self::ScramSha256(_) => "SCRAM-SHA-256",
            Self::ScramSha512(_) => "SCRAM-SHA-512",
            Self::OAuthBearer(_) => "OAUTHBEARER",
            Self::Gssapi(_) => "GSSAPI",
        }
    }
}

impl From<OAuthConfig> for SaslConfig {
    fn from(config: OAuthConfig) -> Self {
        Self::OAuthBearer(config)
    }
}

impl From<KerberosConfig> for SaslConfig {
    fn from(config: KerberosConfig) -> Self {
        Self::Gssapi(config)
    }
}

/// Kerberos settings. If both a ticket cache and a keytab are enabled, the cache is tried first, as in Java.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KerberosConfig {
    /// The first part of the brokers' principals, usually `kafka`.
    pub service_name: String,
    /// The client's principal, or `None` for the default principal of the cache or keytab.
    pub principal: Option<String>,
    /// Whether to use an existing ticket from a cache.
    pub use_ticket_cache: bool,
    /// The ticket cache, or `None` for the system's default.
    pub ticket_cache: Option<String>,
    /// Whether to obtain tickets with a keytab.
    pub use_keytab: bool,
    /// The keytab, or `None` for the system's default.
    pub keytab: Option<PathBuf>,
}

impl KerberosConfig {
    /// Uses the default ticket cache, which `kinit` fills.
    pub fn ticket_cache(service_name: impl Into<String>) -> Self {
        Self {
            service_name: service_name.into(),
            principal: None,
            use_ticket_cache: true,
            ticket_cache: None,
            use_keytab: false,
            keytab: None,
        }
    }

    /// Obtains tickets for `principal` with the keytab at `path`.
    ///
    /// Unless `KRB5_CLIENT_KTNAME` names the same keytab, Troupe runs `kinit` at the first login and after
    /// 80% of the ticket's lifetime. It refuses to overwrite a valid ticket of another principal.
    pub fn keytab(
        service_name: impl Into<String>,
        principal: impl Into<String>,
        path: impl Into<PathBuf>,
    ) -> Self {
        Self {
            principal: Some(principal.into()),
            use_ticket_cache: false,
            use_keytab: true,
            keytab: Some(path.into()),
            ..Self::ticket_cache(service_name)
        }
    }
}
