//! Offset storage in Kafka.

use kafka_troupe_proto::kafka::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_troupe_proto::kafka::offset_commit::{CommitPartition, CommitTopic, OffsetCommitRequest};
use kafka_troupe_proto::kafka::offset_fetch::OffsetFetchRequest;

use super::*;

const GROUP: &str = "conformance";

pub async fn conform(brokers: &Brokers<'_>) {
    brokers.create_topic(TOPIC, 2);
    conform_on_topic(brokers).await;
}

/// Requires the topic to have two partitions and no commits.
pub(super) async fn conform_on_topic(brokers: &Brokers<'_>) {
    let mut coordinator = brokers.coordinator(GROUP).await;
    assert_eq!(fetched(&mut coordinator, GROUP, &[0, 1]).await, [Ok(None), Ok(None)], "nothing stored");
    assert_eq!(commit(&mut coordinator, TOPIC, &[(0, 3), (1, 0)]).await, [0, 0]);
    assert_eq!(fetched(&mut coordinator, GROUP, &[0, 1]).await, [Ok(Some(3)), Ok(Some(0))], "in one request");
    assert_eq!(commit(&mut coordinator, TOPIC, &[(1, 7)]).await, [0]);
    assert_eq!(fetched(&mut coordinator, GROUP, &[1]).await, [Ok(Some(7))], "it is alone");
    assert_eq!(fetched(&mut coordinator, GROUP, &[0]).await, [Ok(Some(3))], "the other is as it was");
    assert_eq!(commit(&mut coordinator, TOPIC, &[(1, 5)]).await, [0], "nothing keeps it from going back");
    assert_eq!(fetched(&mut coordinator, GROUP, &[1]).await, [Ok(Some(5))]);
    assert_eq!(commit(&mut coordinator, TOPIC, &[(0, -1)]).await, [0], "as the old consumer does");
    assert_eq!(fetched(&mut coordinator, GROUP, &[0, 1]).await, [Ok(None), Ok(Some(5))]);
    let mut another = brokers.coordinator("nobody").await;
    assert_eq!(fetched(&mut another, "nobody", &[0, 1]).await, [Ok(None), Ok(None)], "an unknown group");
    let of_unknown = commit(&mut coordinator, "nowhere", &[(0, 1)]).await[0];
    // 0.8.2 accepts unknown topics
    let is_old = version(&coordinator) == 1;
    assert!(of_unknown == ErrorCode::UnknownTopicOrPartition.code() || is_old && of_unknown == 0);
    other_brokers_reject_offset_requests(brokers).await;
}

async fn other_brokers_reject_offset_requests(brokers: &Brokers<'_>) {
    let mut other = brokers.not_the_coordinator(GROUP).await;
    let answer = fetch_once(&mut other, GROUP, &[0, 1]).await;
    assert_eq!(answer, [Err(ErrorCode::NotCoordinator); 2]);
    let codes = commit(&mut other, TOPIC, &[(0, 9), (1, 9)]).await;
    let says_it = |code: &i16| {
        // 0.8.2 uses another error code
        let is_old = version(&other) == 1 && *code == ErrorCode::CoordinatorNotAvailable.code();
        is_old || *code == ErrorCode::NotCoordinator.code()
    };
    assert!(codes.iter().all(says_it), "{codes:?}");
    let mut coordinator = brokers.coordinator(GROUP).await;
    assert_eq!(fetched(&mut coordinator, GROUP, &[0, 1]).await, [Ok(None), Ok(Some(5))], "nothing is stored");
}

impl Brokers<'_> {
    /// Waits for the group coordinator. A real broker first has to create the offsets topic.
    async fn find(&self, group: &str) -> FindCoordinatorResponse {
        let mut connection = self.first().await;
        let find = async || {
            let found = connection.call(&FindCoordinatorRequest { group: group.into() }).await.unwrap();
            assert!(matches!(found.error, ErrorCode::None | ErrorCode::CoordinatorNotAvailable), "{found:?}");
            found.error.is_ok().then_some(found)
        };
        until_async("a group coordinator", find).await
    }

    pub(super) async fn coordinator(&self, group: &str) -> BrokerConnection {
        let found = self.find(group).await;
        self.dial(&found.host, u16::try_from(found.port).expect("a port")).await
    }

    async fn not_the_coordinator(&self, group: &str) -> BrokerConnection {
        let id = self.find(group).await.id;
        let metadata = self.metadata(Some(&[TOPIC])).await;
        let other = metadata.brokers.iter().find(|broker| broker.id != id).expect("two brokers");
        self.dial(&other.host, u16::try_from(other.port).expect("a port")).await
    }
}

/// The OffsetCommit version in use, which is the same for 0.8 and 0.9.
fn version(connection: &BrokerConnection) -> i16 {
    connection.version_of::<OffsetCommitRequest>().unwrap()
}

/// Returns the error codes in the order of `offsets`.
async fn commit(connection: &mut BrokerConnection, topic: &str, offsets: &[(i32, i64)]) -> Vec<i16> {
    let partition = |&(partition, offset): &(i32, i64)| {
        let metadata = "".into();
        CommitPartition { partition, offset, metadata }
    };
    let partitions = offsets.iter().map(partition).collect();
    let topics = vec![CommitTopic { topic: topic.into(), partitions }];
    let request = OffsetCommitRequest { group: GROUP.into(), generation: -1, member: "".into(), topics };
    let answer = connection.call(&request).await.unwrap();
    assert_eq!(answer.topics.len(), 1);
    let of = |(asked, _): &(i32, i64)| {
        let reported = answer.topics[0].partitions.iter().find(|(partition, _)| partition == asked);
        reported.expect("each that was asked").1.code()
    };
    offsets.iter().map(of).collect()
}

/// Returns one result per partition. A group-level error is repeated for each.
async fn fetch_once(
    connection: &mut BrokerConnection,
    group: &str,
    partitions: &[i32],
) -> Vec<Result<Option<i64>, ErrorCode>> {
    let topics = Some(vec![(TOPIC.into(), partitions.to_vec())]);
    let request = OffsetFetchRequest { group: group.into(), topics };
    let answer = connection.call(&request).await.unwrap();
    if !answer.error.is_ok() {
        assert!(answer.topics.is_empty());
        return vec![Err(answer.error); partitions.len()];
    }
    let of = |asked: &i32| {
        let reported = answer.topics[0].partitions.iter().find(|it| it.partition == *asked);
        let reported = reported.expect("each that was asked");
        if reported.error.is_ok() { Ok(reported.offset) } else { Err(reported.error) }
    };
    partitions.iter().map(of).collect()
}

/// Like [`fetch_once`], but waits until a new group coordinator has loaded its offsets.
pub(super) async fn fetched(
    connection: &mut BrokerConnection,
    group: &str,
    partitions: &[i32],
) -> Vec<Result<Option<i64>, ErrorCode>> {
    let transient = [Err(ErrorCode::CoordinatorLoadInProgress), Err(ErrorCode::NotCoordinator)];
    let fetch = async || {
        let answer = fetch_once(connection, group, partitions).await;
        (!answer.iter().any(|it| transient.contains(it))).then_some(answer)
    };
    until_async("the offsets are loaded", fetch).await
}
