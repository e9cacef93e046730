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
    pub(super) fn new(
        settings: &TlsConfig,
        keystore: &Content,
        chain: Option<&Content>,
        provider: &CryptoProvider,
    ) -> Result<Self, String> {
        let chain = chain.map(|chain| chain.certificates(settings)).transpose()?;
        let (mut usable, mut problem) = (Vec::new(), "contains no private key");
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
    Some(x509(key.cert.first()?)?.validity().not_after.timestamp())
}

/// Pairs a key with its chain. rustls's own check of the pair would refuse X.509 version 1, which brokers accept.
fn certify(
    key: PrivateKeyDer<'static>,
    mut chain: Chain,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, &'static str> {
    let unsupported =
        "the private key is not supported; use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519";
    let key = provider.key_provider.load_private_key(key).map_err(|_| unsupported)?;
    let public = key.public_key().ok_or(unsupported)?;
    let own = chain.iter().position(|der| x509(der).is_some_and(|it| it.public_key().raw == &*public));
    chain[..=own.ok_or("no client certificate matches the private key")?].rotate_right(1);
    Ok(CertifiedKey::new(chain, key))
}

impl ResolvesClientCert for Identities {
    /// Prefers a certificate of an authority that the server names, then the one that expires last. A certificate is
    /// sent even if none fits, because a server that only requests one would treat the client as anonymous.
    fn resolve(&self, authorities: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_named = |der: &CertificateDer<'_>| {
            x509(der).is_some_and(|it| authorities.contains(&it.issuer().as_raw()))
        };
        let rank = |it: &&Arc<CertifiedKey>| {
            (it.key.choose_scheme(schemes).is_some(), it.cert.iter().any(is_named), expiry(it))
        };
        self.0.iter().max_by_key(rank).cloned()
    }

    fn has_certs(&self) -> bool {
        true
    }
}
