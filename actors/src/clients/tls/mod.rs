//! TLS clients on rustls, for brokers, ZooKeeper and HTTP servers.
//!
//! Every new connection rereads the configured files on the blocking pool, so renewed certificates need no
//! restart. The files are decrypted and parsed only when their content has changed. If changed files are
//! unusable, the last usable configuration stays in use, because a renewal does not replace a key and its
//! certificate at the same instant.
//!
//! | File | Job |
//! |---|---|
//! | `mod.rs` | Builds and caches the configuration of rustls |
//! | `store` | Reads a key store or trust store, and detects its format |
//! | `pem`, `jks`, `pkcs12` | Parse one format each |
//! | `provider` | Chooses the implementation of the cryptography, and the cipher suites |
//! | `verifier` | Decides whether a server's certificate is trusted |
//! | `identity` | Chooses the client's certificate |
//! | `handshake` | Performs a handshake |
//! | `explain`, `flaws` | Describe a failure by its cause and the setting to check |
//! | `export` | Converts the stores to PEM for `zookeeper-client` |

mod explain;
#[cfg(feature = "zookeeper-secure")]
mod export;
mod flaws;
mod handshake;
mod identity;
#[cfg(feature = "tls")]
mod jks;
mod pem;
#[cfg(feature = "tls")]
mod pkcs12;
mod provider;
mod store;
mod verifier;

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::{fmt, io};

use kafka_troupe_proto::config::{TlsConfig, TlsVersion};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, SupportedProtocolVersion, version};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::client::TlsStream;

use crate::base::sync::lock;
use identity::Identities;
#[cfg(feature = "zookeeper-secure")]
pub(crate) use provider::ensure_default_provider;
use provider::{no_cipher_suite, provider};
use store::Content;
use verifier::Verifier;

/// Opens TLS connections with one set of settings. Clones share the loaded certificates and keys.
#[derive(Clone)]
pub(crate) struct TlsClient(Arc<Shared>);

struct Shared {
    settings: TlsConfig,
    /// Locked while files are read, so only threads that may block can use it.
    loaded: Mutex<Option<Loaded>>,
    /// When the client certificate expires, in Unix seconds, or [`NO_IDENTITY`] until a private key has been
    /// loaded. It serves to explain a refusal of the certificate, because a server's alert does not say why.
    identity_expires: AtomicI64,
}

const NO_IDENTITY: i64 = i64::MIN;

/// The configuration in use, and the files that were read last.
struct Loaded {
    /// The result of the latest read, even if it was unusable.
    contents: Result<Contents, String>,
    config: Arc<ClientConfig>,
}

/// The bytes of each configured store.
#[derive(PartialEq)]
struct Contents {
    truststore: Option<Content>,
    keystore: Option<Content>,
    chain: Option<Content>,
}

/// A failure that already names its cause and setting.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Unusable(String);

impl fmt::Debug for TlsClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsClient").finish_non_exhaustive()
    }
}

impl TlsClient {
    /// Creates a client without reading any file.
    pub(crate) fn new(settings: &TlsConfig) -> Self {
        let identity_expires = AtomicI64::new(NO_IDENTITY);
        Self(Arc::new(Shared { settings: settings.clone(), loaded: Mutex::default(), identity_expires }))
    }

    /// Performs the handshake with `host` over `stream`. Pass errors to [`Self::explain`], including those of
    /// the first read: in TLS 1.3, a server refuses the client's certificate only after the client has
    /// completed the handshake.
    pub(crate) async fn connect<S>(&self, host: &str, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let unusable = |why| io::Error::other(Unusable(why));
        let name = ServerName::try_from(host.to_owned()).map_err(|_| {
            unusable(format!("TLS needs a DNS name or an IP address, but the host is {host:?}"))
        })?;

        let config = self.config().await.map_err(unusable)?;
        self.handshake(config, name, stream).await
    }

    /// Returns the configuration for a new connection. An error names the cause and the setting.
    pub(crate) async fn config(&self) -> Result<Arc<ClientConfig>, String> {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return self.blocking_config() };

