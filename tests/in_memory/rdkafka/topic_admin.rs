//! The admin's calls for topics, if responses are lost or requests are wrong.

use kafka_troupe_actors::admin::{AdminError, NewTopic};

use crate::harness::*;

fn on_three_brokers(test: impl AsyncFnOnce(&TestCluster)) {
    run_on(|| TestCluster::without_zookeeper(3), test);
}

#[test]
fn a_change_whose_response_is_lost_reports_that_it_was_made() {
    on_three_brokers(async |cluster| {
        let admin = cluster.admin().await;

        once(cluster, ApiKey::CreateTopics, Fate::LoseResponse);
        assert_eq!(admin.create_topic(&NewTopic::new("prices")).await, Ok(true));

        once(cluster, ApiKey::CreatePartitions, Fate::LoseResponse);
        admin.create_partitions("prices", 4).await.unwrap();
        assert_eq!(cluster.brokers().topics()["prices"], 4);

        once(cluster, ApiKey::DeleteTopics, Fate::LoseResponse);
        assert_eq!(admin.delete_topic("prices").await, Ok(true));
        assert!(!cluster.brokers().topics().contains_key("prices"));
    });
}

#[test]
fn a_wrong_request_is_refused_at_once_and_changes_nothing() {
    on_three_brokers(async |cluster| {
        cluster.create_topic("orders", 3);
        let admin = cluster.admin().await;
        let began = Instant::now();

        let results = [
            admin.create_partitions("orders", 2).await,
            admin.create_partitions("missing", 2).await,
            admin.describe_topic("missing").await.map(drop),
        ];
        for result in results {
            assert!(matches!(result, Err(AdminError::Refused { .. })), "{result:?}");
        }

        assert_eq!(admin.create_topic(&NewTopic::new("orders").partitions(9)).await, Ok(false));
        assert_eq!(admin.delete_topic("missing").await, Ok(false));
        assert_eq!(cluster.brokers().topics(), [("orders".into(), 3)].into());
        assert!(began.elapsed() < secs(1));
    });
}
