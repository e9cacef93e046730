//! How the in-memory brokers refuse a topic whose ACLs are withdrawn.

use kafka_troupe_actors::testkit::TopicAccess;
use kafka_troupe_proto::kafka::offset_commit::{CommitPartition, CommitTopic, OffsetCommitRequest};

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