        let this = self.clone();
        let loaded = runtime.spawn_blocking(move || this.blocking_config()).await;
        loaded.map_err(|error| format!("cannot load the stores of {}*: {error}", self.0.settings.prefix))?
    }

    /// Like [`Self::config`], but reads files and derives keys on the calling thread.
    pub(crate) fn blocking_config(&self) -> Result<Arc<ClientConfig>, String> {
        let mut loaded = lock(&self.0.loaded);
        let contents = self.read();

        let build = || self.build(contents.as_ref()?);
        let config = match &*loaded {
            None => build()?,
            Some(last) if last.contents == contents => Arc::clone(&last.config),
            Some(last) => match build() {
                Ok(config) => {
                    tracing::info!("loaded changed TLS files");
                    config
                }
                Err(error) => {
                    tracing::warn!(
                        error,
                        "changed TLS files are unusable; keeping the previous certificates"
                    );
                    Arc::clone(&last.config)
                }
            },
        };

        *loaded = Some(Loaded { contents, config: Arc::clone(&config) });
        Ok(config)
    }

    fn read(&self) -> Result<Contents, String> {
        let settings = &self.0.settings;
        Ok(Contents {
            truststore: settings.truststore.as_ref().map(Content::read).transpose()?,
            keystore: settings.keystore.as_ref().map(Content::read).transpose()?,
            chain: settings.certificate_chain.as_ref().map(Content::read).transpose()?,
        })
    }

    fn build(&self, contents: &Contents) -> Result<Arc<ClientConfig>, String> {
        let settings = &self.0.settings;
        let provider = Arc::new(provider(settings)?);
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&enabled_versions(settings))
            .map_err(|_| no_cipher_suite(settings.prefix))?;

        let verifier = Verifier::new(settings, contents.truststore.as_ref(), &provider)?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));

        let mut config = match self.load_identities(contents, &provider)? {
            Some(identities) => builder.with_client_cert_resolver(Arc::new(identities)),
            None => builder.with_no_client_auth(),
        };

        // A resumed session would skip the check of the server's certificate.
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }

    /// Loads the client's certificates and notes when they expire. Returns `None` if the client has none.
    fn load_identities(
        &self,
        contents: &Contents,
        provider: &CryptoProvider,
    ) -> Result<Option<Identities>, String> {
        let settings = &self.0.settings;
        let Some(keystore) = &contents.keystore else {
            return match &contents.chain {
                Some(chain) => Err(chain.error("the certificate has no private key")),
                None => Ok(None),
            };
        };

        match Identities::new(settings, keystore, contents.chain.as_ref(), provider) {
            Ok(identities) => {
                self.0.identity_expires.store(identities.expires(), Relaxed);
                Ok(Some(identities))
            }
            Err(why) if self.ignores_keystore(keystore) => {
                tracing::warn!("{why}; connecting without a client certificate");
                Ok(None)
            }
            Err(why) => Err(why + "; if no client certificate is needed, remove the key store"),
        }
    }

    /// Whether the key store has no private key, and the client may connect without a certificate.
    ///
    /// Java accepts such a JKS or PKCS12 store too. But if this client has loaded a key before, a store
    /// without one is taken for an unfinished renewal, and is an error.
    fn ignores_keystore(&self, keystore: &Content) -> bool {
        let has_had_key = self.0.identity_expires.load(Relaxed) != NO_IDENTITY;
        !has_had_key && keystore.is_keyless_java_store(&self.0.settings)
    }
}

/// The configured versions of TLS, newest first.
fn enabled_versions(settings: &TlsConfig) -> Vec<&'static SupportedProtocolVersion> {
    let supported = [(TlsVersion::Tls13, &version::TLS13), (TlsVersion::Tls12, &version::TLS12)];
    let enabled = supported.into_iter().filter(|(name, _)| settings.versions.contains(name));
    enabled.map(|(_, version)| version).collect()
}

#[cfg(test)]
mod tests;
