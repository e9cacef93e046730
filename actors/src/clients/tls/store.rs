//! Reads a store and detects its format. The configured type is no guide, since Java opens PKCS12 files as
//! JKS too.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::config::{Secret, Store, StoreSource, TlsConfig};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::certificate::X509Certificate;

use super::pem;
#[cfg(feature = "tls")]
use super::{jks, pkcs12};

/// The size limit of a store. All public root certificates together take 0.2 MiB.
const MAX_BYTES: usize = 16 << 20;

pub(super) type Chain = Vec<CertificateDer<'static>>;

/// The parsed content of a store.
#[derive(Default)]
pub(super) struct Entries {
    /// What the store trusts if it is a trust store. As in Java, a key entry contributes only its own
    /// certificate.
    pub(super) certificates: Chain,
    /// Each private key with its certificates.
    pub(super) keys: Vec<(PrivateKeyDer<'static>, Chain)>,
}

/// Why a store cannot be parsed. The text never quotes the content.
#[cfg_attr(not(feature = "tls"), expect(dead_code, reason = "nothing is decrypted"))]
pub(super) enum Problem {
    StorePassword,
    KeyPassword,
    Other(&'static str),
}

/// The bytes of a store.
#[derive(PartialEq)]
pub(super) struct Content {
    store: Store,
    bytes: Vec<u8>,
}

impl Content {
    pub(super) fn read(store: &Store) -> Result<Self, String> {
        let mut content = Self { store: store.clone(), bytes: Vec::new() };
        match &store.source {
            StoreSource::Pem(text) => content.bytes = text.expose().into(),
            StoreSource::File(path) => {
                if let Err(error) = read_path(path, &mut content.bytes) {
                    return Err(content.error(format!("cannot be read: {error}")));
                }
            }
            _ => return Err(content.error("this kind of store is not supported")),
        }
        Ok(content)
    }

    /// Prefixes `why` with the setting and the path.
    pub(super) fn error(&self, why: impl Display) -> String {
        match &self.store.source {
            StoreSource::File(path) => format!("{} ({}): {why}", self.store.setting, path.display()),
            _ => format!("{}: {why}", self.store.setting),
        }
    }

    /// Returns the certificates, of which there is at least one.
    pub(super) fn certificates(&self, settings: &TlsConfig) -> Result<Chain, String> {
        let certificates = self.parse(settings, None)?.certificates;
        if certificates.is_empty() { Err(self.error("contains no certificate")) } else { Ok(certificates) }
    }

    /// Returns the decrypted private keys with their certificates.
    pub(super) fn keys(&self, settings: &TlsConfig) -> Result<Vec<(PrivateKeyDer<'static>, Chain)>, String> {
        let password = settings.key_password.as_ref().or(self.store.password.as_ref());
        let password = password.map_or("", Secret::expose);
        Ok(self.parse(settings, Some(password))?.keys)
    }

    /// Whether this is a valid JKS or PKCS12 store without a private key.
    pub(super) fn is_keyless_java_store(&self, settings: &TlsConfig) -> bool {
        // JKS begins with 0xfeed. PKCS12 begins with a long DER sequence, but so does a single certificate.
        let is_java_store =
            matches!(self.bytes[..], [0xfe | 0x30, 0x80..=0xff, ..]) && x509(&self.bytes).is_none();
        is_java_store && self.keys(settings).is_ok_and(|keys| keys.is_empty())
    }

    /// Parses the store: as a key store if there is a `key_password`, and otherwise as a trust store, whose
    /// private keys are not needed.
    #[cfg_attr(not(feature = "tls"), expect(unused_variables, reason = "nothing is decrypted"))]
    fn parse(&self, settings: &TlsConfig, key_password: Option<&str>) -> Result<Entries, String> {
        let bytes = &self.bytes[..];
        let password = self.store.password.as_ref().map(Secret::expose);

        // 0xfeedfeed is the magic number of JKS. A DER sequence (0x30) is one certificate, or else PKCS12.
        let parsed = match bytes {
            #[cfg(feature = "tls")]
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::parse(bytes, password, key_password),
            [0x30, 0x80..=0x84, ..] if x509(bytes).is_some() => {
                Ok(Entries { certificates: vec![bytes.to_vec().into()], keys: Vec::new() })
            }
            #[cfg(not(feature = "tls"))]
            [0xfe, 0xed, 0xfe, 0xed, ..] | [0x30, 0x80..=0x84, ..] => Err(Problem::Other(
                "this build reads no JKS or PKCS12 store; use PEM files, or enable the feature `tls` of \
                 kafka-troupe",
            )),
            #[cfg(feature = "tls")]
            [0x30, 0x80..=0x84, ..] => pkcs12::parse(bytes, password.or(key_password).unwrap_or_default()),
            _ => pem::parse(bytes, key_password),
        };

        let prefix = settings.prefix;
        let kind = if key_password.is_some() { "keystore" } else { "truststore" };
        parsed.map_err(|problem| match problem {
            Problem::StorePassword => {
                self.error(format!("{prefix}{kind}.password is wrong or missing, or the file is damaged"))
            }
            Problem::KeyPassword => self
                .error(format!("cannot decrypt the private key: {prefix}key.password is wrong or missing")),
            Problem::Other(why) => self.error(why),
        })
    }
}

/// Parses a certificate without verifying it.
pub(super) fn x509(der: &[u8]) -> Option<X509Certificate<'_>> {
    x509_parser::parse_x509_certificate(der).ok().map(|(_, certificate)| certificate)
}

/// Reads a file, or the files of a directory as one PEM text.
fn read_path(path: &Path, bytes: &mut Vec<u8>) -> io::Result<()> {
    if !path.is_dir() {
        return read_file(path, bytes);
    }

    let mut paths = Vec::new();
    for entry in fs::read_dir(path)? {
        paths.push(entry?.path());
    }
    paths.shared_sort();

    for path in paths.iter().filter(|path| path.is_file()) {
        bytes.push(b'\n');
        read_file(path, bytes).map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
    }
    Ok(())
}

/// Appends a file to `bytes`. Fails if they then exceed [`MAX_BYTES`].
fn read_file(path: &Path, bytes: &mut Vec<u8>) -> io::Result<()> {
    // Opening a pipe can block forever, and a pipe cannot be read again for the next connection.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }

    // One byte more than the limit shows that the file is too large.
    let most = (MAX_BYTES + 1).saturating_sub(bytes.len());
    File::open(path)?.take(most as u64).read_to_end(bytes)?;
    if bytes.len() > MAX_BYTES {
        return Err(io::Error::other(format!("larger than {} MiB", MAX_BYTES >> 20)));
    }
    Ok(())
}
