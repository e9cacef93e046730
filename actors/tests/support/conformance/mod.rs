//! The behaviour that real and in-memory brokers must share.

pub mod groups;
pub mod offsets;
mod produce;
mod transactions;
mod versions;
pub mod zookeeper;

use kafka_troupe_proto::kafka::fetch::{
    FetchPartition, FetchRequest, FetchTopic, FetchedPartition, ForgottenTopic, NO_SESSION_EPOCH,
};
use kafka_troupe_proto::kafka::list_offsets::{
    EARLIEST, LATEST, ListOffsetsRequest, ListOffsetsTopic, ListedOffset,
};
use kafka_troupe_proto::kafka::metadata::{MetadataRequest, MetadataResponse};

use super::*;

const TOPIC: &str = "orders";

/// Two brokers, real or not.
pub enum Brokers<'a> {
    Real(&'a Cluster),
    Memory(MemoryBrokers),
}

impl Brokers<'_> {
    fn create_topic(&self, name: &str, partitions: usize) {
        match self {
            Self::Real(cluster) => cluster.create_topic(name, partitions as i32, 1).unwrap(),
            Self::Memory(brokers) => brokers.create_topic(name, partitions),
        }
    }

    fn delete_topic(&self, name: &str) {
        match self {
            Self::Real(cluster) => cluster.delete_topic(name).unwrap(),
            Self::Memory(brokers) => brokers.delete_topic(name),
        }
    }

    /// Appends one batch without blocking the thread.
    async fn produce(&self, partition: i32, values: &[&str]) {
        match self {
            Self::Real(cluster) => {
                let record = |value: &&str| ProduceRecord {
                    partition: Some(partition),
                    ..ProduceRecord::value(*value)
                };
                let (client, records) = (cluster.client(), Vec::from_iter(values.iter().map(record)));
                tokio::task::spawn_blocking(move || client.produce(TOPIC, records)).await.unwrap().unwrap();
            }
            Self::Memory(brokers) => {
                brokers.append(&TopicPartition::new(TOPIC, partition), values);
            }
        }
    }

    async fn dial(&self, host: &str, port: u16) -> BrokerConnection {
        let mut options = ConnectOptions::new("conformance", PATIENCE);
        if let Self::Memory(brokers) = self {
            options.transport = brokers.options().transport;
        }
        BrokerConnection::connect(host, port, options).await.expect("a connection")
    }

    async fn first(&self) -> BrokerConnection {
        match self {
            Self::Real(cluster) => self.dial(cluster.broker(0).host(), cluster.broker(0).port()).await,
            Self::Memory(_) => self.dial("broker-0", 9092).await,
        }
    }

    async fn metadata(&self, topics: Option<&[&str]>) -> MetadataResponse {
        let topics = topics.map(|topics| topics.iter().map(|name| Arc::from(*name)).collect());
        self.first().await.call(&MetadataRequest { topics }).await.expect("metadata")
    }

    /// Connections to the leader of a partition, and to a broker that is not.
    async fn leader_and_other(&self, partition: i32) -> (BrokerConnection, BrokerConnection) {
        let metadata = self.metadata(Some(&[TOPIC])).await;
        let leader = metadata.topics[0].partitions.iter().find(|it| it.partition == partition);
        let leader = leader.and_then(|it| it.leader).expect("a leader");
        let (mut its, mut other) = (None, None);
        for broker in &metadata.brokers {
            let connection = self.dial(&broker.host, u16::try_from(broker.port).expect("a port")).await;
            if broker.id == leader { its = Some(connection) } else { other = Some(connection) }
        }
        (its.expect("the leader is a broker"), other.expect("two brokers"))
    }
}

