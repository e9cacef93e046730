//! TLS against real brokers, and the check of the settings at startup.

use std::process::Command;
use std::time::Instant;

use futures_util::StreamExt;
use kafka_troupe::Subscription;
use kafka_troupe::error::StartError;
use kafka_troupe::testkit::TestCluster;
use troupe_cluster::secure::{Keys, Listener, PASSWORD, SecureCluster};
use troupe_cluster::{Cluster, KafkaVersion, PATIENCE, Proxy, until};

use crate::security::observe::tool;
use crate::security::support::{CHECK_LIMIT, RECORDS, read_all, refusal, start, topic};

/// Removes `bootstrap.servers`, so that brokers are found through ZooKeeper.
fn through_zookeeper(file: &str) -> &str {
    file.split_once('\n').unwrap().1
}

#[actix::test]
async fn client_files_that_work_in_java_work_unchanged() {
    let (cluster, keys) = (SecureCluster::shared(), Keys::shared());
    let topic = topic(cluster, "tls-files");
    keys.keytool(&format!("-importcert -file ca.pem -keystore tls-trust.jks -storepass {PASSWORD}"));
    keys.keytool(&format!(
        "-importkeystore -srckeystore client.p12 -srcstorepass {PASSWORD} -destkeystore tls-client.jks \
         -deststoretype JKS -deststorepass {PASSWORD}"
    ));
    keys.openssl(&format!(
        "pkcs8 -topk8 -v1 PBE-SHA1-3DES -in client.key -out tls.key -passout pass:{PASSWORD}"
    ));
    keys.openssl("x509 -req -in client.csr -CA ca.pem -CAkey ca.key -out tls-v1.pem");
    let base = format!("bootstrap.servers={}\nsecurity.protocol=SSL\n", cluster.address(Listener::MutualTls));
    let [trust, client] = ["tls-trust.jks", "tls-client.jks"].map(|file| keys.path(file));
    let [ca, chain, key] =
        ["ca.pem", "tls-v1.pem", "tls.key"].map(|file| keys.text(file).trim().replace('\n', " \\\n"));
    for file in [
        cluster.client_file(Listener::MutualTls) + "ssl.protocol=TLSv1.2",
        format!(
            "{base}ssl.truststore.location={trust}\nssl.truststore.password={PASSWORD}\n\
             ssl.keystore.location={client}\nssl.keystore.password={PASSWORD}"
        ),
        format!(
            "{base}ssl.truststore.type=PEM\nssl.truststore.certificates={ca}\nssl.keystore.type=PEM\n\
             ssl.keystore.certificate.chain={chain}\nssl.keystore.key={key}\nssl.key.password={PASSWORD}"
        ),
    ] {
        assert_eq!(cluster.java_reads(&file, topic), Ok(RECORDS), "{file}");
        read_all(cluster, topic, &file).await;
    }
    let [ca, chain, key] = ["ca.pem", "client.pem", "client.key"].map(|file| keys.path(file));
    let librdkafka =
        format!("{base}ssl.ca.location={ca}\nssl.certificate.location={chain}\nssl.key.location={key}");
    read_all(cluster, topic, &librdkafka).await;
}

#[actix::test]
async fn jks_stores_may_have_several_keys_and_a_separate_key_password() {
    let keys = Keys::shared();
    keys.issue("unrelated", "other-ca", 999, Keys::LOOPBACK);
    for name in ["client", "unrelated"] {
        keys.keytool(&format!(
            "-importkeystore -srckeystore {name}.p12 -srcstorepass {PASSWORD} -alias {name} \
             -destkeystore all.jks -deststoretype JKS -deststorepass pässwört -destkeypass {PASSWORD}"
        ));
    }
    keys.keytool("-importcert -file ca.pem -keystore all.jks -storepass pässwört");

    let cluster = SecureCluster::shared();
    let servers = cluster.address(Listener::MutualTls);
    let store = keys.path("all.jks");
    let trusting =
        format!("bootstrap.servers={servers}\nsecurity.protocol=SSL\nssl.truststore.location={store}\n");
    let with_key =
        |password| format!("{trusting}ssl.keystore.location={store}\nssl.keystore.password={password}\n");

    let complete = format!("{}ssl.key.password={PASSWORD}", with_key("pässwört"));
    read_all(cluster, topic(cluster, "tls-jks"), &complete).await;

    for (file, expected) in [
        (with_key("pässwört"), "ssl.key.password is wrong"),
        (with_key("wrong"), "ssl.keystore.password is wrong"),
        (format!("{trusting}ssl.truststore.password=wrong"), "ssl.truststore.password"),
    ] {
        let error = refusal(cluster, &file).await;
        assert!(error.contains(expected) && !error.contains(PASSWORD), "{error}");
    }
}

