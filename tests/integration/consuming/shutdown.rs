//! Shutdown with real threads and sockets.

use crate::support::*;
use kafka_troupe::Subscription;

on_versions!([V3_9_1], long [V1_1_1]:
    blocking_streams_end_once_and_their_work_is_committed,
);

fn blocking_streams_end_once_and_their_work_is_committed(version: KafkaVersion) {
    let group = Group::without_topic(Cluster::shared(version), "ending");
    let topics =
        ["ending-a", "ending-b", "ending-c"].map(|topic| group.on(topic).create(2).with_records(200));
    let member = group
        .builder("m", &[FINAL_COMMIT_ONLY])
        .subscription(Subscription::matching(white_list("ending-.*")).streams(2).pull())
        .started();
    let threads = Vec::from_iter(member.matching_streams().into_iter().map(|stream| {
        let (record, mut stream) = (group.recorder("m")().0, stream.blocking());
        std::thread::spawn(move || {
            stream.by_ref().for_each(|item| record(&item.unwrap()).unwrap());
            assert!(stream.next().is_none() && stream.next().is_none());
        })
    }));
    until("100 deliveries", || topics.iter().map(Group::delivered).sum::<usize>() >= 100);
    let outcome = member.leave();
    assert!(outcome.is_complete(), "{outcome:?}");
    threads.into_iter().for_each(|thread| thread.join().unwrap());
    for topic in topics {
        topic.check_empty();
        let handled = |at| topic.history().offsets(at).last().map_or(0, |last| last + 1);
        (0..2).for_each(|at| assert_eq!(topic.in_zookeeper().remove(&at).unwrap_or(0), handled(at)));
    }
}
