//! The client's name in ApiVersions 3, and the topic ids of Fetch 13.

use kafka_troupe_proto::kafka::api_versions::NamedApiVersionsRequest;
use kafka_troupe_proto::kafka::fetch::{NEW_SESSION_EPOCH, TopicIds};

use super::*;

const RECREATED: &str = "recreated-under-a-session";
const FETCH_SESSION_TOPIC_ID_ERROR: i16 = 106;

pub async fn conform(brokers: &Brokers<'_>) {
    the_name_of_the_client_is_checked(brokers).await;
    a_fetch_by_id_reads_only_the_topic_with_that_id(brokers).await;
}

async fn the_name_of_the_client_is_checked(brokers: &Brokers<'_>) {
    for (software_name, expected) in [("a-b.1", ErrorCode::None), ("a_b", ErrorCode::InvalidRequest)] {
        let request = NamedApiVersionsRequest { software_name, software_version: env!("CARGO_PKG_VERSION") };
        let response = brokers.first().await.call(&request).await.unwrap();
        assert_eq!(response.error, expected, "{software_name}");
    }
}

/// Creates the topic with one partition on each broker. Returns its id, and the partition that broker 0 leads.
async fn create(brokers: &Brokers<'_>) -> (Arc<TopicIds>, i32) {
    brokers.create_topic(RECREATED, 2);
    let topic = brokers.metadata(Some(&[RECREATED])).await.topics.remove(0);

    let ids = TopicIds::of([(&topic.name, topic.id)]).expect("a topic id");
    let led =
        topic.partitions.iter().find(|partition| partition.leader == Some(0)).expect("one on each broker");
    (Arc::new(ids), led.partition)
}

async fn a_fetch_by_id_reads_only_the_topic_with_that_id(brokers: &Brokers<'_>) {
    let (old_ids, partition) = create(brokers).await;
    let mut broker = brokers.first().await;
    let whole = |partition| request(RECREATED, partition, 0, 1 << 20, Duration::ZERO);

    let opening = FetchRequest { session_epoch: NEW_SESSION_EPOCH, ..whole(partition) };
    let opened = broker.fetch_by_id(&opening, Some(&old_ids)).await.unwrap();
    let (key, fetched) = &opened.partitions[0];
    assert_eq!((key, fetched.error), (&TopicPartition::new(RECREATED, partition), ErrorCode::None));

    let session_id = opened.head.session_id;
    let in_session = FetchRequest { session_id, session_epoch: 1, topics: Vec::new(), ..opening };
    let by_name = broker.fetch(&in_session).await.unwrap();
    assert_eq!(by_name.head.error.code(), FETCH_SESSION_TOPIC_ID_ERROR);

    brokers.delete_topic(RECREATED);
    let (new_ids, new_partition) = create(brokers).await;

    // The session still has the name of the old id. A real broker may have given the partition to the other broker.
    let stale = broker.fetch_by_id(&in_session, Some(&old_ids)).await.unwrap();
    let expected = if new_partition == partition {
        ErrorCode::InconsistentTopicId
    } else {
        ErrorCode::NotLeaderOrFollower
    };
    assert_eq!((stale.head.error, stale.partitions[0].1.error), (ErrorCode::None, expected));

    for (ids, expected) in [(old_ids, ErrorCode::UnknownTopicId), (new_ids, ErrorCode::None)] {
        let answer = broker.fetch_by_id(&whole(new_partition), Some(&ids)).await.unwrap();
        assert_eq!((answer.head.error, answer.partitions[0].1.error), (ErrorCode::None, expected));
    }
}
