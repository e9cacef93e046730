//! Reads `ssl.*` and `zookeeper.ssl.*`.

use super::{Read, Reader, Value};
use crate::config::security::keys::{RESTRICTED_TLS, RESTRICTED_ZOOKEEPER_TLS};
use crate::config::{ConfigError, Store, StoreSource, TlsConfig, TlsVersion};
use crate::secrets::sets_a_secret;

pub(super) const ZOOKEEPER: &str = "zookeeper.ssl.";
const TLS_13_SUITES: [&str; 3] =
    ["TLS_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256", "TLS_CHACHA20_POLY1305_SHA256"];

impl Reader<'_> {
    pub(super) fn tls(&mut self, prefix: &'static str) -> Read<TlsConfig> {
        self.refuse(if prefix == ZOOKEEPER { RESTRICTED_ZOOKEEPER_TLS } else { RESTRICTED_TLS })?;
        let key = |name: &str| format!("{prefix}{name}");
        let keystore = self.java_store(&key("keystore"), "key")?;
        let certificate_chain =
            self.store(&key("certificate.location"), &key("keystore.certificate.chain"))?;
        match (&keystore, &certificate_chain) {
            (None, Some(chain)) => {
                let why = "the private key is missing; set ssl.keystore.key or ssl.key.location";
                return Err(ConfigError::invalid(chain.setting, why));
            }
            (Some(Store { source: StoreSource::Pem(pem), setting, .. }), None)
                if !pem.expose().contains("CERTIFICATE") =>
            {
                let why = "the certificate is missing; set ssl.keystore.certificate.chain";
                return Err(ConfigError::invalid(setting, why));
            }
            _ => {}
        }
        Ok(TlsConfig {
            truststore: self.java_store(&key("truststore"), "certificates")?,
            keystore,
            certificate_chain,
            key_password: self.get(&key("key.password"))?.map(Value::secret).transpose()?,
            verify_hostname: self
                .given(&key("endpoint.identification.algorithm"))?
                .map_or(Ok(true), verifies_hostname)?,
            versions: self.versions(prefix)?,
            cipher_suites: self.get(&key("cipher.suites"))?.map_or(Ok(Vec::new()), cipher_suites)?,
            prefix,
        })
    }

    /// Reads the location or inline text of a store, with its type and password.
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
            // librdkafka ignores a password without its store
            return Ok(None);
        }
        match (store, self.get(&format!("{name}.password"))?) {
            (Some(store), password) => {
                Ok(Some(Store { password: password.map(Value::secret).transpose()?, ..store }))
            }
            // Java refuses this too. Carrying on would trust the system's roots instead of the intended store.
            (None, Some(password)) => Err(password
                .invalid(format!("the store is missing; set {name}.location, or remove the password"))),
            (None, None) => Ok(None),
        }
    }

    pub(super) fn store(&mut self, location: &str, inline: &str) -> Read<Option<Store>> {
        // librdkafka's word for the system's roots
        let file =
            self.get(location)?.filter(|file| !(file.key.ends_with(".ca.location") && file.text == "probe"));
        match (file, self.get(inline)?) {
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

    fn versions(&mut self, prefix: &str) -> Read<Vec<TlsVersion>> {
        let mut versions = TlsConfig::default().versions;
        let enabled = self.get(&format!("{prefix}enabled.protocols"))?;
        if let Some(list) = &enabled {
            versions.retain(|it| list.text.split(',').any(|name| version(name) == Some(*it)));
            if versions.is_empty() {
                return Err(list.invalid("the list must contain TLSv1.2 or TLSv1.3"));
            }
        }
        let Some(protocol) = self.get(&format!("{prefix}protocol"))? else { return Ok(versions) };
        match version(&protocol.text) {
            Some(only) if prefix == ZOOKEEPER => versions.retain(|it| enabled.is_some() || *it == only),
            Some(highest) if versions.contains(&highest) => versions.retain(|it| *it <= highest),
            Some(_) => {}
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

fn version(name: &str) -> Option<TlsVersion> {
    match name.trim().to_ascii_lowercase().as_str() {
        "tlsv1.2" => Some(TlsVersion::Tls12),
        "tlsv1.3" => Some(TlsVersion::Tls13),
        _ => None,
    }
}

fn verifies_hostname(value: Value) -> Read<bool> {
    match value.text.to_ascii_lowercase().as_str() {
        _ if value.key.ends_with("hostnameVerification") => value.parse("true or false"),
        "https" | "ldaps" => Ok(true),
        "" | "none" => Ok(false),
        _ => {
            Err(value.invalid("expected https, or an empty value without quotes to skip the host name check"))
        }
    }
}

/// Returns IANA names. OpenSSL's names are translated as far as the supported suites need it.
fn cipher_suites(list: Value) -> Read<Vec<String>> {
    let mut suites = Vec::new();
    for name in list.text.split([',', ':']).map(str::trim).filter(|name| !name.is_empty()) {
        let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'));
        if !is_name || !name.contains(['_', '-']) || name.starts_with('-') {
            return Err(list.invalid(
                "expected names of cipher suites; OpenSSL's groups and operators are not supported",
            ));
        }
        let translate = || {
            name.replace("-AES", "-WITH-AES-").replace("CHACHA20-POLY1305", "WITH-CHACHA20-POLY1305-SHA256")
        };
        suites.push(if name.contains('-') {
            format!("TLS_{}", translate().replace('-', "_"))
        } else {
            name.to_owned()
        });
    }
    if !suites.is_empty() && !list.text.contains('_') {
        suites.extend(TLS_13_SUITES.map(str::to_owned));
    }
    Ok(suites)
}