pub async fn conform(brokers: &Brokers<'_>) {
    brokers.create_topic(TOPIC, 2);
    brokers.produce(0, &["a", "b", "c"]).await;
    brokers.produce(0, &["d", "e"]).await;
    metadata_shows_brokers_topics_and_leaders(brokers).await;
    ends_of_logs_are_listed(brokers).await;
    records_are_fetched_from_the_requested_offset(brokers).await;
    invalid_fetches_return_error_codes(brokers).await;
    only_the_first_batch_may_exceed_the_limit(brokers).await;
    a_fetch_waits_for_data(brokers).await;
    a_fetch_session_reports_only_changes(brokers).await;
    produce::conform(brokers).await;
    offsets::conform_on_topic(brokers).await;
    transactions::conform(brokers).await;
    transactions::offsets_need_an_open_transaction(brokers).await;
    transactions::a_missing_partition_is_not_added(brokers).await;
    versions::conform(brokers).await;
}

async fn metadata_shows_brokers_topics_and_leaders(brokers: &Brokers<'_>) {
    let metadata = brokers.metadata(Some(&[TOPIC, "nowhere"])).await;
    let mut ids: Vec<_> = metadata.brokers.iter().map(|broker| broker.id).collect();
    ids.sort_unstable();
    assert_eq!(ids, [0, 1]);
    let topic =
        |name| metadata.topics.iter().find(|topic| &*topic.name == name).expect("the topic asked for");
    assert!(topic(TOPIC).error.is_ok() && topic(TOPIC).partitions.iter().all(|it| it.error.is_ok()));
    let mut partitions: Vec<_> = topic(TOPIC).partitions.iter().map(|it| it.partition).collect();
    partitions.sort_unstable();
    assert_eq!(partitions, [0, 1]);
    assert!(topic(TOPIC).partitions.iter().all(|it| it.leader.is_some_and(|leader| ids.contains(&leader))));
    assert_eq!(topic("nowhere").error, ErrorCode::UnknownTopicOrPartition);
    assert!(topic("nowhere").partitions.is_empty());
    let all = brokers.metadata(None).await;
    assert!(all.topics.iter().any(|topic| &*topic.name == TOPIC));
    assert!(brokers.metadata(Some(&[])).await.topics.is_empty());
}

async fn list(connection: &mut BrokerConnection, topic: &str, partition: i32, time: i64) -> ListedOffset {
    let topics = vec![ListOffsetsTopic { topic: topic.into(), partitions: vec![(partition, time)] }];
    let request = ListOffsetsRequest { read_committed: false, topics };
    let mut listed = connection.call(&request).await.expect("offsets").topics;
    listed.remove(0).partitions.remove(0)
}

async fn ends_of_logs_are_listed(brokers: &Brokers<'_>) {
    let (mut leader, mut other) = brokers.leader_and_other(0).await;
    assert_eq!(list(&mut leader, TOPIC, 0, EARLIEST).await.offset, Some(0));
    assert_eq!(list(&mut leader, TOPIC, 0, LATEST).await.offset, Some(5));
    let refused = list(&mut other, TOPIC, 0, LATEST).await;
    assert_eq!((refused.error, refused.offset), (ErrorCode::NotLeaderOrFollower, None));
    assert_eq!(list(&mut leader, TOPIC, 7, LATEST).await.error, ErrorCode::UnknownTopicOrPartition);
    assert_eq!(list(&mut leader, "nowhere", 0, LATEST).await.error, ErrorCode::UnknownTopicOrPartition);
    let (mut leader, _) = brokers.leader_and_other(1).await;
    assert_eq!(list(&mut leader, TOPIC, 1, EARLIEST).await.offset, Some(0));
    assert_eq!(list(&mut leader, TOPIC, 1, LATEST).await.offset, Some(0));
}

