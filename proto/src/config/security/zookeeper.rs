//! Security settings for ZooKeeper.

use super::{Credentials, Secret, TlsConfig};
use crate::config::ConfigError;

/// Security settings for ZooKeeper. The default is an anonymous plain connection that creates open nodes.
///
/// After each reconnect, the client logs in before any other request. With TLS or SASL, a login that takes
/// more than a second pauses delivery until it completes. A server's first TLS handshakes can take that long.
/// A denied registration fails the start, and a running member retries it.
///
/// Without TLS and SASL, the client reaches ZooKeeper through a relay on a loopback port. The relay adds no
/// credentials to any connection, and drops those that lack the id and password of the member's session.
///
/// The feature `zookeeper-secure` builds aws-lc. The first TLS connection to ZooKeeper makes that the default
/// provider of rustls, unless the application has installed one. An application that also enables rustls's
/// `ring` must install a default before its own use of rustls.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ZooKeeperSecurity {
    /// The credentials for ZooKeeper's `digest` scheme, as in `addauth digest`.
    pub digest: Option<Credentials>,
    /// Whether only their creator's identity may change new nodes (`zookeeper.set.acl`). Everyone may read
    /// them.
    pub set_acl: bool,
    /// The TLS settings, if TLS is on.
    pub tls: Option<TlsConfig>,
    /// The SASL settings, if SASL is on.
    pub sasl: Option<ZooKeeperSasl>,
}

impl ZooKeeperSecurity {
    /// Authenticates with the `digest` scheme, which sends the password itself.
    pub fn digest(self, username: impl Into<String>, password: impl Into<Secret>) -> Self {
        Self { digest: Some(Credentials::new("ZooKeeperSecurity::digest", username, password)), ..self }
    }

    /// Lets only this client's identity change the nodes that it creates. All members then need that
    /// identity. Like Kafka, Troupe leaves `/consumers` itself open if it creates that node.
    pub fn set_acl(self, set_acl: bool) -> Self {
        Self { set_acl, ..self }
    }

    /// Connects over TLS. Needs the `zookeeper-secure` feature.
    ///
    /// - Certificates must be X.509 version 3. The server's needs subject alternative names, and a CA in the
    ///   trust store.
    /// - Only the server can require TLS 1.3.
    /// - A name with several addresses leads to the first that accepts connections, so list each server in
    ///   `zookeeper.connect`.
    pub fn tls(self, tls: TlsConfig) -> Self {
        Self { tls: Some(TlsConfig { prefix: "zookeeper.ssl.", ..tls }), ..self }
    }

    /// Authenticates with SASL. Needs the `zookeeper-secure` feature.
    ///
    /// A server that ignores SASL fails the start, unless a client certificate already gives the connection
    /// an identity.
    pub fn sasl(self, sasl: ZooKeeperSasl) -> Self {
        Self { sasl: Some(sasl), ..self }
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        if let Some(ZooKeeperSasl::DigestMd5(credentials)) = &self.sasl {
            credentials.check()?;
        }

        let has_certificate = self.tls.as_ref().is_some_and(|tls| tls.keystore.is_some());
        match &self.digest {
            Some(digest) if digest.username.contains(':') => {
                Err(ConfigError::invalid("zookeeper.digest.username", "the name must not contain a colon"))
            }
            Some(digest) => digest.check(),
            None if self.set_acl && self.sasl.is_none() && !has_certificate => Err(ConfigError::invalid(
                "zookeeper.set.acl",
                "ACLs need an identity; set zookeeper.digest.username, zookeeper.sasl.jaas.config or \
                 zookeeper.ssl.keystore.location",
            )),
            None => Ok(()),
        }
    }
}

/// The SASL mechanism and credentials for ZooKeeper.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ZooKeeperSasl {
    /// `DIGEST-MD5`.
    DigestMd5(Credentials),
}

impl ZooKeeperSasl {
    /// Authenticates with `DIGEST-MD5`.
    pub fn digest_md5(username: impl Into<String>, password: impl Into<Secret>) -> Self {
        Self::DigestMd5(Credentials::new("ZooKeeperSasl::digest_md5", username, password))
    }
}
