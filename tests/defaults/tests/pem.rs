//! The feature `tls-pem`, alone or as a part of `tls`, on a broker that requires a client certificate.

use kafka_troupe::config::ProducerConfigBuilder;
use kafka_troupe::producer::{Outgoing, Producer};
use troupe_cluster::secure::{Keys, Listener, PASSWORD, SecureCluster};

async fn produce(key: &str) -> anyhow::Result<()> {
    let (cluster, keys) = (SecureCluster::shared(), Keys::shared());
    let config = ProducerConfigBuilder::new()
        .properties(cluster.client_file(Listener::Ssl))
        .property("bootstrap.servers", &cluster.address(Listener::MutualTls))
        .property("ssl.keystore.location", &keys.path(key))
        .property("ssl.keystore.password", PASSWORD);
    let producer = Producer::start(config).await?;
    producer.send(Outgoing::to("pem").value("signed")).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "long run: rare set-up"]
async fn plain_pem_files_always_work_and_other_stores_name_their_feature() {
    let (cluster, keys) = (SecureCluster::shared(), Keys::shared());
    cluster.create_topic("pem", 1, 1).unwrap();
    keys.openssl(&format!(
        "pkcs8 -topk8 -v2 aes256 -in client.key -passout pass:{PASSWORD} -out encrypted.key"
    ));
    // as the error advises
    keys.openssl(&format!("pkey -in encrypted.key -passin pass:{PASSWORD} -out decrypted.key"));
    for name in ["encrypted", "decrypted"] {
        keys.write(&format!("{name}.pem"), keys.text(&format!("{name}.key")) + &keys.text("client.pem"));
    }
    keys.keytool(&format!(
        "-importkeystore -srckeystore client.p12 -srcstorepass {PASSWORD} \
         -destkeystore client.jks -deststoretype JKS -deststorepass {PASSWORD}"
    ));

    produce("decrypted.pem").await.unwrap();
    for store in ["encrypted.pem", "client.p12", "client.jks"] {
        let result = produce(store).await;
        if cfg!(feature = "default") {
            result.unwrap();
        } else {
            let error = result.unwrap_err().to_string();
            assert!(error.contains(store) && error.contains("enable the feature `tls`"), "{error}");
        }
    }
}
