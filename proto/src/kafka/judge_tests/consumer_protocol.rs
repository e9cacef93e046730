use super::{judge_text, judge_topic};
use crate::TopicPartition;
use crate::kafka::consumer_protocol::{ConsumerSubscription, encode_assignment};
use crate::kafka::unhex;
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages as judge;
use kafka_protocol::protocol::Encodable;

const OWNED: [(&str, &[i32]); 2] = [("a", &[0, 2]), ("b", &[1])];

fn ours() -> ConsumerSubscription {
    let owned = OWNED.iter().flat_map(|(topic, all)| all.iter().map(|it| TopicPartition::new(*topic, *it)));
    ConsumerSubscription {
        topics: vec!["a".into(), "c".into()],
        owned: owned.collect(),
        generation: 5,
        rack: Some("r".into()),
    }
}

fn theirs() -> judge::ConsumerProtocolSubscription {
    let owned = OWNED.map(|(topic, all)| {
        judge::consumer_protocol_subscription::TopicPartition::default()
            .with_topic(judge_topic(topic))
            .with_partitions(all.into())
    });
    judge::ConsumerProtocolSubscription::default()
        .with_topics(vec![judge_text("a"), judge_text("c")])
        .with_owned_partitions(owned.into())
        .with_generation_id(5)
        .with_rack_id(Some(judge_text("r")))
}

fn versioned(message: &impl Encodable, version: i16) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(version);
    message.encode(&mut out, version).expect("the judge encodes");
    out.freeze()
}

#[test]
fn only_a_cooperative_subscription_repeats_its_generation_in_the_user_data() {
    assert_eq!(ours().encode(false), Ok(versioned(&theirs(), 3)));
    assert_eq!(ours().encode(true), Ok(versioned(&theirs().with_user_data(Some(unhex("00000005"))), 3)));
}

/// Brokers refuse to convert a group to KIP-848 if an assignment has user data.
#[test]
fn an_assignment_names_each_topic_once_and_has_no_user_data() {
    let topics = OWNED.map(|(topic, all)| {
        judge::consumer_protocol_assignment::TopicPartition::default()
            .with_topic(judge_topic(topic))
            .with_partitions(all.into())
    });
    let expected = judge::ConsumerProtocolAssignment::default().with_assigned_partitions(topics.into());
    let mut unsorted = ours().owned;
    unsorted.rotate_left(1);
    assert_eq!(encode_assignment(&unsorted), Ok(versioned(&expected.with_user_data(None), 3)));
}

#[test]
fn subscriptions_of_every_version_are_read() {
    let v2 = ConsumerSubscription { rack: None, ..ours() };
    let v1 = ConsumerSubscription { generation: -1, ..v2.clone() };
    let v0 = ConsumerSubscription { owned: vec![], ..v1.clone() };
    for (version, expected) in (0..).zip([v0.clone(), v1, v2, ours()]) {
        assert_eq!(ConsumerSubscription::decode(versioned(&theirs(), version)), Ok(expected));
    }
    let future = [&[0, 9], &versioned(&theirs(), 3)[2..], b"new fields"].concat();
    assert_eq!(ConsumerSubscription::decode(future.into()), Ok(ours()));
    let mislabelled = [&[0, 1], &versioned(&theirs(), 0)[2..]].concat();
    assert_eq!(ConsumerSubscription::decode(mislabelled.into()), Ok(v0));
}

#[test]
fn a_missing_generation_comes_from_readable_user_data() {
    for (what, user_data, expected) in [
        ("Java", "00000007", 7),
        ("librdkafka", "00000001 000161 00000002 00000000 00000002 00000007", 7),
        ("librdkafka without partitions", "00000000 00000007", 7),
        ("no generation", "00000001 000161 00000001 00000002", -1),
        ("trailing bytes", "00000000 00000007 00", -1),
        ("hostile count", "7fffffff 00000007", -1),
        ("negative", "80000000", -1),
        ("empty", "", -1),
    ] {
        let theirs = theirs().with_user_data(Some(unhex(user_data)));
        let generation =
            |version| ConsumerSubscription::decode(versioned(&theirs, version)).expect(what).generation;
        assert_eq!((generation(1), generation(2)), (expected, 5), "{what}");
    }
}

#[test]
fn an_invalid_subscription_is_an_error_that_names_the_field() {
    for (bytes, field) in [
        ("ffff 00000000 ffffffff", "version"),
        ("0000 7fffffff ffffffff", "topics"),
        ("0000 00000000 7fffffff", "user_data"),
        ("0001 00000000 ffffffff 00000001 000161 7fffffff", "owned_partitions"),
    ] {
        let error = ConsumerSubscription::decode(unhex(bytes)).expect_err(field);
        assert!(error.what.ends_with(field), "{error}");
    }
    let valid = versioned(&theirs(), 3);
    assert!((0..valid.len()).all(|end| ConsumerSubscription::decode(valid.slice(..end)).is_err()));
}
