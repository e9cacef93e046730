//! Certificates that Java accepts and rustls does not. Each error names the cause, and its advice is followed.

use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::UnixTime;

use super::super::{store::Content, verifier::Verifier};
use super::*;

/// Creates `name`.pem for `localhost` with the key of `server`, signed by `issuer` with further `flags` of OpenSSL.
fn sign(name: &str, issuer: &str, flags: &str) {
    let ca = format!("-CA {issuer}.pem -CAkey {issuer}.key -set_serial 7");
    Keys::shared().openssl(&format!("x509 -req -in server.csr {ca} -out {name}.pem {flags}"));
}

/// Creates a self-signed CA with a key of another kind.
fn authority(name: &str, key: &str) {
    Keys::shared().openssl(&format!(
        "req -x509 -newkey {key} -nodes -subj /CN={name} -keyout {name}.key -out {name}.pem"
    ));
}

const NAMES: &str = "-extfile server.ext";
const P521: &str = "ec -pkeyopt ec_paramgen_curve:P-521";

#[tokio::test]
async fn a_certificate_whose_signature_cannot_be_checked_works_once_it_is_trusted() {
    authority("rsa-ca", "rsa:2048");
    authority("short-ca", "rsa:1024");
    Keys::shared().write("marked.ext", format!("{}\n{}", Keys::CA, Keys::LOOPBACK));
    for (issuer, flags, host, cause) in [
        ("rsa-ca", "-sha1", "server", "has the signature algorithm sha1WithRSAEncryption"),
        ("ca", "-sha1 -extfile server.ext", "localhost", "has the signature algorithm ecdsa-with-SHA1"),
        ("short-ca", "", "server", "the CA \"CN=short-ca\". That certificate has an RSA key of 1024 bits"),
        ("short-ca", NAMES, "localhost", "add the server's own certificate to TlsConfig::truststore"),
        ("ca", "-extfile marked.ext", "localhost", "is marked as a CA; reissue it with CA:FALSE"),
    ] {
        sign("flawed", issuer, flags);
        expect_of(trusting(&format!("{issuer}.pem")), host, ("flawed", "server"), cause).await;
        expect_of(trusting("flawed.pem"), host, ("flawed", "server"), "connected").await;
    }
}

#[tokio::test]
async fn an_ordinary_rsa_key_is_not_blamed_for_other_flaws() {
    let keys = Keys::shared();
    authority("usual-ca", "rsa:2048");
    keys.openssl("req -new -newkey rsa:2048 -nodes -subj /CN=usual -keyout usual.key -out usual.csr");
    for (extension, flags, cause) in [
        (Keys::CA, "", "is marked as a CA"),
        ("", "-sha1", "has the signature algorithm sha1WithRSAEncryption"),
        ("certificatePolicies=critical,1.2.3.4", "", "has the critical extension certificatePolicies"),
    ] {
        keys.write("usual.ext", format!("{}\n{extension}", Keys::LOOPBACK));
        let ca = "-CA usual-ca.pem -CAkey usual-ca.key -set_serial 7";
        keys.openssl(&format!("x509 -req -in usual.csr {ca} -extfile usual.ext -out usual.pem {flags}"));
        expect_of(trusting("usual-ca.pem"), "localhost", ("usual", "usual"), cause).await;
    }
}

#[tokio::test]
async fn an_unsupported_key_is_named() {
    // The server cannot load these keys either. It signs with another, which fails at the same step.
    for (name, key, cause) in
        [("short", "rsa:1024", "an RSA key of 1024 bits"), ("p521", P521, "a secp521r1 key")]
    {
        authority(name, key);
        let expected = format!("has {cause}, which is not supported; reissue it with RSA with 2048");
        expect_of(trusting(&format!("{name}.pem")), name, (name, "server"), &expected).await;
    }
}

/// Early releases of Java wrote such identifiers.
#[tokio::test]
async fn a_null_parameter_is_not_blamed_on_the_hash() {
    use x509_parser::asn1_rs::{Any, FromDer, Sequence, ToDer};
    const PLAIN: &[u8] = b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02";
    let keys = Keys::shared();
    let sequence = |content: Vec<u8>| Sequence::new(content.into()).to_der_vec().unwrap();
    let with_null = sequence([&PLAIN[2..], b"\x05\x00"].concat());
    let original = certificates("server").remove(0);
    let fields = Any::from_der(Any::from_der(&original).unwrap().1.data).unwrap().1.data;
    let at = fields.windows(PLAIN.len()).position(|it| it == PLAIN).unwrap();
    let signed = sequence([&fields[..at], &with_null, &fields[at + PLAIN.len()..]].concat());
    keys.write("null.tbs", &signed);
    keys.openssl("dgst -sha256 -sign ca.key -out null.sig null.tbs");
    let signature = std::fs::read(keys.path("null.sig")).unwrap();
    keys.write(
        "null.der",
        sequence([signed, with_null, vec![3, signature.len() as u8 + 1, 0], signature].concat()),
    );
    keys.openssl("x509 -inform DER -in null.der -out null.pem");
    keys.openssl("verify -CAfile ca.pem null.pem");

    let cause = "has a NULL parameter in its signature algorithm ecdsa-with-SHA256";
    expect_of(trusting("ca.pem"), "localhost", ("null", "server"), cause).await;
    expect_of(trusting("null.pem"), "localhost", ("null", "server"), "connected").await;
}

