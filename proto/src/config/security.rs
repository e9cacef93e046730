//! Settings that ask for TLS or SASL. Troupe has neither, so it refuses them rather than connect in plain text.

use super::nearest::{nearest, spelled};
use crate::secrets::without_credentials;

pub(super) const PROTOCOL: &str = "security.protocol";

/// Each key that turns TLS or SASL on, and its only supported value.
const SWITCHES: [(&str, &str); 4] = [
    (PROTOCOL, "PLAINTEXT"),
    ("zookeeper.ssl.client.enable", "false"),
    ("zookeeper.client.secure", "false"),
    ("zookeeper.sasl.client", "false"),
];

/// The switch that a key names, in any letter case, also as an environment variable or with a framework's prefix.
fn switch(key: &str) -> Option<&'static str> {
    let key = spelled(key);
    let unprefixed = |key, prefix| str::strip_prefix(key, prefix).unwrap_or(key);
    let key = ["spring.", "kafka.", "consumer.", "properties."]
        .into_iter()
        .fold(key.trim_matches([' ', '"', '\'']), unprefixed);
    SWITCHES.iter().find(|(name, _)| *name == key).map(|(_, supported)| *supported)
}

/// Whether a key turns TLS or SASL on or off.
pub(super) fn is_switch(key: &str) -> bool {
    switch(key).is_some()
}

/// Whether a key only configures TLS or SASL. As in Java, such a key turns neither on.
pub(super) fn is_detail(key: &str) -> bool {
    let key = key.strip_prefix("zookeeper.").unwrap_or(key);
    key.starts_with("ssl.") || key.starts_with("sasl.")
}

/// Refuses a setting that asks for TLS or SASL, also under a misspelled `security.protocol`.
pub(super) fn check(key: &str, value: &str) -> Result<(), String> {
    let is_secure = ["SSL", "SASL_SSL", "SASL_PLAINTEXT"].iter().any(|it| value.eq_ignore_ascii_case(it));
    let misspelled = || nearest(key, [PROTOCOL].into_iter()).filter(|_| is_secure).and_then(switch);
    match switch(key).or_else(misspelled) {
        Some(supported) if !value.eq_ignore_ascii_case(supported) => Err(format!(
            "{:?} is not supported: Troupe has no TLS or SASL and connects in PLAINTEXT only; set it to {supported} if an \
             unencrypted, unauthenticated connection is acceptable",
            without_credentials(value)
        )),
        _ => Ok(()),
    }
}
