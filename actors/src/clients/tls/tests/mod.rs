//! Handshakes with a rustls server in this process.

mod flaws;
mod servers;
mod stores;

use std::sync::Arc;

use kafka_troupe_proto::config::TlsVersion::{Tls12, Tls13};
use kafka_troupe_proto::config::{Store, TlsConfig};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{RootCertStore, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsAcceptor;
use troupe_cluster::secure::{Keys, PASSWORD};

use super::TlsClient;

fn file(name: &str) -> Store {
    Store::file(Keys::shared().path(name))
}

fn trusting(name: &str) -> TlsConfig {
    TlsConfig::default().truststore(file(name))
}

fn certificates(name: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_file_iter(Keys::shared().path(&format!("{name}.pem")))
        .unwrap()
        .map(Result::unwrap)
        .collect()
}

/// A server with `certificate`.pem and `key`.key. If `mutual`, it requires a client certificate from `ca`.
fn server(certificate: &str, key: &str, mutual: bool) -> TlsAcceptor {
    let provider = Arc::new(super::provider(&TlsConfig::default()).unwrap());
    let key = PrivateKeyDer::from_pem_file(Keys::shared().path(&format!("{key}.key"))).unwrap();
    let key =
        CertifiedKey::new(certificates(certificate), provider.key_provider.load_private_key(key).unwrap());
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates("ca"));
    let clients = match mutual {
        true => WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone()).build().unwrap(),
        false => WebPkiClientVerifier::no_client_auth(),
    };
    let builder =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    Arc::new(
        builder.with_client_cert_verifier(clients).with_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
    )
    .into()
}

/// Connects and reads a byte. Returns `connected with <cipher suite>`, or the explanation of the error.
async fn outcome(client: &TlsClient, host: &str, server: TlsAcceptor) -> String {
    let (near, far) = tokio::io::duplex(64 << 10);
    tokio::spawn(async move { server.accept(far).await?.write_u8(1).await });
    let suite = async {
        let mut stream = client.connect(host, near).await?;
        stream.read_u8().await.map(|_| stream.get_ref().1.negotiated_cipher_suite().unwrap())
    };
    match suite.await {
        Ok(suite) => format!("connected with {suite:?}"),
        Err(error) => readable(client.explain(&error).unwrap_or_else(|| panic!("unexplained: {error}"))),
    }
}

/// Asserts that a message has no `Debug` output, which shows as a word in camel case.
fn readable(message: String) -> String {
    let is_camel_case = |word: &str| {
        word.starts_with(char::is_uppercase)
            && word.contains(char::is_lowercase)
            && word[1..].contains(char::is_uppercase)
    };
    let prose = message.replace("TlsConfig", "").replace("MiB", "").replace(&Keys::shared().path(""), "");
    assert!(!prose.split(|c: char| !c.is_ascii_alphanumeric()).any(is_camel_case), "{message}");
    message
}

/// Asserts the outcome of connecting to `host`, in both versions of TLS.
async fn expect_of(settings: TlsConfig, host: &str, (certificate, key): (&str, &str), expected: &str) {
    for version in [Tls12, Tls13] {
        let client = TlsClient::new(&settings.clone().versions([version]));
        let outcome = outcome(&client, host, server(certificate, key, false)).await;
        assert!(outcome.contains(expected), "{certificate} as {host} in {version:?}: {outcome}");
    }
}

/// Asserts the outcome of connecting to a server that requires a client certificate.
async fn expect(settings: TlsConfig, expected: &str) {
    let outcome = outcome(&TlsClient::new(&settings), "localhost", server("server", "server", true)).await;
    assert!(outcome.contains(expected) && !outcome.contains(PASSWORD), "{outcome}\n{settings:?}");
}

fn with_client(settings: TlsConfig) -> TlsConfig {
    settings.client_certificate(file("client.pem"), file("client.key"))
}
