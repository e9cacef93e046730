//! TLS and SASL. `also_secured!` repeats the other session tests with both.

use troupe_cluster::secure::{Keys, PASSWORD};

use super::security::{Operator, assert_refused, digest, open, settings, strict_zookeeper};
use super::*;

#[actix::test]
async fn a_strict_server_accepts_the_right_settings_and_wrong_ones_are_named() {
    let ((server, port), keys) = (strict_zookeeper(), Keys::shared());
    let (secure, right) = (format!("localhost:{port}"), tls("client.p12") + &sasl(PASSWORD));
    open(&secure, &right).await.unwrap().0.ask(register(IDS)).await.unwrap();
    // Kafka's default, which many files repeat
    open(&secure, &format!("{right}zookeeper.ssl.protocol=TLSv1.2")).await.unwrap();
    assert_refused(&server.zookeeper_connect(), &right, "the port does not use TLS").await;
    assert_refused(&secure, &tls("client.p12"), "requires authentication").await;
    let anonymous: Vec<_> = right.lines().filter(|line| !line.contains("keystore")).collect();
    assert_refused(&secure, &anonymous.join("\n"), "zookeeper.ssl.keystore.location").await;
    for (line, words) in [
        (sasl("mistyped"), "password in zookeeper.sasl.jaas.config"),
        (digest(PASSWORD), "rejected digest authentication"),
        (tls("other-ca.p12"), "zookeeper.ssl.keystore.location"),
        (format!("zookeeper.ssl.truststore.location={}", keys.path("other-ca.pem")), "unknown CA"),
        ("zookeeper.ssl.keystore.password=mistyped".into(), "zookeeper.ssl.keystore.password is wrong"),
        ("zookeeper.ssl.endpoint.identification.algorithm=".into(), "does not support an empty"),
        ("zookeeper.ssl.enabled.protocols=TLSv1.3".into(), "cannot require TLS 1.3"),
        ("zookeeper.ssl.cipher.suites=TLS_AES_256_GCM_SHA384".into(), "support zookeeper.ssl.cipher.suites"),
    ] {
        assert_refused(&secure, &format!("{right}{line}"), words).await;
    }
    keys.issue("elsewhere", "ca", 1, "subjectAltName=DNS:elsewhere.invalid");
    server.zookeeper().restart_with(&[("ssl.keyStore.location", &keys.path("elsewhere.p12"))]).unwrap();
    assert_refused(&secure, &right, "use one of them in zookeeper.connect").await;
}

#[actix::test]
async fn a_sasl_login_that_fails_without_an_error_code_fails_the_start() {
    let file = sasl(PASSWORD) + &digest(PASSWORD);
    assert_refused(&chroot().await, &file, "zookeeper.sasl.jaas.config").await;
    let old = secured_zookeepers(ZooKeeperVersion::V3_4_10).start().unwrap();
    assert_refused(&old.zookeeper_connect(), &sasl("mistyped"), "password in zookeeper.sasl.jaas.config")
        .await;
}

#[actix::test]
async fn a_reconnect_restores_all_identities_and_uses_a_renewed_certificate() {
    // the other tests use TLS 1.2, the default of this server version
    let servers = secured_zookeepers(ZooKeeperVersion::V3_8_4)
        .zookeeper_property("ssl.ciphersuites", "TLS_AES_128_GCM_SHA256");
    let server = servers.zookeeper_property("ssl.protocol", "TLSv1.3").start().unwrap();
    let (connect, keys) = (server.zookeeper_connect(), Keys::shared());
    let install = |name: &str| {
        keys.issue(name, "ca", 1, "extendedKeyUsage=clientAuth");
        std::fs::copy(keys.path(&format!("{name}.p12")), keys.path("current.p12")).unwrap();
    };
    install("old");
    let file = tls("current.p12") + &sasl(PASSWORD) + &digest(PASSWORD);
    let (mut session, epoch) = open(&connect, &file).await.unwrap();
    session.ask(create(epoch, "/old", b"")).await.unwrap();
    install("new");
    session.reconnect(epoch).await;
    session.ask(create(epoch, "/new", b"")).await.unwrap();
    let operator = Operator::connect(&connect).await;
    for name in ["old", "new"] {
        let acl = format!("digest:alice:ALL sasl:alice:ALL world:anyone:READ x509:CN={name}:ALL");
        assert_eq!(operator.acl(&format!("/{name}")).await, acl);
    }
}

/// The library presumes that a session has expired after 7/5 of its timeout, but a restart renews all sessions.
#[actix::test]
async fn a_session_survives_a_long_pause_during_which_the_server_was_down() {
    let server = secured_zookeepers(ZooKeeperVersion::V3_4_10).start().unwrap();
    let mut config = config(&server.zookeeper_connect());
    (config.session_timeout, config.security) = (Duration::from_secs(6), settings(&sasl(PASSWORD)));
    let spec = ConnectSpec::new(SessionEpoch(1), &config);
    let client = ZooKeeperAsync.connect(spec, Arc::new(|_| {})).await.unwrap();
    client.create("/member", Vec::new(), NodeMode::Ephemeral).await.unwrap();
    let frozen = freeze(&*client);
    server.zookeeper().kill().unwrap();
    sleep(config.session_timeout * 7 / 5).await;
    server.zookeeper().restart().unwrap();
    drop(frozen);
    until_async("the session resumes", async || match client.exists("/member", false).await {
        Err(ZkError::ConnectionLoss(_) | ZkError::Timeout { .. }) => false,
        found => found.unwrap().is_some(),
    })
    .await;
    client.end();
}
