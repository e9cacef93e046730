//! Converts the stores to PEM, for a library that builds its own rustls configuration.

use base64ct::{Base64, Encoding};
use kafka_troupe_proto::config::Secret;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::TlsClient;
use super::identity::Identities;
use super::store::{Content, x509};
use super::verifier::is_authority;

/// The content of the stores.
pub(crate) struct Pem {
    /// The trusted authorities.
    pub(crate) roots: String,
    /// The client's certificates and its unencrypted key.
    pub(crate) identity: Option<Secret>,
}

impl TlsClient {
    /// Reads the stores on the blocking pool. Of several client certificates, it takes the one that expires
    /// last.
    pub(crate) async fn export(&self) -> Result<Pem, String> {
        let this = self.clone();
        let exported = tokio::task::spawn_blocking(move || this.blocking_export()).await;
        exported.map_err(|error| error.to_string())?
    }

    fn blocking_export(&self) -> Result<Pem, String> {
        let contents = self.read()?;

        let mut roots = match &contents.truststore {
            Some(store) => store.certificates(&self.0.settings)?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        // rustls would let any of them issue certificates.
        roots.retain(|der| x509(der).is_some_and(|certificate| is_authority(&certificate)));
        if let Some(store) = &contents.truststore
            && roots.is_empty()
        {
            return Err(store.error(
                "contains no CA, and the ZooKeeper client cannot trust a server's own certificate, such as \
                 a self-signed one of keytool; issue the servers' certificates from a CA, and add that CA",
            ));
        }

        let identity = match &contents.keystore {
            Some(keystore) if !self.ignores_keystore(keystore) => {
                Some(self.export_identity(keystore, contents.chain.as_ref())?)
            }
            _ => None,
        };
        Ok(Pem { roots: certificates(&roots), identity })
    }

    fn export_identity(&self, keystore: &Content, chain: Option<&Content>) -> Result<Secret, String> {
        let settings = &self.0.settings;
        let missing = || keystore.error("contains no private key");

        let provider = self.blocking_config()?.crypto_provider().clone();
        let chosen =
            Identities::new(settings, keystore, chain, &provider)?.resolve(&[], &[]).ok_or_else(missing)?;

        // A loaded key does not reveal its bytes, so it is found in the store by its public key.
        let is_chosen = |key: &PrivateKeyDer<'_>| {
            let loaded = provider.key_provider.load_private_key(key.clone_key());
            loaded.is_ok_and(|key| key.public_key() == chosen.key.public_key())
        };
        let (key, _) =
            keystore.keys(settings)?.into_iter().find(|(key, _)| is_chosen(key)).ok_or_else(missing)?;

        let label = match key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        Ok([certificates(&chosen.cert), section(label, key.secret_der())].concat().into())
    }
}

fn certificates(all: &[CertificateDer<'_>]) -> String {
    all.iter().map(|der| section("CERTIFICATE", der)).collect()
}

fn section(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", Base64::encode_string(der))
}
