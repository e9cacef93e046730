//! How the in-memory brokers refuse a topic whose ACLs are withdrawn.

use kafka_troupe_actors::testkit::TopicAccess;
use kafka_troupe_proto::kafka::fetch::{FetchPartition, FetchRequest, FetchTopic, NO_SESSION_EPOCH};
use kafka_troupe_proto::kafka::metadata::MetadataRequest;
use kafka_troupe_proto::kafka::offset_commit::{CommitPartition, CommitTopic, OffsetCommitRequest};
use kafka_troupe_proto::kafka::offset_fetch::OffsetFetchRequest;

use super::*;

async fn connect(brokers: &MemoryBrokers) -> BrokerConnection {
    BrokerConnection::connect("broker-0", 9092, brokers.options()).await.unwrap()
}

#[actix_macros::test(system = "Paused")]
async fn a_commit_does_not_reveal_that_a_denied_topic_is_missing() {
    let brokers = MemoryBrokers::new(1);
    brokers.set_topic_access("missing", TopicAccess::Nothing);

    let partitions = vec![CommitPartition { partition: 0, offset: 1, metadata: "".into() }];
    let topics = vec![CommitTopic { topic: "missing".into(), partitions }];
    let request = OffsetCommitRequest { group: "g".into(), generation: -1, member: "".into(), topics };
    let response = connect(&brokers).await.call(&request).await.unwrap();

    assert_eq!(response.topics[0].partitions, [(0, ErrorCode::TopicAuthorizationFailed)]);
}

#[actix_macros::test(system = "Paused")]
async fn reading_an_offset_needs_the_permission_to_describe_its_topic() {
    let brokers = brokers_with(1, "orders", 1);
    brokers.store_offset("g", &key("orders", 0), 7);
    let mut broker = connect(&brokers).await;
    let by_name = OffsetFetchRequest { group: "g".into(), topics: Some(vec![("orders".into(), vec![0])]) };
    let of_all_topics = OffsetFetchRequest { group: "g".into(), topics: None };

    brokers.set_topic_access("orders", TopicAccess::Describe);
    for request in [&by_name, &of_all_topics] {
        let response = broker.call(request).await.unwrap();
        assert_eq!(response.topics[0].partitions[0].offset, Some(7));
    }

    brokers.set_topic_access("orders", TopicAccess::Nothing);
    let response = broker.call(&by_name).await.unwrap();
    let refused = &response.topics[0].partitions[0];
    assert_eq!((refused.error, refused.offset), (ErrorCode::TopicAuthorizationFailed, None));

    let response = broker.call(&of_all_topics).await.unwrap();
    assert!(response.topics.is_empty());
}

#[actix_macros::test(system = "Paused")]
async fn a_denied_fetch_is_not_redirected_to_a_follower() {
    let brokers = brokers_with(2, "orders", 1);
    brokers.prefer_follower(&key("orders", 0), 1);
    brokers.set_topic_access("orders", TopicAccess::Describe);

    let partition = FetchPartition { partition: 0, leader_epoch: -1, offset: 0, max_bytes: 1024 };
    let request = FetchRequest {
        max_wait_ms: 0,
        min_bytes: 1,
        max_bytes: 1024,
        read_committed: false,
        session_id: 0,
        session_epoch: NO_SESSION_EPOCH,
        topics: vec![FetchTopic { topic: "orders".into(), partitions: vec![partition] }],
        forgotten: Vec::new(),
        rack: "near".into(),
    };
    let response = connect(&brokers).await.fetch(&request).await.unwrap();

    let (_, refused) = &response.partitions[0];
    assert_eq!((refused.error, refused.preferred_read_replica), (ErrorCode::TopicAuthorizationFailed, None));
}

#[actix_macros::test(system = "Paused")]
async fn a_broker_with_frozen_metadata_keeps_refusing_a_denied_topic() {
    let brokers = brokers_with(1, "orders", 1);
    brokers.set_topic_access("orders", TopicAccess::Nothing);
    brokers.freeze_metadata(0);

    let request = MetadataRequest { topics: Some(vec!["orders".into()]) };
    let response = connect(&brokers).await.call(&request).await.unwrap();

    assert_eq!(response.topics[0].error, ErrorCode::TopicAuthorizationFailed);
}
