//! Verifies server certificates.
//!
//! With the system's roots, the rules are exactly those of rustls. A configured trust store also allows three things
//! that Java accepts and that private Kafka clusters rely on:
//!
//! * The server's own certificate is in the trust store.
//! * The certificate is X.509 version 1, as `openssl x509 -req` writes it, and its direct issuer is in the trust store.
//! * The certificate has no DNS names, and its common name is the host name.
//!
//! The last two would evade name constraints, so they do not apply where an authority has any.

use std::sync::Arc;

use kafka_troupe_proto::config::TlsConfig;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme};
use x509_parser::prelude::{GeneralName, X509Certificate, X509Version};

use super::explain::truststore;
use super::store::{Chain, Content, x509};
use super::{Unusable, flaws};

#[derive(Debug)]
pub(super) struct Verifier {
    roots: RootCertStore,
    /// The certificates of the configured trust store; empty with the system's roots.
    pub(super) trusted: Chain,
    /// The setting of the trust store, for errors.
    store: String,
    verify_hostname: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub(super) fn new(
        settings: &TlsConfig,
        store: Option<&Content>,
        provider: &CryptoProvider,
    ) -> Result<Self, String> {
        let (mut roots, mut trusted) = (RootCertStore::empty(), Chain::new());
        if let Some(store) = store {
            trusted = store.certificates(settings)?;
            trusted.retain(|der| x509(der).is_some());
            if trusted.is_empty() {
                return Err(store.error("contains no valid certificate"));
            }
            let authorities = trusted.iter().filter(|der| x509(der).is_some_and(|it| is_authority(&it)));
            roots.add_parsable_certificates(authorities.cloned());
        } else {
            let system = rustls_native_certs::load_native_certs();
            roots.add_parsable_certificates(system.certs);
            if roots.is_empty() {
                let why = system.errors.first().map(|error| format!(" ({error})")).unwrap_or_default();
                let prefix = settings.prefix;
                return Err(format!(
                    "the system has no root certificates{why}; set {prefix}truststore.location"
                ));
            }
        }
        let algorithms = provider.signature_verification_algorithms;
        let (store, verify_hostname) = (truststore(settings), settings.verify_hostname);
        Ok(Self { roots, trusted, store, verify_hostname, algorithms })
    }