#[tokio::test]
async fn an_intermediate_with_critical_policies_works_once_it_is_trusted() {
    let (keys, policies) = (Keys::shared(), "certificatePolicies=critical,1.2.3.4");
    keys.issue("policy-ca", "ca", 9, &format!("{}\n{policies}", Keys::CA));
    sign("below-policy", "policy-ca", NAMES);
    keys.write("below-policy.pem", keys.text("below-policy.pem") + &keys.text("policy-ca.pem"));
    let cause = "\"CN=policy-ca\". That certificate has the critical extension certificatePolicies, which is not \
                 supported; reissue it, or add it to";
    expect_of(trusting("ca.pem"), "localhost", ("below-policy", "server"), cause).await;
    expect_of(trusting("policy-ca.pem"), "localhost", ("below-policy", "server"), "connected").await;

    keys.issue("policy", "ca", 9, policies);
    expect_of(trusting("ca.pem"), "policy", ("policy", "policy"), "reissue it without that flag").await;
}

#[tokio::test]
async fn a_wildcard_before_one_label_gets_advice_that_keeps_the_check() {
    let (keys, host) = (Keys::shared(), "kafka-0.kafka-headless");
    keys.issue("headless", "ca", 9, "subjectAltName=DNS:*.kafka-headless");
    let error =
        outcome(&TlsClient::new(&trusting("ca.pem")), host, server("headless", "headless", false)).await;
    assert!(
        error.contains("(it names: *.kafka-headless)") && error.ends_with("two labels after its `*`"),
        "{error}"
    );
    keys.issue("headless", "ca", 9, &format!("subjectAltName=DNS:*.kafka-headless,DNS:{host}"));
    expect_of(trusting("ca.pem"), host, ("headless", "headless"), "connected").await;
}

#[tokio::test]
async fn what_needs_a_configured_trust_store_says_so_under_the_systems_roots() {
    let system = TlsConfig::default();
    let store = Content::read(&file("ca.pem")).unwrap();
    let mut verifier =
        Verifier::new(&system, Some(&store), &super::super::provider(&system).unwrap()).unwrap();
    // the CA remains a root, as if it were one of the system's
    verifier.trusted.clear();
    for (name, extensions, advice) in [
        ("common-name", "basicConstraints=CA:false", "name its CA's file in ssl.truststore.location"),
        ("version-1", "", "add its direct issuer to ssl.truststore.location"),
    ] {
        Keys::shared().issue(name, "ca", 9, extensions);
        let (leaf, host) = (certificates(name).remove(0), name.try_into().unwrap());
        let error = verifier.verify_server_cert(&leaf, &[], &host, &[], UnixTime::now()).unwrap_err();
        let error = readable(TlsClient::new(&system).explain(&std::io::Error::other(error)).unwrap());
        assert!(error.contains(advice) && !error.contains("identification"), "{error}");
        expect_of(trusting("ca.pem"), name, (name, name), "connected").await;
    }
}

#[tokio::test]
async fn other_failures_are_described_in_words() {
    let keys = Keys::shared();
    keys.issue(
        "narrow-ca",
        "narrow-ca",
        9,
        &format!("{}\nnameConstraints=permitted;DNS:kafka.test", Keys::CA),
    );
    sign("outside", "narrow-ca", NAMES);
    expect_of(trusting("narrow-ca.pem"), "localhost", ("outside", "server"), "name constraint violation")
        .await;

    let (near, mut far) = tokio::io::duplex(64 << 10);
    far.write_all(b"\x15\x03\x03\x00\x02\x02\x50").await.unwrap();
    let error = TlsClient::new(&trusting("ca.pem")).connect("localhost", near).await.unwrap_err();
    assert_eq!(error.to_string(), "TLS alert: internal error");

    let (client, (near, mut far)) = (TlsClient::new(&trusting("ca.pem")), tokio::io::duplex(64 << 10));
    far.shutdown().await.unwrap();
    let error = client.connect("localhost", near).await.unwrap_err();
    assert!(error.to_string().contains("check that its key is RSA"), "{error}");
    assert_eq!(client.explain(&error), None, "an outage looks the same, so it is retried");
}
