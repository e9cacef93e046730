//! Edge cases, and single records captured from real brokers.

use super::*;

fn committed(version: i16, offset: i64) -> CommittedOffset {
    CommittedOffset {
        version,
        offset,
        leader_epoch: None,
        metadata: "".into(),
        commit_timestamp: None,
        expire_timestamp: None,
        topic_id: None,
    }
}

#[test]
fn a_version_that_we_do_not_know_is_kept_with_its_bytes() {
    for version in [i16::MIN, -1, 5, 6, i16::MAX] {
        let mut bytes = encode_offset(&committed(3, 55));
        bytes[..2].copy_from_slice(&version.to_be_bytes());
        let kept = Bytes::from(bytes.clone());
        assert_eq!(offset_value(&bytes), RecordValue::Unknown { version, bytes: kept.clone() });
        assert_eq!(group_value(&bytes), RecordValue::Unknown { version, bytes: kept });
    }
}

#[test]
fn a_kind_of_record_that_we_do_not_know_is_kept_with_its_bytes() {
    for version in [i16::MIN, -1, 3, 4, 16, 23, i16::MAX] {
        let key = Bytes::from(group_key(version, "g"));
        for value in [None, Some(Bytes::from_static(&[0, 0, 1]))] {
            let expected = OffsetsRecord::Unknown { version, key: key.clone(), value: value.clone() };
            assert_eq!(decode(Some(&key), value), expected);
        }
    }
}

#[test]
fn a_key_or_value_that_is_damaged_is_kept_with_its_bytes() {
    let value = Some(Bytes::from_static(b"value"));
    let whole = offset_key(1, "group", "topic", 3);
    let absent = [None].into_iter();
    for key in absent.chain((0..whole.len()).map(|end| Some(&whole[..end]))) {
        match decode(key, value.clone()) {
            OffsetsRecord::Damaged { key: kept, value: kept_value, error } => {
                assert_eq!((kept.as_deref(), kept_value), (key, value.clone()));
                assert!(error.to_string().contains("Key.") || error.what.starts_with("OffsetsRecord.key"));
            }
            other => panic!("{key:?}: {other:?}"),
        }
    }
    let RecordValue::Damaged { bytes, error } = offset_value(&[0, 3, 0, 0]) else {
        panic!("it is truncated")
    };
    assert_eq!(&bytes[..], [0, 3, 0, 0]);
    assert_eq!(error.to_string(), "OffsetCommitValue.offset at byte 2: needs 8 bytes, 2 are left");
}

#[test]
fn a_topic_id_must_have_16_bytes() {
    let with_tag = |size: usize| {
        let mut bytes = encode_offset(&committed(4, 55));
        assert_eq!(bytes.pop(), Some(0));
        bytes.extend([1, 0, size as u8]);
        bytes.extend(vec![0; size]);
        offset_value(&bytes)
    };
    assert_eq!(with_tag(16), RecordValue::Read(committed(4, 55)), "all zeros are none");
    for size in [0, 15, 17] {
        assert!(matches!(with_tag(size), RecordValue::Damaged { .. }), "{size}");
    }
}

#[test]
fn assignments_without_bytes_or_user_data_are_read() {
    assert_eq!(ConsumerAssignment::decode(Bytes::new()), Ok(ConsumerAssignment::default()));
    let bytes = encode_assignment(0, &[("t".into(), vec![2, 0])], None);
    let partitions = vec![TopicPartition::new("t", 2), TopicPartition::new("t", 0)];
    let mut expected = ConsumerAssignment { version: 0, partitions, user_data: None };
    assert_eq!(ConsumerAssignment::decode(bytes.clone().into()).as_ref(), Ok(&expected));
    // a later version, with a field that it has added
    let later: Bytes = [&[0, 9], &bytes[2..], b"new"].concat().into();
    expected.version = 9;
    assert_eq!(ConsumerAssignment::decode(later), Ok(expected));
    assert!(ConsumerAssignment::decode(Bytes::from_static(&[0xff; 20])).is_err());
}
