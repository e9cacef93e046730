//! Reads PEM with any line breaks, or without any, as in the value of a property.

use base64ct::{Base64, Encoding};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{Any, FromDer};

#[cfg(feature = "tls")]
use super::pkcs12;
use super::store::{Entries, Problem};

const DAMAGED: Problem = Problem::Other("a PEM section is truncated or is not valid base64");

/// Parses the sections of a PEM text. Private keys are read only if there is a `key_password`.
pub(super) fn parse(bytes: &[u8], key_password: Option<&str>) -> Result<Entries, Problem> {
    let text = without_white_space(bytes);
    let (_, sections) =
        text.split_once("-----BEGIN").ok_or(Problem::Other("not in PEM, PKCS12 or JKS format"))?;

    let mut certificates = Vec::new();
    let mut keys = Vec::new();
    for section in sections.split("-----BEGIN") {
        let (label, rest) = section.split_once("-----").ok_or(DAMAGED)?;
        let (body, _) = rest.split_once("-----END").ok_or(DAMAGED)?;
        let der = || Base64::decode_vec(body).map_err(|_| DAMAGED);

        match (label, key_password) {
            ("CERTIFICATE" | "X509CERTIFICATE", _) => certificates.push(der()?.into()),
            ("TRUSTEDCERTIFICATE", _) => certificates.extend(trusted_for_servers(&der()?)?),
            (_, None) => {}
            #[cfg(not(feature = "tls"))]
            _ if label == "ENCRYPTEDPRIVATEKEY" || body.starts_with("Proc-Type:") => {
                return Err(Problem::Other(
                    "this build reads no encrypted key; decrypt it with `openssl pkey`, or enable the \
                     feature `tls` of kafka-troupe",
                ));
            }
            #[cfg(feature = "tls")]
            _ if body.starts_with("Proc-Type:") => return Err(pkcs12::KEY_ENCRYPTION),
            ("PRIVATEKEY", _) => keys.push(PrivateKeyDer::Pkcs8(der()?.into())),
            ("RSAPRIVATEKEY", _) => keys.push(PrivateKeyDer::Pkcs1(der()?.into())),
            ("ECPRIVATEKEY", _) => keys.push(PrivateKeyDer::Sec1(der()?.into())),
            #[cfg(feature = "tls")]
            ("ENCRYPTEDPRIVATEKEY", Some(password)) => keys.push(pkcs12::decrypt_key(&der()?, password)?),
            _ => {}
        }
    }

    if certificates.is_empty() && text.contains("-----BEGINTRUSTED") {
        return Err(Problem::Other("no TRUSTED CERTIFICATE in it is trusted for serverAuth"));
    }
    if keys.len() > 1 {
        return Err(Problem::Other("contains several private keys; keep only the client's"));
    }

    let keys = keys.into_iter().map(|key| (key, certificates.clone())).collect();
    Ok(Entries { certificates, keys })
}

/// Removes all white space, also within labels: `PRIVATE KEY` becomes `PRIVATEKEY`.
fn without_white_space(bytes: &[u8]) -> String {
    // Keeping only visible ASCII also removes byte order marks and the padding of UTF-16.
    let text: String = bytes.iter().copied().filter(u8::is_ascii_graphic).map(char::from).collect();

    // Environment variables often hold escaped line breaks.
    text.replace("\\n", "").replace("\\r", "")
}

/// Reads OpenSSL's `TRUSTED CERTIFICATE`: a certificate, then optional lists of its trusted and rejected
/// uses. Returns `None` if they rule out servers, as they do for the distrusted CAs in a system's bundle.
fn trusted_for_servers(der: &[u8]) -> Result<Option<CertificateDer<'static>>, Problem> {
    const TRUSTED: u8 = 0x30;
    const REJECTED: u8 = 0xa0;
    /// The encoded OIDs of serverAuth and anyExtendedKeyUsage.
    const SERVERS: [&[u8]; 2] = [b"\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x01", b"\x06\x04\x55\x1d\x25\x00"];

    // `from_der` returns the remaining bytes first, and then the value.
    let (settings, _certificate) = Any::from_der(der).map_err(|_| DAMAGED)?;
    let mut fields = settings;
    if !settings.is_empty() {
        let (_, sequence) = Any::from_der(settings).map_err(|_| DAMAGED)?;
        fields = sequence.data;
    }

    while let Some(&tag) = fields.first() {
        let (rest, uses) = Any::from_der(fields).map_err(|_| DAMAGED)?;
        let has_servers = SERVERS.iter().any(|oid| uses.data.windows(oid.len()).any(|bytes| bytes == *oid));
        let rules_out_servers = (tag == TRUSTED && !has_servers) || (tag == REJECTED && has_servers);
        if rules_out_servers {
            return Ok(None);
        }
        fields = rest;
    }

    let certificate = &der[..der.len() - settings.len()];
    Ok(Some(certificate.to_vec().into()))
}
