//! The rows about topics and brokers.

use kafka_troupe_actors::admin::NewTopic;

use super::*;

/// `create_topics`, `create_partitions`, `delete_topics`
#[test]
fn a_topic_is_usable_as_soon_as_it_is_created_or_grown() {
    follow(&[], async |cluster| {
        let admin = cluster.admin().await;
        let producer = cluster.producer().await;

        assert!(admin.create_topic(&NewTopic::new("prices").partitions(2)).await.unwrap());
        admin.create_partitions("prices", 3).await.unwrap();
        producer.send(Outgoing::to("prices").partition(2).value("1")).await.unwrap();

        assert!(admin.delete_topic("prices").await.unwrap());
        assert!(!admin.topics().await.unwrap().contains_key("prices"));
    });
}

/// `fetch_metadata`
#[test]
fn a_topic_is_described_with_its_current_leaders() {
    run_on(
        || TestCluster::without_zookeeper(3),
        async |cluster| {
            cluster.create_topic("orders", 2);
            cluster.brokers().set_leader(&orders(0), Some(2));
            cluster.brokers().set_leader(&orders(1), None);
            let admin = cluster.admin().await;

            assert_eq!(admin.topics().await.unwrap()["orders"].partitions, [0, 1]);
            let partitions = admin.describe_topic("orders").await.unwrap();
            assert_eq!(Vec::from_iter(partitions.iter().map(|partition| partition.leader)), [Some(2), None]);
            assert!(partitions[0].replicas.contains(&2) && partitions[0].in_sync_replicas.contains(&2));
        },
    );
}

/// `bootstrap.servers` without a port
#[test]
fn an_address_without_a_port_means_9092() {
    let config = kafka_troupe::ConsumerConfig::builder().bootstrap_servers("kafka, [::1], other:9093");
    let servers = config.group_id("g").build().unwrap().bootstrap_servers;

    assert_eq!(
        Vec::from_iter(servers.addresses().iter().map(ToString::to_string)),
        ["kafka:9092", "[::1]:9092", "other:9093"]
    );
}