    /// Replaces an error that does not name its cause with the flaw of a certificate, if one has any.
    fn diagnose(&self, error: Error, der: &CertificateDer<'_>, issuers: &[CertificateDer<'_>]) -> Error {
        use CertificateError::*;
        let Error::InvalidCertificate(
            BadSignature
            | UnsupportedSignatureAlgorithmContext { .. }
            | UnsupportedSignatureAlgorithmForPublicKeyContext { .. }
            | Other(_),
        ) = error
        else {
            return error;
        };
        let chain = [std::slice::from_ref(der), issuers].concat();
        flaws::find(&chain, &self.trusted, self.algorithms.all, &self.store).map_or(error, described)
    }

    /// Parses a certificate of X.509 version 1, if a trust store is configured.
    fn version_1<'a>(&self, der: &'a [u8]) -> Option<X509Certificate<'a>> {
        x509(der).filter(|it| {
            !self.trusted.is_empty() && it.version() == X509Version::V1 && it.extensions().is_empty()
        })
    }

    fn verify_chain(
        &self,
        der: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.trusted.iter().any(|trusted| trusted[..] == der[..]) {
            return check_dates(&x509(der).ok_or(CertificateError::BadEncoding)?, now);
        }
        let all = self.algorithms.all;
        let Some(leaf) = self.version_1(der) else {
            return verify_server_cert_signed_by_trust_anchor(
                &der.try_into()?,
                &self.roots,
                issuers,
                now,
                all,
            );
        };
        let mut named: Vec<_> =
            self.trusted.iter().filter_map(|der| x509(der)).filter(is_authority).collect();
        named.retain(|it| it.subject().as_raw() == leaf.issuer().as_raw() && is_unconstrained(it));
        let (signed, signature) = (leaf.tbs_certificate.as_ref(), &leaf.signature_value.data);
        match named.iter().any(|it| has_signed(it, all, signed, signature)) {
            true => check_dates(&leaf, now),
            false if named.is_empty() => Err(CertificateError::UnknownIssuer.into()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_name(
        &self,
        der: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
    ) -> Result<(), Error> {
        let Err(error) = der.try_into().and_then(|parsed| verify_server_name(&parsed, host)) else {
            return Ok(());
        };
        let Some(name) = x509(der).and_then(|leaf| common_name(&leaf)) else { return Err(error) };
        let mut authorities = self.trusted.iter().chain(issuers);
        if matches!(host, ServerName::DnsName(host) if name_matches(&name, host.as_ref()))
            && authorities.all(|der| x509(der).is_some_and(|it| is_unconstrained(&it)))
        {
            let why = "has the host name only as its common name; to accept that, name its CA's file in";
            let refusal = self.trusted.is_empty().then(|| described(format!("{why} {}", self.store)));
            return refusal.map_or(Ok(()), Err);
        }
        let presented = vec![format!("the common name {name}")];
        Err(CertificateError::NotValidForNameContext { expected: host.to_owned(), presented }.into())
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_chain(der, issuers, now).map_err(|error| self.diagnose(error, der, issuers))?;
        if self.verify_hostname {
            self.verify_name(der, issuers, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let scheme = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let algorithms = scheme.map_or(&[][..], |(_, algorithms)| algorithms);
        let verified = match self.version_1(der) {
            None => crypto::verify_tls12_signature(message, der, signed, &self.algorithms),
            Some(leaf) if has_signed(&leaf, algorithms, message, signed.signature()) => {
                Ok(HandshakeSignatureValid::assertion())
            }
            Some(_) => Err(CertificateError::BadSignature.into()),
        };
        verified.map_err(|error| self.diagnose(error, der, &[]))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verified = match self.version_1(der).map(|leaf| leaf.tbs_certificate.subject_pki.raw.into()) {
            None => crypto::verify_tls13_signature(message, der, signed, &self.algorithms),
            Some(key) => crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms),
        };
        verified.map_err(|error| self.diagnose(error, der, &[]))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// An error whose text continues "the server's certificate".
fn described(why: String) -> Error {
    CertificateError::Other(OtherError(Arc::new(Unusable(why)))).into()
}

/// Whether a trusted certificate may issue others. Version 1 cannot state that, so only self-issued ones count.
pub(super) fn is_authority(it: &X509Certificate<'_>) -> bool {
    it.is_ca() || it.version() == X509Version::V1 && it.subject().as_raw() == it.issuer().as_raw()
}

fn is_unconstrained(authority: &X509Certificate<'_>) -> bool {
    matches!(authority.name_constraints(), Ok(None))
}

fn has_signed(
    signer: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = signer.public_key().raw.into();
    webpki::RawPublicKeyEntity::try_from(&key)
        .is_ok_and(|key| algorithms.iter().any(|it| key.verify_signature(*it, message, signature).is_ok()))
}

fn check_dates(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
        now if now < certificate.validity().not_before.timestamp() => {
            Err(CertificateError::NotValidYet.into())
        }
        now if now > certificate.validity().not_after.timestamp() => Err(CertificateError::Expired.into()),
        _ => Ok(()),
    }
}

/// Returns the most specific common name, unless DNS names supersede it (RFC 2818).
fn common_name(leaf: &X509Certificate<'_>) -> Option<String> {
    let names = leaf.subject_alternative_name().ok()?.map_or(&[][..], |it| &it.value.general_names);
    if names.iter().any(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::Invalid(..))) {
        return None;
    }
    Some(leaf.subject().iter_common_name().last()?.as_str().ok()?.to_owned())
}

/// Compares a common name with a host name. A leading `*` stands for one label.
pub(super) fn name_matches(name: &str, host: &str) -> bool {
    let host = host.trim_end_matches('.');
    match name.strip_prefix("*.") {
        Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
        None => host.eq_ignore_ascii_case(name),
    }
}
