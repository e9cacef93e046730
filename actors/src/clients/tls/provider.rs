//! Chooses the implementation of TLS's cryptography.
//!
//! Default features must enable neither of the providers that are built into rustls. An application that uses
//! the other one would then have both, and its own `ClientConfig::builder()` would panic.

use kafka_troupe_proto::config::TlsConfig;
use rustls::SupportedCipherSuite;
use rustls::crypto::CryptoProvider;

/// The process's default provider, or else ours, limited to the configured cipher suites.
pub(super) fn provider(settings: &TlsConfig) -> Result<CryptoProvider, String> {
    let mut provider = available().ok_or(
        "the default TLS provider does not support this processor; enable the feature `tls-ring` of \
         kafka-troupe",
    )?;

    if !settings.cipher_suites.is_empty() {
        let named = |name: &String| provider.cipher_suites.iter().find(|suite| iana_name(suite) == *name);
        provider.cipher_suites = settings.cipher_suites.iter().filter_map(named).copied().collect();
    }
    Ok(provider)
}

/// Makes aws-lc the process's default provider unless it has one. `zookeeper-client` uses the default, and
/// rustls would make the same choice for it, but panics instead if the program also contains ring.
#[cfg(feature = "zookeeper-secure")]
pub(crate) fn ensure_default_provider() {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
}

/// The error for settings that leave no cipher suite.
pub(super) fn no_cipher_suite(prefix: &str) -> String {
    let suites = available().map(|provider| provider.cipher_suites).unwrap_or_default();
    let supported = suites.iter().map(iana_name).collect::<Vec<_>>().join(", ");
    format!(
        "{prefix}cipher.suites and {prefix}enabled.protocols allow none of the supported suites: {supported}"
    )
}

fn iana_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

/// The process's default provider, or else ring if the feature `tls-ring` is on, or else Graviola.
fn available() -> Option<CryptoProvider> {
    let chosen = CryptoProvider::get_default().map(|installed| (**installed).clone());
    #[cfg(feature = "tls-ring")]
    #[allow(deprecated, reason = "ring lacks post-quantum key exchange, but runs on any processor")]
    let chosen = chosen.or_else(|| Some(rustls::crypto::ring::default_provider()));
    chosen.or_else(graviola)
}

/// Graviola, if the processor has the instructions without which it panics.
fn graviola() -> Option<CryptoProvider> {
    #[cfg(target_arch = "x86_64")]
    {
        use std::arch::is_x86_feature_detected as has;
        if has!("aes") && has!("pclmulqdq") && has!("bmi1") && has!("bmi2") && has!("adx") && has!("avx2") {
            return Some(rustls_graviola::default_provider());
        }
    }
    #[cfg(target_arch = "aarch64")]
    {
        use std::arch::is_aarch64_feature_detected as has;
        if has!("neon") && has!("aes") && has!("pmull") && has!("sha2") {
            return Some(rustls_graviola::default_provider());
        }
    }
    None
}