fn request(topic: &str, partition: i32, offset: i64, max_bytes: i32, wait: Duration) -> FetchRequest {
    let partition = FetchPartition { partition, leader_epoch: -1, offset, max_bytes };
    FetchRequest {
        max_wait_ms: wait.as_millis() as i32,
        min_bytes: 1,
        max_bytes: 8 << 20,
        read_committed: false,
        session_id: 0,
        session_epoch: NO_SESSION_EPOCH,
        topics: vec![FetchTopic { topic: topic.into(), partitions: vec![partition] }],
        forgotten: Vec::new(),
        rack: "".into(),
    }
}

async fn fetch(
    connection: &mut BrokerConnection,
    topic: &str,
    partition: i32,
    offset: i64,
) -> FetchedPartition {
    let asked = request(topic, partition, offset, 1 << 20, Duration::from_millis(20));
    let mut answer = connection.fetch(&asked).await.unwrap();
    assert!(answer.head.error.is_ok());
    assert_eq!(answer.partitions.len(), 1);
    let (key, fetched) = answer.partitions.remove(0);
    assert_eq!(key, TopicPartition::new(topic, partition));
    fetched
}

async fn records_are_fetched_from_the_requested_offset(brokers: &Brokers<'_>) {
    let (mut leader, _) = brokers.leader_and_other(0).await;
    let all: Vec<_> =
        ["a", "b", "c", "d", "e"].iter().zip(0..).map(|(it, at)| (at, (*it).to_owned())).collect();
    for from in [0, 1, 3, 4] {
        let fetched = fetch(&mut leader, TOPIC, 0, from).await;
        assert!(fetched.error.is_ok());
        assert_eq!(
            (fetched.high_watermark, decode_records(&fetched.records, from)),
            (5, all[from as usize..].to_vec())
        );
    }
    let at_end = fetch(&mut leader, TOPIC, 0, 5).await;
    assert!(at_end.error.is_ok());
    assert_eq!((at_end.high_watermark, at_end.records.len()), (5, 0));
}

async fn invalid_fetches_return_error_codes(brokers: &Brokers<'_>) {
    let (mut leader, mut other) = brokers.leader_and_other(0).await;
    for offset in [6, 1_000, -5] {
        let refused = fetch(&mut leader, TOPIC, 0, offset).await;
        assert_eq!(refused.error, ErrorCode::OffsetOutOfRange, "at {offset}");
        assert!(refused.records.is_empty());
    }
    assert_eq!(fetch(&mut other, TOPIC, 0, 0).await.error, ErrorCode::NotLeaderOrFollower);
    assert_eq!(fetch(&mut leader, TOPIC, 7, 0).await.error, ErrorCode::UnknownTopicOrPartition);
    assert_eq!(fetch(&mut leader, "nowhere", 0, 0).await.error, ErrorCode::UnknownTopicOrPartition);
}

async fn only_the_first_batch_may_exceed_the_limit(brokers: &Brokers<'_>) {
    let (mut leader, _) = brokers.leader_and_other(0).await;
    let asked = request(TOPIC, 0, 1, 1, Duration::ZERO);
    let answer = leader.fetch(&asked).await.unwrap();
    let offsets: Vec<_> =
        decode_records(&answer.partitions[0].1.records, 0).into_iter().map(|(offset, _)| offset).collect();
    assert_eq!(offsets, [0, 1, 2]);
}

async fn a_fetch_waits_for_data(brokers: &Brokers<'_>) {
    let (mut leader, _) = brokers.leader_and_other(1).await;
    let began = Instant::now();
    let wait = Duration::from_millis(300);
    let nothing = leader.fetch(&request(TOPIC, 1, 0, 1 << 20, wait)).await.unwrap();
    assert!(nothing.partitions[0].1.records.is_empty());
    assert!(began.elapsed() >= wait / 2, "it waited {:?} of {wait:?}", began.elapsed());
    let asked = request(TOPIC, 1, 0, 1 << 20, PATIENCE / 2);
    let both = async { tokio::join!(leader.fetch(&asked), brokers.produce(1, &["late"])).0 };
    let answer = timeout(PATIENCE / 3, both).await.expect("it waits no longer than it has to").unwrap();
    assert_eq!(decode_records(&answer.partitions[0].1.records, 0), [(0, "late".to_owned())]);
}

