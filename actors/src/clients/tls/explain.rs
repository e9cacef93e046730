//! Describes TLS failures by their cause and the setting to check.

use std::io;
use std::sync::atomic::Ordering::Relaxed;

use rustls::{AlertDescription as Alert, CertificateError, Error, InvalidMessage};
use x509_parser::time::ASN1Time;

use super::{TlsClient, Unusable};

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
             {prefix}enabled.protocols and {prefix}cipher.suites"
        );
        let why = match cause.downcast_ref()? {
            Error::InvalidCertificate(error) => self.server_certificate(error),
            Error::InvalidMessage(
                InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
            ) => {
                let setting = if prefix == "ssl." { " and security.protocol" } else { "" };
                format!("the port does not use TLS; check the port{setting}")
            }
            Error::PeerIncompatible(_)
            | Error::AlertReceived(Alert::ProtocolVersion | Alert::InsufficientSecurity) => incompatible,
            Error::AlertReceived(Alert::HandshakeFailure) => {
                format!("{incompatible}. Otherwise, {}", self.client_certificate())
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
            ) => format!("{} (alert {alert:?})", self.client_certificate()),
            _ => return None,
        };
        Some(format!("TLS handshake failed: {why}"))
    }

    pub(super) fn client_certificate(&self) -> String {
        let settings = &self.0.settings;
        let Some(store) = settings.certificate_chain.as_ref().or(settings.keystore.as_ref()) else {
            return format!(
                "the server requires a client certificate; set {}keystore.location",
                settings.prefix
            );
        };
        let setting = store.setting;
        match ASN1Time::from_timestamp(self.0.identity_expires.load(Relaxed)) {
            Ok(end) if end < ASN1Time::now() => {
                format!("the client certificate in {setting} expired on {end}; renew it")
            }
            _ => format!(
                "the server refused the client certificate in {setting}; check that it trusts the issuer"
            ),
        }
    }

    fn server_certificate(&self, error: &CertificateError) -> String {
        use CertificateError::*;
        let prefix = self.0.settings.prefix;
        let store = match &self.0.settings.truststore {
            Some(store) => store.setting.to_owned(),
            None => format!("{prefix}truststore.location (not set, so the system's roots apply)"),
        };
        let unknown = format!("is signed by an unknown CA; add its issuer to {store}");
        let why = match error {
            UnknownIssuer => unknown,
            Other(other) if other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity) => {
                format!("is self-signed or a CA's own certificate; add it to {store}")
            }
            Other(other) if other.0.downcast_ref() == Some(&webpki::Error::UnsupportedCertVersion) => unknown,
            Expired | ExpiredContext { .. } => {
                "has expired; renew it in the server's ssl.keystore.location, or correct this host's clock"
                    .to_owned()
            }
            NotValidYet | NotValidYetContext { .. } => "is not valid yet; check this host's clock".to_owned(),
            NotValidForName | NotValidForNameContext { .. } => {
                let remedy = match prefix {
                    // the check cannot be turned off for ZooKeeper
                    "zookeeper.ssl." => " in zookeeper.connect".to_owned(),
                    _ => format!(
                        ", or set {prefix}endpoint.identification.algorithm to an empty value to skip this check"
                    ),
                };
                format!(
                    "does not match the host name: {error}; connect by one of its subject alternative names{remedy}"
                )
            }
            UnsupportedSignatureAlgorithmContext { .. } => {
                format!("has an unsupported signature, such as SHA-1; reissue it, or add it to {store}")
            }
            _ => format!("cannot be verified against {store}: {error}"),
        };
        format!("the server's certificate {why}")
    }
}
