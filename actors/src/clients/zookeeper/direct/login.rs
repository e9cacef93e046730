//! Opens or resumes a session on one server, with TLS, SASL and the digest scheme.
use std::sync::Arc;

use kafka_troupe_proto::config::{Credentials, TlsConfig, TlsVersion, ZooKeeperSasl, ZooKeeperSecurity};
use rustls::ClientConfig;
use zookeeper_client::{Acls, Client, Error, SaslOptions, SessionInfo, SessionState, TlsOptions};

use super::connection::{Connection, Handle};
use crate::clients::tls::{TlsClient, ensure_default_provider};
use crate::clients::zookeeper::client::IMPOSSIBLE_VERSION;
use crate::clients::zookeeper::client_thread::Shared;
use crate::clients::zookeeper::error::{DIGEST_REJECTED, LOGIN_REQUIRED};
use crate::clients::zookeeper::servers::Probed;
use crate::clients::zookeeper::transport::Transport;

/// A node that does not exist. Its name explains the request in a server's audit log.
const IDENTITY_CHECK: &str = "/troupe-identity-check";

/// Why a connection was not established.
pub(super) enum Failure {
    /// The connection has ended without a stated reason. Another attempt may succeed.
    Disconnected,
    /// The server has refused to resume the session.
    Expired,
    /// The settings are at fault.
    Rejected(String),
}

/// The credentials of a session.
pub(in crate::clients::zookeeper) struct Login {
    tls: Option<Tls>,
    sasl: Option<Credentials>,
    /// The session to resume, once a login has succeeded.
    session: Option<SessionInfo>,
}

impl Login {
    /// Loads the stores. Fails if the library cannot honour a setting.
    pub(in crate::clients::zookeeper) async fn new(security: &ZooKeeperSecurity) -> Result<Self, String> {
        let sasl = match &security.sasl {
            None => None,
            Some(ZooKeeperSasl::DigestMd5(credentials)) => Some(credentials.clone()),
            Some(_) => return Err("zookeeper.sasl.jaas.config: only DIGEST-MD5 is supported".to_owned()),
        };

        let tls = match &security.tls {
            Some(settings) => {
                let client = Tls::client(settings)?;
                Some(Tls::load(client).await?)
            }
            None => None,
        };
        Ok(Self { tls, sasl, session: None })
    }

    pub(in crate::clients::zookeeper) fn transport(&self) -> Transport {
        self.tls.as_ref().map_or(Transport::Plain, |tls| Transport::Tls(tls.client.clone()))
    }

    pub(super) fn has_session(&self) -> bool {
        self.session.is_some()
    }

    /// Connects to a server that has just been probed, and applies the session timeout that it grants.
    pub(super) async fn connect(
        &mut self,
        shared: &Shared,
        host: &str,
        server: Probed,
    ) -> Result<(Handle, Connection), Failure> {
        let mut connector = Client::connector().with_server_version(3, 4, 0);
        let mut endpoint = format!("tcp://[{}]:{}", server.address.ip(), server.address.port());
        if let Some(tls) = &mut self.tls {
            connector = connector.with_tls(tls.renewed().await);
            endpoint = format!("tcp+tls://[{host}]:{}", server.address.port());
        }

        if let Some(Credentials { username, password, .. }) = &self.sasl {
            let options = SaslOptions::digest_md5(username.clone(), password.expose().to_owned());
            connector = connector.with_sasl(options);
        } else if let Some(digest) = shared.spec.digest() {
            connector = connector.with_auth("digest", &digest);
        }
        if let Some(session) = &self.session {
            connector = connector.with_session(session.clone());
        }

        shared.negotiation.begin(server.granted);
        // The library's "connection timeout" is how long a server may be silent. Our heartbeat decides when
        // to leave such a server, so the library gets the longest limit that it accepts: 3/5 of the session
        // timeout.
        let timeout = shared.negotiation.timeout();
        let connector = connector.with_session_timeout(timeout).with_connection_timeout(timeout * 3 / 5);

        let opened = Connection::open(connector, &endpoint).await;
        let (handle, mut connection) = opened.map_err(|error| self.failure(&shared.spec.security, error))?;
        shared.negotiation.granted(handle.client.session_timeout());

        // The library must run for the identity check to get its reply.
        tokio::select! {
            state = connection.run(shared) => return Err(match state {
                SessionState::AuthFailed => Failure::Rejected(DIGEST_REJECTED.to_owned()),
                _ => Failure::Disconnected,
            }),
            completed = self.check_identity(shared, &handle.client) => completed?,
        }

        self.session = Some(handle.client.session().clone());
        Ok((handle, connection))
    }

