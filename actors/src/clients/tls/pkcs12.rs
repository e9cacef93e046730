//! Reads PKCS12 stores and encrypted PKCS8 keys.

use p12_keystore::{CertificateBag, Pkcs12Archive, PrivateKeyBag, error::Error};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::store::{Chain, Entries, Problem};

pub(super) const KEY_ENCRYPTION: Problem = Problem::Other(
    "the private key's encryption is not supported; convert it with `openssl pkcs8 -topk8 -v2 aes256`",
);

pub(super) fn parse(bytes: &[u8], password: &str) -> Result<Entries, Problem> {
    let archive = Pkcs12Archive::from_pkcs12(bytes, password).map_err(|error| match error {
        Error::MacError(_) => Problem::StorePassword,
        _ => Problem::Other(
            "the PKCS12 store is damaged, uses an unsupported encoding, or has a separate key password; \
             rewrite it with `keytool -importkeystore`",
        ),
    })?;

    // Java marks its trusted certificates, and a key's own certificate counts too. OpenSSL marks none, so in
    // a store without keys all of them count.
    let is_trusted =
        |bag: &&CertificateBag| bag.trusted || bag.local_key_id.is_some() || archive.keys.is_empty();
    Ok(Entries {
        certificates: archive.certs.iter().filter(is_trusted).map(certificate).collect(),
        keys: archive.keys.iter().map(|bag| (key(bag), chain(bag, &archive.certs))).collect(),
    })
}

/// Returns the key's certificate, followed by its issuers.
fn chain(key: &PrivateKeyBag, bags: &[CertificateBag]) -> Chain {
    let id: Option<&[u8]> = key.local_key_id.as_ref().map(AsRef::as_ref);
    let mut next = bags.iter().find(|bag| bag.local_key_id.as_deref() == id);

    let mut chain = Chain::new();
    // A root is its own issuer, so the chain ends at the first repetition.
    while let Some(bag) = next.filter(|bag| !chain.contains(&certificate(bag))) {
        chain.push(certificate(bag));
        next = bags.iter().find(|issuer| issuer.cert.subject() == bag.cert.issuer());
    }
    chain
}

fn certificate(bag: &CertificateBag) -> CertificateDer<'static> {
    bag.cert.as_der().to_vec().into()
}

fn key(bag: &PrivateKeyBag) -> PrivateKeyDer<'static> {
    PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into())
}

/// Decrypts a PKCS8 key by wrapping it in a PKCS12 store (RFC 7292). Unlike the `pkcs8` crate, the PKCS12
/// reader bounds the cost of key derivation and supports PBE-SHA1-3DES, which is common in keys for Java
/// clients.
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, Problem> {
    const SEQUENCE: u8 = 0x30;
    const EXPLICIT: u8 = 0xa0;
    const OCTET_STRING: u8 = 0x04;
    const VERSION_3: &[u8] = b"\x02\x01\x03";
    const DATA_OID: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const SHROUDED_KEY_OID: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";

    // A store is a version and a list of safes, and a safe is a list of bags. This one has a single bag, with
    // the key.
    let typed = |oid: &[u8], value: &[u8]| der(SEQUENCE, &[oid, &der(EXPLICIT, value)].concat());
    let list_of = |item: &[u8]| typed(DATA_OID, &der(OCTET_STRING, &der(SEQUENCE, item)));
    let key_bag = typed(SHROUDED_KEY_OID, encrypted);
    let safe = list_of(&key_bag);
    let safes = list_of(&safe);
    let store = der(SEQUENCE, &[VERSION_3, &safes].concat());

    match Pkcs12Archive::from_pkcs12(&store, password) {
        Ok(archive) => archive.keys.first().map(key).ok_or(Problem::KeyPassword),
        Err(Error::UnsupportedEncryptionScheme | Error::InvalidParameters) => Err(KEY_ENCRYPTION),
        Err(_) => Err(Problem::KeyPassword),
    }
}

/// Encodes a tag, length and value.
fn der(tag: u8, value: &[u8]) -> Vec<u8> {
    /// A length below this takes one byte. For any other, the first byte is this flag plus the number of
    /// length bytes that follow.
    const LONG_FORM: u8 = 0x80;

    let size = value.len();
    if size < usize::from(LONG_FORM) {
        return [&[tag, size as u8], value].concat();
    }

    let length = &size.to_be_bytes()[size.leading_zeros() as usize / 8..];
    [&[tag, LONG_FORM | length.len() as u8], length, value].concat()
}
