//! How the in-memory brokers refuse the requests of a transaction.

use kafka_troupe_proto::kafka::offset_commit::{MemberCommitRequest, OffsetCommitRequest};
use kafka_troupe_proto::kafka::transactions::{AddOffsetsToTxn, TxnOffsetCommit, TxnProducer};

use super::*;

#[actix_macros::test(system = "Paused")]
async fn a_refused_commit_does_not_register_its_transactional_id() {
    let brokers = brokers_with(1, "orders", 1);
    let mut broker = BrokerConnection::connect("broker-0", 9092, brokers.options()).await.unwrap();
    let producer = TxnProducer { transactional_id: "unknown".into(), id: 0, epoch: 0 };

    let commit = OffsetCommitRequest { group: "g".into(), generation: -1, member: "".into(), topics: vec![] };
    let request = MemberCommitRequest { commit, instance: None, epochs: [].into() };
    broker.call(&TxnOffsetCommit(&producer, &request)).await.unwrap();

    let response = broker.call(&AddOffsetsToTxn(&producer, "g")).await.unwrap();
    assert_eq!(response.error, ErrorCode::InvalidProducerIdMapping);
}