    /// Sends a write that cannot succeed, for two purposes:
    ///
    /// * The leader orders the write after everything that the session has seen, so later reads are not
    ///   stale.
    /// * The write would grant access to the client's own identity, so `InvalidAcl` shows that the connection
    ///   has none.
    ///
    /// After a SASL login, this also adds the digest identity, if one is configured.
    async fn check_identity(&self, shared: &Shared, client: &Client) -> Result<(), Failure> {
        let anonymous = |setting: &str, remedy: &str| {
            Failure::Rejected(format!(
                "the server left the client anonymous despite {setting}; check {remedy}"
            ))
        };

        let checked = client.set_acl(IDENTITY_CHECK, &Acls::creator_all(), Some(IMPOSSIBLE_VERSION)).await;
        match (checked, &self.sasl) {
            (Err(Error::InvalidAcl), Some(sasl)) => {
                return Err(anonymous(sasl.setting, "the password, and that the server has SASL enabled"));
            }
            (Err(Error::InvalidAcl), None) if shared.spec.security.set_acl => {
                return Err(anonymous("zookeeper.set.acl", "the server's ssl.clientAuth"));
            }
            (Err(Error::InvalidAcl | Error::NoNode | Error::NoAuth | Error::BadVersion), _) => {}
            _ => return Err(Failure::Disconnected),
        }

        // Sent any earlier, this identity would hide that SASL had no effect.
        if let Some(digest) = shared.spec.digest()
            && self.sasl.is_some()
        {
            client.auth("digest", &digest).await.map_err(|_| Failure::Disconnected)?;
        }
        Ok(())
    }

    /// Interprets the error of an attempt to connect.
    fn failure(&self, security: &ZooKeeperSecurity, error: Error) -> Failure {
        let why = match (error, &self.sasl) {
            (Error::SessionExpired, _) if self.has_session() => return Failure::Expired,
            (Error::AuthFailed, Some(sasl)) => {
                format!("the server rejected the SASL login of {}; check {}", sasl.username, to_check(sasl))
            }
            (Error::AuthFailed, None) if security.digest.is_some() => DIGEST_REJECTED.to_owned(),
            (Error::AuthFailed, None) => LOGIN_REQUIRED.to_owned(),
            // Errors of the connection itself become `NoHosts` or `Timeout`.
            (Error::Custom(error), _) => format!("cannot use the stores of zookeeper.ssl.*: {error}"),
            _ => return Failure::Disconnected,
        };
        Failure::Rejected(why)
    }

    /// Describes repeated failures on servers that accept the probe. ZooKeeper 3.4 rejects a password by
    /// disconnecting.
    pub(super) fn likely_causes(&self) -> String {
        let mut causes = Vec::new();
        if let Some(sasl) = &self.sasl {
            causes.push(to_check(sasl));
        }
        if self.tls.is_some() {
            let certificate = "that the server's certificate has subject alternative names and is issued by \
                               a CA in zookeeper.ssl.truststore.location";
            causes.push(certificate.to_owned());
        }

        format!("the connection ended during each login; check {}", causes.join(", and "))
    }
}

