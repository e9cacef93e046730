//! The secured cluster enforces what the other tests rely on.

use troupe_cluster::secure::{Listener, PASSWORD, Resource, SecureCluster, login};

use crate::security::support::{RECORDS, read_all, topic};

#[actix::test]
async fn the_cluster_enforces_its_acls() {
    let cluster = SecureCluster::shared();
    let topic = topic(cluster, "enforced");
    read_all(cluster, topic, &cluster.client_file(Listener::Plaintext)).await;
    let bob = |mechanism| cluster.client_file(Listener::SaslSsl) + &login(mechanism, "bob", PASSWORD);
    cluster.grant("bob", "READ", Resource::Topic(topic));
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "OAUTHBEARER"] {
        assert_eq!(cluster.java_reads(&bob(mechanism), topic), Ok(RECORDS));
    }
    cluster.revoke("bob", "READ", Resource::Topic(topic));
    assert!(cluster.java_reads(&bob("PLAIN"), topic).unwrap_err().contains("TopicAuthorizationException"));
}
