//! Performs a handshake and notes whether the server asked for a client certificate. Old brokers refuse a
//! client certificate without an alert that says so, which would otherwise look like an outage.

use std::io;
use std::io::ErrorKind::{ConnectionAborted, ConnectionReset, UnexpectedEof};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rustls::client::ResolvesClientCert;
use rustls::pki_types::ServerName;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::explain::words;
use super::flaws::KEYS;
use super::{TlsClient, Unusable};

/// Notes whether the server has asked for a client certificate.
#[derive(Debug)]
struct ObservedResolver {
    resolver: Arc<dyn ResolvesClientCert>,
    was_asked: AtomicBool,
}

impl ResolvesClientCert for ObservedResolver {
    fn resolve(&self, authorities: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.was_asked.store(true, Relaxed);
        self.resolver.resolve(authorities, schemes)
    }

    fn has_certs(&self) -> bool {
        self.resolver.has_certs()
    }
}

impl TlsClient {
    /// Performs the handshake. An error that [`Self::explain`] would not describe gets its likely cause here.
    pub(super) async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
        stream: S,
    ) -> io::Result<TlsStream<S>> {
        let mut config = Arc::unwrap_or_clone(config);
        let observed = Arc::new(ObservedResolver {
            resolver: config.client_auth_cert_resolver,
            was_asked: false.into(),
        });
        config.client_auth_cert_resolver = observed.clone();

        let error = match TlsConnector::from(Arc::new(config)).connect(name, stream).await {
            Err(error) if self.explain(&error).is_none() => error,
            outcome => return outcome,
        };

        let error = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(cause) => io::Error::new(error.kind(), in_words(cause)),
            None => error,
        };

        if observed.was_asked.load(Relaxed) {
            let why = format!(
                "TLS handshake failed ({error}), probably because {}",
                self.explain_client_certificate()
            );
            return Err(io::Error::other(Unusable(why)));
        }

        // In TLS 1.3, a broker whose key is not among those offered hangs up without an alert, as in an
        // outage.
        if matches!(error.kind(), UnexpectedEof | ConnectionReset | ConnectionAborted) {
            let why = format!(
                "closed the connection during the TLS handshake; if the server is up, check that its key is \
                 {KEYS}"
            );
            return Err(io::Error::new(ConnectionReset, why));
        }
        Err(error)
    }
}

/// Describes an error that has no explanation of its own. The text of rustls would contain debug output.
pub(super) fn in_words(error: &rustls::Error) -> String {
    let detail = match error {
        rustls::Error::AlertReceived(alert) => return format!("TLS alert: {}", words(alert)),
        rustls::Error::General(text) => return format!("TLS error: {text}"),
        rustls::Error::PeerMisbehaved(how) => words(how),
        rustls::Error::InvalidMessage(how) => words(how),
        _ => return format!("TLS error: {}", words(error)),
    };
    format!("TLS error: {}: {detail}", words(error))
}
