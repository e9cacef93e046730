//! TLS settings. Files are only named here; a connection reads them.

use std::path::PathBuf;

use super::Secret;

/// TLS settings. The default trusts the system's roots, verifies the host name and presents no client
/// certificate.
///
/// For brokers, certificates are treated as follows:
///
/// - As in Java, a configured trust store may hold the broker's own certificate, and the common name counts
///   if a certificate has no DNS names.
/// - An X.509 version 1 certificate needs its direct issuer in the trust store.
/// - Unlike Java, rustls refuses a certificate with SHA-1, a NULL parameter in ECDSA, `CA:TRUE`, a critical
///   extension such as `certificatePolicies`, or a wildcard before a single label, such as
///   `*.kafka-headless`.
/// - The client's certificate is sent even if the broker does not list its issuer, where Java would connect
///   anonymously.
/// - A JKS or PKCS12 key store without a key causes a warning, and the client connects without a certificate.
///
/// # Cryptography
///
/// The cipher suites use ECDHE with AES-GCM or ChaCha20. CBC, DHE and RSA key exchange, and revocation checks
/// are not supported. The first of these providers applies:
///
/// 1. The default provider of rustls, if the application has installed one.
/// 2. ring, with the feature `tls-ring`. An application that also links aws-lc must then install a default
///    for its own use of rustls.
/// 3. Graviola, which does not affect the application's rustls. It needs x86-64 with AES, AVX2 and ADX, or
///    AArch64 with AES and SHA-2. On other processors the start fails.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsConfig {
    /// The trusted certificates, or `None` for the system's roots.
    pub truststore: Option<Store>,
    /// The client's private key and, unless `certificate_chain` is set, its certificates.
    pub keystore: Option<Store>,
    /// The client's certificates in PEM, if they are separate from the key.
    pub certificate_chain: Option<Store>,
    /// The password of the private key. If `None`, the key store's password applies.
    pub key_password: Option<Secret>,
    /// Whether the server's certificate must match its host name. The certificate chain is always verified.
    pub verify_hostname: bool,
    /// The allowed protocol versions.
    pub versions: Vec<TlsVersion>,
    /// The allowed cipher suites by their IANA names, or empty for all supported suites.
    pub cipher_suites: Vec<String>,
    /// The prefix of the properties, such as `ssl.` or `zookeeper.ssl.`, for error messages.
    pub prefix: &'static str,
}

impl Default for TlsConfig {
    fn default() -> Self {
        Self {
            truststore: None,
            keystore: None,
            certificate_chain: None,
            key_password: None,
            verify_hostname: true,
            versions: vec![TlsVersion::Tls12, TlsVersion::Tls13],
            cipher_suites: Vec::new(),
            prefix: "ssl.",
        }
    }
}

impl TlsConfig {
    /// Trusts the certificates in `store` instead of the system's roots.
    pub fn truststore(self, store: Store) -> Self {
        Self { truststore: Some(Store { setting: "TlsConfig::truststore", ..store }), ..self }
    }

    /// Authenticates the client with the private key and the certificates in `store`.
    pub fn keystore(self, store: Store) -> Self {
        Self { keystore: Some(Store { setting: "TlsConfig::keystore", ..store }), ..self }
    }

    /// Authenticates the client with certificates and a private key that are in separate PEM files or texts.
    pub fn client_certificate(self, chain: Store, key: Store) -> Self {
        let named = |store| Some(Store { setting: "TlsConfig::client_certificate", ..store });
        Self { certificate_chain: named(chain), keystore: named(key), ..self }
    }

    /// Sets the password of an encrypted private key.
    pub fn key_password(self, password: impl Into<Secret>) -> Self {
        Self { key_password: Some(password.into()), ..self }
    }

    /// Turns the host name check on or off. Without it, any holder of a trusted certificate can pose as the
    /// server.
    pub fn verify_hostname(self, verify_hostname: bool) -> Self {
        Self { verify_hostname, ..self }
    }

    /// Allows only these protocol versions.
    pub fn versions(self, versions: impl IntoIterator<Item = TlsVersion>) -> Self {
        Self { versions: versions.into_iter().collect(), ..self }
    }

    /// Allows only these cipher suites, given by IANA names such as `TLS_AES_256_GCM_SHA384`.
    pub fn cipher_suites(self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self { cipher_suites: names.into_iter().map(Into::into).collect(), ..self }
    }
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum TlsVersion {
    /// TLS 1.2.
    Tls12,
    /// TLS 1.3.
    Tls13,
}

/// Certificates or a private key in PEM, PKCS12 or JKS. The format is detected from the content.
///
/// | | Supported | Not supported |
/// |---|---|---|
/// | Trust stores | PEM, a directory of PEM files, DER, PKCS12, JKS | JCEKS, BCFKS, PKCS11 |
/// | Key stores | PEM, PKCS12, JKS | PKCS12 in BER encoding or with a separate key password |
/// | Keys | RSA with 2048 to 4096 bits, P-256, P-384, Ed25519 | DSA, P-521 |
/// | Encrypted PEM keys | PKCS8 with PBES2 or PBE-SHA1-3DES | `Proc-Type: 4,ENCRYPTED`; convert with `openssl pkcs8 -topk8 -v2 aes256` |
///
/// A file may have up to 16 MiB. While a changed file is unusable, Troupe logs a warning and keeps the
/// previous certificates. PEM may have any line breaks. OpenSSL's `TRUSTED CERTIFICATE` sections count unless
/// their trust settings exclude `serverAuth`.
///
/// With the feature `tls-pem` instead of `tls`, a JKS store, a PKCS12 store or an encrypted key fails the
/// start.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Store {
    /// Where the content is.
    pub source: StoreSource,
    /// The password of a PKCS12 or JKS file.
    pub password: Option<Secret>,
    /// The setting that names the store, for error messages.
    pub setting: &'static str,
}

impl Store {
    /// Names a PEM, PKCS12 or JKS file. New connections use the file's current content.
    pub fn file(path: impl Into<PathBuf>) -> Self {
        Self { source: StoreSource::File(path.into()), password: None, setting: "Store::file" }
    }

    /// Holds PEM text.
    pub fn pem(text: impl Into<Secret>) -> Self {
        Self { source: StoreSource::Pem(text.into()), password: None, setting: "Store::pem" }
    }

    /// Sets the password of a PKCS12 or JKS file.
    pub fn password(self, password: impl Into<Secret>) -> Self {
        Self { password: Some(password.into()), ..self }
    }
}

/// Where the content of a [`Store`] is.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreSource {
    /// A file or, for trusted certificates, also a directory of PEM files.
    File(PathBuf),
    /// PEM text. Line breaks may be missing, as they are in the value of a property.
    Pem(Secret),
}
