//! Finds the certificate, and the part of it, that made a verification fail. Nothing here decides what is
//! trusted.

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm};
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::oid_registry::{OID_EC_P256, OID_NIST_EC_P384, Oid};
use x509_parser::prelude::X509Certificate;
use x509_parser::public_key::PublicKey;

use super::store::x509;

/// The supported keys, for error messages.
pub(super) const KEYS: &str = "RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519";

const MIN_RSA_BITS: usize = 2048;

/// Describes the first unsupported part of `chain` or of its issuers in `trusted`, and the way out. The
/// server's certificate comes first in `chain`, and `store` is the setting of the trust store.
pub(super) fn find(
    chain: &[CertificateDer<'_>],
    trusted: &[CertificateDer<'_>],
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    store: &str,
) -> Option<String> {
    let chain: Vec<_> = chain.iter().map_while(|der| x509(der)).collect();
    let trusted: Vec<_> = trusted.iter().filter_map(|der| x509(der)).collect();

    let leaf = chain.first()?;
    if let Some(key) = unsupported_key(leaf) {
        return Some(format!("has {key}, which is not supported; reissue it with {KEYS}"));
    }
    if let Some(extension) = unsupported_extension(leaf) {
        return Some(format!("has {extension}, which is not supported; reissue it without that flag"));
    }
    if leaf.is_ca() && leaf.subject() != leaf.issuer() && !trusted.contains(leaf) {
        return Some(format!("is marked as a CA; reissue it with CA:FALSE, or add it to {store}"));
    }

    let trusted_issuers =
        trusted.iter().filter(|authority| chain.iter().any(|issued| issued.issuer() == authority.subject()));
    for certificate in chain.iter().chain(trusted_issuers) {
        let describe = |flaw: String, to_trust: &str| {
            let subject = if certificate == leaf {
                String::new()
            } else {
                format!("depends on the CA \"{}\". That certificate ", certificate.subject())
            };
            format!("{subject}has {flaw}, which is not supported; reissue it, or add {to_trust} to {store}")
        };

        if let Some(key) = unsupported_key(certificate) {
            return Some(describe(key, "the server's own certificate"));
        }

        // Of a trusted certificate, only the key is used.
        let flaw =
            unsupported_signature(certificate, algorithms).or_else(|| unsupported_extension(certificate));
        if let Some(flaw) = flaw
            && !trusted.contains(certificate)
        {
            return Some(describe(flaw, "it"));
        }
    }
    None
}

fn unsupported_key(certificate: &X509Certificate<'_>) -> Option<String> {
    let public_key = certificate.public_key();
    let curve = public_key.algorithm.parameters().and_then(|parameters| parameters.as_oid().ok());
    let unsupported_curve = curve.filter(|curve| ![OID_EC_P256, OID_NIST_EC_P384].contains(curve));

    match public_key.parsed().ok()? {
        PublicKey::RSA(key) if key.key_size() < MIN_RSA_BITS => {
            Some(format!("an RSA key of {} bits", key.key_size()))
        }
        PublicKey::DSA(_) => Some("a DSA key".to_owned()),
        PublicKey::EC(_) => unsupported_curve.map(|curve| format!("a {} key", name(&curve))),
        _ => None,
    }
}

fn unsupported_signature(
    certificate: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> Option<String> {
    let oid = certificate.signature_algorithm.oid();
    let has_parameter = certificate.signature_algorithm.parameters().is_some();

    // An algorithm's identifier is a tag, a length, the OID, and any parameter.
    let expected_parameter_size = algorithms.iter().find_map(|known| {
        let identifier = known.signature_alg_id();
        let parameter = identifier.get(2..)?.strip_prefix(oid.as_bytes())?;
        Some(parameter.len())
    });

    match expected_parameter_size {
        None => Some(format!("the signature algorithm {}", name(oid))),
        Some(0) if has_parameter => {
            Some(format!("a NULL parameter in its signature algorithm {}", name(oid)))
        }
        Some(_) => None,
    }
}

fn unsupported_extension(certificate: &X509Certificate<'_>) -> Option<String> {
    // These are key usage, alternative names, basic and name constraints, CRL distribution points, and
    // extended key usage.
    let is_known = |oid: &Oid<'_>| matches!(oid.as_bytes(), [0x55, 0x1d, 15 | 17 | 19 | 30 | 31 | 37]);

    let unknown =
        certificate.extensions().iter().find(|extension| extension.critical && !is_known(&extension.oid))?;
    Some(format!("the critical extension {}", name(&unknown.oid)))
}

/// The short name of an OID, or else its dotted form.
fn name(oid: &Oid<'_>) -> String {
    match oid2sn(oid, oid_registry()) {
        Ok(name) => name.to_owned(),
        Err(_) => oid.to_id_string().replace("1.2.840.10045.4.1", "ecdsa-with-SHA1"),
    }
}