#[actix::test]
async fn brokers_in_zookeeper_are_reached_on_their_tls_listener() {
    let cluster = SecureCluster::shared();
    let file = cluster.client_file(Listener::Ssl) + "offsets.storage=kafka\ndual.commit.enabled=false\n";
    read_all(cluster, topic(cluster, "tls-zookeeper"), through_zookeeper(&file)).await;
}

/// Asserts that a member and a tool both fail with `expected`.
async fn expect_refusal(cluster: &Cluster, file: &str, expected: &str) {
    let error = refusal(cluster, file).await;
    assert!(error.contains(expected), "{error}\n{file}");
    let path = cluster.folder().join("refused.properties");
    std::fs::write(&path, file).unwrap();
    let mut tool = Command::new(env!("CARGO_BIN_EXE_troupe"));
    tool.args(["offsets", "get", "--topic", "refused", "--command-config"]).arg(path);
    match file.lines().rev().find_map(|line| line.strip_prefix("bootstrap.servers=")) {
        Some(servers) => tool.args(["--bootstrap-server", servers]),
        None => tool.args(["--zookeeper", &cluster.zookeeper_connect()]),
    };
    until("the tool's refusal", || {
        let (begun, output) = (Instant::now(), tool.output().unwrap());
        let error = String::from_utf8_lossy(&output.stderr);
        let is_refused = !output.status.success() && error.contains(expected) && !error.contains("timed out");
        assert!(is_refused || begun.elapsed() >= CHECK_LIMIT, "{error}\n{file}");
        is_refused.then_some(()).ok_or(format!("{error}\n{file}"))
    });
}

async fn wrong_settings_are_refused(cluster: &SecureCluster) {
    let (plain, tls) = (cluster.client_file(Listener::Plaintext), cluster.client_file(Listener::Ssl));
    let mutual = cluster.client_file(Listener::MutualTls);
    // this also warms up the broker's TLS, since a broker that is very slow counts as unreachable
    read_all(cluster, topic(cluster, "tls-refusals"), &mutual).await;
    let at = |file: &str, listener| format!("{file}bootstrap.servers={}\n", cluster.address(listener));
    let untrusted = tls.replace("ca.pem", "other-ca.pem");
    for (file, expected) in [
        (tls.replace("ca.pem", "missing.pem"), "missing.pem): cannot be read"),
        (mutual.replace(PASSWORD, "wrong"), "ssl.keystore.password is wrong"),
        (through_zookeeper(&untrusted).to_owned(), "unknown CA; add its issuer to ssl.truststore.location"),
        (untrusted, "unknown CA; add its issuer to ssl.truststore.location"),
        (at(&tls, Listener::Plaintext), "does not use TLS, but security.protocol is SSL"),
        (at(&tls, Listener::SaslSsl), "requires SASL, but security.protocol is SSL"),
        (at(&plain, Listener::SaslPlaintext), "requires SASL, but security.protocol is PLAINTEXT"),
        (at(&plain, Listener::Ssl), "requires TLS, but security.protocol is PLAINTEXT"),
        (at(&tls, Listener::MutualTls), "requires a client certificate; set ssl.keystore.location"),
        (at(&tls, Listener::MutualTls) + "ssl.protocol=TLSv1.2", "requires a client certificate"),
        (
            mutual.replace("client.p12", "other-ca.p12"),
            "refused the client certificate in ssl.keystore.location",
        ),
    ] {
        if cluster.broker(0).version().is_kraft() && !file.contains("bootstrap.servers") {
            continue;
        }
        // this release ignores a listener's own ssl.client.auth, and requests no certificate
        if cluster.broker(0).version() == KafkaVersion::V0_10_2_2 && expected.contains("client certificate") {
            continue;
        }
        expect_refusal(cluster, &file, expected).await;
    }
}

#[actix::test]
async fn a_wrong_setting_stops_members_and_tools() {
    wrong_settings_are_refused(SecureCluster::shared()).await;
}

