//! Pull streams: which partitions they get, and the blocking iterator.

use futures_util::StreamExt;
use kafka_troupe::Subscription;
use kafka_troupe::error::PullError;

use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    each_topic_is_split_among_its_own_streams,
    a_blocking_iterator_times_out_and_continues,
);

/// Like `createMessageStreams({wide: 2, even: 3, narrow: 2})`.
fn each_topic_is_split_among_its_own_streams(version: KafkaVersion) {
    let group = Group::shared(version, "wide", 5).with_records(50);
    group.on("even").create(3).produce(30);
    group.on("narrow").create(1).produce(10);
    let member = group
        .builder("m", &[])
        .subscription(Subscription::topic("wide").streams(2).pull())
        .subscription(Subscription::topic("even").streams(3).pull())
        .subscription(Subscription::topic("narrow").streams(2).pull())
        .started();
    let mut streams =
        Vec::from_iter(["wide", "even", "narrow"].iter().flat_map(|topic| member.streams(topic)));
    let shares =
        [("wide", 0..3), ("wide", 3..5), ("even", 0..1), ("even", 1..2), ("even", 2..3), ("narrow", 0..1)];
    assert_eq!(streams.len(), shares.len() + 1, "the last stream has no partition");
    for (stream, (topic, partitions)) in streams.iter_mut().zip(shares) {
        let expected =
            Vec::from_iter(partitions.flat_map(|at| (0..10).map(move |offset| (topic, at, offset))));
        let mut records: Vec<Record> = expected.iter().map(|_| next(stream)).collect();
        records.sort_by_key(Record::partition);
        assert_eq!(
            Vec::from_iter(records.iter().map(|it| (it.topic(), it.partition(), it.offset()))),
            expected
        );
        stream.ack();
    }
    assert_eq!(group.owners(), ["m-0", "m-0", "m-0", "m-1", "m-1"]);
    member.leave();
    assert!(streams.iter_mut().all(|stream| stream.next().wait().is_none()));
}

fn a_blocking_iterator_times_out_and_continues(version: KafkaVersion) {
    let (group, limit) = (Group::shared(version, "blocking", 1), Duration::from_millis(300));
    let (member, stream) = group.pull("m", &["consumer.timeout.ms=300"]);
    let mut stream = stream.blocking();
    let mut pull = || match (Instant::now(), stream.next()) {
        (_, Some(Ok(record))) => Some(record.offset()),
        (begun, Some(Err(PullError::TimedOut(after)))) if after == limit && begun.elapsed() >= limit => None,
        (begun, other) => panic!("{other:?} after {:?}", begun.elapsed()),
    };
    assert_eq!(pull(), None);
    group.produce(3);
    (0..3).for_each(|offset| assert_eq!(until("a record", &mut pull), offset));
    // a call that times out still acknowledges the previous record
    assert_eq!(pull(), None);
    group.wait_for_ends(Group::in_zookeeper);
    assert!(member.leave().is_complete());
    assert!((0..3).all(|_| stream.next().is_none()));
}