/// Names the credentials of a failed SASL login, and why the right ones may fail.
///
/// Java hashes a user or a password in Latin-1 if all its characters fit, as RFC 2831 requires. The library
/// always hashes UTF-8, so the two agree on `password` and `pässword€`, but not on `pässword`.
fn to_check(credentials: &Credentials) -> String {
    let is_hashed_differently = |text: &str| !text.is_ascii() && text.chars().all(|c| c <= '\u{ff}');
    let mut advice = format!("the user and password in {}", credentials.setting);

    if is_hashed_differently(&credentials.username) || is_hashed_differently(credentials.password.expose()) {
        advice += " (one has characters beyond ASCII, which ZooKeeper hashes as Latin-1 and this client as \
                   UTF-8; change it to ASCII)";
    }
    advice
}

/// The library's copy of the certificates that a [`TlsClient`] has loaded.
struct Tls {
    client: TlsClient,
    /// The configuration of `client` when `options` were made. It is replaced when the files change.
    copied: Arc<ClientConfig>,
    options: TlsOptions,
}

impl Tls {
    /// Creates our own TLS client. Fails if the library cannot honour a setting.
    fn client(settings: &TlsConfig) -> Result<TlsClient, String> {
        let unsupported =
            |setting| Err(format!("the ZooKeeper client does not support {setting}; remove that setting"));

        if !settings.verify_hostname {
            return unsupported("an empty zookeeper.ssl.endpoint.identification.algorithm");
        }
        if !settings.cipher_suites.is_empty() {
            return unsupported("zookeeper.ssl.cipher.suites");
        }
        // The library always offers TLS 1.2 and 1.3. Settings that ask for 1.2 may thus get the better
        // version, which is accepted. Settings that allow only 1.3 could get 1.2.
        if !settings.versions.contains(&TlsVersion::Tls12) {
            return Err("the ZooKeeper client cannot require TLS 1.3, although it prefers it; set \
                        zookeeper.ssl.enabled.protocols=TLSv1.2,TLSv1.3 and require TLS 1.3 on the servers"
                .to_owned());
        }

        ensure_default_provider();
        Ok(TlsClient::new(&settings.clone().versions([TlsVersion::Tls12, TlsVersion::Tls13])))
    }

    async fn load(client: TlsClient) -> Result<Self, String> {
        let copied = client.config().await?;
        let pem = client.export().await?;

        let mut options = TlsOptions::new().with_pem_ca(&pem.roots);
        if let Some(identity) = &pem.identity {
            options =
                options.and_then(|options| options.with_pem_identity(identity.expose(), identity.expose()));
        }
        let options =
            options.map_err(|error| format!("cannot use the stores of zookeeper.ssl.*: {error}"))?;

        Ok(Self { client, copied, options })
    }

    /// Returns the options for a new connection. While changed files are unusable, the previous ones apply.
    async fn renewed(&mut self) -> TlsOptions {
        let has_changed = self.client.config().await.is_ok_and(|config| !Arc::ptr_eq(&config, &self.copied));
        if has_changed && let Ok(renewed) = Self::load(self.client.clone()).await {
            *self = renewed;
        }
        self.options.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_login_names_the_letters_that_java_hashes_in_another_encoding() {
        for (user, password, is_named) in [
            ("billing", "pässword", true),
            ("bücher", "password", true),
            ("billing", "password", false),
            ("billing", "pässword€", false),
        ] {
            let security = ZooKeeperSecurity::default().sasl(ZooKeeperSasl::digest_md5(user, password));
            let login = Login::new(&security).await.unwrap();
            let Failure::Rejected(rejection) = login.failure(&security, Error::AuthFailed) else { panic!() };

            for why in [rejection, login.likely_causes()] {
                assert_eq!(why.contains("Latin-1"), is_named, "{why}");
                assert!(!why.contains("pässword"), "{why}");
            }
        }
    }
}