#[actix::test]
#[ignore = "long run: more versions"]
async fn tls_works_and_fails_alike_on_other_versions() {
    for version in [KafkaVersion::V4_1_1, KafkaVersion::V1_1_1, KafkaVersion::V0_10_2_2] {
        eprintln!("Kafka {version}");
        wrong_settings_are_refused(&SecureCluster::start(version, |builder| builder).unwrap()).await;
    }
}

#[test]
#[ignore = "long run: rare set-up"]
fn a_brokers_unsupported_key_is_named() {
    let keys = Keys::shared();
    let listeners = [
        (Listener::Ssl, "ssl", "ec -pkeyopt ec_paramgen_curve:P-521"),
        (Listener::SaslSsl, "sasl_ssl", "rsa:1024"),
    ];
    let cluster = SecureCluster::start(KafkaVersion::V3_9_1, |builder| {
        listeners.iter().fold(builder, |builder, (_, name, key)| {
            let files = format!("key-of-{name}");
            keys.openssl(&format!("req -new -newkey {key} -nodes -subj /CN=b -keyout {files}.key -out {files}.csr"));
            keys.openssl(&format!("x509 -req -in {files}.csr -CA ca.pem -CAkey ca.key -set_serial 7 -extfile server.ext -out {files}.pem"));
            keys.openssl(&format!("pkcs12 -export -in {files}.pem -inkey {files}.key -out {files}.p12 -passout pass:{PASSWORD}"));
            builder.broker_property(format!("listener.name.{name}.ssl.keystore.location"), keys.path(&format!("{files}.p12")))
        })
    })
    .unwrap();
    for (listener, ..) in listeners {
        for version in ["TLSv1.3", "TLSv1.2"] {
            let file = format!("{}ssl.protocol={version}", cluster.client_file(listener));
            let error = tool(&file, "groups list").unwrap_err();
            assert!(error.contains("RSA with 2048 to 4096 bits, P-256"), "{listener:?} {version}: {error}");
        }
    }
}

#[actix::test]
async fn one_wrong_bootstrap_server_does_not_stop_the_start() {
    let cluster = SecureCluster::shared();
    let servers = [Listener::Plaintext, Listener::Ssl].map(|listener| cluster.address(listener)).join(",");
    let file = format!("{}bootstrap.servers={servers}", cluster.client_file(Listener::Ssl));
    read_all(cluster, topic(cluster, "tls-one-wrong"), &file).await;
}

#[actix::test]
async fn an_unreachable_broker_is_retried() {
    let cluster = SecureCluster::shared();
    let topic = topic(cluster, "tls-unreachable");
    let proxy = Proxy::start_unframed(cluster.address(Listener::Ssl)).unwrap();
    proxy.cut();
    let file = format!("{}bootstrap.servers=127.0.0.1:{}", cluster.client_file(Listener::Ssl), proxy.port());
    let member = start(cluster, topic, &file).await.unwrap();
    proxy.heal();
    let first = tokio::time::timeout(PATIENCE, member.streams(topic).remove(0).next()).await;
    assert_eq!(first.unwrap().unwrap().unwrap().offset(), 0);
    member.shutdown().await;
}

#[actix::test]
async fn a_member_does_not_start_if_no_broker_has_a_listener_of_its_protocol() {
    let cluster = TestCluster::with_brokers(1).topic("orders", 1);
    let config = cluster.config("billing").property("security.protocol", "SSL");
    let config = config.property("ssl.ca.location", Keys::shared().path("ca.pem").as_str()).build().unwrap();
    let member = kafka_troupe::ConsumerSystem::builder(config).in_memory(cluster.brokers().clone());
    let member = member.connector(std::sync::Arc::new(cluster.zookeeper().connector("a")));
    let started = member.subscription(Subscription::topic("orders").pull()).start().await;
    let Err(StartError::Security(why)) = started else { panic!("{:?}", started.map(drop)) };
    assert!(why.contains("security.protocol") && why.contains("no SSL listener"), "{why}");
}

#[actix::test]
async fn the_test_cluster_accepts_a_production_configuration() {
    let cluster = TestCluster::new().topic("orders", 1);
    let config = cluster.config("billing").property("security.protocol", "SSL");
    let config = config.property("ssl.truststore.location", "missing.jks").build().unwrap();
    cluster.produce("orders", "first");
    let member =
        cluster.builder(config).subscription(Subscription::topic("orders").pull()).start().await.unwrap();
    assert_eq!(member.streams("orders").remove(0).next().await.unwrap().unwrap().text(), "first");
    member.shutdown().await;
}
