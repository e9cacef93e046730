//! Performs a handshake and notes whether the server asked for a client certificate. Old brokers refuse a client
//! certificate without an alert that says so, which would otherwise look like an outage.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rustls::client::ResolvesClientCert;
use rustls::pki_types::ServerName;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::{TlsClient, Unusable};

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
        match TlsConnector::from(Arc::new(config)).connect(name, stream).await {
            Err(error) if observed.was_asked.load(Relaxed) && self.explain(&error).is_none() => {
                let why = self.client_certificate();
                Err(io::Error::other(Unusable(format!(
                    "TLS handshake failed ({error}), probably because {why}"
                ))))
            }
            outcome => outcome,
        }
    }
}
