//! Which peers are accepted.

use std::time::Duration;

use super::*;

/// The extension of a version 3 certificate without names.
const LEAF: &str = "basicConstraints=CA:false";

#[tokio::test]
async fn a_server_needs_a_trusted_current_certificate_for_its_name() {
    let keys = Keys::shared();
    keys.issue("expired", "ca", 0, Keys::LOOPBACK);
    keys.issue("expired-v1", "ca", 0, "");
    keys.issue("v1", "ca", 9, "");
    keys.issue("*.kafka.test", "ca", 9, LEAF);
    keys.issue("alone", "alone", 9, Keys::CA);
    keys.issue("limited", "limited", 9, &format!("{}\nnameConstraints=permitted;DNS:kafka.test", Keys::CA));
    for issuer in ["server", "limited", "v1"] {
        keys.issue(&format!("by-{issuer}"), issuer, 9, LEAF);
        keys.issue(&format!("v1-by-{issuer}"), issuer, 9, "");
    }
    keys.openssl("req -x509 -key other-ca.key -subj /CN=ca -out namesake.pem");
    // a certificate of zero days is valid for its first second
    tokio::time::sleep(Duration::from_millis(1100)).await;
    for (trusted, name, host, expected) in [
        ("ca", "server", "localhost", "connected"),
        ("ca", "server", "127.0.0.1", "connected"),
        ("ca", "server", "server", "host name server (it names: localhost, 127.0.0.1)"),
        ("ca", "client", "client", "add serverAuth"),
        ("ca", "expired", "localhost", "has expired"),
        ("other-ca", "server", "localhost", "unknown CA; add its issuer to TlsConfig::truststore"),
        ("ca", "v1", "V1", "connected"),
        ("ca", "v1", "localhost", "does not match the host name"),
        ("ca", "expired-v1", "expired-v1", "has expired"),
        ("namesake", "v1", "v1", "its issuer's current certificate"),
        ("namesake", "server", "localhost", "its issuer's current certificate"),
        ("ca", "*.kafka.test", "a.kafka.test", "connected"),
        ("ca", "*.kafka.test", "a.b.kafka.test", "does not match the host name"),
        ("ca", "alone", "alone", "self-signed"),
        ("alone", "alone", "alone", "connected"),
        ("server", "server", "localhost", "connected"),
        ("server", "server", "elsewhere", "does not match the host name"),
        ("expired", "expired", "localhost", "has expired"),
        ("server", "by-server", "by-server", "unknown CA"),
        ("server", "v1-by-server", "v1-by-server", "unknown CA"),
        ("v1", "v1-by-v1", "v1-by-v1", "unknown CA"),
        ("limited", "by-limited", "by-limited", "does not match the host name"),
        ("limited", "v1-by-limited", "v1-by-limited", "handshake failed"),
    ] {
        expect_of(trusting(&format!("{trusted}.pem")), host, (name, name), expected).await;
    }
    for name in ["server", "v1"] {
        let any_name = |trusted| trusting(trusted).verify_hostname(false);
        expect_of(any_name("ca.pem"), "elsewhere", (name, name), "connected").await;
        expect_of(any_name("other-ca.pem"), "elsewhere", (name, name), "unknown CA").await;
        expect_of(any_name("ca.pem"), "elsewhere", (name, "client"), "signature that does not match").await;
        expect_of(TlsConfig::default(), "localhost", (name, name), "ssl.truststore.location").await;
    }
    expect(trusting("ca.pem").client_certificate(file("expired.pem"), file("expired.key")), "expired on")
        .await;
}

#[tokio::test]
async fn a_refused_client_learns_which_setting_to_check() {
    Keys::shared().issue("stranger", "other-ca", 9, LEAF);
    expect(trusting("ca.pem"), "requires a client certificate; set ssl.keystore.location").await;
    let stranger = trusting("ca.pem").keystore(file("stranger.p12").password(PASSWORD));
    expect(stranger, "refused the client certificate in TlsConfig::keystore").await;
}

#[tokio::test]
async fn only_configured_versions_and_cipher_suites_are_used() {
    for (version, suite, expected) in [
        (Tls13, "TLS_CHACHA20_POLY1305_SHA256", "connected with TLS13_CHACHA20"),
        (Tls12, "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "connected with TLS_ECDHE_ECDSA_WITH_AES_128"),
        (Tls12, "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "check ssl.enabled.protocols and ssl.cipher.suites"),
        (Tls12, "TLS_AES_256_GCM_SHA384", "allow none of the supported suites"),
    ] {
        let suites = ["TLS_RSA_WITH_AES_128_CBC_SHA", suite];
        expect(with_client(trusting("ca.pem")).versions([version]).cipher_suites(suites), expected).await;
    }
}

#[test]
fn an_error_without_an_explanation_keeps_its_cause() {
    let errors = [rustls::Error::General("no key".into()), rustls::PeerMisbehaved::MissingKeyShare.into()];
    assert_eq!(
        errors.map(|error| crate::clients::tls::handshake::in_words(&error)),
        ["TLS error: no key", "TLS error: peer misbehaved: missing key share"]
    );
}
