#![no_main]
//! JAAS entries and files. No text causes a panic, and any quoted password is read unchanged.

use kafka_troupe_proto::config::{ConfigErrors, SaslConfig, SecurityConfig};
use libfuzzer_sys::fuzz_target;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const OAUTH: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule required";

// The public interface reads a JAAS file only from disk.
#[allow(dead_code, reason = "only the file parser is called")]
#[path = "../../src/config/security/jaas.rs"]
mod parser;

fn read(mechanism: &str, entry: &str) -> Result<SecurityConfig, ConfigErrors> {
    SecurityConfig::from_pairs([
        ("config.providers", ""),
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", mechanism),
        ("sasl.jaas.config", entry),
    ])
}

fuzz_target!(|text: &str| {
    let _ = parser::section(text, "C");
    let _ = parser::section(&format!("C {{ m required {text}"), "C");
    let _ = read("PLAIN", text);
    let _ = read(
        "OAUTHBEARER",
        &format!("{OAUTH} unsecuredLoginStringClaim_sub=u unsecuredLoginListClaim_{text};"),
    );
    let _ = read("GSSAPI", &format!("{KERBEROS} useKeyTab=true keyTab={text};"));
    if let Err(errors) = read("PLAIN", &format!("{PLAIN} username=u password=\"{text}hunter2\";")) {
        assert!(!errors.to_string().contains("hunter2"), "{errors}");
    }

    if !text.is_empty() && !text.contains('\0') && !text.contains("${") {
        let quoted =
            text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n").replace('\r', r"\015");
        let config = read("PLAIN", &format!("{PLAIN} username=u password=\"{quoted}\";")).unwrap();
        assert!(matches!(config.sasl, Some(SaslConfig::Plain(it)) if it.password.expose() == text));
    }
});
