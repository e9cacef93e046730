//! Reads `ssl.*` and `zookeeper.ssl.*`.

use super::{Read, Reader, Value};
use crate::config::security::keys::{RESTRICTED_TLS, RESTRICTED_ZOOKEEPER_TLS};
use crate::config::{ConfigError, Store, StoreSource, TlsConfig, TlsVersion};
use crate::secrets::sets_a_secret;

/// The prefix of the TLS properties for ZooKeeper.
pub(super) const ZOOKEEPER_PREFIX: &str = "zookeeper.ssl.";
const TLS_13_SUITES: [&str; 3] =
    ["TLS_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256", "TLS_CHACHA20_POLY1305_SHA256"];

impl Reader<'_> {
    /// Reads the TLS properties that start with `prefix`, which is `ssl.` or [`ZOOKEEPER_PREFIX`].
    pub(super) fn tls(&mut self, prefix: &'static str) -> Read<TlsConfig> {
        self.check_restricted(if prefix == ZOOKEEPER_PREFIX {
            RESTRICTED_ZOOKEEPER_TLS
        } else {
            RESTRICTED_TLS
        })?;
        let key = |name: &str| format!("{prefix}{name}");

        let keystore = self.java_store(&key("keystore"), "key")?;
        let certificate_chain =
            self.store(&key("certificate.location"), &key("keystore.certificate.chain"))?;
        check_client_certificate(keystore.as_ref(), certificate_chain.as_ref())?;

        let truststore = self.java_store(&key("truststore"), "certificates")?;
        let key_password = self.get(&key("key.password"))?.map(Value::secret).transpose()?;
        let verify_hostname = match self.get_even_if_empty(&key("endpoint.identification.algorithm"))? {
            Some(algorithm) => verifies_hostname(algorithm)?,
            None => true,
        };

        let versions = self.versions(prefix)?;
        let cipher_suites = match self.get(&key("cipher.suites"))? {
            Some(list) => cipher_suites(list)?,
            None => Vec::new(),
        };

        Ok(TlsConfig {
            truststore,
            keystore,
            certificate_chain,
            key_password,
            verify_hostname,
            versions,
            cipher_suites,
            prefix,
        })
    }

    /// Reads the store in `<name>.location` or the PEM text in `<name>.<inline>`, with its type and password.
    fn java_store(&mut self, name: &str, inline: &str) -> Read<Option<Store>> {
        if let Some(kind) = self.get(&format!("{name}.type"))?
            && !["JKS", "PKCS12", "PEM"].iter().any(|known| kind.text.eq_ignore_ascii_case(known))
        {
            return Err(
                kind.invalid("only JKS, PKCS12 and PEM are supported; convert the store with keytool")
            );
        }

        let store = self.store(&format!("{name}.location"), &format!("{name}.{inline}"))?;
        if store.is_none() && name == "ssl.keystore" {
            // librdkafka ignores `ssl.keystore.password` without a key store, so that is no error here.
            return Ok(None);
        }

        let password = self.get(&format!("{name}.password"))?;
        match (store, password) {
            (Some(store), password) => {
                let password = password.map(Value::secret).transpose()?;
                Ok(Some(Store { password, ..store }))
            }
            // Java refuses this too. Carrying on would trust the system's roots instead of the intended
            // store.
            (None, Some(password)) => {
                let why = format!("the store is missing; set {name}.location, or remove the password");
                Err(password.invalid(why))
            }
            (None, None) => Ok(None),
        }
    }

    /// Reads a store from the path in the property `location`, or from the PEM text in the property `inline`.
    pub(super) fn store(&mut self, location: &str, inline: &str) -> Read<Option<Store>> {
        // `probe` is librdkafka's word for the system's roots.
        let is_probe = |file: &Value| file.key.ends_with(".ca.location") && file.text == "probe";
        let file = self.get(location)?.filter(|file| !is_probe(file));
        let pem = self.get(inline)?;

        match (file, pem) {
            (Some(file), Some(pem)) => {
                Err(pem.invalid(format!("conflicts with {}; set only one of them", file.key)))
            }
            (Some(file), None) if sets_a_secret(&file.text) => {
                Err(file.invalid("expected a path, but found a secret"))
            }
            (Some(file), None) => Ok(Some(Store { setting: file.key, ..Store::file(file.text) })),
            (None, Some(pem)) if !pem.text.contains("-----END") => {
                Err(pem.invalid("expected PEM text; every line but the last must end with `\\`"))
            }
            (None, Some(pem)) => Ok(Some(Store { setting: pem.key, ..Store::pem(pem.text) })),
            (None, None) => Ok(None),
        }
    }

    /// Reads the allowed versions: those in `<prefix>enabled.protocols`, limited by `<prefix>protocol`.
    ///
    /// For brokers, `protocol` is the highest version if it is among the enabled ones. For ZooKeeper, it is
    /// the only version, unless there is a list.
    fn versions(&mut self, prefix: &str) -> Read<Vec<TlsVersion>> {
        let mut versions = TlsConfig::default().versions;

        let enabled = self.get(&format!("{prefix}enabled.protocols"))?;
        if let Some(list) = &enabled {
            versions.retain(|known| list.text.split(',').any(|name| version(name) == Some(*known)));
            if versions.is_empty() {
                return Err(list.invalid("the list must contain TLSv1.2 or TLSv1.3"));
            }
        }

        let Some(protocol) = self.get(&format!("{prefix}protocol"))? else { return Ok(versions) };
        match version(&protocol.text) {
            Some(_) if prefix == ZOOKEEPER_PREFIX && enabled.is_some() => {}
            Some(only) if prefix == ZOOKEEPER_PREFIX => versions.retain(|allowed| *allowed == only),
            Some(highest) if versions.contains(&highest) => versions.retain(|allowed| *allowed <= highest),
            Some(_) => {}
            // These two names stand for no particular version.
            None if ["TLS", "SSL"].iter().any(|any| protocol.text.eq_ignore_ascii_case(any)) => {}
            None => {
                return Err(
                    protocol.invalid("expected TLS, TLSv1.2 or TLSv1.3; older versions are not supported")
                );
            }
        }

        Ok(versions)
    }
}

