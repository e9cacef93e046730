//! Finds the certificate, and the part of it, that made a verification fail. Nothing here decides what is trusted.

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm};
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::oid_registry::{OID_EC_P256, OID_NIST_EC_P384, Oid};
use x509_parser::prelude::X509Certificate;
use x509_parser::public_key::PublicKey;

use super::store::x509;

pub(super) const KEYS: &str = "RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519";

/// Describes the first unsupported part of `chain` or of its issuers in `trusted`, and the way out. The server's
/// certificate comes first in `chain`, and `store` is the setting of the trust store.
pub(super) fn find(
    chain: &[CertificateDer<'_>],
    trusted: &[CertificateDer<'_>],
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    store: &str,
) -> Option<String> {
    let chain: Vec<_> = chain.iter().map_while(|der| x509(der)).collect();
    let trusted: Vec<_> = trusted.iter().filter_map(|der| x509(der)).collect();
    let leaf = chain.first()?;
    if let Some(key) = key(leaf) {
        return Some(format!("has {key}, which is not supported; reissue it with {KEYS}"));
    } else if let Some(extension) = extension(leaf) {
        return Some(format!("has {extension}, which is not supported; reissue it without that flag"));
    } else if leaf.is_ca() && leaf.subject() != leaf.issuer() && !trusted.contains(leaf) {
        return Some(format!("is marked as a CA; reissue it with CA:FALSE, or add it to {store}"));
    }
    let issuers = trusted.iter().filter(|ca| chain.iter().any(|it| it.issuer() == ca.subject()));
    chain.iter().chain(issuers).find_map(|it| {
        // of a trusted certificate, only the key is used
        let own = || signature(it, algorithms).or_else(|| extension(it)).filter(|_| !trusted.contains(it));
        let (flaw, to_trust) =
            key(it).zip(Some("the server's own certificate")).or_else(|| own().zip(Some("it")))?;
        let ca = format!("depends on the CA \"{}\". That certificate ", it.subject());
        let ca = if it == leaf { "" } else { &ca };
        Some(format!("{ca}has {flaw}, which is not supported; reissue it, or add {to_trust} to {store}"))
    })
}

fn key(it: &X509Certificate<'_>) -> Option<String> {
    let curve = it.public_key().algorithm.parameters().and_then(|parameters| parameters.as_oid().ok());
    let curve = curve.filter(|it| ![OID_EC_P256, OID_NIST_EC_P384].contains(it));
    match it.public_key().parsed().ok()? {
        PublicKey::RSA(key) if key.key_size() < 2048 => {
            Some(format!("an RSA key of {} bits", key.key_size()))
        }
        PublicKey::DSA(_) => Some("a DSA key".to_owned()),
        PublicKey::EC(_) => curve.map(|it| format!("a {} key", name(&it))),
        _ => None,
    }
}

fn signature(it: &X509Certificate<'_>, algorithms: &[&dyn SignatureVerificationAlgorithm]) -> Option<String> {
    let (oid, has_parameter) = (it.signature_algorithm.oid(), it.signature_algorithm.parameters().is_some());
    // an identifier is a tag, a length, the OID, and any parameter
    let expects_parameter = |known: &&dyn SignatureVerificationAlgorithm| {
        Some(!known.signature_alg_id().get(2..)?.strip_prefix(oid.as_bytes())?.is_empty())
    };
    match algorithms.iter().find_map(expects_parameter) {
        None => Some(format!("the signature algorithm {}", name(oid))),
        Some(false) if has_parameter => {
            Some(format!("a NULL parameter in its signature algorithm {}", name(oid)))
        }
        Some(_) => None,
    }
}

fn extension(it: &X509Certificate<'_>) -> Option<String> {
    // key usage, alternative names, basic and name constraints, CRL distribution points, extended key usage
    let is_known = |oid: &Oid<'_>| matches!(oid.as_bytes(), [0x55, 0x1d, 15 | 17 | 19 | 30 | 31 | 37]);
    let unknown = it.extensions().iter().find(|it| it.critical && !is_known(&it.oid))?;
    Some(format!("the critical extension {}", name(&unknown.oid)))
}

fn name(oid: &Oid<'_>) -> String {
    oid2sn(oid, oid_registry())
        .map_or(oid.to_id_string().replace("1.2.840.10045.4.1", "ecdsa-with-SHA1"), str::to_owned)
}
