//! Verifies server certificates.
//!
//! With the system's roots, the rules are exactly those of rustls. A configured trust store also allows three
//! things that Java accepts and that private Kafka clusters rely on:
//!
//! * The server's own certificate is in the trust store.
//! * The certificate is X.509 version 1, as `openssl x509 -req` writes it, and its direct issuer is in the
//!   trust store.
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
    /// The authorities that may issue certificates.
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
        let trusted = match store {
            Some(store) => valid_certificates(store, settings)?,
            None => Chain::new(),
        };
        let roots = if store.is_some() { authorities_among(&trusted) } else { system_roots(settings)? };

        Ok(Self {
            roots,
            trusted,
            store: truststore(settings),
            verify_hostname: settings.verify_hostname,
            algorithms: provider.signature_verification_algorithms,
        })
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

    /// Parses `der` if the special rules for X.509 version 1 apply: it has that version, and a trust store is
    /// configured.
    fn version_1<'a>(&self, der: &'a [u8]) -> Option<X509Certificate<'a>> {
        let certificate = x509(der)?;
        let is_version_1 = certificate.version() == X509Version::V1 && certificate.extensions().is_empty();
        (is_version_1 && self.has_truststore()).then_some(certificate)
    }

    fn has_truststore(&self) -> bool {
        !self.trusted.is_empty()
    }

    /// Checks that the server's certificate `der` is trusted, and valid at `now`.
    fn verify_chain(
        &self,
        der: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let is_in_truststore = self.trusted.iter().any(|trusted| trusted[..] == der[..]);
        if is_in_truststore {
            let leaf = x509(der).ok_or(CertificateError::BadEncoding)?;
            return check_dates(&leaf, now);
        }

        if let Some(leaf) = self.version_1(der) {
            return self.verify_version_1(&leaf, now);
        }

        let leaf = der.try_into()?;
        verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, issuers, now, self.algorithms.all)
    }

    /// Checks that an authority of the trust store without name constraints has signed `leaf` directly, and
    /// that `leaf` is valid at `now`.
    fn verify_version_1(&self, leaf: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
        let mut issuers: Vec<_> =
            self.trusted.iter().filter_map(|der| x509(der)).filter(is_authority).collect();
        issuers
            .retain(|issuer| issuer.subject().as_raw() == leaf.issuer().as_raw() && is_unconstrained(issuer));
        if issuers.is_empty() {
            return Err(CertificateError::UnknownIssuer.into());
        }

        let signed = leaf.tbs_certificate.as_ref();
        let signature = &leaf.signature_value.data;
        if !issuers.iter().any(|issuer| has_signed(issuer, self.algorithms.all, signed, signature)) {
            return Err(CertificateError::BadSignature.into());
        }

        check_dates(leaf, now)
    }

    /// Checks that the server's certificate `der` names `host`, if necessary by its common name.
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

        let names_host = matches!(host, ServerName::DnsName(host) if name_matches(&name, host.as_ref()));
        if !names_host || !self.are_all_unconstrained(issuers) {
            let presented = vec![format!("the common name {name}")];
            return Err(
                CertificateError::NotValidForNameContext { expected: host.to_owned(), presented }.into()
            );
        }

        if !self.has_truststore() {
            let why = "has the host name only as its common name; to accept that, name its CA's file in";
            return Err(described(format!("{why} {}", self.store)));
        }
        Ok(())
    }

    /// Whether all trusted certificates and all `issuers` can be parsed, and have no name constraints.
    fn are_all_unconstrained(&self, issuers: &[CertificateDer<'_>]) -> bool {
        let mut authorities = self.trusted.iter().chain(issuers);
        authorities.all(|der| x509(der).is_some_and(|authority| is_unconstrained(&authority)))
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
        let verified = match self.version_1(der) {
            None => crypto::verify_tls13_signature(message, der, signed, &self.algorithms),
            Some(leaf) => {
                let key = leaf.tbs_certificate.subject_pki.raw.into();
                crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
            }
        };
        verified.map_err(|error| self.diagnose(error, der, &[]))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The certificates of a trust store that can be parsed. Fails if there are none.
fn valid_certificates(store: &Content, settings: &TlsConfig) -> Result<Chain, String> {
    let mut certificates = store.certificates(settings)?;
    certificates.retain(|der| x509(der).is_some());
    if certificates.is_empty() {
        return Err(store.error("contains no valid certificate"));
    }
    Ok(certificates)
}

fn authorities_among(trusted: &[CertificateDer<'static>]) -> RootCertStore {
    let authorities =
        trusted.iter().filter(|der| x509(der).is_some_and(|certificate| is_authority(&certificate)));

    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.cloned());
    roots
}

/// The operating system's root certificates. Fails if there are none.
fn system_roots(settings: &TlsConfig) -> Result<RootCertStore, String> {
    let system = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(system.certs);

    if roots.is_empty() {
        let why = system.errors.first().map(|error| format!(" ({error})")).unwrap_or_default();
        let prefix = settings.prefix;
        return Err(format!("the system has no root certificates{why}; set {prefix}truststore.location"));
    }
    Ok(roots)
}

/// An error whose text continues "the server's certificate".
fn described(why: String) -> Error {
    CertificateError::Other(OtherError(Arc::new(Unusable(why)))).into()
}

/// Whether a trusted certificate may issue others. Version 1 cannot state that, so only self-issued ones
/// count.
pub(super) fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    let is_self_issued = certificate.subject().as_raw() == certificate.issuer().as_raw();
    certificate.is_ca() || (certificate.version() == X509Version::V1 && is_self_issued)
}

fn is_unconstrained(authority: &X509Certificate<'_>) -> bool {
    matches!(authority.name_constraints(), Ok(None))
}

/// Whether the key of `signer` verifies `signature` with any of the algorithms.
fn has_signed(
    signer: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = signer.public_key().raw.into();
    let Ok(key) = webpki::RawPublicKeyEntity::try_from(&key) else { return false };

    algorithms.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
}

fn check_dates(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let validity = certificate.validity();

    if now < validity.not_before.timestamp() {
        Err(CertificateError::NotValidYet.into())
    } else if now > validity.not_after.timestamp() {
        Err(CertificateError::Expired.into())
    } else {
        Ok(())
    }
}

/// Returns the most specific common name, unless DNS names supersede it (RFC 2818).
fn common_name(leaf: &X509Certificate<'_>) -> Option<String> {
    let extension = leaf.subject_alternative_name().ok()?;
    let names = extension.map_or(&[][..], |extension| &extension.value.general_names);
    if names.iter().any(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::Invalid(..))) {
        return None;
    }

    let most_specific = leaf.subject().iter_common_name().last()?;
    most_specific.as_str().ok().map(str::to_owned)
}

/// Compares a common name with a host name. A leading `*` stands for one label.
pub(super) fn name_matches(name: &str, host: &str) -> bool {
    let host = host.trim_end_matches('.');
    match name.strip_prefix("*.") {
        Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
        None => host.eq_ignore_ascii_case(name),
    }
}
