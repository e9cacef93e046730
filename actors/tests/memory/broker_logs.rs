//! Transactions in the logs of the in-memory brokers.

use kafka_troupe_actors::testkit::StoredRecord;
use kafka_troupe_proto::kafka::list_offsets::{ListOffsetsRequest, ListOffsetsTopic};
use kafka_troupe_proto::kafka::records::NewRecord;

use super::*;

const COMMIT: bool = true;
const ABORT: bool = false;

fn orders() -> TopicPartition {
    key("orders", 0)
}

fn record(value: &str) -> NewRecord<'_> {
    NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() }
}

fn committed_values(brokers: &MemoryBrokers) -> Vec<String> {
    let records = brokers.records(&orders()).unwrap();
    records.iter().map(StoredRecord::text).collect()
}

#[test]
fn a_truncated_abort_does_not_hide_later_records_at_its_offsets() {
    let brokers = brokers_with(1, "orders", 1);
    brokers.append_in_transaction(&orders(), &record("aborted"));
    brokers.append_marker(&orders(), ABORT);

    brokers.truncate(&orders(), 0);
    brokers.append_in_transaction(&orders(), &record("committed"));
    brokers.append_marker(&orders(), COMMIT);

    assert_eq!(committed_values(&brokers), ["committed"]);
}

#[test]
fn a_truncated_open_transaction_does_not_hold_back_later_records() {
    let brokers = brokers_with(1, "orders", 1);
    brokers.append_in_transaction(&orders(), &record("open"));

    brokers.truncate(&orders(), 0);
    brokers.append(&orders(), &["plain"]);

    assert_eq!(committed_values(&brokers), ["plain"]);
}

#[test]
fn a_transaction_that_loses_its_abort_marker_is_open_again() {
    let brokers = brokers_with(1, "orders", 1);
    brokers.append_in_transaction(&orders(), &record("aborted"));
    brokers.append_marker(&orders(), ABORT);

    brokers.truncate(&orders(), 1);
    brokers.append(&orders(), &["plain"]);
    assert!(committed_values(&brokers).is_empty());

    brokers.append_marker(&orders(), ABORT);
    assert_eq!(committed_values(&brokers), ["plain"]);
}

#[actix_macros::test(system = "Paused")]
async fn a_search_by_time_finds_aborted_records_and_withholds_open_ones_only_from_read_committed() {
    let brokers = brokers_with(1, "orders", 1);
    brokers.append_in_transaction(&orders(), &NewRecord { timestamp: 100, ..record("aborted") });
    brokers.append_marker(&orders(), ABORT);
    brokers.append_record(&orders(), &NewRecord { timestamp: 200, ..record("plain") });
    brokers.append_in_transaction(&orders(), &NewRecord { timestamp: 300, ..record("open") });

    let mut broker = BrokerConnection::connect("broker-0", 9092, brokers.options()).await.unwrap();
    for (time, read_committed, expected) in
        [(100, false, Some(0)), (100, true, Some(0)), (300, false, Some(3)), (300, true, None)]
    {
        let topics = vec![ListOffsetsTopic { topic: "orders".into(), partitions: vec![(0, time)] }];
        let response = broker.call(&ListOffsetsRequest { read_committed, topics }).await.unwrap();

        let listed = &response.topics[0].partitions[0];
        assert_eq!(listed.offset, expected, "at {time}, read_committed: {read_committed}");
    }
}
