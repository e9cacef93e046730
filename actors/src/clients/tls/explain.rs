//! Describes TLS failures by their cause and the setting to check.

use std::fmt::Debug;
use std::io;
use std::sync::atomic::Ordering::Relaxed;

use kafka_troupe_proto::config::TlsConfig;
use rustls::{AlertDescription as Alert, CertificateError, Error, InvalidMessage};
use x509_parser::time::ASN1Time;

use super::flaws::KEYS;
use super::verifier::name_matches;
use super::{NO_IDENTITY, TlsClient, Unusable};

impl TlsClient {
    /// Describes an error that certificates or settings have caused. Returns `None` if a retry may succeed.
    pub(crate) fn explain(&self, error: &io::Error) -> Option<String> {
        let cause = error.get_ref()?;
        if let Some(Unusable(why)) = cause.downcast_ref() {
            return Some(why.clone());
        }

        let prefix = self.0.settings.prefix;
        let incompatible = format!(
            "the server has no TLS version, cipher suite or key type in common with this client; check \
             {prefix}enabled.protocols and {prefix}cipher.suites, and that the server's key is {KEYS}"
        );

        let why = match cause.downcast_ref()? {
            Error::InvalidCertificate(error) => self.explain_server_certificate(error),
            Error::InvalidMessage(
                InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
            ) => {
                let setting = if prefix == "ssl." { " and security.protocol" } else { "" };
                format!("the port does not use TLS; check the port{setting}")
            }
            Error::PeerIncompatible(_)
            | Error::AlertReceived(Alert::ProtocolVersion | Alert::InsufficientSecurity) => incompatible,
            Error::AlertReceived(Alert::HandshakeFailure) => {
                format!("{incompatible}. Otherwise, {}", self.explain_client_certificate())
            }
            Error::AlertReceived(
                alert @ (Alert::BadCertificate
                | Alert::CertificateRequired
                | Alert::CertificateUnknown
                | Alert::CertificateExpired
                | Alert::CertificateRevoked
                | Alert::UnsupportedCertificate
                | Alert::UnknownCA
                | Alert::DecryptError
                | Alert::AccessDenied),
            ) => format!("{} (alert: {})", self.explain_client_certificate(), words(alert)),
            _ => return None,
        };
        Some(format!("TLS handshake failed: {why}"))
    }

    /// Says why the server has probably refused the client, judging by the client's own certificate.
    pub(super) fn explain_client_certificate(&self) -> String {
        let settings = &self.0.settings;
        let Some(store) = settings.certificate_chain.as_ref().or(settings.keystore.as_ref()) else {
            return format!(
                "the server requires a client certificate; set {}keystore.location",
                settings.prefix
            );
        };

        let setting = store.setting;
        let expires = self.0.identity_expires.load(Relaxed);
        if expires == NO_IDENTITY {
            return format!(
                "the server requires a client certificate, but {setting} contains no private key"
            );
        }

        match ASN1Time::from_timestamp(expires) {
            Ok(end) if end < ASN1Time::now() => {
                format!("the client certificate in {setting} expired on {end}; renew it")
            }
            _ => format!(
                "the server refused the client certificate in {setting}; check that it trusts the issuer"
            ),
        }
    }

    /// Says why the server's certificate was refused, and what to do about it.
    fn explain_server_certificate(&self, error: &CertificateError) -> String {
        use CertificateError::*;

        let store = truststore(&self.0.settings);
        let why = match error {
            UnknownIssuer => format!("is signed by an unknown CA; add its issuer to {store}"),
            BadSignature => format!(
                "has a signature that does not match; check that its issuer's current certificate is in \
                 {store}"
            ),
            Other(other) => match other.0.downcast_ref() {
                Some(webpki::Error::CaUsedAsEndEntity) => format!("is self-signed; add it to {store}"),
                Some(webpki::Error::UnsupportedCertVersion) => {
                    format!("or its issuer is X.509 version 1; add its direct issuer to {store}")
                }
                Some(error) => format!("cannot be verified against {store}: {}", words(error)),
                None => other.0.to_string(),
            },
            Expired | ExpiredContext { .. } => {
                "has expired; renew it in the server's ssl.keystore.location, or correct this host's clock"
                    .to_owned()
            }
            NotValidYet | NotValidYetContext { .. } => "is not valid yet; check this host's clock".to_owned(),
            NotValidForNameContext { expected, presented } => {
                name_mismatch(&expected.to_str(), presented, self.0.settings.prefix)
            }
            InvalidPurposeContext { .. } => {
                "is not issued for servers; add serverAuth to its extended key usage".to_owned()
            }
            _ => format!("cannot be verified against {store}: {}", words(error)),
        };
        format!("the server's certificate {why}")
    }
}

/// Describes a certificate whose `presented` names do not match `host`. `prefix` is that of the TLS settings.
fn name_mismatch(host: &str, presented: &[String], prefix: &str) -> String {
    // webpki writes `DnsName("a.b")` and `IpAddress(1.2.3.4)`.
    let names = presented.iter().map(|name| name.trim_end_matches(['"', ')']));
    let names: Vec<_> = names.filter_map(|name| name.rsplit(['"', '(']).next()).collect();

    // If a name matches by our own rule, it is a wildcard that webpki refuses, such as `*.local`.
    let has_refused_wildcard = names.iter().any(|name| name_matches(name, host));
    let remedy = if has_refused_wildcard {
        ". A wildcard needs two labels after its `*`".to_owned()
    } else if prefix == "zookeeper.ssl." {
        // The check cannot be turned off for ZooKeeper.
        ", or use one of them in zookeeper.connect".to_owned()
    } else {
        format!(
            ", or connect by one of them. As a last resort, an empty \
             {prefix}endpoint.identification.algorithm skips this check"
        )
    };

    let names = names.join(", ");
    format!(
        "does not match the host name {host} (it names: {names}); add the host to its subject alternative \
         names{remedy}"
    )
}

/// Names the setting of the trust store.
pub(super) fn truststore(settings: &TlsConfig) -> String {
    match &settings.truststore {
        Some(store) => store.setting.to_owned(),
        None => format!("{}truststore.location (not set, so the system's roots apply)", settings.prefix),
    }
}

/// Writes the name of an enum's variant as words. Many errors of rustls and webpki have no other description.
///
/// For example, `UnknownCA` becomes "unknown ca".
pub(super) fn words(variant: impl Debug) -> String {
    let name = format!("{variant:?}").replace("CA", "Ca");

    let mut words = String::new();
    for letter in name.chars().take_while(char::is_ascii_alphanumeric) {
        if letter.is_uppercase() {
            words.push(' ');
        }
        words.extend(letter.to_lowercase());
    }

    // The first capital has added a leading space.
    words.chars().skip(1).collect()
}
