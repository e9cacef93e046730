//! Reads PEM with any line breaks, or without any, as in the value of a property.

use base64ct::{Base64, Encoding};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{Any, FromDer};

#[cfg(feature = "tls")]
use super::pkcs12;
use super::store::{Entries, Problem};

const DAMAGED: Problem = Problem::Other("a PEM section is truncated or is not valid base64");

pub(super) fn parse(bytes: &[u8], key_password: Option<&str>) -> Result<Entries, Problem> {
    // keeping only visible ASCII removes white space, byte order marks and the padding of UTF-16
    let text: String = bytes.iter().copied().filter(u8::is_ascii_graphic).map(char::from).collect();
    // environment variables often hold escaped line breaks
    let text = text.replace("\\n", "").replace("\\r", "");
    let (_, sections) =
        text.split_once("-----BEGIN").ok_or(Problem::Other("not in PEM, PKCS12 or JKS format"))?;
    let (mut certificates, mut keys) = (Vec::new(), Vec::new());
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
                    "this build reads no encrypted key; decrypt it with `openssl pkey`, or enable the feature `tls` of \
                     kafka-troupe",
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
    Ok(Entries { keys: keys.into_iter().map(|key| (key, certificates.clone())).collect(), certificates })
}

/// Reads OpenSSL's `TRUSTED CERTIFICATE`: a certificate, then optional lists of its trusted and rejected uses. Returns
/// `None` if they rule out servers, as they do for the distrusted CAs in a system's bundle.
fn trusted_for_servers(der: &[u8]) -> Result<Option<CertificateDer<'static>>, Problem> {
    const TRUSTED: u8 = 0x30;
    const REJECTED: u8 = 0xa0;
    /// The encoded OIDs of serverAuth and anyExtendedKeyUsage.
    const SERVERS: [&[u8]; 2] = [b"\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x01", b"\x06\x04\x55\x1d\x25\x00"];
    let next = |bytes| Any::from_der(bytes).map(|(rest, value)| (value.data, rest)).map_err(|_| DAMAGED);
    let (_, settings) = next(der)?;
    let mut fields = if settings.is_empty() { settings } else { next(settings)?.0 };
    while let Some(&tag) = fields.first() {
        let (uses, rest) = next(fields)?;
        let has_servers = SERVERS.iter().any(|oid| uses.windows(oid.len()).any(|it| it == *oid));
        if matches!((tag, has_servers), (TRUSTED, false) | (REJECTED, true)) {
            return Ok(None);
        }
        fields = rest;
    }
    Ok(Some(der[..der.len() - settings.len()].to_vec().into()))
}
