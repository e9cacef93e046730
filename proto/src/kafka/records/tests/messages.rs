//! Magic 0 and 1: wrapper offsets and timestamps, and mixed formats.

use super::super::write_messages;
use super::*;
use crate::kafka::records::{TimestampType, extent};
use kafka_protocol::records::RecordBatchDecoder;

#[test]
fn plain_messages_read_as_the_judge_reads_them() {
    for magic in [0, 1] {
        let set = joined(&[
            message(magic, 3, 0, 33, Some(b"abc")),
            message(magic, 4, 0, 44, None),
            message(magic, 9, 0, 99, Some(b"")),
        ]);
        let judged = RecordBatchDecoder::decode_all(&mut set.clone()).expect("the judge decodes");
        let judged: Vec<Seen> = judged
            .into_iter()
            .flat_map(|set| set.records)
            .map(|record| (record.offset, record.timestamp, record.value.map(Vec::from)))
            .collect();
        assert_eq!(walk(set.clone(), 0), (judged, None));
        assert_eq!(extent(&set).next_offset, Some(10));
        assert_eq!(offsets(set, 4), [4, 9]);
    }
}

#[test]
fn a_wrapper_has_the_fields_of_a_batch() {
    let batch = all_batches(wrapper(1, 42, LOG_APPEND, 7, &[0, 2]), 0).remove(0);
    assert_eq!((batch.magic, batch.base_offset, batch.next_offset, batch.record_count), (1, 40, 43, 2));
    assert_eq!(batch.timestamp_type, TimestampType::LogAppend);
    assert_eq!((batch.producer_id, batch.leader_epoch, batch.is_control), (-1, -1, false));
}

#[test]
fn a_wrapper_within_a_wrapper_is_an_error() {
    let inner = wrapper(1, 0, 0, 0, &[0]);
    let set = message(1, 5, GZIP, 0, Some(&gzip(&inner)));
    assert!(walk(set, 0).1.expect("an error").to_string().contains("nested compressed messages"));
}

#[test]
fn a_wrapper_without_value_or_with_a_cut_inner_set_is_an_error() {
    assert!(walk(message(1, 5, GZIP, 0, None), 0).1.is_some());
    let inner = message(1, 0, 0, 0, Some(b"abc"));
    let cut = message(1, 5, GZIP, 0, Some(&gzip(&inner[..inner.len() - 1])));
    assert!(walk(cut, 0).1.expect("an error").to_string().contains("the inner set is truncated"));
    let nothing = message(1, 5, GZIP, 0, Some(&gzip(b"")));
    assert_eq!(walk(nothing, 0), (vec![], None));
}

#[test]
fn messages_that_are_written_are_read_as_they_were() {
    for (magic, timestamp) in [(0, -1), (1, 1234)] {
        let records = [
            NewRecord { timestamp: 1234, key: None, value: Some(b"first"), headers: &[] },
            NewRecord { timestamp: 1234, key: Some(b"key"), value: None, headers: &[] },
            NewRecord { timestamp: 1234, key: Some(b""), value: Some(b""), headers: &[] },
        ];
        let set = write_messages(magic, &records).expect("small enough");
        let (seen, error) = walk(set.clone(), 0);
        assert_eq!(error, None);
        let values = [Some(b"first".to_vec()), None, Some(Vec::new())];
        let expected: Vec<_> = (0..).zip(values).map(|(offset, value)| (offset, timestamp, value)).collect();
        assert_eq!(seen, expected);
        // The bytes match the tests' writer, which was checked against real brokers.
        let first = message(magic, 0, 0, 1234, Some(b"first"));
        assert_eq!(set[..first.len()], first);
    }
}
