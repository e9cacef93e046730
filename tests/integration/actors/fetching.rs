//! Fetching from real brokers: version negotiation, upgrades and missing topics.

use kafka_troupe_proto::config::OffsetReset::{Largest, Smallest};
use kafka_troupe_proto::kafka::fetch::FetchRequest;
use kafka_troupe_proto::kafka::metadata::MetadataRequest;

use super::*;

on_versions!(api_versions_are_negotiated: V0_8_2_2 V0_9_0_1 V0_10_2_2 V3_9_1; V0_11_0_3 V2_8_2 V4_1_1);
on_versions!(kafka_0_9_gets_api_versions_once_and_its_upgrade_is_detected: V0_10_2_2; V1_1_1);
on_versions!(a_leader_lookup_creates_no_topic: V3_9_1; V0_11_0_3 V2_8_2);
on_versions!(a_deleted_topic_is_awaited_and_not_recreated: V0_8_2_2 V3_9_1; V0_10_2_2);
on_versions!(fetching_survives_in_place_upgrades_from_0_8: V1_1_1; V3_9_1);

/// Kafka 0.8 closes the connection on ApiVersions, and 0.9 ignores it. The second connection uses the first one's result.
async fn api_versions_are_negotiated(version: KafkaVersion) {
    let fetch_version = match version {
        KafkaVersion::V0_8_2_2 | KafkaVersion::V0_9_0_1 => 0,
        KafkaVersion::V0_10_2_2 => 3,
        KafkaVersion::V0_11_0_3 => 5,
        _ => 11,
    };
    let cluster = Cluster::shared(version);
    cluster.create_topic("negotiated", 1, 1).unwrap();
    let (broker, options) = (cluster.broker(0), cluster.options());
    for _ in 0..2 {
        let mut connection =
            BrokerConnection::connect(broker.host(), broker.port(), options.clone()).await.unwrap();
        connection.call(&MetadataRequest { topics: Some(vec!["negotiated".into()]) }).await.unwrap();
        assert_eq!(connection.version_of::<FetchRequest>().unwrap(), fetch_version);
    }
}

/// Each ApiVersions request throws in a network thread of Kafka 0.9, which can stall other clients.
async fn kafka_0_9_gets_api_versions_once_and_its_upgrade_is_detected(upgrade: KafkaVersion) {
    let cluster = Cluster::start(KafkaVersion::V0_9_0_1, 1).unwrap();
    let (broker, options) = (cluster.broker(0), cluster.options());
    let connect = async || BrokerConnection::connect(broker.host(), broker.port(), options.clone()).await;
    let fetch_version = async || connect().await.unwrap().version_of::<FetchRequest>().unwrap();
    let restart_as = async |version| {
        broker.stop().unwrap();
        connect().await.unwrap_err();
        broker.restart_as(version).unwrap();
    };
    assert_eq!(fetch_version().await, 0);
    restart_as(KafkaVersion::V0_9_0_1).await;
    assert_eq!(fetch_version().await, 0);
    let log = std::fs::read_to_string(cluster.folder().join("broker-0/server.log")).unwrap();
    assert_eq!(log.matches("Processor got uncaught exception").count(), 1, "{log}");
    restart_as(upgrade).await;
    assert!(fetch_version().await >= 3);
}

/// From 0.11, a request can forbid auto-creation. Older brokers are asked only for topics that ZooKeeper lists.
async fn a_leader_lookup_creates_no_topic(version: KafkaVersion) {
    let cluster = auto_creating(version);
    let fetching = Fetching::start(cluster, "absent", &[None, Some(0)], cluster.settings(Smallest)).await;
    assert!(fetching.until_waiting(2, "").await.iter().all(|it| !it.failed));
    assert!(cluster.client().topics().unwrap().iter().all(|topic| topic != "absent"));
}

async fn a_deleted_topic_is_awaited_and_not_recreated(version: KafkaVersion) {
    let (cluster, topic) = (auto_creating(version), "deleted");
    cluster.create_topic(topic, 1, 1).unwrap();
    cluster.produce(topic, numbered(1, 0..10)).unwrap();
    let fetching = Fetching::start(cluster, topic, &[Some(7)], cluster.settings(Smallest)).await;
    assert_eq!(fetching.take(3).await.len(), 3);
    cluster.delete_topic(topic).unwrap();
    for _ in 0..3 {
        fetching.until_waiting(1, "topic metadata").await;
        // forces another leader lookup
        fetching.fetch();
        assert!(!fetching.until_waiting(1, "").await[0].failed);
    }
    assert_eq!((fetching.claims[0].positions.acked(), fetching.stored()[0]), (10, Some((7, 0))));
    assert!(cluster.client().topics().unwrap().iter().all(|it| it != topic));
}

/// Produces these offsets to the four partitions of `t`, and expects the reader to receive them exactly once.
async fn round(cluster: &Cluster, reader: &Fetching, offsets: Range<i64>) {
    cluster.wait_for_leaders("t").unwrap();
    cluster.produce("t", numbered(4, offsets.clone())).unwrap();
    reader.expect([(); 4].map(|()| offsets.clone())).await;
    assert!(
        reader.claims.iter().all(|it| [it.positions.fetched(), it.log.high_watermark()] == [offsets.end; 2])
    );
    assert_eq!(reader.stored(), [Some((0, 0)); 4], "each position is stored once");
}

async fn fetching_survives_in_place_upgrades_from_0_8(target: KafkaVersion) {
    let cluster = Arc::new(Cluster::start(KafkaVersion::V0_8_2_2, 1).unwrap());
    cluster.create_topic("t", 4, 1).unwrap();
    let reader = Fetching::start(&*cluster, "t", &[Some(0); 4], cluster.settings(Largest)).await;
    round(&cluster, &reader, 0..100).await;
    let steps = [(KafkaVersion::V1_1_1, 100..200), (KafkaVersion::V3_9_1, 200..300)];
    for (version, offsets) in steps.into_iter().filter(|step| step.0 <= target) {
        // first with the old protocol version, then with the new one, while the fetcher keeps running
        for cluster in [cluster.clone(), cluster.clone()] {
            tokio::task::spawn_blocking(move || cluster.broker(0).restart_as(version).unwrap())
                .await
                .unwrap();
        }
        round(&cluster, &reader, offsets).await;
    }
}
