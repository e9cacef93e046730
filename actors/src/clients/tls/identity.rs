//! The client's certificates, and the choice between several of them.

use std::sync::Arc;

use kafka_troupe_proto::config::TlsConfig;
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use super::store::{Chain, Content, x509};

/// The usable keys of a key store.
#[derive(Debug)]
pub(super) struct Identities(Vec<Arc<CertifiedKey>>);

impl Identities {
    /// Loads the keys of `keystore`. A `chain` replaces their own certificates. Fails if no key is usable.
    pub(super) fn new(
        settings: &TlsConfig,
        keystore: &Content,
        chain: Option<&Content>,
        provider: &CryptoProvider,
    ) -> Result<Self, String> {
        let chain = chain.map(|chain| chain.certificates(settings)).transpose()?;

        let mut usable = Vec::new();
        let mut problem = "contains no private key";
        for (key, own_chain) in keystore.keys(settings)? {
            match certify(key, chain.clone().unwrap_or(own_chain), provider) {
                Ok(key) => usable.push(Arc::new(key)),
                Err(why) => problem = why,
            }
        }

        if usable.is_empty() { Err(keystore.error(problem)) } else { Ok(Self(usable)) }
    }

    /// Returns when the last certificate expires, in Unix seconds.
    pub(super) fn expires(&self) -> i64 {
        self.0.iter().filter_map(|key| expiry(key)).max().unwrap_or(i64::MAX)
    }
}

fn expiry(key: &CertifiedKey) -> Option<i64> {
    let certificate = x509(key.cert.first()?)?;
    Some(certificate.validity().not_after.timestamp())
}

/// Pairs a key with its chain. rustls's own check of the pair would refuse X.509 version 1, which brokers
/// accept.
fn certify(
    key: PrivateKeyDer<'static>,
    mut chain: Chain,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, &'static str> {
    let unsupported =
        "the private key is not supported; use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519";
    let key = provider.key_provider.load_private_key(key).map_err(|_| unsupported)?;
    let public = key.public_key().ok_or(unsupported)?;

    // The key's own certificate must come first.
    let has_key = |der: &CertificateDer<'_>| {
        x509(der).is_some_and(|certificate| certificate.public_key().raw == &*public)
    };
    let own = chain.iter().position(has_key).ok_or("no client certificate matches the private key")?;
    chain[..=own].rotate_right(1);

    Ok(CertifiedKey::new(chain, key))
}

impl ResolvesClientCert for Identities {
    /// Prefers a certificate of an authority that the server names, then the one that expires last. A
    /// certificate is sent even if none fits, because a server that only requests one would treat the client
    /// as anonymous.
    fn resolve(&self, authorities: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_named = |der: &CertificateDer<'_>| {
            x509(der).is_some_and(|certificate| authorities.contains(&certificate.issuer().as_raw()))
        };
        let rank = |identity: &&Arc<CertifiedKey>| {
            let can_sign = identity.key.choose_scheme(schemes).is_some();
            let has_named_issuer = identity.cert.iter().any(is_named);
            (can_sign, has_named_issuer, expiry(identity))
        };

        self.0.iter().max_by_key(rank).cloned()
    }

    fn has_certs(&self) -> bool {
        true
    }
}
