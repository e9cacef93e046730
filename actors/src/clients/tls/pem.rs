//! Reads PEM with any line breaks, or without any, as in the value of a property.

use base64ct::{Base64, Encoding};
use rustls::pki_types::PrivateKeyDer;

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
            (_, None) => {}
            _ if body.starts_with("Proc-Type:") => return Err(pkcs12::KEY_ENCRYPTION),
            ("PRIVATEKEY", _) => keys.push(PrivateKeyDer::Pkcs8(der()?.into())),
            ("RSAPRIVATEKEY", _) => keys.push(PrivateKeyDer::Pkcs1(der()?.into())),
            ("ECPRIVATEKEY", _) => keys.push(PrivateKeyDer::Sec1(der()?.into())),
            ("ENCRYPTEDPRIVATEKEY", Some(password)) => keys.push(pkcs12::decrypt_key(&der()?, password)?),
            _ => {}
        }
    }
    if keys.len() > 1 {
        return Err(Problem::Other("contains several private keys; keep only the client's"));
    }
    Ok(Entries { keys: keys.into_iter().map(|key| (key, certificates.clone())).collect(), certificates })
}
