//! Offsets in transactions, and the rules that `troupe.exactly.once` relies on.

use kafka_troupe_proto::kafka::find_coordinator::CoordinatorKey;
use kafka_troupe_proto::kafka::init_producer_id::InitProducerIdRequest;
use kafka_troupe_proto::kafka::offset_commit::{
    CommitPartition, CommitTopic, MemberCommitRequest, OffsetCommitRequest,
};
use kafka_troupe_proto::kafka::offset_fetch::{OffsetFetchRequest, StableOffsetFetchRequest};
use kafka_troupe_proto::kafka::transactions::{
    AddOffsetsToTxn, AddPartitionsToTxn, EndTxn, TxnOffsetCommit, TxnProducer,
};

use super::*;

const ID: &str = "transacting";

/// Repeats a request while its coordinator is loading, or is ending a transaction.
async fn settled<T>(mut ask: impl AsyncFnMut() -> (ErrorCode, T)) -> T {
    for _ in 0..600 {
        match ask().await {
            (ErrorCode::None, answer) => return answer,
            (error, _) => assert!([14, 15, 16, 51, 88].contains(&error.code()), "{error}"),
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("the coordinator is still not ready");
}

fn offset(offset: i64) -> MemberCommitRequest {
    let partitions = vec![CommitPartition { partition: 0, offset, metadata: "".into() }];
    let topics = vec![CommitTopic { topic: TOPIC.into(), partitions }];
    let commit = OffsetCommitRequest { group: ID.into(), generation: -1, member: "".into(), topics };
    MemberCommitRequest { commit, instance: None, epochs: [].into() }
}

async fn stable(group: &mut BrokerConnection) -> (ErrorCode, Option<i64>) {
    let request = OffsetFetchRequest { group: ID.into(), topics: Some(vec![(TOPIC.into(), vec![0])]) };
    let read =
        group.call(&StableOffsetFetchRequest(request)).await.unwrap().topics.remove(0).partitions.remove(0);
    (read.error, read.offset)
}

pub(super) async fn conform(brokers: &Brokers<'_>) {
    let (mut first, mut group) = (brokers.first().await, brokers.coordinator(ID).await);
    let key = CoordinatorKey::Transaction(ID.into());
    let found = settled(async || first.call(&key).await.map(|it| (it.error, it)).unwrap()).await;
    let mut coordinator = brokers.dial(&found.host, found.port as u16).await;
    let init = async |coordinator: &mut BrokerConnection| {
        let request = InitProducerIdRequest(Some((ID.into(), 60_000)));
        let it = settled(async || coordinator.call(&request).await.map(|it| (it.error, it)).unwrap()).await;
        TxnProducer { transactional_id: ID.into(), id: it.producer_id, epoch: it.epoch }
    };
    let producer = init(&mut coordinator).await;
    for (sent, plain, commits, stored) in [(1, None, true, 1), (3, Some(2), true, 2), (4, None, false, 2)] {
        settled(async || (coordinator.call(&AddOffsetsToTxn(&producer, ID)).await.unwrap().error, ())).await;
        let request = offset(sent);
        let request = TxnOffsetCommit(&producer, &request);
        settled(async || (group.call(&request).await.unwrap().0.topics[0].partitions[0].1, ())).await;
        assert_eq!(stable(&mut group).await.0, ErrorCode::UnstableOffsetCommit);
        if let Some(plain) = plain {
            group.call(&offset(plain)).await.unwrap();
        }
        if !commits {
            assert!(init(&mut coordinator).await.epoch > producer.epoch);
        }
        let ended = coordinator.call(&EndTxn(&producer)).await.unwrap().error;
        assert_eq!(ended, if commits { ErrorCode::None } else { ErrorCode::InvalidProducerEpoch });
        assert_eq!(settled(async || stable(&mut group).await).await, Some(stored));
    }
}

/// Registers a transactional id. Returns its producer, and a connection to its coordinator.
async fn new_producer(brokers: &Brokers<'_>, id: &str) -> (TxnProducer, BrokerConnection) {
    let mut first = brokers.first().await;
    let key = CoordinatorKey::Transaction(id.into());
    let found = settled(async || first.call(&key).await.map(|found| (found.error, found)).unwrap()).await;
    let mut coordinator = brokers.dial(&found.host, found.port as u16).await;

    let request = InitProducerIdRequest(Some((id.into(), 60_000)));
    let assigned = settled(async || {
        let response = coordinator.call(&request).await.unwrap();
        (response.error, response)
    })
    .await;

    let producer =
        TxnProducer { transactional_id: id.into(), id: assigned.producer_id, epoch: assigned.epoch };
    (producer, coordinator)
}

pub(super) async fn offsets_need_an_open_transaction(brokers: &Brokers<'_>) {
    let (producer, _) = new_producer(brokers, "without-transaction").await;
    let mut group = brokers.coordinator(ID).await;
    let before = stable(&mut group).await;

    let request = offset(9);
    let response = group.call(&TxnOffsetCommit(&producer, &request)).await.unwrap();

    assert_eq!(response.0.topics[0].partitions, [(0, ErrorCode::InvalidTxnState)]);
    assert_eq!(stable(&mut group).await, before);
}

pub(super) async fn a_missing_partition_is_not_added(brokers: &Brokers<'_>) {
    let (producer, mut coordinator) = new_producer(brokers, "with-missing-partitions").await;

    for missing in [key(TOPIC, 7), key("never-created", 0)] {
        let request = AddPartitionsToTxn(&producer, std::slice::from_ref(&missing));
        let response = coordinator.call(&request).await.unwrap();

        assert_eq!(
            response.0.topics[0].partitions,
            [(missing.partition, ErrorCode::UnknownTopicOrPartition)]
        );
    }
}