/// Refuses certificates without their private key, and the PEM text of a key without its certificates.
fn check_client_certificate(keystore: Option<&Store>, certificate_chain: Option<&Store>) -> Read<()> {
    match (keystore, certificate_chain) {
        (None, Some(chain)) => {
            let why = "the private key is missing; set ssl.keystore.key or ssl.key.location";
            Err(ConfigError::invalid(chain.setting, why))
        }
        (Some(Store { source: StoreSource::Pem(pem), setting, .. }), None)
            if !pem.expose().contains("CERTIFICATE") =>
        {
            let why = "the certificate is missing; set ssl.keystore.certificate.chain";
            Err(ConfigError::invalid(setting, why))
        }
        _ => Ok(()),
    }
}

fn version(name: &str) -> Option<TlsVersion> {
    match name.trim().to_ascii_lowercase().as_str() {
        "tlsv1.2" => Some(TlsVersion::Tls12),
        "tlsv1.3" => Some(TlsVersion::Tls13),
        _ => None,
    }
}

fn verifies_hostname(value: Value) -> Read<bool> {
    // ZooKeeper's own property is a boolean, and Kafka's names an algorithm.
    if value.key.ends_with("hostnameVerification") {
        return value.parse("true or false");
    }

    match value.text.to_ascii_lowercase().as_str() {
        "https" | "ldaps" => Ok(true),
        "" | "none" => Ok(false),
        _ => {
            Err(value.invalid("expected https, or an empty value without quotes to skip the host name check"))
        }
    }
}

/// Returns the IANA names of a list of cipher suites, which may use IANA's names or OpenSSL's.
fn cipher_suites(list: Value) -> Read<Vec<String>> {
    let mut suites = Vec::new();
    for name in list.text.split([',', ':']).map(str::trim).filter(|name| !name.is_empty()) {
        if !is_suite_name(name) {
            return Err(list.invalid(
                "expected names of cipher suites; OpenSSL's groups and operators are not supported",
            ));
        }
        suites.push(iana_name(name));
    }

    // As in OpenSSL, a list of OpenSSL names does not restrict TLS 1.3.
    let has_iana_names = list.text.contains('_');
    if !suites.is_empty() && !has_iana_names {
        suites.extend(TLS_13_SUITES.map(str::to_owned));
    }

    Ok(suites)
}

/// Whether a word names one suite, unlike OpenSSL's groups such as `HIGH` and operators such as `-RC4-MD5`.
fn is_suite_name(word: &str) -> bool {
    let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'));
    is_plain && word.contains(['_', '-']) && !word.starts_with('-')
}

/// Translates an OpenSSL name as far as the supported suites need it, and returns an IANA name unchanged.
///
/// For example, `ECDHE-RSA-AES128-GCM-SHA256` becomes `TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`.
fn iana_name(name: &str) -> String {
    if !name.contains('-') {
        return name.to_owned();
    }

    let translated = name
        .replace("-AES", "-WITH-AES-")
        .replace("CHACHA20-POLY1305", "WITH-CHACHA20-POLY1305-SHA256")
        .replace('-', "_");
    format!("TLS_{translated}")
}