/// Returns the error, the session id, and each partition's number, high watermark and whether it has records.
async fn fetch_in_session(
    connection: &mut BrokerConnection,
    (session_id, session_epoch): (i32, i32),
    from: &[(i32, i64)],
    forgotten: &[i32],
) -> (ErrorCode, i32, Vec<(i32, i64, bool)>) {
    let asked = |&(partition, offset): &(i32, i64)| {
        let max_bytes = 1 << 20;
        FetchPartition { partition, leader_epoch: -1, offset, max_bytes }
    };
    let topic = FetchTopic { topic: TOPIC.into(), partitions: from.iter().map(asked).collect() };
    let gone = ForgottenTopic { topic: TOPIC.into(), partitions: forgotten.to_vec() };
    let request = FetchRequest {
        session_id,
        session_epoch,
        topics: if from.is_empty() { Vec::new() } else { vec![topic] },
        forgotten: if forgotten.is_empty() { Vec::new() } else { vec![gone] },
        ..request(TOPIC, 0, 0, 0, Duration::from_millis(20))
    };
    let answer = connection.fetch(&request).await.unwrap();
    let reported = answer.partitions.iter();
    let reported = reported.map(|(key, it)| (key.partition, it.high_watermark, !it.records.is_empty()));
    (answer.head.error, answer.head.session_id, reported.collect())
}

/// KIP-227.
async fn a_fetch_session_reports_only_changes(brokers: &Brokers<'_>) {
    let (mut leader, _) = brokers.leader_and_other(0).await;
    let (error, id, reported) = fetch_in_session(&mut leader, (0, 0), &[(0, 5)], &[]).await;
    assert!(error.is_ok() && id != 0);
    assert_eq!(reported, [(0, 5, false)]);
    let (error, same, reported) = fetch_in_session(&mut leader, (id, 1), &[], &[]).await;
    assert_eq!((error.is_ok(), same, reported), (true, id, Vec::new()), "no news");
    brokers.produce(0, &["f"]).await;
    let (.., reported) = fetch_in_session(&mut leader, (id, 2), &[], &[]).await;
    assert_eq!(reported, [(0, 6, true)]);
    let (.., reported) = fetch_in_session(&mut leader, (id, 3), &[], &[]).await;
    assert_eq!(reported, [(0, 6, true)], "again, until the offset is moved");
    let (.., reported) = fetch_in_session(&mut leader, (id, 4), &[(0, 6)], &[]).await;
    assert!(reported.is_empty());
    brokers.produce(0, &["g"]).await;
    let (error, gone, reported) = fetch_in_session(&mut leader, (id, 5), &[], &[0]).await;
    assert_eq!((error.is_ok(), gone, reported), (true, 0, Vec::new()), "without partitions it ends");
    let (error, ..) = fetch_in_session(&mut leader, (id, 6), &[(0, 7)], &[]).await;
    assert_eq!(error, ErrorCode::FetchSessionIdNotFound);
    let (_, id, reported) = fetch_in_session(&mut leader, (0, 0), &[(0, 7)], &[]).await;
    assert_eq!(reported, [(0, 7, false)]);
    let (error, ..) = fetch_in_session(&mut leader, (id, 2), &[], &[]).await;
    assert_eq!(error, ErrorCode::InvalidFetchSessionEpoch);
    let (error, new, reported) = fetch_in_session(&mut leader, (id, 0), &[(0, 0)], &[]).await;
    assert!(error.is_ok() && new != 0 && new != id);
    assert_eq!(reported, [(0, 7, true)]);
    let (error, ..) = fetch_in_session(&mut leader, (id, 1), &[], &[]).await;
    assert_eq!(error, ErrorCode::FetchSessionIdNotFound, "it was replaced");
}
