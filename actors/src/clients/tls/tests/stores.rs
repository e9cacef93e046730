//! Stores as OpenSSL and editors write them. Those of Java's keytool are in tests/integration/security.

use std::fs;

use super::*;

#[tokio::test]
async fn pem_is_read_however_it_was_saved() {
    let keys = Keys::shared();
    let forms: [fn(String) -> Vec<u8>; 7] = [
        |text| format!("\u{feff}{}", text.replace('\n', "\r\n")).into(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| format!("0 Bag Attributes\n  friendlyName: Zoë\n{text}\n\n").into(),
        |text| text.replace('\n', " \t\n\u{a0}  ").into(),
        |text| text.replace('\n', " ").into(),
        |text| text.replace('\n', "").into(),
        |text| text.replace('\n', "\\n").into(),
    ];
    for form in forms {
        keys.write("saved-ca", form(keys.text("other-ca.pem") + &keys.text("ca.pem")));
        keys.write(
            "saved-client",
            form(["ca.pem", "client.key", "client.pem"].map(|it| keys.text(it)).concat()),
        );
        expect(trusting("saved-ca").keystore(file("saved-client")), "connected").await;
    }
}

#[tokio::test]
async fn keys_are_read_in_the_formats_of_openssl() {
    let keys = Keys::shared();
    let settings = || trusting("ca.pem").client_certificate(file("client.pem"), file("converted"));
    let convert =
        |how| keys.openssl(&format!("{how} -in client.key -out converted -passout pass:{PASSWORD}"));
    for how in ["pkcs8 -topk8", "pkcs8 -topk8 -v2 des3 -v2prf hmacWithSHA1", "pkcs8 -topk8 -v1 PBE-SHA1-3DES"]
    {
        convert(how);
        expect(settings().key_password(PASSWORD), "connected").await;
        expect(settings().key_password("wrong"), "ssl.key.password is wrong").await;
        expect(settings(), "ssl.key.password is wrong or missing").await;
    }
    convert("ec");
    expect(settings(), "connected").await;
    convert("ec -aes256");
    expect(settings().key_password(PASSWORD), "convert it with `openssl pkcs8").await;
    keys.openssl("genrsa -traditional -out rsa.key 2048");
    keys.openssl("req -new -key rsa.key -subj /CN=rsa -out rsa.csr");
    keys.openssl("x509 -req -in rsa.csr -CA ca.pem -CAkey ca.key -extfile client.ext -out rsa.pem");
    expect(trusting("ca.pem").client_certificate(file("rsa.pem"), file("rsa.key")), "connected").await;
}

#[tokio::test]
async fn pkcs12_stores_supply_intermediate_certificates() {
    let keys = Keys::shared();
    keys.issue("intermediate", "ca", 9, Keys::CA);
    keys.issue("chained", "intermediate", 9, Keys::LOOPBACK);
    for flags in ["", "-legacy"] {
        let export = format!("pkcs12 -export {flags} -passout pass:{PASSWORD}");
        keys.openssl(&format!(
            "{export} -in chained.pem -inkey chained.key -certfile intermediate.pem -out chain.p12"
        ));
        keys.openssl(&format!("{export} -in ca.pem -nokeys -out trust.p12"));
        let settings = TlsConfig::default().truststore(file("trust.p12").password(PASSWORD));
        expect(settings.clone().keystore(file("chain.p12").password(PASSWORD)), "connected").await;
        expect(settings.keystore(file("chain.p12").password("wrong")), "ssl.keystore.password is wrong")
            .await;
    }
}

#[test]
fn a_truncated_jks_store_is_refused() {
    let created = &[0; 8];
    let certificate = b"\0\x05X.509\0\0\0\x03DER";
    let parts: [&[u8]; 9] = [
        // the magic number, the version and the number of entries
        b"\xfe\xed\xfe\xed\0\0\0\x02\0\0\0\x02",
        // a key with a chain of one certificate
        b"\0\0\0\x01\0\x06client",
        created,
        b"\0\0\0\x03key\0\0\0\x01",
        certificate,
        // a trusted certificate
        b"\0\0\0\x02\0\x02ca",
        created,
        certificate,
        // the digest, which is not checked without a password
        &[0; 20],
    ];
    let store = parts.concat();

    for end in 0..=store.len() {
        let parsed = super::super::jks::parse(&store[..end], None, None);
        assert_eq!(parsed.is_ok(), end == store.len(), "{end} bytes");
    }
}

#[tokio::test]
async fn a_trust_store_may_be_a_directory_or_a_der_certificate() {
    let keys = Keys::shared();
    fs::create_dir_all(keys.path("roots/nested")).unwrap();
    keys.write("roots/README", "not a certificate");
    keys.write("roots/ca.crt", keys.text("ca.pem"));
    keys.openssl("x509 -in ca.pem -outform DER -out ca.cer");
    expect(with_client(trusting("roots")), "connected").await;
    expect(with_client(trusting("ca.cer")), "connected").await;
}

#[tokio::test]
async fn openssls_trusted_certificates_count_if_they_are_trusted_for_servers() {
    let keys = Keys::shared();
    for (flags, is_trusted) in [
        ("", true),
        ("-addtrust clientAuth -addtrust serverAuth -addreject emailProtection -setalias kafka", true),
        ("-addtrust anyExtendedKeyUsage", true),
        ("-addtrust emailProtection", false),
        ("-addreject serverAuth", false),
        ("-addtrust serverAuth -addreject anyExtendedKeyUsage", false),
    ] {
        keys.openssl(&format!("x509 -in ca.pem -trustout {flags} -out with-uses.pem"));
        keys.write("bundle.pem", keys.text("other-ca.pem") + &keys.text("with-uses.pem"));
        for (store, refusal) in [("with-uses.pem", "is trusted for serverAuth"), ("bundle.pem", "unknown CA")]
        {
            expect(with_client(trusting(store)), if is_trusted { "connected" } else { refusal }).await;
        }
    }
}

#[tokio::test]
async fn a_java_key_store_without_a_key_matters_only_if_the_server_needs_one() {
    let keys = Keys::shared();
    keys.openssl(&format!("pkcs12 -export -in ca.pem -nokeys -out keyless.p12 -passout pass:{PASSWORD}"));
    let settings = |store| trusting("ca.pem").keystore(file(store).password(PASSWORD));
    expect_of(settings("keyless.p12"), "localhost", ("server", "server"), "connected").await;
    expect(settings("keyless.p12"), "but TlsConfig::keystore contains no private key").await;
    #[cfg(feature = "zookeeper-secure")]
    assert!(TlsClient::new(&settings("keyless.p12")).export().await.unwrap().identity.is_none());
    keys.openssl("x509 -in ca.pem -outform DER -out keyless.der");
    for certificate in ["ca.pem", "keyless.der"] {
        expect_of(settings(certificate), "localhost", ("server", "server"), "remove the key store").await;
    }

    let client = TlsClient::new(&settings("emptied.p12"));
    for source in ["client.p12", "keyless.p12"] {
        fs::copy(keys.path(source), keys.path("emptied.p12")).unwrap();
        let outcome = outcome(&client, "localhost", server("server", "server", true)).await;
        assert!(outcome.contains("connected"), "{source}: {outcome}");
    }
}

#[cfg(feature = "zookeeper-secure")]
#[tokio::test]
async fn zookeeper_is_told_that_a_certificate_of_keytool_is_no_authority() {
    let keys = Keys::shared();
    let store = format!("-alias own -keystore own.p12 -storepass {PASSWORD}");
    keys.keytool(&format!("-genkeypair -keyalg EC -dname CN=localhost -ext san=dns:localhost {store}"));
    keys.keytool(&format!("-exportcert -rfc -file own.pem {store}"));

    let why = TlsClient::new(&trusting("own.pem")).export().await.err().expect("a refusal");
    assert!(why.contains("own.pem") && why.contains("no CA") && why.contains("self-signed"), "{why}");
}

#[tokio::test]
async fn an_unusable_store_is_named_with_its_problem() {
    let keys = Keys::shared();
    keys.write("empty", "");
    keys.write("cut.pem", &keys.text("ca.pem")[..200]);
    keys.write("cut.p12", &fs::read(keys.path("ca.p12")).unwrap()[..200]);
    fs::File::create(keys.path("huge")).unwrap().set_len(1 << 32).unwrap();
    std::os::unix::net::UnixListener::bind(keys.path("socket")).unwrap();
    for (name, problem) in [
        ("missing", "cannot be read: No such file"),
        ("huge", "cannot be read: larger than 16 MiB"),
        ("socket", "cannot be read: not a regular file"),
        ("empty", "not in PEM, PKCS12 or JKS format"),
        ("cut.pem", "a PEM section is truncated"),
        ("cut.p12", "the PKCS12 store is damaged"),
        ("ca.key", "contains no certificate"),
        ("ca.p12", "ssl.truststore.password is wrong or missing"),
    ] {
        expect(trusting(name), &format!("TlsConfig::truststore ({}): {problem}", keys.path(name))).await;
    }
    expect(trusting("ca.pem").keystore(file("client.pem")), "contains no private key").await;
    let mixed = trusting("ca.pem").client_certificate(file("client.pem"), file("server.key"));
    expect(mixed, "no client certificate matches the private key").await;
}

#[tokio::test]
async fn new_connections_use_renewed_files_once_they_are_complete() {
    let keys = Keys::shared();
    keys.issue("renewed", "other-ca", 9, Keys::LOOPBACK);
    keys.write("renewed-ca", keys.text("other-ca.pem"));
    let client =
        TlsClient::new(&trusting("renewed-ca").client_certificate(file("renewed.pem"), file("renewed.key")));
    assert!(Arc::ptr_eq(&client.config().await.unwrap(), &client.config().await.unwrap()));
    for (name, source, expected) in [
        ("renewed-ca", "other-ca.pem", "unknown CA"),
        ("renewed-ca", "ca.pem", "refused the client certificate"),
        ("renewed.key", "client.key", "refused the client certificate"),
        ("renewed.pem", "client.pem", "connected"),
        ("renewed-ca", "ca.ext", "connected"),
    ] {
        keys.write(name, keys.text(source));
        let outcome = outcome(&client, "localhost", server("server", "server", true)).await;
        assert!(outcome.contains(expected), "{source} as {name}: {outcome}");
    }
}
